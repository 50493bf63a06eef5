//! Serves the watchers that have not caught up from history, in turns.
//!
//! The first watcher of a round determines which revisions are read. Every other watcher of the
//! round whose cursor lies in that range is served from the same read. A watcher that is far behind
//! therefore gets one read per turn like any other, and does not delay those that have almost
//! caught up.

use std::collections::VecDeque;

use mutants::{Mutant, is_on};

use super::{Budget, SyncState, WatchHub, large::listed};
use crate::{
    chunk::Chunk,
    delivery::{Delivery, Sink, StreamId},
    history::{History, HistoryError},
    scheduler::Turn,
    watcher::{Slot, State},
};

/// A range of revisions that was read from history.
struct Batch<'a> {
    chunk: Chunk<'a>,
    first: i64,
    /// The last revision that the read covers.
    last: i64,
}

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
        let mut turns = VecDeque::new();
        while turns.len() < self.budget.max_watchers
            && let Some(turn) = self.scheduler.next()
        {
            self.watcher_mut(turn.slot).state = State::Serving;
            turns.push_back(turn);
        }
        let outcome = self.serve(&mut turns, history, sink);
        let first = turns.front().map(|turn| self.watcher(turn.slot).key.stream);
        self.unreadable = if outcome.is_err() { first } else { None };
        for turn in turns {
            self.put_back(turn);
        }
        outcome?;
        self.send_owed_progress(history, sink);
        Ok(SyncState { more: self.needs_sync(), waiting: self.scheduler.len() })
    }

    /// After a failed `sync`, returns the stream whose history could not be read. Returns `None` if
    /// the read was for the hub itself.
    pub fn unreadable(&self) -> Option<StreamId> {
        self.unreadable
    }

    /// Serves watchers until none is left or the budget is used up.
    fn serve(
        &mut self,
        turns: &mut VecDeque<Turn>,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<(), HistoryError> {
        let Budget { max_revisions, max_bytes, .. } = self.budget;
        let mut revisions = 0;
        let mut bytes = 0;
        while let Some(turn) = turns.front()
            && revisions < max_revisions
            && bytes < max_bytes
        {
            let watcher = self.watcher(turn.slot);
            let cursor = watcher.cursor;
            let oldest = history.oldest_revision().max(watcher.compacted);
            if self.scheduler.is_blocked(watcher.key.stream) || cursor < oldest {
                let turn = turns.pop_front().expect("looked at above");
                self.skip_or_drop(turn, history.compact_revision(), sink);
                continue;
            }
            let located = watcher.matches_ahead().map(|matches| matches.main);
            if located == Some(cursor) {
                let turn = turns.pop_front().expect("looked at above");
                self.serve_located(turn, history, sink);
                continue;
            }
            if self.waits_for_events(turn.slot, history) {
                continue;
            }
            let current = history.revision();
            assert!(cursor <= current, "watch hub: a waiting watcher has history to read");
            // The read ends before a large revision that need not be read again.
            let wanted = located.map_or(max_revisions, |main| (main - cursor) as usize);
            let changes = match history.events(cursor, wanted.min(max_revisions), max_bytes) {
                Err(HistoryError::Compacted { .. }) if cursor < history.oldest_revision() => {
                    continue;
                }
                outcome => outcome?,
            };
            match self.locate(&changes, turns, history) {
                Err(HistoryError::Compacted { .. }) => return Ok(()),
                outcome => outcome?,
            }
            if let Some(first) = changes.first().filter(|first| first.unlisted.is_some()) {
                // The next round serves it from the located events. Revision numbers have gaps.
                for turn in &*turns {
                    if self.is_at(turn.slot, cursor, first.revision) {
                        let watcher = self.watcher_mut(turn.slot);
                        watcher.cursor = first.revision;
                        // It may have listed all its events under an earlier memory limit.
                        let located = watcher.located.as_deref_mut();
                        if let Some(located) =
                            located.filter(|it| it.matches.main == first.revision)
                        {
                            located.is_read_whole = false;
                        }
                    }
                }
                return Ok(());
            }
            let changes = listed(&changes);
            let events = changes.iter().flat_map(|change| change.events.iter());
            let read: usize = events.map(|event| event.kv.0.len()).sum();
            self.loads.fitting = (read >= max_bytes).then_some(changes.len());
            bytes += read;
            revisions += changes.len();
            let last = changes.last().map_or(current, |change| change.revision);
            let chunk = Chunk::new(changes, history);
            let mut batch = Batch { chunk, first: cursor, last };
            self.serve_from(&mut batch, turns, sink);
        }
        Ok(())
    }

    /// Returns whether a watcher's next revision is one of `first..=last`, and it may read that.
    fn is_at(&self, slot: Slot, first: i64, last: i64) -> bool {
        let watcher = self.watcher(slot);
        (first.max(watcher.compacted)..=last).contains(&watcher.cursor)
    }

    /// Serves a watcher whose next revision is the one in which its events have been located.
    fn serve_located(&mut self, turn: Turn, history: &dyn History, sink: &mut dyn Sink) {
        let matches = self.watcher(turn.slot).matches_ahead().expect("they are located").clone();
        if self.offer_matches(turn.slot, &matches, history, sink) {
            self.watcher_mut(turn.slot).cursor = matches.main + 1;
            self.enlist(turn.slot);
        } else {
            self.put_back(turn);
        }
    }

    /// Serves, in turn order, every watcher whose cursor lies in the batch.
    fn serve_from(
        &mut self,
        batch: &mut Batch<'_>,
        turns: &mut VecDeque<Turn>,
        sink: &mut dyn Sink,
    ) {
        for _ in 0..turns.len() {
            let turn = turns.pop_front().expect("as many as were counted");
            if self.is_at(turn.slot, batch.first, batch.last) {
                self.serve_one(turn, batch, sink);
            } else {
                turns.push_back(turn);
            }
        }
    }

    /// Offers a watcher its events from the batch, and then makes it synced or waiting.
    fn serve_one(&mut self, turn: Turn, batch: &mut Batch<'_>, sink: &mut dyn Sink) {
        let slot = turn.slot;
        let positions = batch.chunk.select(self.watcher(slot));
        let through = match is_on(Mutant::HeaderAhead) {
            true => batch.chunk.history.revision(),
            false => batch.last,
        };
        if let Err(first) = self.deliver(slot, &positions, through, &mut batch.chunk, sink) {
            self.watcher_mut(slot).cursor = first;
            self.put_back(turn);
            return;
        }
        self.watcher_mut(slot).cursor = batch.last + 1;
        self.enlist(slot);
    }

    /// Handles a watcher that cannot be served, because its stream is blocked or its history is
    /// compacted.
    fn skip_or_drop(&mut self, turn: Turn, compact_revision: i64, sink: &mut dyn Sink) {
        let slot = turn.slot;
        let key = self.watcher(slot).key;
        let notice = Delivery::Compacted { watch_id: key.watch_id, compact_revision };
        if !self.offer(key.stream, notice, sink) {
            self.put_back(turn);
            return;
        }
        let stream = self.streams.get_mut(&key.stream);
        let stream = stream.expect("watch hub: a watcher's stream is open");
        stream.watchers.remove(&key.watch_id);
        stream.dropped.insert(key.watch_id);
        self.release(slot);
    }

    /// Returns a watcher to its previous position in the queue.
    fn put_back(&mut self, turn: Turn) {
        let stream = self.watcher(turn.slot).key.stream;
        self.scheduler.put_back(stream, turn);
        self.watcher_mut(turn.slot).state = State::Waiting(turn.ticket);
    }
}
