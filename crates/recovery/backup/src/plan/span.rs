//! The periods of a backup that can be restored without a gap.

use super::{Plan, Point, Target};
use crate::{
    catalog::Catalog,
    names::{Base, History},
};

/// A full backup and everything that follows it without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The plan that replays the whole span, from its oldest full backup to its last entry.
    pub plan: Plan,
    /// Its full backups, oldest first, with the sizes of their snapshots.
    pub bases: Vec<(Base, u64)>,
}

impl Span {
    /// Returns its first restore point. [`Plan::end_point`] is the last.
    pub fn first(&self) -> Point {
        Point::of_base(self.plan.history, &self.plan.base)
    }
}

impl Catalog {
    pub fn spans(&self) -> Vec<Span> {
        self.spans_of(&self.histories.keys().copied().collect::<Vec<_>>())
    }

    /// Returns the spans of some timelines. A timeline with gaps has several.
    pub fn spans_of(&self, timelines: &[History]) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for timeline in timelines {
            let Some(contents) = self.histories.get(timeline) else { continue };
            for (base, bytes) in &contents.bases {
                match spans.last_mut() {
                    Some(span)
                        if span.plan.history == *timeline && base.index <= span.plan.end() =>
                    {
                        span.bases.push((*base, *bytes));
                    }
                    _ => {
                        let plan = contents.plan_from(*timeline, *base, Target::Latest);
                        spans.push(Span { plan, bases: vec![(*base, *bytes)] });
                    }
                }
            }
        }
        spans
    }
}
