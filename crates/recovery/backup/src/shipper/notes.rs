//! Remembers when the entries that are not in the backup yet were appended, and which revisions
//! they reached. The timestamps of a segment are made from these notes.
//!
//! Any member knows that a write was sent before the member appended its entry. Only the leader
//! that created the entry also knows that the write was not acknowledged earlier, so only its
//! timestamps are exact. Notes are kept in memory: after a restart, entries that were not uploaded
//! have no timestamps.

use std::collections::{BTreeSet, VecDeque};

use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use mvcc::HashKv;

use super::event::LogState;
use crate::{
    appends::Append,
    segment::{CLOCK_STEP_MS, Mark, TOLERANCE_MS},
};

/// The maximum number of stamps, 10 MB. That is 14 hours at five writes per second. Under full
/// load, stamps are merged, and remain within the tolerance for half an hour.
const STAMPS_MAX: usize = 250_000;
const SAMPLES_MAX: usize = 36_000;
/// The most hashes that wait for their entry to be shipped.
const HASHES_MAX: usize = 16;
/// The error that an exact timestamp may have.
const ERROR_MS: u64 = TOLERANCE_MS / 2;

#[derive(Debug, Default)]
pub(super) struct Notes {
    /// When the entries of the Raft log were appended, in the order of their indexes.
    stamps: VecDeque<Stamp>,
    /// Appends whose times the next [`Notes::note`] checks for plausibility.
    unchecked: Vec<Append>,
    /// The terms in which this member was the leader.
    led: BTreeSet<Term>,
    /// The term and the wall clock at the last [`Notes::note`].
    term: Term,
    time_ms: Option<u64>,
    /// Whether the clock is known to be wrong now, and whether it was at the last [`Notes::note`].
    is_clock_wrong: bool,
    was_clock_wrong: bool,
    /// The revision after an entry, oldest first.
    revisions: VecDeque<(RaftIndex, i64)>,
    /// Hashes of the key space, each with the entry that it follows in a segment.
    hashes: VecDeque<(RaftIndex, HashKv)>,
}

/// Consecutive entries of one term that were appended at or after `since_ms`, and before
/// `until_ms`.
#[derive(Clone, Copy, Debug)]
struct Stamp {
    first: RaftIndex,
    last: RaftIndex,
    term: Term,
    since_ms: u64,
    until_ms: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Timestamps {
    /// The number of entries that belong in the segment. It ends early where the clock went back.
    pub(super) entries: usize,
    /// Each timestamp with the entry that it follows, oldest first.
    pub(super) marks: Vec<(RaftIndex, Mark)>,
    /// Whether the clock went back before the first entry, which therefore needs a new timeline.
    pub(super) clock_went_back: bool,
}

impl Timestamps {
    /// Returns the time of the last exact timestamp, or 0 if there is none.
    pub(super) fn exact_ms(&self) -> u64 {
        self.marks.iter().rfind(|(_, mark)| mark.exact).map_or(0, |(_, mark)| mark.time_ms)
    }

    fn add(&mut self, after: RaftIndex, time_ms: u64, exact: bool) {
        match self.marks.last_mut() {
            Some((index, mark)) if (*index, mark.time_ms) == (after, time_ms) => {
                mark.exact |= exact
            }
            _ => self.marks.push((after, Mark { time_ms, exact, sampled: false })),
        }
    }
}

impl Notes {
    pub(super) fn appended(&mut self, appends: Vec<Append>) {
        self.unchecked.extend(appends);
    }

    pub(super) fn hashed(&mut self, index: RaftIndex, hash: HashKv) {
        self.hashes.push_back((index, hash));
        if self.hashes.len() > HASHES_MAX {
            self.hashes.pop_front();
        }
    }

    /// Removes the oldest hash if it may follow the entry `at`.
    pub(super) fn take_hash(&mut self, at: RaftIndex) -> Option<HashKv> {
        self.hashes.pop_front_if(|(index, _)| *index <= at).map(|(_, hash)| hash)
    }

    /// Sets whether the wall clock is known to be wrong. Entries get no timestamps while it is.
    pub(super) fn distrust_clock(&mut self, is_wrong: bool) {
        self.is_clock_wrong = is_wrong;
    }

    pub(super) fn note(&mut self, state: &LogState) {
        if self.revisions.back().is_none_or(|(_, revision)| *revision < state.revision) {
            // The revision advances during a batch, and the applied index only after it.
            self.revisions.push_back((state.applied.max(state.committed), state.revision));
            thin(&mut self.revisions);
        }
        self.term = state.term;
        if state.leads {
            self.led.insert(state.term);
        }

        // A time far outside the two samples around it comes from a brief clock jump between them.
        let previous_ms = self.time_ms.replace(state.time_ms).unwrap_or(0);
        let plausible = previous_ms.min(state.time_ms).saturating_sub(CLOCK_STEP_MS)
            ..=previous_ms.max(state.time_ms).saturating_add(CLOCK_STEP_MS);
        let was_wrong = std::mem::replace(&mut self.was_clock_wrong, self.is_clock_wrong);
        for append in std::mem::take(&mut self.unchecked) {
            self.truncate(append.first);
            if !was_wrong && !self.is_clock_wrong && plausible.contains(&append.time_ms) {
                let Append { first, last, term, time_ms } = append;
                self.add(Stamp { first, last, term, since_ms: time_ms, until_ms: time_ms + 1 }, 1);
            }
        }
        self.coarsen();
    }

