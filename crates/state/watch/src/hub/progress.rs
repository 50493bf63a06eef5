//! Progress notifications, which report that every event up to a revision has been sent.
//!
//! They share the queue with events, so they cannot overtake any.

use super::WatchHub;
use crate::{
    delivery::{Delivery, NO_WATCH_ID, Sink, StreamId},
    history::History,
    watcher::Slot,
};

impl WatchHub {
    /// Handles a client's progress request. If every watcher of the stream is synced and has
    /// reached its start revision, sends one notification for the stream and returns its revision.
    /// As in etcd, nothing is sent otherwise, nor for a stream without watchers, nor while a
    /// watcher that was dropped after a compaction has not been cancelled.
    pub fn progress(
        &mut self,
        stream: StreamId,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Option<i64> {
        if !self.catch_up_hub(history, sink) {
            return None;
        }
        self.report_progress(stream, sink)
    }

    /// Returns whether every watcher is synced and has reached its start revision.
    pub fn is_settled(&self) -> bool {
        self.scheduler.len() == 0 && self.all_started <= self.revision
    }

    /// Works like [`WatchHub::progress`] for a hub that is known to have reached the store's
    /// revision. It reads no history, and takes constant time if the hub is settled.
    pub fn report_progress(&mut self, stream: StreamId, sink: &mut dyn Sink) -> Option<i64> {
        let revision = self.revision;
        let state = self.streams.get(&stream)?;
        if state.watchers.is_empty() || !state.dropped.is_empty() {
            return None;
        }
        let may_report = |slot: &Slot| self.watcher(*slot).may_report(revision);
        debug_assert!(!self.is_settled() || state.watchers.values().all(may_report));
        if !self.is_settled() && !state.watchers.values().all(may_report) {
            // In etcd, a watcher stays synced while it waits for the disk.
            self.loads.owed_progress.extend(self.loads.delayed.get(&stream));
            return None;
        }
        self.loads.owed_progress.remove(&stream);
        let notice = Delivery::Progress { watch_id: NO_WATCH_ID, revision };
        self.offer(stream, notice, sink).then_some(revision)
    }

    /// Runs once per progress interval. Notifies every watcher that has requested progress, is
    /// synced, has reached its start revision, and has had no event since the last tick.
    pub fn progress_tick(&mut self, stream: StreamId, history: &dyn History, sink: &mut dyn Sink) {
        self.catch_up_hub(history, sink);
        let revision = self.revision;
        let Some(state) = self.streams.get(&stream) else { return };
        let watchers: Vec<_> = state.watchers.iter().map(|(id, slot)| (*id, *slot)).collect();
        for (watch_id, slot) in watchers {
            let watcher = self.watcher_mut(slot);
            if !watcher.spec.progress_notify {
                continue;
            }
            let due = watcher.quiet && watcher.may_report(revision);
            watcher.quiet = true;
            if due {
                self.offer(stream, Delivery::Progress { watch_id, revision }, sink);
            }
        }
    }

    /// Delivers the revisions that the hub has not been notified of yet, so that progress is
    /// current. Returns false if one read is not enough. A failed read is harmless, because
    /// `notify` will still get those revisions.
    fn catch_up_hub(&mut self, history: &dyn History, sink: &mut dyn Sink) -> bool {
        let current = history.revision();
        let read = self.revision >= current || self.advance(history, sink).is_ok();
        read && self.revision >= current
    }
}
