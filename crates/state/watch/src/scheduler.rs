//! Schedules the watchers that must read history: streams take turns, and each serves its watchers
//! in order.
//!
//! A stream whose queue is full is skipped at no cost until it is unblocked.
//!
//! Invariant: a stream has a turn exactly if it is not blocked and has a waiting watcher.

use std::collections::BTreeMap;

use crate::{delivery::StreamId, watcher::Slot};

/// A watcher that was taken from the queue, with the position to which it can be returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) slot: Slot,
    /// The watcher's position in its stream's queue.
    pub(crate) ticket: u64,
    /// The stream's position in the rotation.
    turn: u64,
}

/// The waiting watchers of one stream, by ticket.
#[derive(Debug, Default)]
struct Queue {
    waiting: BTreeMap<u64, Slot>,
    blocked: bool,
    turn: Option<u64>,
}

/// Every waiting watcher in the order in which it will be served.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    /// The last number that was issued as a ticket or a turn.
    last: u64,
    queues: BTreeMap<StreamId, Queue>,
    turns: BTreeMap<u64, StreamId>,
    waiting: usize,
}

impl Scheduler {
    /// Returns the number of waiting watchers, including those of blocked streams.
    pub(crate) fn len(&self) -> usize {
        self.waiting
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = Slot> {
        self.queues.values().flat_map(|queue| queue.waiting.values().copied())
    }

    /// Whether a watcher can be served now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.turns.is_empty()
    }

    /// Returns the blocked streams in order.
    pub(crate) fn blocked(&self) -> impl Iterator<Item = StreamId> {
        self.queues.iter().filter(|(_, queue)| queue.blocked).map(|(stream, _)| *stream)
    }

    pub(crate) fn is_blocked(&self, stream: StreamId) -> bool {
        self.queues.get(&stream).is_some_and(|queue| queue.blocked)
    }

    /// Whether a stream is not blocked and has no waiting watcher.
    pub(crate) fn is_idle(&self, stream: StreamId) -> bool {
        !self.queues.contains_key(&stream)
    }

    /// Skips the stream until [`Scheduler::unblock`].
    pub(crate) fn block(&mut self, stream: StreamId) {
        self.queues.entry(stream).or_default().blocked = true;
        self.settle(stream);
    }

    pub(crate) fn unblock(&mut self, stream: StreamId) {
        if let Some(queue) = self.queues.get_mut(&stream) {
            queue.blocked = false;
            self.settle(stream);
        }
    }

    /// Appends a watcher to its stream's queue, and returns its ticket.
    pub(crate) fn join(&mut self, stream: StreamId, slot: Slot) -> u64 {
        self.last += 1;
        let ticket = self.last;
        self.insert(stream, slot, ticket);
        ticket
    }

    /// Returns an unserved watcher and its stream to their previous positions.
    pub(crate) fn put_back(&mut self, stream: StreamId, turn: Turn) {
        self.insert(stream, turn.slot, turn.ticket);
        let queue =
            self.queues.get_mut(&stream).expect("watch scheduler: the queue was just created");
        if let Some(later) = queue.turn.filter(|later| *later > turn.turn) {
            self.turns.remove(&later);
            self.turns.insert(turn.turn, stream);
            queue.turn = Some(turn.turn);
        }
    }

    fn insert(&mut self, stream: StreamId, slot: Slot, ticket: u64) {
        let queue = self.queues.entry(stream).or_default();
        let taken = queue.waiting.insert(ticket, slot);
        assert!(taken.is_none(), "watch scheduler: a ticket is held by two watchers");
        self.waiting += 1;
        self.settle(stream);
    }

    /// Removes a watcher that no longer waits.
    pub(crate) fn leave(&mut self, stream: StreamId, ticket: u64) {
        let queue =
            self.queues.get_mut(&stream).expect("watch scheduler: a waiting watcher has a queue");
        let taken = queue.waiting.remove(&ticket);
        assert!(taken.is_some(), "watch scheduler: a waiting watcher is in its queue");
        self.waiting -= 1;
        self.settle(stream);
    }

