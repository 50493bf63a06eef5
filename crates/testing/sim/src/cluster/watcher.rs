//! A client that watches a range, and the events that it has received.

use api::{etcdserverpb::WatchCreateRequest, mvccpb, range::KeyRange};
use bytes::Bytes;
use watch::{
    delivery::{Delivery, StreamId},
    watcher::{Start, WatcherSpec},
};

/// The events that a watcher received in one uninterrupted series from revision `first`.
pub(super) struct Segment {
    pub(super) first: i64,
    pub(super) events: Vec<mvccpb::Event>,
}

pub(super) struct Watcher {
    pub(super) request: WatchCreateRequest,
    /// The member that it is connected to, that member's life, and its stream there.
    pub(super) at: Option<(u64, u64, StreamId)>,
    /// The first revision that no event or progress notification has covered yet.
    pub(super) next: i64,
    pub(super) segments: Vec<Segment>,
}

impl Watcher {
    pub(super) fn spec(&self) -> WatcherSpec {
        let smallest = Bytes::from_static(&[0]);
        let key = &self.request.key;
        let key = if key.is_empty() { smallest } else { key.clone() };
        WatcherSpec {
            range: KeyRange::new(key, self.request.range_end.clone()),
            start: Start::At(self.next),
            prev_kv: self.request.prev_kv,
            filter_put: self.request.filters.contains(&0),
            filter_delete: self.request.filters.contains(&1),
            progress_notify: true,
            fragment: false,
        }
    }

    /// Makes a disconnected watcher start again `back` revisions earlier.
    pub(super) fn begin_again(&mut self, back: i64) {
        let first = (self.next - back).max(1);
        self.segments.push(Segment { first, events: Vec::new() });
        self.next = first;
    }

    pub(super) fn receive(&mut self, delivery: Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Events { header_revision, events, .. } => {
                let first = events.first().map_or(0, revision_of);
                let last = events.iter().map(revision_of).max().unwrap_or(0);
                if first < self.next {
                    return Err(format!(
                        "a watcher was sent revision {first} after everything before {}",
                        self.next
                    ));
                }
                if header_revision < last {
                    return Err(format!("header {header_revision} of events up to {last}"));
                }
                self.next = last + 1;
                let segment = self.segments.last_mut().expect("a watcher has a segment");
                segment.events.extend(events.iter().cloned());
            }
            Delivery::Large { .. } => return Err("a hub without a limit described events".into()),
            Delivery::Progress { revision, .. } => {
                if revision + 1 < self.next {
                    return Err(format!(
                        "progress {revision} after events up to {}",
                        self.next - 1
                    ));
                }
                self.next = revision + 1;
            }
            Delivery::Compacted { compact_revision, .. } => {
                if compact_revision <= self.next {
                    return Err(format!(
                        "compacted at {compact_revision}, but {} was wanted",
                        self.next
                    ));
                }
                self.at = None;
                self.segments.push(Segment { first: compact_revision, events: Vec::new() });
                self.next = compact_revision;
            }
        }
        Ok(())
    }
}

pub(super) fn revision_of(event: &mvccpb::Event) -> i64 {
    event.kv.as_ref().and_then(|kv| kv.decode().ok()).map_or(0, |kv| kv.mod_revision)
}
