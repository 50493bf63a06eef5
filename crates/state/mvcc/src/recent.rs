//! The ring of recent revisions. It holds those that are not in the backend yet, and caches older
//! ones for slightly lagging watchers and for reads of recent writes.
//!
//! A write costs far more than a read from the backend, so a large cache pays off only for a member
//! that mostly reads. After each period in which the writes have filled its limits once, the ring
//! compares reads with writes. If reads were rare, it uses only a fraction of its limits during the
//! next period.
//!
//! Invariants:
//! - Its main revisions are consecutive and end with the current one.
//! - Only committed revisions are evicted. After a commit, only uncommitted ones exceed the limits.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use api::{
    event::{Changes, Event, EventKind},
    ids::Revision,
    kv::RawKeyValue,
};
use invariant::{Checked, ensure};

use crate::deletions::Run;

/// Reads are rare if there are fewer than this many for each revision. A watcher with `prev_kv`
/// alone causes up to one.
const READS_PER_REVISION: usize = 2;
/// The limits are divided by this while reads are rare.
const SHRINKAGE: usize = 16;

/// The limits on the committed revisions that stay in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecentLimits {
    /// The approximate memory limit. A transaction lists its deletions up to an eighth of it.
    pub bytes: usize,
    /// The most main revisions.
    pub revisions: usize,
}

impl RecentLimits {
    pub(crate) fn listed_bytes(self) -> usize {
        self.bytes / 8
    }
}

impl Default for RecentLimits {
    fn default() -> RecentLimits {
        RecentLimits { bytes: 16 << 20, revisions: 10_000 }
    }
}

type Events = Arc<[Event]>;

pub(crate) struct Recent {
    /// The transactions, each with its [`cost`] and its unlisted deletions.
    transactions: VecDeque<(Changes, usize, Vec<Arc<Run>>)>,
    pub(crate) bytes: usize,
    pub(crate) limits: RecentLimits,
    period: Period,
    /// Whether reads were rare in the previous period.
    is_rarely_read: bool,
    /// The backend holds everything up to this main revision.
    committed: i64,
}

/// The writes and reads since the ring last chose its size.
#[derive(Default)]
struct Period {
    revisions: usize,
    bytes: usize,
    reads: AtomicUsize,
}

impl Recent {
    /// Creates an empty ring for a backend that has every revision up to `committed`.
    pub(crate) fn new(committed: i64, limits: RecentLimits) -> Recent {
        Recent {
            transactions: VecDeque::new(),
            bytes: 0,
            limits,
            period: Period::default(),
            is_rarely_read: false,
            committed,
        }
    }

    /// Adds the newest revision.
    pub(crate) fn push(&mut self, changes: Changes, runs: Vec<Arc<Run>>) {
        if let Some((last, ..)) = self.transactions.back() {
            assert_eq!(changes.revision, last.revision + 1, "recent revisions are consecutive");
        }
        debug_assert!(changes.events.is_sorted_by_key(|it| it.revision), "events can be searched");

        let bytes = cost(&changes);
        self.bytes += bytes;
        self.transactions.push_back((changes, bytes, runs));
        let period = &mut self.period;
        period.revisions += 1;
        period.bytes += bytes;
        if period.revisions > self.limits.revisions || period.bytes > self.limits.bytes {
            let Period { revisions, reads, .. } = std::mem::take(period);
            self.is_rarely_read = reads.into_inner() / READS_PER_REVISION < revisions;
        }
    }

    /// Counts the values or revisions that a reader requests, whether or not the ring has them.
    pub(crate) fn count_reads(&self, reads: usize) {
        // A higher count would not change the decision, so readers skip the write to shared memory.
        if self.period.reads.load(Ordering::Relaxed) / READS_PER_REVISION <= self.limits.revisions {
            self.period.reads.fetch_add(reads, Ordering::Relaxed);
        }
    }

    /// Records that the backend has every revision up to `revision`, and evicts what exceeds the
    /// limits. Returns the evicted revisions, so that the caller can free them without blocking the
    /// writer.
    pub(crate) fn committed(&mut self, revision: i64) -> Vec<Changes> {
        self.committed = self.committed.max(revision);
        let part = if self.is_rarely_read { SHRINKAGE } else { 1 };
        let mut removed = Vec::new();
        while (self.bytes > self.limits.bytes / part
            || self.transactions.len() > self.limits.revisions / part)
            && self.first().is_some_and(|first| self.is_committed(first))
            && let Some((oldest, bytes, _)) = self.transactions.pop_front()
        {
            self.bytes -= bytes;
            removed.push(oldest);
        }
        removed
    }

    /// Whether the backend holds everything up to this main revision.
    pub(crate) fn is_committed(&self, revision: i64) -> bool {
        revision <= self.committed
    }

    pub(crate) fn first(&self) -> Option<i64> {
        self.transactions.front().map(|(changes, ..)| changes.revision)
    }

    /// The transactions from main revision `from` on.
    pub(crate) fn since(&self, from: i64) -> impl Iterator<Item = &Changes> {
        let skip = self.first().map_or(0, |first| from.saturating_sub(first).max(0));
        self.transactions
            .iter()
            .skip(usize::try_from(skip).unwrap_or(usize::MAX))
            .map(|(changes, ..)| changes)
    }

    /// Returns the transactions that may not be in the backend yet. Cloning them is cheap.
    pub(crate) fn uncommitted(&self) -> Vec<Changes> {
        self.since(self.committed + 1).cloned().collect()
    }