    /// Takes the next watcher to serve, and moves its stream to the end of the rotation.
    pub(crate) fn next(&mut self) -> Option<Turn> {
        let (turn, stream) = self.turns.pop_first()?;
        let queue = self.queues.get_mut(&stream).expect("watch scheduler: every turn has a queue");
        queue.turn = None;
        let (ticket, slot) =
            queue.waiting.pop_first().expect("watch scheduler: a stream with a turn has a watcher");
        self.waiting -= 1;
        self.settle(stream);
        Some(Turn { slot, ticket, turn })
    }

    /// Restores the invariant after a stream has changed, and removes a queue that has no state.
    fn settle(&mut self, stream: StreamId) {
        let Some(queue) = self.queues.get_mut(&stream) else { return };
        let wants_turn = !queue.blocked && !queue.waiting.is_empty();
        match (wants_turn, queue.turn) {
            (true, None) => {
                self.last += 1;
                queue.turn = Some(self.last);
                self.turns.insert(self.last, stream);
            }
            (false, Some(turn)) => {
                queue.turn = None;
                self.turns.remove(&turn);
            }
            (true, Some(_)) | (false, None) => {}
        }
        if !queue.blocked && queue.waiting.is_empty() {
            self.queues.remove(&stream);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(scheduler: &mut Scheduler) -> Vec<u32> {
        std::iter::from_fn(|| scheduler.next()).map(|turn| turn.slot.0).collect()
    }

    #[test]
    fn streams_take_turns_however_many_watchers_they_have() {
        let mut scheduler = Scheduler::default();
        for slot in 0..4 {
            scheduler.join(StreamId(1), Slot(slot));
        }
        scheduler.join(StreamId(2), Slot(10));
        assert_eq!(order(&mut scheduler), [0, 10, 1, 2, 3]);
        assert_eq!(scheduler.len(), 0);
        assert!(scheduler.queues.is_empty());
    }

    #[test]
    fn an_unserved_watcher_keeps_its_turn() {
        let mut scheduler = Scheduler::default();
        for (stream, slot) in [(1, 0), (1, 1), (2, 10), (2, 11), (3, 20)] {
            scheduler.join(StreamId(stream), Slot(slot));
        }
        let turns: Vec<Turn> = (0..4).map(|_| scheduler.next().unwrap()).collect();
        assert_eq!(turns.iter().map(|turn| turn.slot.0).collect::<Vec<_>>(), [0, 10, 20, 1]);
        // Only the first is served, and it has more to read.
        scheduler.join(StreamId(1), Slot(0));
        for (turn, stream) in turns[1..].iter().zip([2, 3, 1]) {
            scheduler.put_back(StreamId(stream), *turn);
        }
        assert_eq!(order(&mut scheduler), [10, 20, 1, 11, 0]);
    }

    #[test]
    fn a_blocked_stream_is_skipped_and_keeps_its_order() {
        let mut scheduler = Scheduler::default();
        scheduler.join(StreamId(1), Slot(0));
        scheduler.join(StreamId(1), Slot(1));
        let last = scheduler.join(StreamId(1), Slot(2));
        let first = scheduler.next().unwrap();
        assert_eq!(first.slot, Slot(0));
        scheduler.block(StreamId(1));
        scheduler.put_back(StreamId(1), first);
        assert_eq!(scheduler.next(), None);
        assert!(!scheduler.is_ready() && scheduler.len() == 3);
        assert_eq!(scheduler.blocked().collect::<Vec<_>>(), [StreamId(1)]);
        scheduler.leave(StreamId(1), last);
        scheduler.unblock(StreamId(1));
        assert_eq!(order(&mut scheduler), [0, 1]);
    }
}
