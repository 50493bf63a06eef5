//! The watchers that must read history, by stream and in the order of their cursors.
//!
//! A stream whose queue is full costs nothing until it is unblocked, however many watchers it has.
//! A search goes over the other streams, so the hub makes only a few for each read from history.
//!
//! Invariant: a stream is ready exactly if it is not blocked and has a waiting watcher.

use std::{collections::BTreeMap, ops::RangeInclusive};

use invariant::{Checked, ensure};

use crate::{delivery::StreamId, watcher::Slot};

/// A waiting watcher's position in the order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) cursor: i64,
    /// Tickets are issued in ascending order, and a watcher keeps its own until it is synced.
    pub(crate) ticket: u64,
}

type Queue = BTreeMap<Place, Slot>;

#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    pub(crate) last_ticket: u64,
    /// Whether all ready watchers wait for the disk. Any that joins, moves or is unblocked ends
    /// that.
    pub(crate) is_stalled: bool,
    ready: BTreeMap<StreamId, Queue>,
    blocked: BTreeMap<StreamId, Queue>,
    waiting: usize,
}

impl Scheduler {
    /// Returns the number of waiting watchers, including those of blocked streams.
    pub(crate) fn len(&self) -> usize {
        self.waiting
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = Slot> {
        self.ready.values().chain(self.blocked.values()).flat_map(Queue::values).copied()
    }

    /// Whether a watcher can be served now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.ready.is_empty() && !self.is_stalled
    }

    /// Returns the blocked streams in order.
    pub(crate) fn blocked(&self) -> impl ExactSizeIterator<Item = StreamId> {
        self.blocked.keys().copied()
    }

    pub(crate) fn is_blocked(&self, stream: StreamId) -> bool {
        self.blocked.contains_key(&stream)
    }

    /// Whether a stream is not blocked and has no waiting watcher.
    pub(crate) fn is_idle(&self, stream: StreamId) -> bool {
        !self.ready.contains_key(&stream) && !self.is_blocked(stream)
    }

    /// Skips the stream until [`Scheduler::unblock`].
    pub(crate) fn block(&mut self, stream: StreamId) {
        debug_assert!(
            !(self.is_blocked(stream) && self.ready.contains_key(&stream)),
            "a stream has one queue"
        );
        let queue = self.ready.remove(&stream).unwrap_or_default();
        self.blocked.entry(stream).or_insert(queue);
    }

    pub(crate) fn unblock(&mut self, stream: StreamId) {
        if let Some(queue) = self.blocked.remove(&stream).filter(|queue| !queue.is_empty()) {
            self.ready.insert(stream, queue);
            self.is_stalled = false;
        }
    }

    /// Adds a watcher, and returns its ticket.
    pub(crate) fn join(&mut self, stream: StreamId, slot: Slot, cursor: i64) -> u64 {
        self.last_ticket += 1;
        self.waiting += 1;
        self.is_stalled = false;

        let ticket = self.last_ticket;
        self.queue(stream).insert(Place { cursor, ticket }, slot);
        ticket
    }

    /// Gives a watcher another cursor.
    pub(crate) fn shift(&mut self, stream: StreamId, place: Place, cursor: i64) {
        let queue = self.queue(stream);
        let slot = queue.remove(&place).expect("watch scheduler: a watcher is in its place");
        queue.insert(Place { cursor, ..place }, slot);
        self.is_stalled = false;
    }

    /// Removes a watcher that no longer waits.
    pub(crate) fn leave(&mut self, stream: StreamId, place: Place) {
        let queue = self.queue(stream);
        queue.remove(&place).expect("watch scheduler: a watcher is in its place");
        if queue.is_empty() {
            self.ready.remove(&stream);
        }
        self.waiting -= 1;
    }

    fn queue(&mut self, stream: StreamId) -> &mut Queue {
        self.blocked.get_mut(&stream).unwrap_or_else(|| self.ready.entry(stream).or_default())
    }

    /// Returns the oldest cursor, from `first` on, of the ready watchers that pass `test`.
    pub(crate) fn oldest(&self, first: i64, test: impl Fn(Place, Slot) -> bool) -> Option<i64> {
        let start = Place { cursor: first, ticket: 0 };
        let queues = self.ready.values();
        let found =
            queues.filter_map(|queue| queue.range(start..).find(|(at, slot)| test(**at, **slot)));
        found.map(|(place, _)| place.cursor).min()
    }

