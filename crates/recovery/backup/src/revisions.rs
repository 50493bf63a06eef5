//! Decides where the revisions of a restored or recovered cluster start.
//!
//! Clients remember revisions, so such a cluster must start above every revision that was ever served: by
//! the cluster that it replaces, and by clusters that were restored or recovered from that one earlier. Those
//! may have left no trace. The start therefore follows the wall clock, which advances faster than any
//! cluster can write.

use mutants::{Mutant, is_on};

use crate::catalog::Catalog;

/// The time at which the clock's revision is 0: 2020-01-01T00:00:00Z.
const EPOCH_MS: u64 = 1_577_836_800_000;
/// The clock advances by a million revisions per second. It reaches 2^53, above which JSON parsers lose
/// precision, in the year 2305.
const REVISIONS_PER_MS: i64 = 1_000;
/// The margin above a revision that the clock has not passed, for writes that never reached the backup.
const MARGIN: i64 = 1_000_000_000;

/// An earlier restore or recovery of which there is a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Earlier {
    /// The revision at which it started.
    pub revision: i64,
    /// When it was made, in Unix milliseconds.
    pub time_ms: u64,
}

pub fn of_clock(now_ms: u64) -> i64 {
    after(now_ms.saturating_sub(EPOCH_MS))
}

/// Returns more revisions than a cluster can serve in a period.
fn after(elapsed_ms: u64) -> i64 {
    i64::try_from(elapsed_ms).unwrap_or(i64::MAX).saturating_mul(REVISIONS_PER_MS)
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
    // A cluster that is behind the clock stays behind it. A margin on top would put the restored cluster
    // ahead of the clock, where the next restore could not find it without a record.
    let clock = of_clock(now_ms);
    let start = if known < clock - after(1_000) { clock } else { above_known };
    let above_earlier = earlier.into_iter().map(|earlier| {
        let elapsed_ms = now_ms.checked_sub(earlier.time_ms).filter(|ms| *ms > 0);
        earlier.revision.saturating_add(elapsed_ms.map_or(MARGIN, after))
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
        assert!(first < 1 << 48);
        assert_eq!(start(&backup_at(500), None, NOW_MS + 2_000), first + 2_000_000);
        // The second restore is from the backup of the restored cluster, and the third from the original.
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
    fn a_recorded_bump_carries_over() {
        let earlier = Earlier { revision: of_clock(NOW_MS) + 7 * MARGIN, time_ms: NOW_MS };
        let next = start(&backup_at(500), Some(earlier), NOW_MS + 2_000);
        assert_eq!(next, earlier.revision + 2_000_000);
    }
}
