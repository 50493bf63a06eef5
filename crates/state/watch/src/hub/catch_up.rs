//! Serves the watchers that have not caught up from history.
//!
//! Each `sync` reads at most one batch for them, at a cursor that `lanes.rs` chooses. That read
//! serves every watcher whose cursor it covers, so those have the same cursor afterwards and share
//! all further reads. A watcher costs one binary search in the batch, plus its own events.

use api::event::Changes;
use mutants::{Mutant, is_on};

use super::{
    Budget, SyncState, WatchHub,
    lanes::{LANES, Lane},
    large::listed,
};
use crate::{
    chunk::Chunk,
    delivery::{Delivery, Sink, StreamId},
    history::{History, HistoryError},
    watcher::Slot,
};

/// The watchers without events in a batch that count as one towards [`Budget::max_watchers`].
const IDLE_PER_WATCHER: usize = 32;
/// A watcher with this many events in a batch has little to skip before its next one.
const DENSE_EVENTS: usize = 16;

impl WatchHub {
    /// Does one budget of catch-up work: for the hub if it is behind, and for waiting watchers.
    pub fn sync(
        &mut self,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<SyncState, HistoryError> {
        self.unreadable = None;
        if self.behind {
            match self.advance(history, sink) {
                Err(HistoryError::Compacted { .. }) => self.skip_to(history.oldest_revision()),
                outcome => outcome?,
            }
        }

        self.skip(history, sink);
        self.scheduler.is_stalled = !self.take_turn(history, sink)?;

        self.send_owed_progress(history, sink);
        Ok(SyncState { more: self.needs_sync(), waiting: self.scheduler.len() })
    }

    /// After a failed `sync`, returns the stream whose history could not be read. Returns `None` if
    /// the read was for the hub itself.
    pub fn unreadable(&self) -> Option<StreamId> {
        self.unreadable
    }

    /// Gives a turn to the next lane that can serve a watcher. Returns false if none can.
    fn take_turn(
        &mut self,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<bool, HistoryError> {
        for attempt in 0..LANES {
            let lane = if attempt == 0 { Lane::Small } else { self.lanes.rotate() };
            let loaded = self.loads.take_finished(lane);

            for from in loaded.into_iter().chain(self.starts(lane, history).into_iter().flatten()) {
                if self.serve(lane, from, loaded == Some(from), history, sink)? {
                    self.lanes.charge(lane);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Serves the watchers at the cursor `from`, and those that can share their read. Returns false
    /// if there are none, or if they have to wait for the disk.
    fn serve(
        &mut self,
        lane: Lane,
        from: i64,
        is_loaded: bool,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<bool, HistoryError> {
        let mut visit = self.scheduler.visit(from..=from.max(history.compact_revision() - 1));
        let mut served = 0;

        while served < self.budget.max_watchers
            && let Some(slot) = visit.next(&self.scheduler)
        {
            let watcher = self.watcher(slot);
            let stream = watcher.key.stream;
            if !self.is_served_by(slot, lane) {
                continue;
            } else if watcher.is_compacted(history) {
                self.drop_compacted(slot, history, sink);
            } else if watcher.matches_ahead().is_some_and(|it| it.main == watcher.cursor) {
                self.serve_located(slot, history, sink);
            } else if served > 0 || !is_loaded && self.waits_for_events(lane, from, history) {
                break;
            } else {
                return match self.read_for(slot, lane, history, sink) {
                    // A later turn notifies the watchers of the compaction.
                    Ok(()) | Err(HistoryError::Compacted { .. }) => Ok(true),
                    Err(error) => {
                        self.unreadable = Some(stream);
                        Err(error)
                    }
                };
            }
            served += 1;
        }
        Ok(served > 0)
    }

    /// Reads a batch at a watcher's cursor, and serves all watchers from it that it covers.
    fn read_for(
        &mut self,
        slot: Slot,
        lane: Lane,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<(), HistoryError> {
        let Budget { max_revisions, max_bytes, .. } = self.budget;
        let from = self.watcher(slot).cursor;
        let current = history.revision();
        if from > current {
            return Err(HistoryError::Diverged);
        }

        // The read ends before a large revision that need not be read again.
        let located = self.watcher(slot).matches_ahead();
        let wanted = located.map_or(max_revisions, |matches| (matches.main - from) as usize);
        let wanted = wanted.min(max_revisions);
        let is_watched = |key: &[u8]| self.waiting.covers(key);
        let changes =
            history.events(from, wanted, max_bytes, &is_watched, self.with_prev_kv > 0)?;

        let is_cut =
            changes.len() < wanted && changes.last().is_some_and(|it| it.revision < current);
        self.lanes.fitting[lane as usize] = is_cut.then_some(changes.len());

        self.locate(&changes, slot, history)?;
        if let Some(first) = changes.first().filter(|first| first.unlisted.is_some()) {
            self.stop_at_unlisted(from, first.revision);
            return Ok(());
        }

        let changes = listed(&changes);
        let last = changes.last().map_or(current, |change| change.revision);
        self.serve_batch(lane, changes, from, last, history, sink);
        Ok(())
    }

    /// Prepares watchers to be served from their located events in the revision `main`. It is the
    /// first revision from `from` on, because revision numbers can have gaps.
    fn stop_at_unlisted(&mut self, from: i64, main: i64) {
        let mut visit = self.scheduler.visit(from..=main);
        while let Some(slot) = visit.next(&self.scheduler) {
            let watcher = self.watcher_mut(slot);
            // The revision may have listed all its events under an earlier memory limit.
            if let Some(located) = watcher.located.as_mut().filter(|it| it.matches.main == main) {
                located.is_read_whole = false;
            }
            if watcher.cursor >= watcher.compacted {
                self.move_cursor(slot, main);
            }
        }
    }

    /// Serves a watcher whose next revision is the one in which its events have been located.
    fn serve_located(&mut self, slot: Slot, history: &dyn History, sink: &mut dyn Sink) {
        let matches = self.watcher(slot).matches_ahead().expect("they are located").clone();
        if self.offer_matches(slot, &matches, history, sink) {
            self.move_cursor(slot, matches.main + 1);
            self.plan_skip(slot);
        }
    }

    /// Offers the changes of the revisions `first..=last` to one budget of their watchers.
    fn serve_batch(
        &mut self,
        lane: Lane,
        changes: &[Changes],
        first: i64,
        last: i64,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) {
        let through = if is_on(Mutant::HeaderAhead) { history.revision() } else { last };
        let mut chunk = Chunk::new(changes, history);
        let mut visit = self.scheduler.visit(first..=last);
        let mut work = 0;

        while work / IDLE_PER_WATCHER < self.budget.max_watchers
            && let Some(slot) = visit.next(&self.scheduler)
        {
            let watcher = self.watcher(slot);
            debug_assert!((first..=last).contains(&watcher.cursor), "a batch covers its watchers");
            if watcher.cursor < watcher.compacted || !self.is_served_by(slot, lane) {
                continue;
            }

            let positions = chunk.select(watcher);
            work += if positions.is_empty() { 1 } else { IDLE_PER_WATCHER };

            let refused = self.deliver(slot, &positions, through, &mut chunk, sink).err();
            self.move_cursor(slot, refused.unwrap_or(last + 1));
            if refused.is_none() && positions.len() < DENSE_EVENTS {
                self.plan_skip(slot);
            }
        }
    }

    /// Removes a watcher whose history is compacted, if its stream accepts the notice.
    pub(super) fn drop_compacted(
        &mut self,
        slot: Slot,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) {
        let key = self.watcher(slot).key;
        let compact_revision = history.compact_revision();
        let notice = Delivery::Compacted { watch_id: key.watch_id, compact_revision };
        if !self.offer(key.stream, notice, sink) {
            return;
        }

        let stream = self.streams.get_mut(&key.stream);
        let stream = stream.expect("watch hub: a watcher's stream is open");
        stream.watchers.remove(&key.watch_id);
        stream.dropped.insert(key.watch_id);
        self.release(slot);
    }
}
