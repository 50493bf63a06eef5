//! From what a bucket has and what is wanted to the base and the fewest segments that lead there, or to
//! an error that says what is missing.

use std::fmt;

use api::ids::RaftIndex;

use crate::{
    catalog::{Catalog, Contents},
    names::{self, Base, History},
};

/// What a restore leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The last entry that there is.
    Latest,
    /// A moment, in unix milliseconds: everything that was acknowledged until then.
    Time(u64),
    /// The first state that has this revision.
    Revision(i64),
}

/// What to fetch, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The history that all of it is from.
    pub history: History,
    /// The base to begin with.
    pub base: Base,
    /// Bytes of its image.
    pub base_bytes: u64,
    /// The segments after it, with their bytes.
    pub segments: Vec<(names::Segment, u64)>,
    /// Where to stop in the last of them.
    pub target: Target,
    /// Whether the names promise that the target is reached. If not, the end of the backup is as near as
    /// one gets: the moment or revision is newer, or (of [`Target::Latest`]) entries are missing before
    /// the last ones in the bucket.
    pub is_reached: bool,
}

impl Plan {
    /// Bytes to fetch.
    pub fn bytes(&self) -> u64 {
        self.base_bytes + self.segments.iter().map(|(_, bytes)| bytes).sum::<u64>()
    }

    /// The last entry of what is fetched.
    pub fn end(&self) -> RaftIndex {
        self.segments.last().map_or(self.base.index, |(segment, _)| segment.last)
    }

    /// The newest moment that the names promise, in unix milliseconds.
    pub fn end_ms(&self) -> u64 {
        let times = self.segments.iter().map(|(segment, _)| segment.time_ms);
        times.fold(self.base.time_ms, u64::max)
    }

    /// The newest revision that the names promise.
    pub fn end_revision(&self) -> i64 {
        let revisions = self.segments.iter().map(|(segment, _)| segment.revision);
        revisions.fold(self.base.revision, i64::max)
    }
}

/// Why there is no way to a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The bucket has no whole base, or not of the history that was asked for.
    #[error("no backup found: there is no complete full backup to restore from")]
    Nothing,
    /// The moment is before the oldest base.
    #[error("the target time is before the earliest restore point, {}", Moment(*.first_ms))]
    BeforeFirst {
        /// The first moment that can be restored, in unix milliseconds.
        first_ms: u64,
    },
    /// Entries are missing where the target is.
    #[error("the backup has a gap {}", Gap(Moment(*.from_ms), .to_ms.map(Moment)))]
    Gap {
        /// The last moment before the gap that can be restored, in unix milliseconds.
        from_ms: u64,
        /// The first one after it; `None` if no later one can.
        to_ms: Option<u64>,
    },
    /// The revision is below that of the oldest base.
    #[error("the target revision is before the earliest restorable revision, {first}")]
    RevisionBeforeFirst {
        /// The first revision that can be restored.
        first: i64,
    },
    /// Entries are missing where the revision is.
    #[error("the backup has a gap {}", Gap(format!("revision {from}"), .to.map(|to| format!("revision {to}"))))]
    RevisionGap {
        /// The store has reached this revision before the gap, and perhaps some more.
        from: i64,
        /// The first one after it; `None` if no later one can be restored.
        to: Option<i64>,
    },
}

/// Where a gap is, in words.
struct Gap<T>(T, Option<T>);

impl<T: fmt::Display> fmt::Display for Gap<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.1 {
            Some(to) => write!(f, "between {} and {to}", self.0),
            None => write!(f, "after {}, and nothing later can be restored", self.0),
        }
    }
}

/// A moment in unix milliseconds, as people read it.
#[derive(Clone, Copy, Debug)]
pub struct Moment(pub u64);

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unix_ns = i64::try_from(self.0).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        f.write_str(&go_text::moment::format(unix_ns))
    }
}

