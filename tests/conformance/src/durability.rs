//! Concurrent writers that record every acknowledgement, to be compared with the server's state
//! after a crash.
//!
//! Each writer owns one object, which is one key or two keys that change together, and writes
//! increasing numbers to it. After a crash, the object must reflect either the last acknowledged
//! write or the one that was in flight, and never only part of a write.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use api::etcdserverpb as pb;
use tonic::Status;

use crate::{
    client::{Client, decode_one, revision},
    requests::{delete, put_op, put_request, success},
    watching::{WatchStream, watch_prefix},
};

/// The prefix of all keys of the writers.
const PREFIX: &str = "storm/";

/// The state of an object: the number in each of its keys, or `None` if it is deleted.
type Content = Option<u64>;

/// A writer, with the expected state of its object.
pub struct Writer {
    keys: Vec<String>,
    counter: u64,
    /// The last write that is known to have taken effect, and its revision.
    settled: (Content, i64),
    /// The write that was sent but not acknowledged.
    pending: Option<Content>,
    /// The writes that were acknowledged since the last [`verify`].
    acknowledged: Vec<(i64, Content)>,
}

impl Writer {
    /// Returns the writer of a new object. Every third object has two keys.
    pub fn new(id: usize) -> Writer {
        let parts: &[&str] = if id.is_multiple_of(3) { &["a", "b"] } else { &["only"] };
        Writer {
            keys: parts.iter().map(|part| format!("{PREFIX}{id}/{part}")).collect(),
            counter: 0,
            settled: (None, 0),
            pending: None,
            acknowledged: Vec::new(),
        }
    }

    /// Writes until a request fails, which happens when the server is killed.
    pub async fn write_until_failure(mut self, mut client: Client) -> Writer {
        while self.write_once(&mut client).await.is_ok() {}
        self
    }

    /// Makes one write, which must succeed.
    pub async fn write(&mut self, client: &mut Client) -> Result<()> {
        Ok(self.write_once(client).await?)
    }

    /// Returns the number of acknowledged writes since the last [`verify`].
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    async fn write_once(&mut self, client: &mut Client) -> Result<(), Status> {
        self.counter += 1;
        // Occasionally delete the object, but only if it exists, because the deletion must create a
        // revision.
        let delete = self.counter.is_multiple_of(11) && self.settled.0.is_some();
        let content = if delete { None } else { Some(self.counter) };
        self.pending = Some(content);
        let at = match (&self.keys[..], content) {
            ([key], Some(number)) => client.put(key.clone(), number.to_string()).await?,
            ([key], None) => client.delete(key.clone()).await?,
            (keys, content) => {
                let request = success(keys.iter().map(|key| operation(key, content)).collect());
                revision(&client.txn(request).await?.header)
            }
        };
        self.pending = None;
        self.settled = (content, at);
        self.acknowledged.push((at, content));
        Ok(())
    }

    /// Checks the object's state, and determines whether the pending write has taken effect.
    async fn check(&mut self, client: &mut Client) -> Result<()> {
        let mut found = Vec::new();
        for key in &self.keys {
            let kv = client.get(key.clone()).await?;
            found.push(match kv {
                Some(kv) => (Some(number(&kv.value)?), kv.mod_revision),
                None => (None, 0),
            });
        }
        let (content, at) = found[0];
        ensure!(found.iter().all(|other| *other == found[0]), "half a write: {:?}", self.keys);
        let (settled, settled_at) = self.settled;
        let as_settled = content == settled && (content.is_none() || at == settled_at);
        if self.pending == Some(content) && !as_settled {
            ensure!(content.is_none() || at > settled_at, "a later write at an older revision");
            self.settled = (content, at);
        } else {
            ensure!(
                as_settled,
                "{:?} is {content:?} at {at}; acknowledged was {settled:?} at {settled_at}, on its \
                 way was {:?}",
                self.keys,
                self.pending,
            );
        }
        Ok(())
    }
}

/// Checks a restarted server against the acknowledged writes. `since` is the revision at which this
/// round began. Returns the revision at which the next one begins.
pub async fn verify(client: &mut Client, writers: &mut [Writer], since: i64) -> Result<i64> {
    let now = client.revision().await?;
    let acknowledged = writers.iter().flat_map(|writer| &writer.acknowledged);
    let newest = acknowledged.map(|(at, _)| *at).max().unwrap_or(since);
    ensure!(now >= newest, "revision went back from {newest} to {now}");
    for writer in writers.iter_mut() {
        writer.check(client).await?;
    }
    if now > since {
        let history = history(client, since, now).await.context("history")?;
        for writer in writers.iter() {
            for (at, content) in &writer.acknowledged {
                for key in &writer.keys {
                    let event = history.get(&(*at, key.clone()));
                    ensure!(
                        event == Some(content),
                        "{key} was {content:?} at {at}; the history has {event:?}"
                    );
                }
            }
        }
    }
    for writer in writers {
        writer.pending = None;
        writer.acknowledged.clear();
    }
    let at = client.put(format!("{PREFIX}round"), "0").await?;
    ensure!(at == now + 1, "the first write after a restart is at {at} after {now}");
    Ok(at)
}

/// Watches all changes after `since` up to `now`. Their revisions must have no gaps, because there
/// are no other writers.
async fn history(
    client: &Client,
    since: i64,
    now: i64,
) -> Result<BTreeMap<(i64, String), Content>> {
    let request = pb::WatchCreateRequest { start_revision: since + 1, ..watch_prefix(PREFIX) };
    let (mut watch, created) = WatchStream::create(client, request).await?;
    ensure!(!created.canceled, "{created:?}");
    let mut history = BTreeMap::new();
    let mut last = since;
    while last < now {
        for event in watch.next().await?.events {
            let kv = decode_one(event.kv.as_ref().context("an event without its key-value")?);
            ensure!(
                kv.mod_revision == last || kv.mod_revision == last + 1,
                "{} follows {last}",
                kv.mod_revision
            );
            last = kv.mod_revision;
            let key = String::from_utf8(kv.key.to_vec())?;
            let content = if event.r#type == 0 { Some(number(&kv.value)?) } else { None };
            if history.insert((last, key), content).is_some() {
                bail!("two events of one key at {last}");
            }
        }
    }
    Ok(history)
}

fn operation(key: &str, content: Content) -> pb::RequestOp {
    match content {
        Some(number) => put_op(put_request(key, number.to_string())),
        None => delete(key, ""),
    }
}

fn number(value: &[u8]) -> Result<u64> {
    let text = std::str::from_utf8(value).context("a value that nobody wrote")?;
    text.parse().with_context(|| format!("a value that nobody wrote: {text:?}"))
}
