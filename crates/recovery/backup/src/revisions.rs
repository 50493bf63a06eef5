//! Decides where the revisions of a restored or recovered cluster start.
//!
//! Clients remember revisions, so such a cluster must start above every revision that was ever
//! served: by the cluster that it replaces, and by clusters that were restored or recovered from
//! that one earlier. Those may have left no trace, so the start follows the wall clock.
//!
//! **Why revisions do not go back.** The clock advances by 100,000 revisions per second.
//! - A cluster that starts at or below the clock, and averages fewer writes than that until it is
//!   replaced, is still below the clock then. This needs no trace. Bursts may be faster.
//! - A cluster that has overtaken the clock shows that in its backup or on a surviving member, and
//!   the next one starts at least a billion above what is seen there.
//! - A start ahead of the clock is recorded, and later starts keep its lead. For those that
//!   cannot find the record, the restore prints what to add ([`Warning`]).
//!
//! **Why this rate.** Revisions must also stay below [`ROUNDED`]. A rule that needs no trace must
//! advance as fast as the cluster that it allows for, so the rate trades writes against years.
//! This one exceeds the 64,000 puts per second that the workload `tls-put-100k` reached on two
//! cores, for a few seconds without compaction. It adds 3.2 * 10^12 a year, and lasts until 2057.
//!
//! **Long start revisions** in stored data come from a faster clock, and are all above
//! [`ROUNDED`]. Where such a revision is seen or recorded, that clock applies, and with it the same
//! argument. If nothing shows such a start, no rule can be both above it and below [`ROUNDED`], and
//! the operator must bump the revision.

mod warning;

use mutants::{Mutant, is_on};

pub use self::warning::{Choice, SHARED_MS, Warning};
use crate::catalog::Catalog;

/// Lua writes numbers with 14 significant digits, so its clients round revisions from this one on.
pub const ROUNDED: i64 = 100_000_000_000_000;
/// It starts at 2026-01-01T00:00:00Z.
const CLOCK: Clock = Clock { epoch_ms: 1_767_225_600_000, per_ms: 100 };
/// It starts at 2020-01-01T00:00:00Z, and stays below 2^53, the limit of JSON parsers, until 2305.
const EARLIER_BUILDS: Clock = Clock { epoch_ms: 1_577_836_800_000, per_ms: 1_000 };
/// The margin above a revision that the clock has not passed, for writes that never reached the
/// backup.
const MARGIN: i64 = 1_000_000_000;

/// An earlier restore or recovery of which there is a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Earlier {
    /// The revision at which it started.
    pub revision: i64,
    /// When it was made, in Unix milliseconds.
    pub time_ms: u64,
}

/// Maps times to revisions.
struct Clock {
    epoch_ms: u64,
    per_ms: i64,
}

impl Clock {
    fn at(&self, time_ms: u64) -> i64 {
        let elapsed_ms = i64::try_from(time_ms.saturating_sub(self.epoch_ms));
        elapsed_ms.unwrap_or(i64::MAX).saturating_mul(self.per_ms)
    }

    /// Returns the clock that a cluster with this revision follows.
    fn of(revision: i64) -> Clock {
        if revision < ROUNDED { CLOCK } else { EARLIER_BUILDS }
    }
}

/// Returns where a restore starts that finds no trace of earlier ones.
pub fn of_clock(now_ms: u64) -> i64 {
    CLOCK.at(now_ms)
}

/// Returns the revision at which a restore that is made now starts.
pub fn start(catalog: &Catalog, earlier: Option<Earlier>, now_ms: u64) -> i64 {
    above(highest(catalog), earlier, now_ms)
}

pub fn highest(catalog: &Catalog) -> i64 {
    catalog.timelines.keys().map(|timeline| catalog.last_revision(*timeline)).max().unwrap_or(0)
}