impl Catalog {
    /// The way to a target, in the history that has it, or in the one that is named.
    pub fn plan(&self, target: Target, history: Option<History>) -> Result<Plan, PlanError> {
        let wanted = |of: &History| history.is_none_or(|history| history == *of);
        let whole = |contents: &Contents| !contents.bases.is_empty();
        let mut found: Vec<(History, &Contents)> = Vec::new();
        for (history, contents) in &self.histories {
            if wanted(history) && whole(contents) {
                found.push((*history, contents));
            }
        }
        // Whoever begins a history does so because no older one can go on: newer ones count first.
        found.reverse();
        let Some((newest, contents)) = found.first().copied() else {
            return Err(PlanError::Nothing);
        };
        match target {
            Target::Latest => {
                let base = contents.bases.last_key_value().ok_or(PlanError::Nothing)?;
                Ok(plan((newest, contents), base, target, None).0)
            }
            Target::Time(time_ms) => plan_time(&found, time_ms),
            Target::Revision(revision) => plan_revision(&found, revision),
        }
    }
}

/// The way from a base as far as the target, and whether it ends because entries are missing: there are
/// later ones, or a base that is newer than the target, and nothing leads to them.
fn plan(
    (history, contents): (History, &Contents),
    (base, bytes): (&Base, &u64),
    target: Target,
    next: Option<&Base>,
) -> (Plan, bool) {
    let (segments, is_enough) = contents.chain(base.index, |segment| match target {
        Target::Latest => false,
        Target::Time(time_ms) => segment.time_ms >= time_ms,
        Target::Revision(revision) => segment.revision >= revision,
    });
    let reached = segments.last().map_or(base.index, |(segment, _)| segment.last);
    let is_broken = !is_enough
        && (contents.segments.keys().any(|segment| segment.last > reached)
            || next.is_some_and(|next| next.index > reached));
    let is_reached = is_enough || target == Target::Latest && !is_broken;
    let plan = Plan { history, base: *base, base_bytes: *bytes, segments, target, is_reached };
    (plan, is_broken)
}

/// The newest base that is not later than the moment, and what leads on from it.
fn plan_time(found: &[(History, &Contents)], time_ms: u64) -> Result<Plan, PlanError> {
    let mut next: Option<&Base> = None;
    for (history, contents) in found {
        let later = contents.bases.keys().filter(|base| base.time_ms > time_ms);
        next = later.min_by_key(|base| base.time_ms).or(next);
        let Some(base) = contents.bases.iter().rfind(|(base, _)| base.time_ms <= time_ms) else {
            continue;
        };
        let (plan, is_broken) = plan((*history, contents), base, Target::Time(time_ms), next);
        return match is_broken {
            true => {
                let to_ms = next.map(|next| next.time_ms);
                Err(PlanError::Gap { from_ms: plan.end_ms(), to_ms })
            }
            false => Ok(plan),
        };
    }
    let before = |first: &Base| PlanError::BeforeFirst { first_ms: first.time_ms };
    Err(next.map_or(PlanError::Nothing, before))
}

/// Plans the restore of a revision. Those of a restored cluster may begin again below the ones of before: the
/// newest history that has the revision counts.
fn plan_revision(found: &[(History, &Contents)], revision: i64) -> Result<Plan, PlanError> {
    let mut nearest: Option<Result<Plan, PlanError>> = None;
    let mut first = i64::MAX;
    let mut next: Option<&Base> = None;
    for (history, contents) in found {
        first = contents.bases.keys().map(|base| base.revision).fold(first, i64::min);
        next = contents.bases.keys().find(|base| base.revision > revision).or(next);
        let Some(base) = contents.bases.iter().rfind(|(base, _)| base.revision <= revision) else {
            continue;
        };
        let target = Target::Revision(revision);
        let (plan, is_broken) = plan((*history, contents), base, target, next);
        if plan.is_reached || plan.base.revision == revision {
            return Ok(plan);
        }
        let (from, to) = (plan.end_revision(), next.map(|next| next.revision));
        let gap = PlanError::RevisionGap { from, to };
        nearest.get_or_insert(if is_broken { Err(gap) } else { Ok(plan) });
    }
    nearest.unwrap_or(Err(PlanError::RevisionBeforeFirst { first }))
}

#[cfg(test)]
mod tests;
