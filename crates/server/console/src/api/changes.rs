//! The latest changes under a prefix. They name keys and revisions, and never contain values.

use std::{collections::VecDeque, time::Duration};

use api::{etcdserverpb::WatchCreateRequest, mvccpb::event::EventType};
use client::Error;
use key_view::keyspace::range_of;
use serde_json::json;
use tokio::time::timeout;

use super::Call;
use crate::reply::{Reply, int, key, ok};

/// The most revisions that one request replays. A page that is further behind skips the rest.
const REVISIONS_MAX: i64 = 2000;
/// The maximum size of the values that one request replays.
const REPLAYED_BYTES_MAX: usize = 16 << 20;
const CHANGES_MAX: usize = 100;
const KEY_BYTES_MAX: usize = 128 << 10;
/// The interval between progress requests while the watch is idle.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(15);

/// Lists the changes under `prefix` since the revision `after`, newest first. The response's
/// `revision` is the `after` of the next request. Each request has a watch of its own, so the
/// permission is checked each time.
pub(crate) async fn changes(call: &Call<'_>) -> Reply {
    let late = |_| Err(Error::DeadlineExceeded { connecting: None }.into());
    timeout(TIMEOUT, replay(call)).await.unwrap_or_else(late)
}

async fn replay(call: &Call<'_>) -> Reply {
    let (start, range_end) = range_of(&call.query.bytes("prefix").unwrap_or_default());
    let store = &call.state.handle.shared().store;
    let end = store.revision();
    let wanted = call.query.number("after")?.unwrap_or(end).min(end);
    let after = wanted.max(end - REVISIONS_MAX).max(store.compact_revision().min(end));

    let request = WatchCreateRequest {
        key: start,
        range_end,
        start_revision: after + 1,
        ..Default::default()
    };
    let mut watcher = call.viewer.client.watch(request).await;
    // A refused watch has no header, and its only response is the reason.
    let mut is_done = after == end && watcher.header().revision != 0;

    let mut changes = VecDeque::new();
    let mut bytes = 0;
    let mut has_skipped = after > wanted;
    let mut replayed = 0;

    while !is_done {
        if replayed > REPLAYED_BYTES_MAX {
            has_skipped = true;
            break;
        }

        let Ok(response) = timeout(PROGRESS_INTERVAL, watcher.next()).await else {
            watcher.progress_handle().try_request();
            continue;
        };
        let response = response.ok_or(Error::Canceled)?;
        if let Some(error) = response.error() {
            return Err(error.into());
        }

        is_done = response.is_progress() && response.header.revision >= end;
        for event in &response.events {
            let Some(kv) = event.kv.as_ref().and_then(|kv| kv.decode().ok()) else { continue };
            is_done |= kv.mod_revision >= end;
            replayed += kv.value.len();
            if kv.mod_revision <= end {
                // Copying the key releases the response, which holds the values.
                changes.push_front((
                    kv.key.to_vec(),
                    kv.mod_revision,
                    kv.version,
                    kv.value.len(),
                    event.r#type(),
                ));
                bytes += kv.key.len();
                while changes.len() > if bytes > KEY_BYTES_MAX { 1 } else { CHANGES_MAX } {
                    bytes -= changes.pop_back().map_or(0, |(name, ..)| name.len());
                    has_skipped = true;
                }
            }
        }
    }

    let changes = changes.into_iter().map(|(name, revision, version, size, kind)| {
        let event = match kind {
            EventType::Delete => "deleted",
            EventType::Put if version == 1 => "created",
            EventType::Put => "updated",
        };
        let size = (kind == EventType::Put).then_some(size);
        json!({ "key": key(&name), "revision": int(revision), "event": event, "size_bytes": size })
    });

    ok(
        &json!({ "revision": int(end), "changes": changes.collect::<Vec<_>>(), "has_skipped": has_skipped }),
    )
}
