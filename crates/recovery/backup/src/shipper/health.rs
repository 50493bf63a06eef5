//! The error state of each kind of operation, the counts of results, and the age of
//! entries that cannot be restored yet.

use std::collections::{BTreeMap, VecDeque};

use api::ids::RaftIndex;

use super::status::{Aspect, Problem};

/// Single requests fail at every provider. An operation is reported after this many consecutive
/// failures, or when it has not succeeded for `PATIENCE_MS` after the first.
const FAILURES: u64 = 3;
const PATIENCE_MS: u64 = 15_000;
/// The most commit times that are kept; beyond it, every second one is dropped.
const COMMITS_MAX: usize = 4096;

#[derive(Debug)]
struct Failing {
    count: u64,
    since_ms: u64,
    retry_ms: u64,
    error: String,
}

/// The operations that are failing. Only a success of the same kind clears an error.
#[derive(Debug, Default)]
pub(super) struct Errors(BTreeMap<Aspect, Failing>);

impl Errors {
    /// Records a failure. The pause before the next attempt doubles from `first` up to `longest`.
    pub(super) fn failed(
        &mut self,
        aspect: Aspect,
        error: String,
        now_ms: u64,
        (first, longest): (u64, u64),
    ) {
        let (count, since_ms) =
            self.0.get(&aspect).map_or((0, now_ms), |it| (it.count, it.since_ms));
        let retry_ms = now_ms.saturating_add(first.saturating_mul(1 << count.min(20)).min(longest));
        self.0.insert(aspect, Failing { count: count + 1, since_ms, retry_ms, error });
    }

    pub(super) fn clear(&mut self, aspect: Aspect) {
        self.0.remove(&aspect);
    }

    /// Clears the errors of operations that only the writer performs.
    pub(super) fn stop_writing(&mut self) {
        self.0.retain(|aspect, _| matches!(aspect, Aspect::List | Aspect::Key | Aspect::Verify));
    }

    /// Clears an error whose retry was due before a time.
    pub(super) fn expire(&mut self, aspect: Aspect, before_ms: u64) {
        if self.0.get(&aspect).is_some_and(|failing| failing.retry_ms < before_ms) {
            self.clear(aspect);
        }
    }

    /// Allows the next attempt at once.
    pub(super) fn hurry(&mut self, aspect: Aspect) {
        self.0.entry(aspect).and_modify(|failing| failing.retry_ms = 0);
    }

    pub(super) fn may_try(&self, aspect: Aspect, now_ms: u64) -> bool {
        self.0.get(&aspect).is_none_or(|failing| failing.retry_ms <= now_ms)
    }

    pub(super) fn get(&self, aspect: Aspect) -> Option<&str> {
        self.0.get(&aspect).map(|failing| &failing.error[..])
    }

    pub(super) fn in_a_row(&self) -> u64 {
        self.0.values().map(|failing| failing.count).max().unwrap_or(0)
    }

    pub(super) fn problems(&self, now_ms: u64) -> impl Iterator<Item = Problem> {
        let lasting = self.0.iter().filter(move |(aspect, failing)| {
            matches!(aspect, Aspect::FullBackup | Aspect::Verify | Aspect::Key)
                || failing.count >= FAILURES
                || failing.since_ms + PATIENCE_MS <= now_ms
        });
        lasting.map(|(aspect, failing)| Problem::new(*aspect, &failing.error))
    }
}

/// The fields of [`super::Status`] that count results since the process started.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) segments: u64,
    pub(super) bytes: u64,
    pub(super) full_backups: u64,
    pub(super) merged: u64,
    pub(super) deleted: u64,
    pub(super) refused: u64,
    pub(super) timelines: u64,
    pub(super) failures: u64,
    pub(super) lost: u64,
    pub(super) last_error: String,
    pub(super) last_loss: String,
}

impl Counters {
    /// Counts objects that the storage had accepted and that are now missing or corrupt.
    pub(super) fn note_loss(&mut self, what: String) {
        self.lost += 1;
        self.last_error.clone_from(&what);
        self.last_loss = what;
    }
}

/// When entries were first seen to be committed, by the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Commits(VecDeque<(RaftIndex, u64)>);

impl Commits {
    pub(super) fn note(&mut self, committed: RaftIndex, now_ms: u64) {
        if self.0.back().is_none_or(|(index, _)| *index < committed) {
            self.0.push_back((committed, now_ms));
        }
        if self.0.len() > COMMITS_MAX {
            // A pair keeps its earlier time, so the lag is never understated.
            let pairs = self.0.make_contiguous().chunks(2);
            self.0 = pairs.map(|pair| (pair[pair.len() - 1].0, pair[0].1)).collect();
        }
    }

    /// When the entry after `index` was committed.
    pub(super) fn after(&self, index: RaftIndex) -> Option<u64> {
        let next = self.0.partition_point(|(committed, _)| *committed <= index);
        self.0.get(next).map(|(_, at_ms)| *at_ms)
    }

    pub(super) fn forget_through(&mut self, index: RaftIndex) {
        self.0.drain(..self.0.partition_point(|(committed, _)| *committed <= index));
    }
}