    /// Returns the newest cursor, up to `last`, of the ready watchers.
    pub(crate) fn newest(&self, last: i64) -> Option<i64> {
        let end = Place { cursor: last, ticket: u64::MAX };
        let found = self.ready.values().filter_map(|queue| queue.range(..end).next_back());
        found.map(|(place, _)| place.cursor).max()
    }

    /// Begins to visit the ready watchers that have one of these cursors.
    pub(crate) fn visit(&self, cursors: RangeInclusive<i64>) -> Visit {
        let start = Place { cursor: *cursors.start(), ticket: 0 };
        let firsts = self.ready.iter().filter_map(|(stream, queue)| {
            let (place, _) = queue.range(start..).next()?;
            cursors.contains(&place.cursor).then_some((*place, *stream))
        });

        let mut streams = Vec::from_iter(firsts);
        streams.sort_unstable_by(|a, b| b.cmp(a));
        Visit { streams, last: *cursors.end() }
    }

    /// Checks that the queues have exactly these watchers.
    pub(crate) fn check_invariants(&self, watchers: &[(StreamId, Place, Slot)]) -> Checked {
        for (stream, queue) in &self.ready {
            let can_be_served = !queue.is_empty() && !self.is_blocked(*stream);
            ensure!(can_be_served, "a ready stream has a watcher and is not blocked", stream);
        }

        for (stream, place, slot) in watchers {
            let queue = self.ready.get(stream).or(self.blocked.get(stream));
            let queued = queue.and_then(|queue| queue.get(place));
            ensure!(queued == Some(slot), "a waiting watcher is queued at its cursor", slot, place);
            ensure!(place.ticket <= self.last_ticket, "a ticket has been issued", place);
        }

        let counts = [self.waiting, self.waiting().count()];
        ensure!(counts == [watchers.len(); 2], "only waiting watchers are queued", counts);
        Ok(())
    }
}

/// Goes over watchers while they are being served, stream by stream and beginning with the oldest.
/// It leaves a stream as soon as that is blocked.
pub(crate) struct Visit {
    /// The place at which each stream continues. The current stream is the last.
    streams: Vec<(Place, StreamId)>,
    /// The newest cursor to visit.
    last: i64,
}

impl Visit {
    pub(crate) fn next(&mut self, scheduler: &Scheduler) -> Option<Slot> {
        loop {
            let (start, stream) = self.streams.last_mut()?;
            let next = scheduler.ready.get(stream).and_then(|queue| queue.range(*start..).next());
            if let Some((place, slot)) = next.filter(|(place, _)| place.cursor <= self.last) {
                *start = Place { ticket: place.ticket + 1, ..*place };
                return Some(*slot);
            }
            self.streams.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two streams with watchers whose slots equal their cursors.
    fn scheduler() -> Scheduler {
        let mut scheduler = Scheduler::default();
        for (stream, cursor) in [(1, 9), (1, 4), (2, 5), (2, 3), (1, 2)] {
            scheduler.join(StreamId(stream), Slot(cursor), cursor.into());
        }
        scheduler
    }

    fn rest(mut visit: Visit, scheduler: &Scheduler) -> Vec<u32> {
        std::iter::from_fn(|| visit.next(scheduler)).map(|slot| slot.0).collect()
    }

    #[test]
    fn watchers_are_found_by_their_cursors() {
        let scheduler = scheduler();
        assert_eq!(rest(scheduler.visit(3..=8), &scheduler), [3, 5, 4]);
        assert_eq!(scheduler.oldest(3, |_, _| true), Some(3));
        assert_eq!(scheduler.oldest(0, |place, _| place.ticket <= 3), Some(4));
        assert_eq!([1, 8, 9].map(|last| scheduler.newest(last)), [None, Some(5), Some(9)]);
    }

    #[test]
    fn a_blocked_stream_is_skipped_and_keeps_its_order() {
        let mut scheduler = scheduler();
        let mut visit = scheduler.visit(0..=9);
        assert_eq!(visit.next(&scheduler), Some(Slot(2)));

        scheduler.block(StreamId(1));
        assert_eq!(rest(visit, &scheduler), [3, 5]);
        assert_eq!((scheduler.len(), scheduler.newest(9)), (5, Some(5)));

        scheduler.leave(StreamId(1), Place { cursor: 4, ticket: 2 });
        scheduler.unblock(StreamId(1));
        assert_eq!(rest(scheduler.visit(0..=9), &scheduler), [2, 9, 3, 5]);
    }
}
