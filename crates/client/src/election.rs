//! Leader election that is compatible with etcd's Go client and `etcdctl elect`.
//!
//! Each candidate creates a key under `NAME/`. The oldest key leads, and its value is what it
//! proclaims.

use api::{
    etcdserverpb::{
        DeleteRangeRequest, PutRequest, RangeResponse, ResponseHeader, WatchCreateRequest,
    },
    kv::KeyValue,
    mvccpb::{Event, event::EventType},
    range::prefix_end,
};
use tokio::sync::mpsc;

use crate::{client::Client, error::Error, kv, queue, session::Session};

/// A candidate in an election. It leads until it resigns or its session ends, which
/// [`Session::done`] reports.
pub struct Election<'a> {
    session: &'a Session,
    prefix: String,
    key: String,
    revision: i64,
    is_candidate: bool,
}

impl<'a> Election<'a> {
    /// Creates a handle to the election `name`, without campaigning.
    pub fn new(session: &'a Session, name: &str) -> Election<'a> {
        let prefix = format!("{name}/");
        let key = format!("{prefix}{:x}", session.lease());
        Election { session, prefix, key, revision: 0, is_candidate: false }
    }

    /// Becomes a candidate with `value`, and waits until it is elected. Fails if its key was
    /// deleted meanwhile. A caller that cancels this call must [`resign`](Election::resign).
    pub async fn campaign(&mut self, value: &str) -> Result<(), Error> {
        let client = self.session.client();
        let compare = vec![kv::created_at(self.key.clone(), 0)];
        let mine = kv::range_op(kv::get(self.key.clone()));
        let response = client.txn(kv::txn(compare, vec![self.put(value)], vec![mine])).await?;
        self.is_candidate = true;
        self.revision = response.header.unwrap_or_default().revision;
        if !response.succeeded {
            let found =
                kv::range_answer(&response.responses, 0).and_then(|range| range.kvs.first());
            let found = found.and_then(|kv| kv.decode().ok());
            let found = found.ok_or(Error::Recipe("election: malformed candidate"))?;
            self.revision = found.create_revision;
            if found.value != value.as_bytes()
                && let Err(error) = self.proclaim(value).await
            {
                // The original error is more useful than a failure to resign.
                drop(self.resign().await);
                return Err(error);
            }
        }
        if queue::wait_for_front(client, &self.prefix, &self.key, self.revision).await?.is_none() {
            self.is_candidate = false;
            return Err(Error::Recipe("election: not leader"));
        }
        Ok(())
    }

    /// Changes this candidate's value without a new election. Fails if it is no longer a candidate.
    pub async fn proclaim(&mut self, value: &str) -> Result<(), Error> {
        if !self.is_candidate {
            return Err(Error::Recipe("election: not leader"));
        }
        let compare = vec![kv::created_at(self.key.clone(), self.revision)];
        let put = vec![self.put(value)];
        let response = self.session.client().txn(kv::txn(compare, put, Vec::new())).await?;
        if !response.succeeded {
            self.is_candidate = false;
            return Err(Error::Recipe("election: not leader"));
        }
        Ok(())
    }

    /// Gives up leadership, or withdraws from the election.
    pub async fn resign(&mut self) -> Result<(), Error> {
        if !self.is_candidate {
            return Ok(());
        }
        self.is_candidate = false;
        let compare = vec![kv::created_at(self.key.clone(), self.revision)];
        let delete = kv::delete_op(DeleteRangeRequest {
            key: self.key.clone().into(),
            ..DeleteRangeRequest::default()
        });
        self.session.client().txn(kv::txn(compare, vec![delete], Vec::new())).await?;
        Ok(())
    }

    /// Returns the key of this candidate.
    pub fn key(&self) -> &str {
        &self.key
    }

    fn put(&self, value: &str) -> api::etcdserverpb::RequestOp {
        kv::put_op(PutRequest {
            key: self.key.clone().into(),
            value: value.to_owned().into(),
            lease: self.session.lease(),
            ..PutRequest::default()
        })
    }
}

/// Returns the key and value of the current leader of the election `name`, if there is one.
pub async fn leader(client: &Client, name: &str) -> Result<Option<KeyValue>, Error> {
    let found = client.range(kv::first_created(&format!("{name}/"))).await?;
    found.kvs.first().map(crate::builders::decode).transpose()
}

/// Sends each leader of the election `name`, and each value that it proclaims, to `leaders`.
/// Returns when the receiver is dropped or the watch fails.
pub async fn observe(client: &Client, name: &str, leaders: mpsc::Sender<RangeResponse>) {
    let prefix = format!("{name}/");
    while let Some((header, leader)) = next_leader(client, &prefix).await {
        let key = leader.key.clone();
        if leaders.send(leader_response(header, &leader)).await.is_err() {
            return;
        }
        if !follow(client, key, header.revision + 1, &leaders).await {
            return;
        }
    }
}

/// Returns the current leader, or waits for the first candidate if there is none.
async fn next_leader(client: &Client, prefix: &str) -> Option<(ResponseHeader, KeyValue)> {
    let found = client.range(kv::first_created(prefix)).await.ok()?;
    let header = found.header.unwrap_or_default();
    if let Some(leader) = found.kvs.first() {
        return Some((header, leader.decode().ok()?));
    }
    let mut watcher = client
        .watch(WatchCreateRequest {
            key: prefix.to_owned().into(),
            range_end: prefix_end(prefix.as_bytes()),
            start_revision: header.revision,
            ..WatchCreateRequest::default()
        })
        .await;
    while let Some(response) = watcher.next().await {
        if response.error().is_some() {
            return None;
        }
        let put = response.events.iter().find(|event| event.r#type() == EventType::Put);
        if let Some(kv) = put.and_then(decode) {
            return Some((ResponseHeader { revision: kv.mod_revision, ..response.header }, kv));
        }
    }
    None
}

/// Sends each value that a leader proclaims until its key is deleted. Returns whether to continue
/// with the next leader.
async fn follow(
    client: &Client,
    key: bytes::Bytes,
    from: i64,
    leaders: &mpsc::Sender<RangeResponse>,
) -> bool {
    let request = WatchCreateRequest { key, start_revision: from, ..WatchCreateRequest::default() };
    let mut watcher = client.watch(request).await;
    while let Some(response) = watcher.next().await {
        for event in &response.events {
            if event.r#type() == EventType::Delete {
                return true;
            }
            let Some(kv) = decode(event) else { return false };
            if leaders.send(leader_response(response.header, &kv)).await.is_err() {
                return false;
            }
        }
    }
    false
}

fn decode(event: &Event) -> Option<KeyValue> {
    event.kv.as_ref()?.decode().ok()
}

fn leader_response(header: ResponseHeader, leader: &KeyValue) -> RangeResponse {
    RangeResponse { header: Some(header), kvs: vec![leader.to_raw()], ..RangeResponse::default() }
}