    /// Merges neighbouring stamps if there are too many.
    fn coarsen(&mut self) {
        let mut width_ms = 1;
        if self.stamps.len() > STAMPS_MAX {
            while self.stamps.len() > STAMPS_MAX * 3 / 4 && width_ms < u64::from(u32::MAX) {
                width_ms *= 2;
                std::mem::take(&mut self.stamps).into_iter().for_each(|of| self.add(of, width_ms));
            }
            self.stamps.drain(..self.stamps.len().saturating_sub(STAMPS_MAX * 3 / 4));
        }
    }

    /// Forgets the stamps from an entry on, because a new leader has replaced those entries.
    fn truncate(&mut self, from: RaftIndex) {
        while let Some(stamp) = self.stamps.back_mut().filter(|stamp| stamp.last >= from) {
            if stamp.first < from && stamp.until_ms - stamp.since_ms <= ERROR_MS {
                stamp.last = RaftIndex(from.0 - 1);
            } else {
                self.stamps.pop_back();
            }
        }
    }

    /// Adds a stamp, or merges it with the last one if the result covers at most `width_ms`.
    fn add(&mut self, stamp: Stamp, width_ms: u64) {
        match self.stamps.back_mut() {
            Some(back)
                if (back.last.next(), back.term) == (stamp.first, stamp.term)
                    && (back.until_ms..=back.since_ms + width_ms).contains(&stamp.until_ms) =>
            {
                back.last = stamp.last;
                back.until_ms = stamp.until_ms;
            }
            _ => self.stamps.push_back(stamp),
        }
    }

    fn stamp_of(&self, entry: &Entry) -> Option<&Stamp> {
        let index = RaftIndex(entry.index);
        let stamp = self.stamps.get(self.stamps.partition_point(|stamp| stamp.last < index))?;
        (stamp.first <= index && stamp.term == Term(entry.term)).then_some(stamp)
    }

    /// Returns the timestamps for a segment of consecutive entries. `floor_ms` is the newest time
    /// in the timeline, which no later timestamp may fall below.
    pub(super) fn timestamps(&self, entries: &[Entry], mut floor_ms: u64) -> Timestamps {
        let mut result = Timestamps::default();
        while let Some(entry) = entries.get(result.entries) {
            let Some(stamp) = self.stamp_of(entry) else {
                result.entries += 1;
                continue;
            };

            let is_own = self.led.contains(&stamp.term);
            if stamp.until_ms + CLOCK_STEP_MS < floor_ms {
                if is_own && stamp.term == self.term {
                    result.clock_went_back = result.entries == 0;
                    break;
                }
                // The clock may have been behind, and then the stamp is not even an upper bound.
                result.entries += 1;
                continue;
            }

            if is_own {
                let exact = floor_ms <= stamp.since_ms + ERROR_MS;
                floor_ms = floor_ms.max(stamp.since_ms);
                result.add(RaftIndex(entry.index.saturating_sub(1)), floor_ms, exact);
            }

            let remaining = (entries.len() - result.entries) as u64;
            let count = remaining.min(stamp.last.0 - entry.index + 1);
            let last = RaftIndex(entry.index + count - 1);
            // The entry after `last` was not appended before this time.
            let next_ms = if last == stamp.last { stamp.until_ms } else { stamp.since_ms };
            floor_ms = floor_ms.max(stamp.until_ms);
            result.add(last, floor_ms, is_own && floor_ms <= next_ms + ERROR_MS);
            result.entries += count as usize;
        }
        result
    }

    /// Returns the entry after which those of a later term begin, if any were appended.
    pub(super) fn end_of(&self, term: Term) -> Option<RaftIndex> {
        let later = self.stamps.iter().find(|stamp| stamp.term > term)?;
        Some(RaftIndex(later.first.0 - 1))
    }

    pub(super) fn forget_before(&mut self, index: RaftIndex) {
        self.stamps.drain(..self.stamps.partition_point(|stamp| stamp.last < index));
        let oldest = self.stamps.front().map_or(self.term, |stamp| stamp.term.min(self.term));
        self.led = self.led.split_off(&oldest);
        // The last revision before the index is still the best lower bound.
        while self.revisions.get(1).is_some_and(|(at, _)| *at < index) {
            self.revisions.pop_front();
        }
    }

