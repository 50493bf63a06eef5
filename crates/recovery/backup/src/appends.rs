//! Records when entries are appended to a member's Raft log. Every timestamp in a backup derives
//! from these records.
//!
//! A leader appends an entry after the client has sent the write and before any member acknowledges
//! it. The entries that the leader had appended by some time therefore contain every write that was
//! acknowledged before that time, and none that was sent after it.

use std::collections::VecDeque;

use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};

/// The maximum number of records that wait for the shipper. There is at most one per millisecond,
/// so the shipper can stall for half a minute before entries lose their time.
const WAITING_MAX: usize = 32_768;
/// The number of records that are kept after the shipper has taken them, for [`Appends::time_of`].
const KEPT: usize = 2_048;

/// Consecutive entries of one term that were appended in the same millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Append {
    pub first: RaftIndex,
    pub last: RaftIndex,
    pub term: Term,
    /// The member's wall clock, in Unix milliseconds.
    pub time_ms: u64,
}

#[derive(Debug, Default)]
pub struct Appends {
    recent: VecDeque<Append>,
    /// The number of records at the front that the shipper has taken.
    taken: usize,
}

impl Appends {
    pub fn record(&mut self, entries: &[Entry], time_ms: u64) {
        for run in entries.chunk_by(|a, b| a.term == b.term) {
            let first = RaftIndex(run[0].index);
            let last = RaftIndex(run[run.len() - 1].index);
            let term = Term(run[0].term);
            let is_waiting = self.taken < self.recent.len();
            match self.recent.back_mut().filter(|_| is_waiting) {
                Some(back)
                    if (back.last.next(), back.term, back.time_ms) == (first, term, time_ms) =>
                {
                    back.last = last;
                }
                _ => self.recent.push_back(Append { first, last, term, time_ms }),
            }
        }
        while self.recent.len() > WAITING_MAX + KEPT {
            self.recent.pop_front();
            self.taken = self.taken.saturating_sub(1);
        }
    }

    /// Returns the records that were added since the last call, oldest first.
    pub fn take(&mut self) -> Vec<Append> {
        let new = self.recent.range(self.taken..).copied().collect();
        self.recent.drain(..self.recent.len().saturating_sub(KEPT));
        self.taken = self.recent.len();
        new
    }

    /// Returns the time at which a recent entry was appended.
    pub fn time_of(&self, index: RaftIndex, term: Term) -> Option<u64> {
        let has_it = |of: &&Append| of.term == term && (of.first..=of.last).contains(&index);
        self.recent.iter().rfind(has_it).map(|append| append.time_ms)
    }

    /// Returns a time at which the log ended at an entry, for a snapshot that was taken between two
    /// times. Other members may have acknowledged later entries before this one has applied them.
    pub fn time_of_state(&self, index: RaftIndex, term: Term, began_ms: u64, now_ms: u64) -> u64 {
        let next = self.recent.iter().rfind(|of| (of.first..=of.last).contains(&index.next()));
        let time_ms = next.map_or(began_ms, |next| began_ms.min(next.time_ms));
        let appended_ms = self.time_of(index, term);
        appended_ms.map_or(time_ms, |appended_ms| time_ms.max(appended_ms + 1).min(now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, ..Entry::default() }
    }

    #[test]
    fn a_state_is_dated_between_its_last_entry_and_the_next() {
        let mut appends = Appends::default();
        appends.record(&[entry(1, 2)], 100);
        appends.record(&[entry(2, 2)], 200);
        let time =
            |index, began_ms| appends.time_of_state(RaftIndex(index), Term(2), began_ms, 900);
        assert_eq!([time(1, 50), time(1, 150), time(1, 500), time(2, 500)], [101, 150, 200, 500]);
    }

    #[test]
    fn every_append_is_taken_once() {
        let mut appends = Appends::default();
        let taken = |appends: &mut Appends| -> Vec<_> {
            appends.take().iter().map(|of| (of.first.0, of.last.0, of.term.0, of.time_ms)).collect()
        };
        appends.record(&[entry(1, 1), entry(2, 2)], 10);
        appends.record(&[entry(3, 2)], 10);
        assert_eq!(taken(&mut appends), [(1, 1, 1, 10), (2, 3, 2, 10)]);
        appends.record(&[entry(4, 2)], 10);
        appends.record(&[entry(5, 2)], 11);
        assert_eq!(taken(&mut appends), [(4, 4, 2, 10), (5, 5, 2, 11)]);
        assert_eq!(appends.time_of(RaftIndex(3), Term(2)), Some(10));
        assert_eq!(appends.time_of(RaftIndex(3), Term(3)), None);

        (6..100_000).for_each(|index| appends.record(&[entry(index, 2)], index));
        assert_eq!(appends.take().len(), WAITING_MAX + KEPT);
    }
}
