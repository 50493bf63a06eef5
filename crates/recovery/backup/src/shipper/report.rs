//! Derives the [`Status`] from the restore point and the error states.

use go_text::duration::GoDuration;

use super::{Aspect, Doing, Problem, Shipper, Status};
use crate::{lineage::Kind, names::Timeline};

impl Shipper {
    pub fn status(&self) -> Status {
        let behind_ms = self.behind_ms();
        Status {
            doing: self.doing(),
            entries_behind: self.state.committed.0.saturating_sub(self.status.index.0),
            behind_ms,
            verify_error: self.verify_error().unwrap_or_default(),
            key: self.identity.key,
            is_settled: self.is_settled(),
            clock_ahead_ms: self.clocks.ahead_ms(),
            problems: self.problems(behind_ms),
            failures_in_a_row: self.errors.in_a_row(),
            ..self.status.clone()
        }
    }

    fn doing(&self) -> Doing {
        match &self.active {
            _ if self.hold().is_none() => Doing::Overflowing,
            _ if self.listed_ms.is_none() => Doing::Starting,
            _ if !self.state.leads => Doing::Following,
            None => Doing::Joining,
            Some(active) if !self.has_full_backup(active) => Doing::AwaitingFullBackup,
            Some(_) => Doing::Shipping,
        }
    }

    /// Returns the lag. Entries that were committed after the last listing count only once the next
    /// listing is overdue.
    fn behind_ms(&self) -> u64 {
        let since_ms = self.commits.after(self.status.index);
        let Some(since_ms) = since_ms.filter(|_| self.state.committed > self.status.index) else {
            return 0;
        };
        let settings = &self.settings;
        let interval_ms = if self.state.leads { settings.list_ms } else { settings.follow_ms };
        let is_overdue = self.tick_ms > self.point_listed_ms + interval_ms + settings.list_ms / 2;
        if is_overdue { self.tick_ms } else { self.point_listed_ms }.saturating_sub(since_ms)
    }

    fn problems(&self, behind_ms: u64) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |aspect, detail: &str| problems.push(Problem::new(aspect, detail));
        let is_restorable = self.status.full_backup_time_ms > 0;
        if !is_restorable {
            let why = match self.listed_ms {
                None => "the backup has not been listed yet",
                Some(_) => "no full backup of this cluster was found",
            };
            add(Aspect::Unrestorable, why);
        }
        if let Some(why) = self.blocking_corruption() {
            add(Aspect::Corrupt, why);
        }
        if let Some(rival) = self.identity.rivals.last() {
            add(Aspect::Conflict, &self.describe_rival(*rival));
        }
        // A write can wait for the next segment and then for the next listing.
        let allowed_ms = self.settings.lag_max_ms + self.settings.cut_ms;
        if is_restorable && behind_ms > allowed_ms {
            let revision = self.status.revision;
            let lag = seconds(behind_ms);
            add(
                Aspect::Lag,
                &format!("the backup ends at revision {revision} and is {lag} behind"),
            );
        }
        if self.hold().is_none() {
            add(Aspect::WalLimit, "the WAL is larger than --backup-wal-limit and is being purged");
        }
        let ahead_ms = self.clocks.ahead_ms();
        if ahead_ms != 0 {
            let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
            let by = seconds(ahead_ms.unsigned_abs());
            add(Aspect::Clock, &format!("the member's clock is {by} {side} the storage's clock"));
        }
        problems.extend(self.errors.problems(self.tick_ms));
        problems.extend(self.safeguard_problems());
        problems.sort_by_key(|problem| problem.aspect);
        problems.dedup_by_key(|problem| problem.aspect);
        problems
    }

    /// Whether a follower has a problem that only another listing can clear.
    pub(super) fn is_suspect(&self) -> bool {
        !self.identity.rivals.is_empty()
            || self.clocks.ahead_ms() != 0
            || self.safeguard_problems().iter().any(|problem| problem.aspect != Aspect::Location)
    }

    pub(super) fn note_other_timelines(&mut self, timelines: &[Timeline]) {
        let describe = |it: &Timeline| (*it, self.listing.catalog.last_revision(*it));
        self.status.other_timelines = timelines.iter().map(describe).collect();
    }

    fn describe_rival(&self, rival: Timeline) -> String {
        let catalog = &self.listing.catalog;
        let own = self.status.timeline.map(|own| catalog.lineage(own)).unwrap_or_default();
        let mut origins = own.into_iter().flat_map(|timeline| catalog.origins(timeline));
        let why = match origins.find(|origin| origin.predecessor == Some(rival)) {
            Some(origin) if origin.kind == Kind::Behind => {
                "has writes that this cluster lost when it was recovered"
            }
            Some(origin) if origin.kind == Kind::Elsewhere => {
                "was written at other peer URLs, so one cluster is a copy of the other, or this \
                 cluster has moved"
            }
            _ if rival.cluster != self.cluster => "belongs to a cluster with another ID",
            Some(origin) if origin.kind == Kind::Reset => {
                "was ahead of this cluster when it started, so this cluster has lost its data, \
                 was restored from a snapshot, or is a second one with the same ID"
            }
            _ => "belongs to another cluster with the same ID",
        };
        format!("timeline {rival}, at revision {}, {why}", catalog.last_revision(rival))
    }
}

fn seconds(ms: u64) -> GoDuration {
    std::time::Duration::from_secs(ms / 1000).into()
}