    /// Returns a lower bound for the revision after an entry.
    pub(super) fn revision_at(&self, index: RaftIndex) -> Option<i64> {
        let after = self.revisions.partition_point(|(at, _)| *at <= index);
        Some(self.revisions.get(after.checked_sub(1)?)?.1)
    }
}

/// Drops every second sample of a series that has grown too long, but keeps the newest ones.
fn thin<T>(items: &mut VecDeque<T>) {
    if items.len() > SAMPLES_MAX {
        let mut at = 0;
        items.retain(|_| {
            at += 1;
            at % 2 == 0 || at >= SAMPLES_MAX
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends entries and lets the shipper's next tick see them.
    fn append(notes: &mut Notes, (first, last): (u64, u64), term: u64, time_ms: u64, leads: bool) {
        let first = RaftIndex(first);
        let last = RaftIndex(last);
        let term = Term(term);
        notes.appended(vec![Append { first, last, term, time_ms }]);
        let revision = last.0 as i64;
        let state = LogState { time_ms, term, leads, revision, ..LogState::default() };
        notes.note(&LogState { last, committed: last, applied: last, ..state });
    }

    fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
        let entry = |(index, term): (u64, &u64)| Entry { index, term: *term, ..Entry::default() };
        (first..).zip(terms).map(entry).collect()
    }

    fn marks(timestamps: &Timestamps) -> Vec<(u64, u64, bool)> {
        timestamps.marks.iter().map(|(after, mark)| (after.0, mark.time_ms, mark.exact)).collect()
    }

    #[test]
    fn a_revision_from_the_middle_of_a_batch_is_not_credited_to_earlier_entries() {
        let mut notes = Notes::default();
        let applied = RaftIndex(10);
        let committed = RaftIndex(50);
        notes.note(&LogState { applied, committed, revision: 30, ..LogState::default() });
        assert_eq!([applied, committed].map(|at| notes.revision_at(at)), [None, Some(30)]);
    }

    #[test]
    fn a_leader_brackets_each_append_with_exact_timestamps() {
        let mut notes = Notes::default();
        append(&mut notes, (1, 2), 2, 100, true);
        append(&mut notes, (3, 3), 2, 101, true);
        append(&mut notes, (4, 4), 2, 60_000, true);
        assert_eq!(
            marks(&notes.timestamps(&entries(1, &[2; 4]), 0)),
            [(0, 100, true), (2, 101, true), (3, 102, true), (3, 60_000, true), (4, 60_001, true)]
        );
    }

    #[test]
    fn entries_of_another_leader_get_only_an_upper_bound() {
        let mut notes = Notes::default();
        // Entry 1 is from before a restart, and entries 3 and 4 of term 2 are replaced.
        append(&mut notes, (2, 4), 2, 100, false);
        append(&mut notes, (3, 3), 3, 900, true);
        let timestamps = notes.timestamps(&entries(1, &[1, 2, 3]), 0);
        assert_eq!(marks(&timestamps), [(2, 101, false), (2, 900, true), (3, 901, true)]);
        assert_eq!(notes.timestamps(&entries(1, &[1, 2]), 0).exact_ms(), 0);
    }

    #[test]
    fn a_clock_that_goes_back_never_yields_an_exact_timestamp() {
        let mut notes = Notes::default();
        append(&mut notes, (1, 1), 2, 9_000, true);
        append(&mut notes, (2, 2), 2, 8_500, true);
        append(&mut notes, (3, 3), 2, 2_000, true);
        let timestamps = notes.timestamps(&entries(1, &[2; 3]), 0);
        assert_eq!(marks(&timestamps), [(0, 9_000, true), (1, 9_001, true), (2, 9_001, false)]);
        assert_eq!((timestamps.entries, timestamps.clock_went_back), (2, false));
        assert!(notes.timestamps(&entries(3, &[2]), 9_001).clock_went_back);
    }

    #[test]
    fn a_clock_that_is_known_to_be_wrong_yields_no_timestamps() {
        let mut notes = Notes::default();
        notes.distrust_clock(true);
        append(&mut notes, (1, 1), 2, 7_200_000, true);
        notes.distrust_clock(false);
        append(&mut notes, (2, 2), 2, 7_200_001, true);
        append(&mut notes, (3, 3), 2, 500, true);
        assert_eq!(
            marks(&notes.timestamps(&entries(1, &[2; 3]), 0)),
            [(2, 500, true), (3, 501, true)]
        );
    }

    #[test]
    fn a_long_outage_takes_bounded_memory() {
        let mut notes = Notes::default();
        let count = STAMPS_MAX as u64 + 10;
        (1..=count).for_each(|at| append(&mut notes, (at, at), 2, at, true));
        assert!(notes.stamps.len() < STAMPS_MAX && notes.revisions.len() <= SAMPLES_MAX);
        let timestamps = notes.timestamps(&entries(1, &[2; 4]), 0);
        assert_eq!(marks(&timestamps), [(0, 1, true), (2, 3, true), (4, 5, true)]);
        notes.forget_before(RaftIndex(count));
        assert_eq!((notes.stamps.len(), notes.revision_at(RaftIndex(count))), (1, Some(250_010)));
    }
}