    /// Returns the value of a put, or `None` if the revision is not in the ring.
    pub(crate) fn value(&self, revision: Revision) -> Option<RawKeyValue> {
        let at = usize::try_from(revision.main.checked_sub(self.first()?)?).ok()?;
        value_in(&self.transactions.get(at)?.0.events, revision)
    }

    /// Returns the listed events of a transaction, and its first run that ends after `from`.
    pub(crate) fn at(&self, from: Revision) -> Option<(Events, Option<Arc<Run>>)> {
        let at = usize::try_from(from.main.checked_sub(self.first()?)?).ok()?;
        let (changes, _, runs) = self.transactions.get(at)?;
        debug_assert_eq!(changes.revision, from.main, "recent revisions are consecutive");
        let run = runs.get(runs.partition_point(|run| run.end() <= from.sub));
        Some((changes.events.clone(), run.cloned()))
    }

    /// Checks the ring of a store whose revision is `current`.
    pub(crate) fn check_invariants(&self, current: i64) -> Checked {
        let first = self.first().unwrap_or(current + 1);
        let revisions = self.since(first).map(|changes| changes.revision);
        ensure!(revisions.eq(first..=current), "the ring leads to the current revision", current);
        ensure!(self.is_committed(first - 1), "only committed revisions are evicted", first);

        for (changes, _, runs) in &self.transactions {
            let listed = changes.events.iter().map(|event| event.revision.sub);
            let unlisted = runs.iter().flat_map(|run| run.first.sub..run.end());
            let mut subs = Vec::from_iter(listed.chain(unlisted));
            subs.sort_unstable();
            let is_whole = subs.into_iter().eq(0..changes.count() as i64);
            ensure!(is_whole, "each change is an event or in a run", changes.revision);
        }

        let bytes: usize = self.since(first).map(cost).sum();
        ensure!(self.bytes == bytes, "the ring counts its memory", self.bytes, bytes);
        Ok(())
    }
}

/// Returns the value that one of a transaction's events put at `revision`.
pub(crate) fn value_in(events: &[Event], revision: Revision) -> Option<RawKeyValue> {
    // The sub revision is the position, unless the transaction has unlisted deletions.
    let event = match events.get(revision.sub as usize) {
        Some(event) if event.revision == revision => event,
        _ => &events[events.binary_search_by_key(&revision, |event| event.revision).ok()?],
    };
    (event.kind == EventKind::Put).then(|| event.kv.clone())
}

/// Estimates the memory of a transaction.
fn cost(changes: &Changes) -> usize {
    changes.events.iter().map(|change| change.kv.0.len()).sum::<usize>()
        + size_of::<Event>() * changes.count()
        + 64
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn changes(revision: i64, bytes: usize) -> Changes {
        let event = Event {
            kind: EventKind::Put,
            key: Bytes::from_static(b"k"),
            kv: RawKeyValue(vec![0; bytes].into()),
            revision: Revision { main: revision, sub: 0 },
            prev: None,
        };
        Changes { revision, events: [event].into(), unlisted: None }
    }

    #[test]
    fn uncommitted_revisions_stay_and_committed_ones_obey_the_limits() {
        let limits = RecentLimits { bytes: 32 << 20, revisions: 35 };
        let mut recent = Recent::new(1, limits);
        for revision in 2..100 {
            recent.count_reads(2);
            recent.push(changes(revision, 1 << 20), Vec::new());
        }
        assert_eq!(recent.first(), Some(2));
        recent.committed(50);
        assert_eq!(recent.first(), Some(51));
        recent.committed(99);
        let first = recent.first().unwrap();
        assert!(first > 60 && recent.bytes <= limits.bytes);
        assert!(recent.value(Revision { main: first, sub: 0 }).is_some());
        assert!(recent.value(Revision { main: first, sub: 1 }).is_none());
        assert!(recent.value(Revision { main: first - 1, sub: 0 }).is_none());
        assert!(recent.value(Revision { main: 100, sub: 0 }).is_none());
        let since = |from| recent.since(from).map(|changes| changes.revision).collect::<Vec<_>>();
        assert_eq!(since(98), [98, 99]);
        assert_eq!(since(100), []);
        assert_eq!(since(0).len(), (100 - first) as usize);
        for revision in 100..200 {
            recent.count_reads(2);
            recent.push(changes(revision, 1), Vec::new());
            recent.committed(revision - 1);
        }
        assert_eq!(recent.first(), Some(165));
    }

    #[test]
    fn the_cache_shrinks_while_it_is_rarely_read() {
        let mut recent = Recent::new(1, RecentLimits { bytes: usize::MAX, revisions: 160 });
        let mut revision = 1;
        let mut held_after = |writes: usize, reads: usize| {
            (0..reads).for_each(|_| recent.count_reads(1));
            for _ in 0..writes {
                revision += 1;
                recent.push(changes(revision, 1), Vec::new());
                recent.committed(revision);
            }
            recent.since(0).count()
        };
        assert_eq!(held_after(160, 0), 160, "everything fits");
        assert_eq!(held_after(1, 0), 10);
        assert_eq!(held_after(161, 321), 10);
        assert_eq!(held_after(161, 322), 11);
        assert_eq!(held_after(161, 322), 160);
        assert_eq!(held_after(161, 0), 10);
    }
}
