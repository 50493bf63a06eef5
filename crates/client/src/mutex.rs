//! A distributed lock that is compatible with those of etcd's Go client and `etcdctl lock`.
//!
//! Each contender creates a key under `NAME/`, named after its session's lease. The oldest key owns
//! the lock.

use api::etcdserverpb::{DeleteRangeRequest, PutRequest, ResponseHeader};

use crate::{builders::Condition, error::Error, kv, queue, session::Session};

/// A distributed lock. It is held until [`Mutex::unlock`] or the end of the session, not until it
/// is dropped. Contenders need separate sessions: two mutexes with the same session and name are
/// the same contender.
pub struct Mutex<'a> {
    session: &'a Session,
    prefix: String,
    key: String,
    revision: i64,
    header: ResponseHeader,
    is_locked: bool,
}

impl<'a> Mutex<'a> {
    /// Creates a handle to the lock `name`, without acquiring it.
    pub fn new(session: &'a Session, name: &str) -> Mutex<'a> {
        let prefix = format!("{name}/");
        let key = format!("{prefix}{:x}", session.lease());
        Mutex {
            session,
            prefix,
            key,
            revision: 0,
            header: ResponseHeader::default(),
            is_locked: false,
        }
    }

    /// Acquires the lock, waiting behind earlier contenders. If waiting fails, it leaves the queue.
    /// A caller that cancels this call must [`unlock`](Mutex::unlock).
    pub async fn lock(&mut self) -> Result<(), Error> {
        self.is_locked = false;
        self.acquire().await?;
        self.is_locked = true;
        Ok(())
    }

    async fn acquire(&mut self) -> Result<(), Error> {
        let client = self.session.client();
        let put = kv::put_op(PutRequest {
            key: self.key.clone().into(),
            lease: self.session.lease(),
            ..PutRequest::default()
        });
        let owner = kv::range_op(kv::first_created(&self.prefix));
        let mine = kv::range_op(kv::get(self.key.clone()));
        let compare = vec![kv::created_at(self.key.clone(), 0)];
        let response =
            client.txn(kv::txn(compare, vec![put, owner.clone()], vec![mine, owner])).await?;
        let header = response.header.unwrap_or_default();
        self.revision = header.revision;
        if !response.succeeded {
            self.revision = created(&response.responses, 0).unwrap_or(header.revision);
        }
        let owner = created(&response.responses, 1);
        if owner.is_none_or(|revision| revision == self.revision) {
            self.header = header;
            return Ok(());
        }
        match queue::wait_for_front(client, &self.prefix, &self.key, self.revision).await {
            Err(error) => {
                // The original error is more useful than a failure to leave the queue.
                drop(self.unlock().await);
                Err(error)
            }
            Ok(header) => {
                self.header = header.ok_or(Error::Recipe("mutex: session is expired"))?;
                Ok(())
            }
        }
    }

    /// Releases the lock, or leaves its queue.
    pub async fn unlock(&mut self) -> Result<(), Error> {
        let request =
            DeleteRangeRequest { key: self.key.clone().into(), ..DeleteRangeRequest::default() };
        self.session.client().delete_range(request).await?;
        Ok(())
    }

    /// Returns a transaction condition that holds while the lock that [`Mutex::lock`] acquired is
    /// held. Before that call has succeeded, the condition never holds.
    pub fn is_owner(&self) -> Condition {
        kv::created_at(self.key.clone(), if self.is_locked { self.revision } else { -1 })
    }

    /// Returns the key of this contender.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the header of the response that granted the lock. Its revision can serve as a
    /// fencing token.
    pub fn header(&self) -> ResponseHeader {
        self.header
    }
}

/// Returns the create revision of the first key that the read at `index` found.
fn created(responses: &[api::etcdserverpb::ResponseOp], index: usize) -> Option<i64> {
    let found = kv::range_answer(responses, index)?.kvs.first()?;
    Some(found.decode().ok()?.create_revision)
}
