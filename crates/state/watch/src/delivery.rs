//! The messages that the hub sends, and the interface of the bounded queues that receive them.

use std::sync::Arc;

use api::mvccpb;

use crate::large::Large;

/// Identifies a gRPC watch stream. The server assigns the numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamId(pub u64);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatcherKey {
    pub stream: StreamId,
    pub watch_id: i64,
}

/// The `watch_id` of a response that concerns no single watcher.
pub const NO_WATCH_ID: i64 = -1;

/// One message for a stream. Cloning shares the events.
#[derive(Clone, Debug, PartialEq)]
pub enum Delivery {
    /// Events of whole revisions, in order; never empty.
    Events {
        watch_id: i64,
        /// The revision for the response header. These events complete those of the watcher up
        /// to it.
        header_revision: i64,
        /// The events in their wire form, shared by all watchers that receive the same ones.
        events: Arc<[mvccpb::Event]>,
        /// Whether the client accepts a response in fragments.
        fragment: bool,
    },
    /// The events of one revision, which the stream has to read itself.
    Large { watch_id: i64, events: Arc<Large> },
    /// The watcher needs compacted history, and has been removed.
    Compacted {
        watch_id: i64,
        /// The oldest revision that can be watched.
        compact_revision: i64,
    },
    /// Everything up to a revision has been sent.
    Progress {
        /// The watcher, or [`NO_WATCH_ID`] for all watchers of the stream.
        watch_id: i64,
        revision: i64,
    },
}

impl Delivery {
    /// Estimates the size of the message, for queues with a limit in bytes.
    pub fn size(&self) -> usize {
        const HEADER_BYTES: usize = 48;
        match self {
            Delivery::Events { events, .. } => {
                HEADER_BYTES + events.iter().map(event_size).sum::<usize>()
            }
            Delivery::Large { .. } | Delivery::Compacted { .. } | Delivery::Progress { .. } => {
                HEADER_BYTES
            }
        }
    }

    pub fn watch_id(&self) -> i64 {
        let (Delivery::Events { watch_id, .. }
        | Delivery::Large { watch_id, .. }
        | Delivery::Compacted { watch_id, .. }
        | Delivery::Progress { watch_id, .. }) = self;
        *watch_id
    }

    pub fn count(&self) -> usize {
        match self {
            Delivery::Events { events, .. } => events.len(),
            Delivery::Large { events, .. } => events.count,
            Delivery::Compacted { .. } | Delivery::Progress { .. } => 0,
        }
    }
}

/// Estimates the size of an event on the wire.
fn event_size(event: &mvccpb::Event) -> usize {
    let kvs = event.kv.iter().chain(&event.prev_kv);
    8 + kvs.map(|kv| kv.0.len()).sum::<usize>()
}

/// A stream's queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// The server's bounded queues to its clients, one per stream.
///
/// After [`Full`], the hub offers nothing to that stream until `WatchHub::resume_stream`. The
/// server must not lose that wake-up, even if the queue is drained before its consumer learns that
/// it was full. It can check the queue again after marking it as full, or periodically compare
/// `WatchHub::blocked_streams` with the queues.
pub trait Sink {
    /// Accepts or rejects a message without blocking. If the client has disconnected, it may accept
    /// and discard it.
    fn offer(&mut self, stream: StreamId, delivery: Delivery) -> Result<(), Full>;
}
