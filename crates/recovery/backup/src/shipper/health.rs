//! The error state of each kind of operation, the findings of the safeguards, and the age of
//! entries that cannot be restored yet.

use std::collections::{BTreeMap, VecDeque};

use api::ids::RaftIndex;

use super::status::{Aspect, Problem};
use crate::{
    lineage::{Fact, Marker},
    names::Timeline,
};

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

/// The findings of the safeguards, and the operator's decisions about them.
#[derive(Debug, Default)]
pub(super) struct Safeguards {
    /// When this member found the backup gone, until a marker records that or the backup is back.
    pub(super) vanished_ms: Option<u64>,
    /// The time of the last vanishing that an operator has acknowledged to this member.
    pub(super) acknowledged_ms: Option<u64>,
    /// When the last test restore failed, unless a later one has succeeded.
    pub(super) failed_ms: Option<u64>,
    /// The encrypted timeline that this member, which has no key, would have to continue.
    pub(super) encrypted: Option<Timeline>,
    pub(super) allows_unencrypted: bool,
    pub(super) location_risk: Option<String>,
    /// Whether there is a restore point, and the monotonic time since which that has been so.
    pub(super) has_point: bool,
    pub(super) steady_since_ms: u64,
    /// The number of conflicts and of problems that the safeguards had found after the last event.
    pub(super) problems: usize,
    /// The last listing showed entries that this member could not compare, because it does not have
    /// them yet.
    pub(super) is_behind: bool,
}

impl Safeguards {
    /// The markers that the leader adds to the timeline that it writes.
    pub(super) fn markers(&self, timeline: Timeline) -> impl Iterator<Item = Marker> {
        let facts =
            [self.vanished_ms.map(Fact::Vanished), self.acknowledged_ms.map(Fact::Acknowledged)];
        facts.into_iter().flatten().map(move |fact| Marker { timeline, fact })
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
