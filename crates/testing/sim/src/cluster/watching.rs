//! The watch hub of a simulated member, and the queue of each stream.

use std::collections::{BTreeMap, VecDeque};

use api::event::Changes;
use member_core::history::StoreHistory;
use mvcc::Store;
use watch::{
    delivery::{Delivery, Full, Sink, StreamId, WatcherKey},
    hub::{Budget, WatchHub},
    watcher::WatcherSpec,
};

use crate::verdict::{Check, Failure};

/// The capacity of a stream's queue. It is small, so that queues are often full.
const QUEUE_MAX: usize = 3;
pub(super) struct Watching {
    hub: WatchHub,
    queues: Queues,
}

#[derive(Default)]
struct Queues(BTreeMap<StreamId, VecDeque<Delivery>>);

impl Sink for Queues {
    fn offer(&mut self, stream: StreamId, delivery: Delivery) -> Result<(), Full> {
        let Some(queue) = self.0.get_mut(&stream) else { return Ok(()) };
        if queue.len() >= QUEUE_MAX {
            return Err(Full);
        }
        queue.push_back(delivery);
        Ok(())
    }
}

fn history(store: &Store) -> StoreHistory<'_> {
    StoreHistory::new(store, |error| panic!("the store cannot be read for watchers: {error}"))
}

impl Watching {
    pub(super) fn new(revision: i64, budget: Budget) -> Watching {
        Watching { hub: WatchHub::new(revision, budget), queues: Queues::default() }
    }

    pub(super) fn changed(&mut self, changes: &[Changes], store: &Store) {
        self.hub.notify(changes, &history(store), &mut self.queues);
    }

    /// Reports that a snapshot has replaced the key space.
    pub(super) fn replaced(&mut self, store: &Store) {
        self.hub.lagged(store.revision());
    }

    pub(super) fn open(&mut self, stream: StreamId, spec: WatcherSpec) {
        self.queues.0.insert(stream, VecDeque::new());
        self.hub.open_stream(stream);
        self.hub.create(WatcherKey { stream, watch_id: 0 }, spec);
    }

    /// Closes a stream and drops its queue.
    pub(super) fn close(&mut self, stream: StreamId) {
        self.hub.close_stream(stream);
        self.queues.0.remove(&stream);
    }

    /// Runs one round of catch-up for the watchers that are behind.
    pub(super) fn sync(&mut self, store: &Store) -> Result<(), Failure> {
        if self.hub.needs_sync() {
            let synced = self.hub.sync(&history(store), &mut self.queues);
            synced.map_err(|error| {
                Failure::new(Check::Storage, format!("history for watchers: {error}"))
            })?;
        }
        Ok(())
    }

    pub(super) fn tick(&mut self, stream: StreamId, store: &Store) {
        self.hub.progress_tick(stream, &history(store), &mut self.queues);
    }

    pub(super) fn progress(&mut self, stream: StreamId, store: &Store) {
        self.hub.progress(stream, &history(store), &mut self.queues);
    }

    pub(super) fn take(&mut self, stream: StreamId, at_most: usize) -> Vec<Delivery> {
        let Some(queue) = self.queues.0.get_mut(&stream) else { return Vec::new() };
        let taken = queue.drain(..at_most.min(queue.len())).collect();
        self.hub.resume_stream(stream);
        taken
    }
}
