//! Decides whether a run gives a restore the cause to refuse its target.

use ::backup::{
    catalog::Catalog,
    names::{FullBackup, Object, Segment, Timeline},
    plan::{Nearest, PlanError, Point, Reason, Target},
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
        let is_gap = reason == Reason::Gap
            && before.is_some_and(|it| self.is_gap(catalog, target, it, after));
        let (from, to) = match (target, before) {
            (Target::Time(time_ms), Some(before)) if reason != Reason::Gap => {
                self.narrow(before.timeline, time_ms, (from, to))
            }
            _ => (from, to),
        };

        let spans_timelines = before.zip(after).is_some_and(|(before, after)| {
            before.timeline < after.timeline || self.is_last_shipped(catalog, before)
        });
        let is_time = matches!(target, Target::Time(_));
        let lacks_timestamps =
            is_time && before.is_some() && matches!(reason, Reason::NoTimestamps | Reason::TooLate);
        let is_inherited = self.reads.inherited.range(from.0..=to.0).next().is_some();
        let is_misdated = before.is_some() && self.misdated.range(from.0..=to.0).next().is_some();

        Some(match reason {
            Reason::Future => return None,
            Reason::TooEarly if timelines_begun(catalog, target) == 0 => {
                Allowance::BeforeFirstFullBackup
            }
            Reason::TooLate if is_time && from == end => Allowance::AfterLastWrite,
            _ if is_gap && self.has_expired(from.next(), now_us) => Allowance::ExpiredGap,
            _ if is_gap && self.has_damage(from.next(), to) => Allowance::LostRange,
            _ if is_gap && spans_timelines => Allowance::BetweenTimelines,
            _ if is_gap && from <= self.reads.lacked_by_leader => Allowance::UnshippedRange,
            _ if lacks_timestamps && is_inherited => Allowance::InheritedEntries,
            _ if lacks_timestamps && self.has_damage(from, to) => Allowance::LostRange,
            _ if is_time && (is_misdated || depends_on_wrong_date(catalog, target, now_us)) => {
                Allowance::WrongClock
            }
            Reason::ClockJumped if has_overlap(catalog) => Allowance::ConcurrentTimelines,
            _ => return None,
        })
    }

    /// Whether the intact objects end at `before`, resume only at `after`, and leave the target
    /// between the two.
    fn is_gap(
        &self,
        catalog: &Catalog,
        target: Target,
        before: Point,
        after: Option<Point>,
    ) -> bool {
        let continues = |it: &Segment| (it.first..=it.last).contains(&before.index.next());
        let has_target = |it: &Segment| it.last == before.index && reaches(it, target);
        if self.intact_segments(before.timeline).any(|it| continues(&it) || has_target(&it)) {
            return false;
        }

        let full_backups = catalog.timelines.iter().flat_map(|(timeline, contents)| {
            contents.full_backups.keys().map(move |it| ((*timeline, it.index), it))
        });
        let place = |point: Point| (point.timeline, point.index);
        let (earlier, later): (Vec<_>, Vec<_>) =
            full_backups.partition(|(at, _)| *at <= place(before));
        earlier
            .iter()
            .any(|((timeline, _), it)| *timeline == before.timeline && precedes(it, target))
            && later.first().map(|(at, _)| *at) == after.map(place)
            && later.first().is_none_or(|(_, it)| !precedes(it, target))
    }

    /// Whether a timeline has a successor, and no segment after a point. It may still have a later
    /// full backup, whose segment was lost or could not be read from the WAL.
    fn is_last_shipped(&self, catalog: &Catalog, point: Point) -> bool {
        catalog.timelines.keys().any(|it| *it > point.timeline)
            && self.intact_segments(point.timeline).all(|it| it.last <= point.index)
    }

    /// Cuts a range of entries down to the intact segments that are dated around a time.
    fn narrow(
        &self,
        timeline: Timeline,
        time_ms: u64,
        (from, to): (RaftIndex, RaftIndex),
    ) -> (RaftIndex, RaftIndex) {
        let within =
            || self.intact_segments(timeline).filter(|it| from < it.first && it.last <= to);
        let earlier = within().filter(|it| (1..time_ms).contains(&it.time_ms));
        let first = earlier.map(|it| RaftIndex(it.first.0 - 1)).max().unwrap_or(from);
        let later = within().filter(|it| it.time_ms >= time_ms && it.last > first);
        (first, later.map(|it| it.last).min().unwrap_or(to))
    }

    fn intact_segments(&self, timeline: Timeline) -> impl Iterator<Item = Segment> {
        let intact = self.bucket.all().filter(|(name, _)| self.bucket.is_intact(name));
        intact.filter_map(move |(name, _)| match Object::parse(name)? {
            Object::Segment(of, segment) if of == timeline => Some(segment),
            _ => None,
        })
    }
}

fn reaches(segment: &Segment, target: Target) -> bool {
    match target {
        Target::Latest => false,
        Target::Time(time_ms) => segment.time_ms >= time_ms,
        Target::Revision(revision) => segment.revision >= revision,
        Target::Index(index) => segment.last >= index,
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
