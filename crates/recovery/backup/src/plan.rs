//! Plans a restore: finds the full backup and the fewest segments that lead to a target, or
//! explains why there are none and names the nearest restore points.
//!
//! [`Catalog::select`] handles an operator's request. It chooses the timeline, and refuses to
//! guess. [`Catalog::plan`] is the search within the given timelines, which members also use for
//! their own.

mod error;
mod select;
mod span;

use api::ids::RaftIndex;

pub use self::{
    error::{Moment, Nearest, PlanError, Point, Reason},
    select::Selection,
    span::Span,
};
use crate::{
    catalog::{Catalog, Contents},
    names::{self, FullBackup, Timeline},
    segment::CLOCK_STEP_MS,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The state after the last entry in the backup.
    Latest,
    /// The state at a time in Unix milliseconds: every write that was acknowledged before it, and
    /// none that was sent after it.
    Time(u64),
    /// The first state that has this revision.
    Revision(i64),
    Index(RaftIndex),
}

/// The objects that a restore reads, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub timeline: Timeline,
    pub full_backup: FullBackup,
    /// The size of its snapshot.
    pub snapshot_bytes: u64,
    /// Whether it claims an earlier time than entries that it contains.
    pub is_backdated: bool,
    /// The segments after it, with their sizes.
    pub segments: Vec<(names::Segment, u64)>,
    pub target: Target,
    /// Whether the object names show that the target is reached. If not, the target is beyond the
    /// end of the backup, or, for [`Target::Latest`], there is a gap before the last entries.
    pub is_reached: bool,
    /// The latest time at which [`Plan::end`] is known to have been the last entry, or 0.
    pub idle_ms: u64,
    /// The earliest and the latest time that a timestamp can have if the clock was right.
    pub trusted_ms: (u64, u64),
}

impl Plan {
    /// Returns the number of bytes to download.
    pub fn bytes(&self) -> u64 {
        self.snapshot_bytes + self.segments.iter().map(|(_, bytes)| bytes).sum::<u64>()
    }

    pub fn end(&self) -> RaftIndex {
        self.segments.last().map_or(self.full_backup.index, |(segment, _)| segment.last)
    }

    /// Returns the latest time that the objects cover, in Unix milliseconds.
    pub fn end_ms(&self) -> u64 {
        // A segment that overlaps a backdated full backup may have its last timestamp before that.
        let follows =
            |segment: &names::Segment| !self.is_backdated || segment.first > self.full_backup.index;
        let times = self.segments.iter().filter(|(it, _)| follows(it)).map(|(it, _)| it.time_ms);
        times.fold(self.full_backup.time_ms.max(self.idle_ms), u64::max)
    }

    /// Returns a lower bound for the revision at the end of the objects.
    pub fn end_revision(&self) -> i64 {
        let revisions = self.segments.iter().map(|(segment, _)| segment.revision);
        revisions.fold(self.full_backup.revision, i64::max)
    }

    pub fn end_point(&self) -> Point {
        let index = self.end();
        let revision = self.end_revision();
        let time_ms = self.end_ms();
        Point { timeline: self.timeline, index, revision, time_ms }
    }
}

impl Target {
    fn is_at_or_after(self, point: &Point) -> bool {
        match self {
            Target::Latest => true,
            Target::Time(time_ms) => point.time_ms <= time_ms,
            Target::Revision(revision) => point.revision <= revision,
            Target::Index(index) => point.index <= index,
        }
    }
}

impl Catalog {
    /// Plans a restore from the newest timeline that has the target, or from the given one. A
    /// target beyond the end of the backup yields a plan that is not [`Plan::is_reached`].
    pub fn plan(&self, target: Target, timeline: Option<Timeline>) -> Result<Plan, PlanError> {
        let all = self.timelines.keys().copied();
        let timelines: Vec<_> = all.filter(|of| timeline.is_none_or(|only| only == *of)).collect();
        self.plan_within(&timelines, target)
    }

    /// Like [`Catalog::plan`], for several timelines that are given oldest first.
    fn plan_within(&self, timelines: &[Timeline], target: Target) -> Result<Plan, PlanError> {
        let restorable = timelines.iter().rev().filter_map(|timeline| {
            Some((
                *timeline,
                self.timelines.get(timeline).filter(|of| !of.full_backups.is_empty())?,
            ))
        });
        let (newest, contents) = restorable.clone().next().ok_or(PlanError::Nothing)?;
        // A time belongs to the newest timeline that had begun by then. An older one can have it
        // only if a clock was wrong.
        let decides = |plan: &Plan| match target {
            Target::Latest | Target::Time(_) => true,
            _ => plan.is_reached,
        };
        let mut plans = restorable.filter_map(|(timeline, of)| of.plan(timeline, target));
        let plan = plans.clone().find(decides).or_else(|| plans.next());
        let is_at_end =
            |plan: &Plan| plan.timeline == newest && !contents.continues_after(plan.end());
        plan.filter(|plan| plan.is_reached || target == Target::Latest || is_at_end(plan))
            .ok_or_else(|| {
                let nearest = self.nearest(timelines, target);
                let reason = if nearest.before.is_none() { Reason::TooEarly } else { Reason::Gap };
                PlanError::Unreachable { target, reason, nearest: Box::new(nearest) }
            })
    }

