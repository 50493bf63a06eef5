//! The events that a watcher must receive.

use api::{
    etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
    kv::KeyValue,
    range::KeyRange,
};
use bytes::Bytes;

use crate::model::keyspace::{Change, Keyspace};

#[derive(Clone, Debug, PartialEq)]
pub struct Watched {
    pub change: Change,
    /// The key-value before the transaction, if the watcher asked for it. The product may omit it
    /// after a compaction at or above the revision of the change.
    pub previous: Option<KeyValue>,
}

/// Returns the events of the revisions `first` to `last` that a watcher must receive, each exactly
/// once and in this order.
pub fn expected_events(
    keys: &Keyspace,
    request: &WatchCreateRequest,
    first: i64,
    last: i64,
) -> Vec<Watched> {
    let range = watched_range(request);
    let filtered = |kind: FilterType| request.filters.contains(&(kind as i32));
    let mut events = Vec::new();
    for revision in first.max(2)..=last {
        for change in keys.changes(revision) {
            let unwanted = if change.deleted {
                filtered(FilterType::Nodelete)
            } else {
                filtered(FilterType::Noput)
            };
            if unwanted || !range.contains(&change.kv.key) {
                continue;
            }
            let creates = !change.deleted && change.kv.create_revision == revision;
            let previous = match request.prev_kv && !creates {
                true => keys.get_at(&change.kv.key, revision - 1).cloned(),
                false => None,
            };
            events.push(Watched { change: change.clone(), previous });
        }
    }
    events
}

/// Returns the range of a watcher. An empty key stands for the smallest key.
fn watched_range(request: &WatchCreateRequest) -> KeyRange {
    let smallest = Bytes::from_static(&[0]);
    let key = if request.key.is_empty() { smallest } else { request.key.clone() };
    KeyRange::new(key, request.range_end.clone())
}