/// Returns a revision above all that can have been served, if `known` is the highest that was seen.
pub fn above(known: i64, earlier: impl IntoIterator<Item = Earlier>, now_ms: u64) -> i64 {
    let above_known = (known / MARGIN + 2).saturating_mul(MARGIN);
    if is_on(Mutant::RestoreRepeatsRevisions) {
        return above_known;
    }
    // A cluster that is behind the clock stays behind it. A margin on top would put the restored
    // cluster ahead of the clock, where the next restore could not find it without a record.
    let clock = Clock::of(known);
    let is_behind = known < clock.at(now_ms.saturating_sub(1_000));
    let start = if is_behind { clock.at(now_ms) } else { above_known };
    let above_earlier = earlier.into_iter().map(|earlier| {
        let clock = Clock::of(earlier.revision);
        let passed = clock.at(now_ms) - clock.at(earlier.time_ms);
        earlier.revision.saturating_add(if passed > 0 { passed } else { MARGIN })
    });
    above_earlier.fold(start, i64::max)
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, RaftIndex, Term};

    use super::*;
    use crate::names::{FullBackup, Timeline};

    const NOW_MS: u64 = 1_800_000_000_000;

    fn backup_at(revision: i64) -> Catalog {
        let mut catalog = Catalog::default();
        let full_backup = FullBackup { index: RaftIndex(1), term: Term(1), revision, time_ms: 1 };
        let timeline = Timeline { start_ms: 1, cluster: ClusterId(1) };
        catalog.timelines.entry(timeline).or_default().full_backups.insert(full_backup, 1);
        catalog
    }

    #[test]
    fn a_later_restore_starts_above_an_earlier_one_that_left_no_trace() {
        let first = start(&backup_at(500), None, NOW_MS);
        assert_eq!(start(&backup_at(500), None, NOW_MS + 2_000), first + 200_000);
        // The second restore is from the backup of the restored cluster, and the third from the
        // original.
        let second = start(&backup_at(first + 90), None, NOW_MS + 5_000);
        assert!(first + 90 < second && second < start(&backup_at(500), None, NOW_MS + 6_000));
    }

    #[test]
    fn a_wrong_clock_does_not_make_revisions_fall() {
        let first = start(&backup_at(500), None, NOW_MS);
        assert_eq!(start(&backup_at(500), None, 0), 2 * MARGIN);
        assert!(start(&backup_at(first), None, 0) > first + MARGIN);
        let earlier = Earlier { revision: first, time_ms: NOW_MS };
        assert_eq!(start(&backup_at(500), Some(earlier), NOW_MS - 9_000), first + MARGIN);
    }

    #[test]
    fn thirty_years_of_restores_at_the_full_write_rate_keep_14_digits() {
        const YEAR_MS: u64 = 365 * 86_400_000;
        assert!(of_clock(NOW_MS) < ROUNDED / 30);
        for leaves_traces in [false, true] {
            // The first record is from a machine whose clock was not set.
            let mut earlier = Earlier { revision: 2 * MARGIN, time_ms: 0 };
            let mut served = 500;
            for time_ms in (0..=30).map(|years| NOW_MS + years * YEAR_MS) {
                let backup = backup_at(if leaves_traces { served } else { 500 });
                let revision = start(&backup, leaves_traces.then_some(earlier), time_ms);
                assert!(served < revision && revision < ROUNDED, "{served} {revision}");
                earlier = Earlier { revision, time_ms };
                served = revision + 99_999 * (YEAR_MS / 1000) as i64;
            }
        }
    }

    #[test]
    fn a_cluster_that_an_earlier_build_restored_keeps_its_clock() {
        let old = Earlier { revision: 222_163_200_000_000, time_ms: NOW_MS };
        for (known, record) in [(old.revision, None), (500, Some(old))] {
            let starts = [2_000, 4_000].map(|ms| start(&backup_at(known), record, NOW_MS + ms));
            assert_eq!(starts.map(|start| start - old.revision), [2_000_000, 4_000_000]);
        }
    }

    #[test]
    fn a_recorded_bump_carries_over() {
        let earlier = Earlier { revision: of_clock(NOW_MS) + 7 * MARGIN, time_ms: NOW_MS };
        let next = start(&backup_at(500), Some(earlier), NOW_MS + 2_000);
        assert_eq!(next, earlier.revision + 200_000);
    }
}
