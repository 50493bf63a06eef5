//! Retention: decides from a listing and the time which objects are no longer needed.
//!
//! Every point in time of the last days stays restorable, which takes the newest full backup from
//! before them and everything after it. Of the time before, one full backup per day stays. So does
//! the full backup that was verified last, and its segments for as long as daily backups are kept.
//!
//! **Invariants**
//! - Only the caller's own timeline and those that it supersedes are touched ([`crate::lineage`]).
//! - A restored cluster deletes nothing of a predecessor that may still be running.
//! - The newest full backup and the segments after it always stay.
//! - Data ages only while backups are being taken. A jump of the clock or a long shutdown does not
//!   count.

use std::collections::{BTreeMap, BTreeSet};

use api::ids::RaftIndex;
use mutants::{Mutant, is_on};

use crate::{
    catalog::Catalog,
    lineage::{Fact, Kind, Marker, has_data},
    names::{FullBackup, Object, Timeline, Verification},
};

const DAY_MS: u64 = 24 * 3_600_000;
/// A full backup is taken every day, and the daily ones that stay are less than two days apart. A
/// longer interval is a jump of the clock or a shutdown.
const INTERVAL_MAX_MS: u64 = 3 * DAY_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// Every point in time of this many milliseconds can be restored.
    pub moments_ms: u64,
    /// One full backup per day is kept for this many days.
    pub days: u64,
}

impl Default for Keep {
    fn default() -> Keep {
        Keep { moments_ms: 7 * DAY_MS, days: 30 }
    }
}

/// The time that has passed while backups were being taken.
struct Ages {
    /// The current time and those of the full backups before it, each with its age.
    points: BTreeMap<u64, u64>,
    full_backups: BTreeMap<(Timeline, FullBackup), u64>,
}

impl Ages {
    /// The full backups are in the order in which they were taken.
    fn new(full_backups: &[(Timeline, FullBackup)], now_ms: u64) -> Ages {
        let mut ages =
            Ages { points: BTreeMap::from([(now_ms, 0)]), full_backups: BTreeMap::new() };
        // A time in the future, or before that of an earlier full backup, comes from a wrong clock.
        let mut latest_ms = 0;
        let plausible = full_backups.iter().map(|(_, full_backup)| {
            let is_plausible = (latest_ms..=now_ms).contains(&full_backup.time_ms);
            is_plausible.then(|| latest_ms = full_backup.time_ms).is_some()
        });
        let plausible: Vec<bool> = plausible.collect();
        // Such a full backup is at least as old as the next one.
        let mut age_ms = 0;
        for ((timeline, full_backup), is_plausible) in full_backups.iter().zip(plausible).rev() {
            if is_plausible {
                age_ms = ages.of(full_backup.time_ms);
                ages.points.insert(full_backup.time_ms, age_ms);
            }
            ages.full_backups.insert((*timeline, *full_backup), age_ms);
        }
        ages
    }

    fn of_lineage(catalog: &Catalog, lineage: &BTreeSet<Timeline>, now_ms: u64) -> Ages {
        let timelines = catalog.timelines.iter().filter(|(timeline, _)| lineage.contains(timeline));
        let full_backups =
            timelines.flat_map(|(of, contents)| contents.full_backups.keys().map(|b| (*of, *b)));
        Ages::new(&full_backups.collect::<Vec<_>>(), now_ms)
    }

    /// The full backup of a timeline that the retention period begins with. It cannot lie in the
    /// future.
    fn anchor(&self, timeline: Timeline, now_ms: u64, keep: &Keep) -> Option<&FullBackup> {
        let found = self.full_backups.iter().rfind(|((of, full_backup), age_ms)| {
            *of == timeline
                && (full_backup.time_ms <= now_ms || **age_ms > 0)
                && **age_ms >= keep.moments_ms
        });
        found.map(|((_, full_backup), _)| full_backup)
    }

    fn of(&self, time_ms: u64) -> u64 {
        let Some((next_ms, age_ms)) = self.points.range(time_ms..).next() else { return 0 };
        let interval_ms = next_ms - time_ms;
        let counts = interval_ms <= INTERVAL_MAX_MS || is_on(Mutant::RetentionTrustsClock);
        age_ms + if counts { interval_ms } else { 0 }
    }
}

/// The entry up to which the segments of a timeline have expired, or 0 if none has.
pub fn expired_through(catalog: &Catalog, own: Timeline, now_ms: u64, keep: &Keep) -> RaftIndex {
    let ages = Ages::of_lineage(catalog, &catalog.lineage(own), now_ms);
    ages.anchor(own, now_ms, keep).map_or(RaftIndex(0), |full_backup| full_backup.index)
}

