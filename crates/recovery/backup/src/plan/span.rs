//! The periods of a backup that can be restored without a gap.

use super::{Plan, Point, Target};
use crate::{
    catalog::Catalog,
    names::{FullBackup, Timeline},
};

/// A full backup and everything that follows it without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The plan that replays the whole span, from its oldest full backup to its last entry.
    pub plan: Plan,
    /// Its full backups, oldest first, with the sizes of their snapshots.
    pub full_backups: Vec<(FullBackup, u64)>,
}

impl Span {
    /// Returns its first restore point. [`Plan::end_point`] is the last.
    pub fn first(&self) -> Point {
        Point::of_full_backup(self.plan.timeline, &self.plan.full_backup)
    }
}

impl Catalog {
    pub fn spans(&self) -> Vec<Span> {
        self.spans_of(&self.timelines.keys().copied().collect::<Vec<_>>())
    }

    /// Returns the spans of some timelines. A timeline with gaps has several.
    pub fn spans_of(&self, timelines: &[Timeline]) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for timeline in timelines {
            let Some(contents) = self.timelines.get(timeline) else { continue };
            for (full_backup, bytes) in &contents.full_backups {
                match spans.last_mut() {
                    Some(span)
                        if span.plan.timeline == *timeline
                            && full_backup.index <= span.plan.end() =>
                    {
                        span.full_backups.push((*full_backup, *bytes));
                    }
                    _ => {
                        let plan = contents.plan_from(*timeline, *full_backup, Target::Latest);
                        spans.push(Span { plan, full_backups: vec![(*full_backup, *bytes)] });
                    }
                }
            }
        }
        spans
    }
}
