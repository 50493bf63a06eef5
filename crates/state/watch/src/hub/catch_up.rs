//! Serves the watchers that have not caught up from history, in turns.
//!
//! The first watcher of a round determines which revisions are read. Every other watcher of the
//! round whose cursor lies in that range is served from the same read. A watcher that is far behind
//! therefore gets one read per turn like any other, and does not delay those that have almost
//! caught up.

use std::collections::VecDeque;

use super::{Budget, SyncState, WatchHub};
use crate::{
    chunk::Chunk,
    delivery::{Delivery, Sink, StreamId},
    history::{History, HistoryError},
    scheduler::Turn,
    watcher::State,
};

/// A range of revisions that was read from history.
struct Batch<'a> {
    chunk: Chunk<'a>,
    first: i64,
    /// The last revision that the read covers.
    last: i64,
    header_revision: i64,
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
                Err(HistoryError::Compacted { compact_revision }) => self.skip_to(compact_revision),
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
        let (mut revisions, mut bytes) = (0, 0);
        let mut compact_revision = history.compact_revision();
        while let Some(turn) = turns.front()
            && revisions < max_revisions
            && bytes < max_bytes
        {
            let watcher = self.watcher(turn.slot);
            let cursor = watcher.cursor;
            if self.scheduler.is_blocked(watcher.key.stream) || cursor < compact_revision {
                let turn = turns.pop_front().expect("looked at above");
                self.skip_or_drop(turn, compact_revision, sink);
                continue;
            }
            let current = history.revision();
            assert!(cursor <= current, "watch hub: a waiting watcher has history to read");
            let changes = match history.events(cursor, max_revisions, max_bytes) {
                Err(HistoryError::Compacted { compact_revision: moved }) => {
                    assert!(moved > cursor, "watch hub: history after a compaction is refused");
                    compact_revision = moved;
                    continue;
                }
                outcome => outcome?,
            };
            let events = changes.iter().flat_map(|change| change.events.iter());
            bytes += events.map(|event| event.kv.0.len()).sum::<usize>();
            revisions += changes.len();
            let last = changes.last().map_or(current, |change| change.revision);
            let header_revision = last.max(current);
            let chunk = Chunk::new(&changes, history);
            let mut batch = Batch { chunk, first: cursor, last, header_revision };
            self.serve_from(&mut batch, turns, sink);
        }
        Ok(())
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
            let cursor = self.watcher(turn.slot).cursor;
            if batch.first <= cursor && cursor <= batch.last {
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
        let header_revision = batch.header_revision;
        if let Err(first) = self.deliver(slot, &positions, header_revision, &mut batch.chunk, sink)
        {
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
        let (key, cursor) = (self.watcher(slot).key, self.watcher(slot).cursor);
        let notice = Delivery::Compacted { watch_id: key.watch_id, compact_revision };
        if cursor >= compact_revision || !self.offer(key.stream, notice, sink) {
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
