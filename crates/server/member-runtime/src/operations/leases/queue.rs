//! The renewals of one stream on their way from request to answer.
//!
//! Invariants: each renewal is answered once; answers have the order of the requests, except that a lease
//! whose end is on its way holds up no other: its answers come when that is decided.

use std::collections::{BTreeMap, VecDeque};

use api::{
    etcdserverpb::{LeaseKeepAliveResponse, ResponseHeader},
    ids::LeaseId,
};
use member_core::renewals::Renewed;

use crate::peers::client::lease::RENEWALS_MAX;

/// Renewals that are tried together: as many as go to a leader elsewhere at once.
const TOGETHER_MAX: usize = RENEWALS_MAX;
/// Renewals that are taken off a stream before they are tried. Further ones wait in the stream, whose
/// client has to wait when that is full.
const WAITING_MAX: usize = 16 * TOGETHER_MAX;

/// See the module.
#[derive(Default)]
pub struct Queue {
    /// Those that were not tried.
    waiting: VecDeque<LeaseId>,
    /// The leases of the current attempt, each with its number of renewals.
    trying: VecDeque<(LeaseId, usize)>,
    /// Leases whose end is on its way, likewise.
    undecided: BTreeMap<LeaseId, usize>,
    answers: VecDeque<LeaseKeepAliveResponse>,
}

impl Queue {
    /// Whether no further renewal is to be taken off the stream for now.
    pub fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    /// Whether there are renewals that were not tried.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether there are leases whose end is on its way.
    pub fn has_undecided(&self) -> bool {
        !self.undecided.is_empty()
    }

    /// Adds a renewal.
    pub fn push(&mut self, id: LeaseId) {
        self.waiting.push_back(id);
    }

    /// Returns the leases to try next: the undecided ones if `is_time`, else the waiting ones.
    pub fn next(&mut self, is_time: bool) -> Vec<LeaseId> {
        if is_time {
            let again = std::iter::from_fn(|| self.undecided.pop_first());
            self.trying.extend(again.take(TOGETHER_MAX));
        } else {
            let count = self.waiting.len().min(TOGETHER_MAX);
            self.trying.extend(self.waiting.drain(..count).map(|id| (id, 1)));
        }
        self.trying.iter().map(|(id, _)| *id).collect()
    }

    /// Answers what was tried, which may be only the first part of what was to be; the rest comes next.
    pub fn settle(&mut self, header: ResponseHeader, renewed: &[Renewed]) {
        for ((id, count), renewed) in self.trying.drain(..renewed.len()).zip(renewed) {
            let ttl = match renewed {
                Renewed::Alive(ttl) => *ttl,
                Renewed::Gone => 0,
                Renewed::Undecided => {
                    *self.undecided.entry(id).or_default() += count;
                    continue;
                }
            };
            let answer = LeaseKeepAliveResponse { header: Some(header), id: id.0, ttl };
            self.answers.extend(std::iter::repeat_n(answer, count));
        }
        for (id, count) in self.trying.drain(..).rev() {
            (0..count).for_each(|_| self.waiting.push_front(id));
        }
    }

    /// The next answer.
    pub fn answer(&mut self) -> Option<LeaseKeepAliveResponse> {
        self.answers.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries what is next, of which only `count` are tried; `undecided` tells whose end is on its way.
    fn turn(queue: &mut Queue, is_time: bool, count: usize, undecided: &[i64]) -> Vec<i64> {
        let ids = queue.next(is_time);
        let renewed = ids.iter().take(count).map(|id| match undecided.contains(&id.0) {
            true => Renewed::Undecided,
            false => Renewed::Alive(id.0),
        });
        let renewed: Vec<_> = renewed.collect();
        queue.settle(ResponseHeader::default(), &renewed);
        std::iter::from_fn(|| queue.answer()).map(|answer| answer.id).collect()
    }

    #[test]
    fn a_lease_whose_end_is_on_its_way_holds_up_no_other() {
        let mut queue = Queue::default();
        [5, 1, 2, 1, 3].into_iter().for_each(|id| queue.push(LeaseId(id)));
        assert_eq!(turn(&mut queue, false, 9, &[1]), [5, 2, 3]);
        assert!(queue.has_undecided());
        queue.push(LeaseId(4));
        assert_eq!(turn(&mut queue, false, 9, &[1]), [4]);
        assert!(turn(&mut queue, true, 9, &[1]).is_empty());
        assert_eq!(turn(&mut queue, true, 9, &[]), [1, 1]);
        assert!(!queue.has_undecided() && queue.next(false).is_empty());
    }

    #[test]
    fn untried_renewals_come_next_in_their_order() {
        let mut queue = Queue::default();
        (0..10).for_each(|id| queue.push(LeaseId(id)));
        let mut seen = Vec::new();
        for count in [3, 1, 2, 9] {
            seen.extend(turn(&mut queue, false, count, &[]));
        }
        assert_eq!(seen, (0..10).collect::<Vec<_>>());
    }

    #[test]
    fn a_flood_is_taken_up_to_a_limit() {
        let mut queue = Queue::default();
        while !queue.is_full() {
            queue.push(LeaseId(7));
        }
        assert_eq!(turn(&mut queue, false, usize::MAX, &[]).len(), TOGETHER_MAX);
        assert!(!queue.is_full());
    }
}
