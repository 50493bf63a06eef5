//! Which entry was the last one at which time: what marks of time are made of.
//!
//! A mark claims that everything that was acknowledged until a moment is in the entries before it. What a
//! leader has committed is all of it, if it still led then. A leader that stood still does not know that
//! another one has gone on. So a note of a leader counts once an entry that was appended later is
//! committed in the same term: had there been another leader, a quorum would have refused that entry.

use std::collections::VecDeque;

use api::ids::{RaftIndex, Term};

use super::LogState;
use crate::segment::Mark;

/// Notes that are kept at most: an hour's, at ten a second. While the bucket takes nothing for longer,
/// every second one goes, again and again.
const NOTES_MAX: usize = 36_000;

/// The moments that were noted, and at which entry the log was.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// For each entry that was ever seen as the last committed one, oldest first: the last moment at which it
    /// was, and the last one of which that is sure.
    notes: VecDeque<Note>,
    /// What a leader saw last, until it is known that it led then; oldest first.
    unsure: VecDeque<Unsure>,
    /// Revisions of the store after an entry, oldest first.
    revisions: VecDeque<(RaftIndex, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Note {
    index: RaftIndex,
    /// When it was first seen.
    since_ms: u64,
    mark: Mark,
}

#[derive(Clone, Copy, Debug)]
struct Unsure {
    term: Term,
    since_ms: u64,
    time_ms: u64,
    index: RaftIndex,
    /// The last entry of the log then.
    last: RaftIndex,
}

impl Notes {
    /// Notes how the log is.
    pub(super) fn note(&mut self, state: &LogState) {
        let (index, time_ms) = (state.committed, state.time_ms);
        if self.revisions.back().is_none_or(|(_, revision)| *revision < state.revision) {
            self.revisions.push_back((state.applied, state.revision));
            thin(&mut self.revisions);
        }
        if !state.leads {
            self.unsure.clear();
            return self.add(index, time_ms, Mark { time_ms, exact: false });
        }
        self.unsure.retain(|unsure| unsure.term == state.term);
        while let Some(sure) = self.unsure.front().copied().filter(|unsure| unsure.last < index) {
            let mark = Mark { time_ms: sure.time_ms, exact: true };
            self.add(sure.index, sure.since_ms, mark);
            self.unsure.pop_front();
        }
        let now = Unsure { term: state.term, since_ms: time_ms, time_ms, index, last: state.last };
        match self.unsure.back_mut() {
            // Nothing has moved: the later moment counts.
            Some(last) if (last.index, last.last) == (index, state.last) => last.time_ms = time_ms,
            _ => self.unsure.push_back(now),
        }
        if index == state.last {
            // Nothing is under way that could make the earlier ones sure, and the log must not wait for it.
            self.unsure.drain(..self.unsure.len() - 1);
        }
        thin(&mut self.unsure);
    }

    fn add(&mut self, index: RaftIndex, since_ms: u64, mark: Mark) {
        let note = Note { index, since_ms, mark };
        match self.notes.back_mut() {
            // After a restart the committed index may be behind for a moment.
            Some(last) if last.index > index => {}
            // A later moment at the same entry says more, but for one that is not as sure.
            Some(last) if last.index == index && (mark.exact || !last.mark.exact) => {
                last.mark = mark;
            }
            _ => self.notes.push_back(note),
        }
        thin(&mut self.notes);
    }

    /// Where a segment that is cut now should end: a moment that is not sure yet can then stand at the
    /// beginning of the next.
    pub(super) fn end(&self) -> Option<RaftIndex> {
        self.unsure.front().map(|unsure| unsure.index)
    }

    /// Forgets what is before an entry.
    pub(super) fn forget_before(&mut self, index: RaftIndex) {
        while self.notes.front().is_some_and(|note| note.index < index) {
            self.notes.pop_front();
        }
        // The last revision before it is still the best that is known.
        while self.revisions.get(1).is_some_and(|(at, _)| *at < index) {
            self.revisions.pop_front();
        }
    }

    /// The marks at the entries `from..=to`, oldest first.
    pub(super) fn marks(
        &self,
        from: RaftIndex,
        to: RaftIndex,
    ) -> impl Iterator<Item = (RaftIndex, Mark)> {
        let first = self.notes.partition_point(|note| note.index < from);
        let notes = self.notes.iter().skip(first).take_while(move |note| note.index <= to);
        notes.map(|note| (note.index, note.mark))
    }

    /// When something after an entry was first noted to be committed, in unix milliseconds.
    pub(super) fn first_after(&self, index: RaftIndex) -> Option<u64> {
        let after = self.notes.partition_point(|note| note.index <= index);
        let note = self.notes.get(after).map(|note| note.since_ms);
        let unsure = self.unsure.iter().find(|unsure| unsure.index > index);
        note.or(unsure.map(|unsure| unsure.since_ms))
    }

    /// A revision that the store had reached by an entry.
    pub(super) fn revision_at(&self, index: RaftIndex) -> Option<i64> {
        let after = self.revisions.partition_point(|(at, _)| *at <= index);
        Some(self.revisions.get(after.checked_sub(1)?)?.1)
    }
}

/// Halves what has grown too long, but for its end.
fn thin<T>(items: &mut VecDeque<T>) {
    if items.len() > NOTES_MAX {
        let mut at = 0;
        items.retain(|_| {
            at += 1;
            at % 2 == 0 || at >= NOTES_MAX
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(time_ms: u64, committed: u64, last: u64, leads: bool) -> LogState {
        let (committed, last) = (RaftIndex(committed), RaftIndex(last));
        LogState { time_ms, term: Term(2), leads, committed, last, ..LogState::default() }
    }

    fn marks(notes: &Notes) -> Vec<(u64, u64, bool)> {
        let marks = notes.marks(RaftIndex(0), RaftIndex(u64::MAX));
        marks.map(|(index, mark)| (index.0, mark.time_ms, mark.exact)).collect()
    }

    #[test]
    fn a_leader_is_sure_once_a_later_entry_is_committed() {
        let mut notes = Notes::default();
        notes.note(&state(100, 5, 7, true));
        notes.note(&state(200, 7, 8, true));
        assert_eq!(marks(&notes), []);
        notes.note(&state(300, 8, 8, true));
        assert_eq!(marks(&notes), [(5, 100, true)]);
        // Nothing happens for long: the last of these moments counts.
        (4..50).for_each(|at| notes.note(&state(at * 100, 8, 8, true)));
        notes.note(&state(5000, 9, 9, true));
        assert_eq!(marks(&notes), [(5, 100, true), (8, 4900, true)]);
    }

    #[test]
    fn what_a_replaced_leader_saw_last_does_not_count() {
        let mut notes = Notes::default();
        notes.note(&state(100, 5, 7, true));
        notes.note(&state(9000, 7, 7, true));
        notes.note(&LogState { term: Term(3), ..state(9100, 7, 7, false) });
        notes.note(&LogState { term: Term(3), ..state(9200, 9, 9, false) });
        assert_eq!(marks(&notes), [(7, 9100, false), (9, 9200, false)]);
    }

    #[test]
    fn notes_are_few() {
        let mut notes = Notes::default();
        for at in 1..200_000 {
            notes.note(&LogState {
                applied: RaftIndex(at),
                revision: at as i64,
                ..state(at * 100, at, at, false)
            });
        }
        assert!(notes.notes.len() <= NOTES_MAX && notes.revisions.len() <= NOTES_MAX);
        assert_eq!(notes.notes.back().map(|note| note.index), Some(RaftIndex(199_999)));
        assert_eq!(notes.revision_at(RaftIndex(199_999)), Some(199_999));
        notes.forget_before(RaftIndex(199_990));
        assert_eq!(notes.marks(RaftIndex(0), RaftIndex(199_995)).count(), 6);
        assert!(notes.revision_at(RaftIndex(199_990)).is_some_and(|at| at > 199_900));
    }
}
