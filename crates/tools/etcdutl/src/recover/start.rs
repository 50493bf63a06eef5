//! Decides at which revision a recovered cluster starts. The revision itself comes from
//! [`revisions::above`], as that of a restore does.

use backup::revisions::{self, Earlier};
use repair::reports::{MemberReport, Recovery};

/// The bump that Kubernetes documents, and that a record without `start_revision` implies.
const USUAL_BUMP: u32 = 1_000_000_000;

/// What is known about the revisions that clients have seen.
pub(super) struct Seen<'a> {
    pub(super) survivor: &'a MemberReport,
    /// The highest revision among the writes that are known to be lost, or 0.
    pub(super) lost: i64,
    /// The highest revision of any other member, of an overruled cluster, or in the backup.
    pub(super) highest: i64,
    /// The recoveries that led to a cluster that is overruled.
    pub(super) rivals: Vec<&'a Recovery>,
    /// The newest restore that the backup has a record of.
    pub(super) restore: Option<Earlier>,
    pub(super) overrules: bool,
    /// Whether acknowledged writes may be lost.
    pub(super) may_lose: bool,
}

/// The reason why the revision must be bumped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// Kubernetes would see the revisions of lost writes again.
    Kubernetes,
    /// Later revisions are known to exist, or another cluster was running in place of this one.
    Served,
}

/// Where the revisions start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Start {
    pub(super) need: Option<Need>,
    /// The start revision. Without one, the survivor's revision increases by `bump`.
    pub(super) revision: Option<i64>,
    pub(super) bump: u32,
    /// How far a bump leads beyond the clock's revision, where a later restore would start.
    pub(super) lead: i64,
}

/// Decides with the value of `--bump-revision`, if it was specified.
pub(super) fn decide(seen: &Seen, bump: Option<u32>, now_ms: u64) -> Start {
    let own = seen.survivor.revision;
    let need = match seen.survivor.kubernetes && seen.may_lose {
        true => Some(Need::Kubernetes),
        false => (seen.overrules || seen.lost > own).then_some(Need::Served),
    };
    let recoveries = seen.survivor.recoveries.iter().chain(seen.rivals.iter().copied());
    let earlier = recoveries.map(|it| Earlier {
        revision: it.start_revision.unwrap_or(it.revision.saturating_add(USUAL_BUMP.into())),
        time_ms: it.decided_ms,
    });
    let above = revisions::above(own.max(seen.highest), earlier.chain(seen.restore), now_ms);
    let bumped = own.saturating_add(bump.unwrap_or(0).into());
    let revision = match bump {
        None => need.map(|_| above),
        Some(0) => None,
        Some(_) => (seen.overrules || seen.lost >= bumped).then_some(above.max(bumped)),
    };
    let bump = bump.unwrap_or(if revision.is_some() { USUAL_BUMP } else { 0 });
    let lead = revision.unwrap_or(bumped) - revisions::of_clock(now_ms);
    Start { need, revision, bump, lead: if bump > 0 { lead.max(0) } else { 0 } }
}

#[cfg(test)]
mod tests;