    /// Returns the restore points on either side of a target that no span contains.
    fn nearest(&self, timelines: &[Timeline], target: Target) -> Nearest {
        let spans = self.spans_of(timelines);
        // An older span may be dated after the target, if a clock was ahead.
        let last_begun = spans.iter().rposition(|span| target.is_at_or_after(&span.first()));
        Nearest {
            before: last_begun.map(|at| spans[at].plan.end_point()),
            after: spans.get(last_begun.map_or(0, |at| at + 1)).map(Span::first),
        }
    }
}

impl Contents {
    /// Plans from the newest full backup that is not later than the target.
    fn plan(&self, timeline: Timeline, target: Target) -> Option<Plan> {
        if let Target::Time(time_ms) = target {
            return self.plan_time(timeline, time_ms);
        }

        let full_backup = self
            .full_backups
            .keys()
            .rfind(|it| target.is_at_or_after(&Point::of_full_backup(timeline, it)))?;
        if target != Target::Revision(full_backup.revision) {
            return Some(self.plan_from(timeline, *full_backup, target));
        }

        // Users, roles and leases change without a new revision, so a full backup that has the
        // revision may be later than its first state.
        let older = self.full_backups.keys().rfind(|of| of.revision < full_backup.revision);
        let oldest = self.full_backups.keys().find(|of| of.revision == full_backup.revision);
        let mut plans =
            older.into_iter().chain(oldest).map(|of| self.plan_from(timeline, *of, target));
        plans.find(|plan| plan.is_reached)
    }

    fn plan_time(&self, timeline: Timeline, time_ms: u64) -> Option<Plan> {
        // A listed time names its full backup, even if the clock was ahead and later ones are dated
        // earlier.
        let listed = self.full_backups.keys().rfind(|it| it.time_ms == time_ms);
        let is_usable = |full_backup: &&FullBackup| {
            full_backup.time_ms < time_ms
                && (!self.is_backdated(full_backup) || self.precedes(full_backup, time_ms))
        };
        let full_backup = listed.or_else(|| self.full_backups.keys().rfind(is_usable));

        // Likewise, the listed end of a span names that span.
        let plan_from = |it: &FullBackup| self.plan_from(timeline, *it, Target::Time(time_ms));
        let is_end = |plan: &Plan| plan.is_reached && plan.end_ms() == time_ms;
        match full_backup.map(plan_from) {
            Some(plan) if plan.is_reached => Some(plan),
            other => self.full_backups.keys().rev().map(plan_from).find(is_end).or(other),
        }
    }

    /// Plans from a given full backup, as far towards the target as the segments lead.
    pub fn plan_from(&self, timeline: Timeline, full_backup: FullBackup, target: Target) -> Plan {
        let is_full_backup = match target {
            // A full backup may lack entries from before its time, so the next segments are needed.
            Target::Latest | Target::Time(_) => false,
            Target::Revision(revision) => full_backup.revision == revision,
            Target::Index(index) => full_backup.index == index,
        };
        let (segments, is_reached) = if is_full_backup {
            (Vec::new(), true)
        } else {
            self.chain(full_backup.index, |segment| self.reaches(segment, target))
        };

        let end = segments.last().map_or(full_backup.index, |(segment, _)| segment.last);
        let idle_ms = self.idle_until(end);
        let is_reached = match target {
            Target::Latest => !self.continues_after(end),
            Target::Time(time_ms) => {
                is_reached || idle_ms >= time_ms || full_backup.time_ms == time_ms
            }
            _ => is_reached,
        };

        Plan {
            timeline,
            full_backup,
            snapshot_bytes: self.full_backups.get(&full_backup).copied().unwrap_or(0),
            is_backdated: self.is_backdated(&full_backup),
            segments,
            target,
            is_reached,
            idle_ms,
            trusted_ms: (0, u64::MAX),
        }
    }

    /// Returns whether the names show that a target is in a segment or before it.
    fn reaches(&self, segment: &names::Segment, target: Target) -> bool {
        match target {
            Target::Latest => false,
            Target::Time(time_ms) => segment.time_ms >= time_ms,
            // The name of a segment has only a lower bound for its revision.
            Target::Revision(revision) => {
                segment.revision >= revision
                    || self
                        .full_backups
                        .keys()
                        .any(|of| of.revision >= revision && of.index <= segment.last)
            }
            Target::Index(index) => segment.last >= index,
        }
    }

    /// Returns whether a later segment's timestamp shows that a full backup precedes a time.
    fn precedes(&self, full_backup: &FullBackup, time_ms: u64) -> bool {
        let mut later = self.segments.keys().filter(|segment| segment.first > full_backup.index);
        later.any(|segment| (1..=time_ms).contains(&segment.time_ms))
    }

    /// Returns whether a full backup claims an earlier time than entries that it contains.
    fn is_backdated(&self, full_backup: &FullBackup) -> bool {
        let limit_ms = full_backup.time_ms + CLOCK_STEP_MS;
        self.segments
            .keys()
            .any(|segment| segment.last <= full_backup.index && segment.time_ms > limit_ms)
    }
}

#[cfg(test)]
mod tests;
