//! Reads all versions of a key that have not been compacted, oldest first.
//!
//! This uses a watch from the oldest revision, because reads at past revisions cannot find
//! deletions. The version that the last compaction kept comes first.

use std::time::Duration;

use api::{etcdserverpb::WatchCreateRequest, kv::KeyValue, mvccpb::event::EventType};
use client::{error::Error, watch::Watcher};
use go_flags::exit::Failure;
use inspect::key_view::keyspace::{Keyspace, Read, decoded, get};

/// The interval between progress requests while the watch is idle.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Version {
    /// The version that was current at the revision `compacted`. Earlier versions are gone.
    Kept {
        kv: KeyValue,
        compacted: i64,
    },
    Put(KeyValue),
    /// The key was deleted at this revision.
    Deleted(i64),
}

/// Calls `take` for each version of `key`, up to the revision of `keys`.
pub(super) async fn replay(
    keys: &Keyspace,
    key: &[u8],
    mut take: impl FnMut(Version) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let response = keys.range(client::kv::get(key.to_vec())).await?;
    let now = response.header.unwrap_or_default().revision;
    let end = if keys.revision == 0 { now } else { keys.revision.min(now) };
    let last = decoded(&response)?.pop().map(|kv| kv.mod_revision);
    let mut start = 1;
    loop {
        let request = WatchCreateRequest {
            key: key.to_vec().into(),
            start_revision: start,
            ..WatchCreateRequest::default()
        };
        let watcher = keys.client.require_leader().watch(request).await;
        let compacted = follow(watcher, keys.timeout, end, last, &mut take).await?;
        let Some(compacted) = compacted else { return Ok(()) };
        if compacted >= end {
            // Only what the compaction kept is left.
            return match get(keys, key, compacted).await? {
                Some(kv) => take(Version::Kept { kv, compacted }),
                None => Ok(()),
            };
        }
        if let Some(kv) = get(keys, key, compacted).await? {
            let done = last == Some(kv.mod_revision);
            take(Version::Kept { kv, compacted })?;
            if done {
                return Ok(());
            }
        }
        start = compacted + 1;
    }
}

/// Passes events to `take` until the watch reaches the revision `end`, or the key's `last` version.
/// Returns the compacted revision if the watch started before it.
async fn follow(
    mut watcher: Watcher,
    timeout: Duration,
    end: i64,
    last: Option<i64>,
    take: &mut impl FnMut(Version) -> Result<(), Failure>,
) -> Result<Option<i64>, Failure> {
    let progress = watcher.progress_handle();
    let mut idle = Duration::ZERO;
    let mut has_events = false;
    loop {
        let response = match tokio::time::timeout(PROGRESS_INTERVAL, watcher.next()).await {
            Ok(Some(response)) => response,
            Ok(None) => return Err(Error::Canceled.into()),
            Err(_) if idle >= timeout => {
                return Err(Error::DeadlineExceeded { connecting: None }.into());
            }
            Err(_) => {
                idle += PROGRESS_INTERVAL;
                progress.request().await;
                continue;
            }
        };
        idle = Duration::ZERO;
        if response.compact_revision != 0 && !has_events {
            return Ok(Some(response.compact_revision));
        }
        if let Some(error) = response.error() {
            return Err(error.into());
        }
        for event in &response.events {
            let kv = event.kv.as_ref().and_then(|kv| kv.decode().ok()).unwrap_or_default();
            if kv.mod_revision > end {
                return Ok(None);
            }
            has_events = true;
            let revision = kv.mod_revision;
            take(match event.r#type() {
                EventType::Put => Version::Put(kv),
                EventType::Delete => Version::Deleted(revision),
            })?;
            if last == Some(revision) {
                return Ok(None);
            }
        }
        if response.is_progress() && response.header.revision >= end {
            return Ok(None);
        }
    }
}
