//! Decides whether a run gives a restore the cause to refuse its target.

use ::backup::{
    catalog::Catalog,
    names::FullBackup,
    plan::{Nearest, PlanError, Reason, Target},
};
use api::ids::RaftIndex;

use super::{Backup, EPOCH_MS};
use crate::allowance::Allowance;

impl Backup {
    /// Returns the allowance for a refusal, if there is one. `end` is the last committed entry.
    pub(in crate::cluster) fn explain_refusal(
        &self,
        catalog: &Catalog,
        error: &PlanError,
        end: RaftIndex,
        now_us: u64,
    ) -> Option<Allowance> {
        let (target, reason, Nearest { before, after }) = match error {
            PlanError::Unreachable { target, reason, nearest } => (*target, *reason, **nearest),
            PlanError::Ambiguous { target: target @ Target::Time(_), .. } => {
                return (timelines_begun(catalog, *target) > 1)
                    .then_some(Allowance::ConcurrentTimelines);
            }
            PlanError::Ambiguous { .. } | PlanError::Nothing => return None,
        };

        // These entries are between the nearest restore points.
        let from = before.map_or(RaftIndex(0), |point| point.index);
        let to = after.map_or(end, |point| point.index).max(from.next());
        let spans_timelines = before.zip(after).is_some_and(|(a, b)| a.timeline < b.timeline);
        let is_time = matches!(target, Target::Time(_));
        let lacks_timestamps = is_time && matches!(reason, Reason::NoTimestamps | Reason::TooLate);
        let is_inherited = self.reads.inherited.range(from.0..=to.0).next().is_some();
        let is_misdated = self.misdated.range(from.0..=to.0).next().is_some();

        Some(match reason {
            Reason::Future => return None,
            Reason::TooEarly if timelines_begun(catalog, target) == 0 => {
                Allowance::BeforeFirstFullBackup
            }
            Reason::TooLate if is_time && from == end => Allowance::AfterLastWrite,
            Reason::Gap if self.has_expired(from.next(), now_us) => Allowance::ExpiredGap,
            Reason::Gap if self.has_damage(from.next(), to) => Allowance::LostRange,
            Reason::Gap if spans_timelines => Allowance::BetweenTimelines,
            Reason::Gap if from <= self.reads.lacked_by_leader => Allowance::UnshippedRange,
            _ if lacks_timestamps && is_inherited => Allowance::InheritedEntries,
            _ if lacks_timestamps && self.has_damage(from, to) => Allowance::LostRange,
            _ if is_time && (is_misdated || depends_on_wrong_date(catalog, target, now_us)) => {
                Allowance::WrongClock
            }
            Reason::ClockJumped if has_overlap(catalog) => Allowance::ConcurrentTimelines,
            _ => return None,
        })
    }
}

fn precedes(full_backup: &FullBackup, target: Target) -> bool {
    match target {
        Target::Latest => true,
        Target::Time(time_ms) => full_backup.time_ms <= time_ms,
        Target::Revision(revision) => full_backup.revision <= revision,
        Target::Index(index) => full_backup.index <= index,
    }
}

fn timelines_begun(catalog: &Catalog, target: Target) -> usize {
    let timelines = catalog.timelines.values();
    timelines.filter(|it| it.full_backups.keys().any(|it| precedes(it, target))).count()
}

/// Whether a timeline was still written after the first full backup of a later one.
fn has_overlap(catalog: &Catalog) -> bool {
    let mut end_ms = 0;
    catalog.timelines.values().any(|contents| {
        let overlaps = contents.full_backups.keys().any(|it| it.time_ms < end_ms);
        end_ms = end_ms.max(contents.last_ms());
        overlaps
    })
}

/// Whether an object is dated outside the run, and no later full backup precedes the target.
fn depends_on_wrong_date(catalog: &Catalog, target: Target, now_us: u64) -> bool {
    let run = EPOCH_MS..=EPOCH_MS + now_us / 1000 + 1;
    let dated = catalog.timelines.iter().flat_map(|(timeline, contents)| {
        let full_backups = contents.full_backups.keys().map(|it| (it.index, it.time_ms));
        let segments = contents.segments.keys().map(|it| (it.last, it.time_ms));
        let idle = contents.idle.iter().map(|it| (it.index, it.time_ms));
        full_backups
            .chain(segments)
            .chain(idle)
            .map(move |(index, at_ms)| ((timeline, index), at_ms))
    });
    let wrong = dated.filter(|(_, at_ms)| *at_ms != 0 && !run.contains(at_ms));
    let Some((last_wrong, _)) = wrong.max() else { return false };

    !catalog.timelines.iter().any(|(timeline, contents)| {
        contents
            .full_backups
            .keys()
            .any(|it| (timeline, it.index) > last_wrong && precedes(it, target))
    })
}