/// The objects that the writer of `own` may delete at a time (Unix milliseconds), in order: a full
/// backup loses its `info.json` first, so that a half-deleted one does not count. The listing must
/// be complete.
pub fn expired(catalog: &Catalog, own: Timeline, now_ms: u64, keep: &Keep) -> Vec<Object> {
    let lineage = catalog.lineage(own);
    let ages = Ages::of_lineage(catalog, &lineage, now_ms);
    let expiring = &lineage - &possibly_running(catalog, &lineage, &ages);
    let timelines = || catalog.timelines.iter().filter(|(timeline, _)| expiring.contains(timeline));
    let daily_ms = keep.days.saturating_mul(DAY_MS);
    let newest_verifications = |among: &BTreeSet<Timeline>| {
        [false, true].map(|restored| newest_verification(catalog, among, restored, now_ms))
    };
    // The verification of an older timeline does not count for this one.
    let of_own = newest_verifications(&BTreeSet::from([own]));
    let of_all = newest_verifications(&lineage);

    let mut objects = Vec::new();
    // Timelines whose successor has a full backup from before the retention period.
    let mut replaced = BTreeSet::new();
    for (&timeline, contents) in timelines().rev() {
        let age_ms = |full_backup: &FullBackup| ages.full_backups[&(timeline, *full_backup)];
        let is_replaced = replaced.contains(&timeline);
        let verified = if timeline == own { of_own } else { of_all };
        let anchor = ages.anchor(timeline, now_ms, keep);
        let (verifications, outdated): (Vec<Verification>, Vec<Verification>) = contents
            .verifications
            .iter()
            .partition(|verification| verified.contains(&Some(**verification)));
        let outdated = outdated.into_iter().filter(|verification| verification.time_ms <= now_ms);
        objects.extend(outdated.map(|verification| Object::Verification(timeline, verification)));

        let mut day = None;
        let full_backups = contents.full_backups.keys().filter(|full_backup| {
            let of = Some(full_backup.time_ms / DAY_MS);
            let is_daily = std::mem::replace(&mut day, of) != of && age_ms(full_backup) <= daily_ms;
            let is_needed = !is_replaced && anchor.is_none_or(|anchor| *full_backup >= anchor);
            !is_needed
                && !is_daily
                && verifications
                    .iter()
                    .all(|verification| verification.full_backup != **full_backup)
        });
        // No upload takes this long.
        let abandoned =
            contents.fragments.keys().filter(|full_backup| ages.of(full_backup.time_ms) > DAY_MS);
        for full_backup in full_backups.chain(abandoned) {
            objects.extend([
                Object::Info(timeline, *full_backup),
                Object::Snapshot(timeline, *full_backup),
            ]);
        }

        // The next leader compares its Raft log with the last segment.
        let end = contents.ends().pop().filter(|_| timeline == own);
        // These segments do expire eventually, because verification may have been turned off.
        let last_verification = verified[0].filter(|verification| {
            verifications.contains(verification) && ages.of(verification.time_ms) <= daily_ms
        });
        for segment in contents.segments.keys() {
            let is_needed = !is_replaced && anchor.is_none_or(|anchor| segment.last > anchor.index);
            let is_verified = last_verification
                .is_some_and(|verification| segment.last > verification.full_backup.index);
            if !is_needed && !is_verified && end != Some(*segment) {
                objects.push(Object::Segment(timeline, *segment));
            }
        }
        if is_replaced {
            objects.extend(contents.idle.iter().map(|idle| Object::Idle(timeline, *idle)));
        }
        if anchor.is_some() {
            replaced.append(&mut catalog.lineage(timeline));
        }
    }
    objects
}

/// The timelines before a restore whose cluster may still need them: it has had less than a day to
/// show that it runs, or another head continues them.
fn possibly_running(
    catalog: &Catalog,
    lineage: &BTreeSet<Timeline>,
    ages: &Ages,
) -> BTreeSet<Timeline> {
    let rivals = catalog.heads().into_iter().filter(|head| !lineage.contains(head));
    let shared = catalog.predecessors(rivals.collect(), Kind::supersedes);
    let replaced = lineage.iter().flat_map(|new| {
        let restores = catalog.origins(*new).into_iter().filter(|it| it.kind == Kind::Restored);
        restores.filter_map(move |origin| Some((origin.predecessor?, ages.of(new.start_ms))))
    });
    let doubted = replaced.filter(|(old, age_ms)| *age_ms < DAY_MS || shared.contains(old));
    doubted.flat_map(|(old, _)| catalog.lineage(old)).collect()
}

/// The markers of superseded timelines that are empty and no longer link to any data, and those of
/// failed verifications that a later failure has replaced.
pub fn expired_markers(catalog: &Catalog, own: Timeline) -> Vec<Marker> {
    let is_empty = |timeline: &Timeline| {
        let contents = catalog.timelines.get(timeline);
        *timeline != own && contents.is_none_or(|it| !has_data(it) && it.fragments.is_empty())
    };
    let unused = catalog.lineage(own).into_iter();
    let unused = unused.filter(|old| is_empty(old) && catalog.lineage(*old).iter().all(is_empty));
    let mut failures: Vec<Marker> = catalog.markers_of(own).collect();
    failures.retain(|marker| matches!(marker.fact, Fact::VerifyFailed(_)));
    failures.pop();
    unused.flat_map(|timeline| catalog.markers_of(timeline)).chain(failures).collect()
}

/// Returns the latest verification in a lineage, or the latest test restore. Those that are dated
/// in the future are ignored.
pub(crate) fn newest_verification(
    catalog: &Catalog,
    lineage: &BTreeSet<Timeline>,
    only_restores: bool,
    now_ms: u64,
) -> Option<Verification> {
    let timelines = lineage.iter().filter_map(|timeline| catalog.timelines.get(timeline));
    let verifications = timelines.flat_map(|contents| &contents.verifications);
    let counts = |verification: &&Verification| {
        verification.time_ms <= now_ms && (verification.is_restored || !only_restores)
    };
    verifications.filter(counts).max().copied()
}

#[cfg(test)]
mod tests;
