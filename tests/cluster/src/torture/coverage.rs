//! Decides whether a restore to a time or a revision may be refused, from the healthy statuses and
//! the leaders that the test has seen around its target.

use crate::ledger::{Allowance, Claim};

/// The reasons for refusing a target that no timeline has.
const OUTSIDE: &[&str] =
    &["before the earliest restore point", "the backup has a gap", "the backup ends before it"];
const NO_TIMESTAMPS: &str = "have no exact timestamps";
/// The reasons for refusing a time at which one timeline takes over from another.
const OVERLAP: &[&str] = &["timestamps around that time are unreliable", "in several timelines"];

/// The restore point that a healthy status reports. Its times are on the clock of the history.
#[derive(Clone, Debug, Default)]
pub(super) struct Point {
    pub(super) revision: i64,
    /// The last moment that can be restored.
    pub(super) moment: u64,
    pub(super) timeline: String,
    /// The term of the reporting member, if it was the leader.
    pub(super) term: Option<u64>,
    /// When the test had received all of this.
    pub(super) seen: u64,
    pub(super) transcript: String,
}

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Latest,
    Revision(i64),
    /// A moment on the clock of the history.
    At(u64),
}

impl Target {
    pub(super) fn claim(self) -> Claim {
        match self {
            Target::Latest => Claim::Restore,
            Target::Revision(_) => Claim::RestoreToRevision,
            Target::At(_) => Claim::RestoreToTime,
        }
    }

    fn follows(self, point: &Point) -> bool {
        match self {
            Target::Latest => true,
            Target::Revision(revision) => point.revision < revision,
            Target::At(moment) => point.seen <= moment,
        }
    }

    pub(super) fn is_reached_by(self, point: &Point) -> bool {
        match self {
            Target::Latest => true,
            Target::Revision(revision) => revision <= point.revision,
            Target::At(moment) => moment < point.moment,
        }
    }
}

/// Returns the allowance for a `refusal`, if there is one. `points` are in the order in which they
/// were seen, and `timeline` is the value of `--timeline`.
pub(super) fn excuse(
    points: &[Point],
    timeline: Option<&str>,
    target: Target,
    refusal: &str,
) -> Option<Allowance> {
    let mut points = points.iter().filter(|it| timeline.is_none_or(|only| only == it.timeline));
    // A follower's status can be half a minute old, so it does not show the current timeline.
    let before = points.clone().rfind(|it| it.term.is_some() && target.follows(it));
    let after = points.find(|it| target.is_reached_by(it));
    let around = before.zip(after).filter(|(before, after)| before.timeline == after.timeline);

    let says = |reasons: &[&str]| reasons.iter().any(|reason| refusal.contains(reason));
    match (target, around) {
        (Target::Revision(_), None) if says(OUTSIDE) => Some(Allowance::RevisionNotCovered),
        (Target::At(_), None) if says(OUTSIDE) || says(OVERLAP) || says(&[NO_TIMESTAMPS]) => {
            Some(Allowance::TimeNotCovered)
        }
        (Target::At(_), Some((before, after))) if before.term != after.term => {
            says(&[NO_TIMESTAMPS]).then_some(Allowance::TimeOfElection)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_between_two_healthy_statuses_must_not_be_refused() {
        let statuses = [(10, "a", 1), (20, "a", 1), (30, "a", 2), (40, "b", 2)];
        let points = statuses.map(|(at, timeline, term)| Point {
            revision: at as i64,
            moment: at,
            timeline: timeline.to_owned(),
            term: Some(term),
            seen: at,
            ..Point::default()
        });
        let excused = |target: fn(u64) -> Target, refusal| {
            let passes = |at: &u64| excuse(&points, None, target(*at), refusal).is_some();
            Vec::from_iter([5, 15, 25, 35, 45].into_iter().filter(passes))
        };

        assert_eq!(excused(Target::At, OUTSIDE[1]), [5, 35, 45]);
        assert_eq!(excused(Target::At, NO_TIMESTAMPS), [5, 25, 35, 45]);
        assert_eq!(excused(|at| Target::Revision(at as i64), OUTSIDE[1]), [5, 35, 45]);
        assert!(excused(Target::At, "cannot restore: a segment is corrupt").is_empty());
        assert!(excused(|_| Target::Latest, OUTSIDE[1]).is_empty());
    }
}
