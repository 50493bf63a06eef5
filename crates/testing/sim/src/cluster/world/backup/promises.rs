//! Checks two promises of the backup.
//!
//! - **The problems clear** once the faults are over, except that another cluster's data under the
//!   prefix is reported.
//! - **Nothing automatic destroys the last good copy.** No object of another cluster is deleted or
//!   superseded, and no full backup is deleted before a newer one is really as old as the retention
//!   period.

use std::collections::{BTreeMap, BTreeSet};

use ::backup::{
    catalog::Catalog,
    lineage::{Fact, Kind, Marker},
    names::{FullBackup, Object, Timeline},
    retention,
    shipper::{Aspect, Status, Work},
    succession::Installation,
};
use api::ids::RaftIndex;
use wal::Followed;

use super::{Backup, EPOCH_MS, Twin, World, faults::YEAR_MS};
use crate::{
    allowance::Allowance,
    cluster::bucket::Bucket,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The time in which the problems clear once the faults are over.
const CLEAR_US: u64 = 60_000_000;

#[derive(Default)]
pub(in crate::cluster) struct Promises {
    /// The timelines of other clusters with the same ID.
    pub(super) rivals: BTreeSet<Timeline>,
    /// When each full backup was really taken.
    pub(super) taken_us: BTreeMap<(Timeline, FullBackup), u64>,
    /// The indexes that other clusters have uploaded.
    pub(super) rival_entries: BTreeSet<u64>,
    /// The addresses of the last leader's voters, and the timelines that existed when they changed.
    pub(super) voters: Installation,
    regrouped: BTreeSet<Timeline>,
    /// The last timeline that each member has recorded, or that an installed snapshot has named.
    pub(super) known: BTreeMap<u64, Option<Timeline>>,
    /// The timelines that a member did not continue although it knew them.
    disowned: BTreeSet<Timeline>,
}

impl Promises {
    pub(super) fn note_rival(&mut self, rival: &Twin) {
        self.rivals.extend(&rival.timelines);
        self.rival_entries.extend(rival.last + 1 - rival.turns..=rival.last);
    }

    pub(super) fn note_work(&mut self, member: u64, work: &Work) {
        if let Work::Store { name, .. } = work
            && let Some(Marker { fact: Fact::Origin(origin), .. }) = Marker::parse(name)
            && origin.kind == Kind::Diverged
            && self.known.get(&member) == Some(&origin.predecessor)
        {
            self.disowned.extend(origin.predecessor);
        }
    }

    pub(super) fn note_voters(&mut self, voters: &Installation, bucket: &Bucket) {
        if self.voters != *voters {
            self.voters = voters.clone();
            self.regrouped.extend(Catalog::read(bucket.all()).markers.iter().map(|it| it.timeline));
        }
    }
}

impl Backup {
    /// Whether another cluster has written a timeline.
    pub(in crate::cluster) fn is_rival(&self, timeline: &Timeline) -> bool {
        self.promises.rivals.contains(timeline)
    }

    /// Whether an entry is in a full backup that is as old as the retention period.
    pub(super) fn has_expired(&self, index: RaftIndex, now_us: u64) -> bool {
        let mut taken = self.promises.taken_us.iter();
        taken.any(|((_, it), taken_us)| index <= it.index && self.is_old(*taken_us, now_us))
    }

    fn is_old(&self, taken_us: u64, now_us: u64) -> bool {
        // Clocks are read in whole milliseconds.
        taken_us + self.settings.keep.moments_ms * 1000 <= now_us + 2000
    }

    fn check_rivals_remain(&self, catalog: &Catalog) -> Result<(), RunError> {
        let mut restorable = catalog.timelines.iter().filter(|(_, it)| !it.full_backups.is_empty());
        if !restorable.any(|(timeline, _)| self.is_rival(timeline)) {
            return Ok(());
        }
        ran(Check::LastCopy);
        if catalog.heads().iter().any(|head| self.is_rival(head)) {
            return Ok(());
        }
        fail(
            Check::LastCopy,
            format!("another cluster's data is superseded: {:?}", catalog.markers),
        )
    }

    /// Whether the storage has lost the key marker of an own timeline, or has shown a twin the loss
    /// of its own. The twin records that under the ID that it shares with this cluster.
    fn has_lost_key_marker(&self) -> bool {
        self.bucket.lost_key_markers().any(|it| !self.is_rival(&it.timeline))
            || self.twin.as_ref().is_some_and(|twin| twin.has_missed_key_marker)
    }

    /// Checks the objects that a member of the simulated cluster is about to delete.
    pub(super) fn check_deletion(&self, names: &[String], now_us: u64) -> Result<(), RunError> {
        for object in names.iter().filter_map(|name| Object::parse(name)) {
            ran(Check::LastCopy);
            if self.is_rival(&object.timeline()) {
                return fail(Check::LastCopy, format!("{object} of another cluster is deleted"));
            }
            let Object::Snapshot(timeline, full_backup) = object else { continue };
            let mut newer = self.promises.taken_us.range((timeline, full_backup)..).skip(1);
            if !newer.any(|(_, taken_us)| self.is_old(*taken_us, now_us)) {
                return fail(
                    Check::LastCopy,
                    format!("{object} is deleted within the retention period"),
                );
            }
        }
        Ok(())
    }

    /// Checks what retention would delete if the leader's clock jumped a year ahead now. Few of the
    /// jumps during a run meet both an audit and a full backup that could be deleted.
    fn check_jump(&self, catalog: &Catalog, own: Timeline, now_us: u64) -> Result<(), RunError> {
        let time_ms = (EPOCH_MS + now_us / 1000).saturating_add_signed(YEAR_MS);
        let expired = retention::expired(catalog, own, time_ms, &self.settings.keep);
        let names: Vec<String> = expired.iter().map(Object::to_string).collect();
        self.check_deletion(&names, now_us).map_err(|failure| failure.at("after a clock jump"))
    }
}

impl World {
    /// Returns the allowances that the leader's problems need, or `None` if it does not report
    /// exactly those that the run explains.
    fn explain_problems(
        &self,
        backup: &Backup,
        catalog: &Catalog,
        status: &Status,
    ) -> Option<Vec<Allowance>> {
        let leader = self.leader()?;
        let mut allowances = Vec::new();
        let mut aspects: BTreeSet<Aspect> = status.problems.iter().map(|it| it.aspect).collect();
        let has_vanished = backup.has_lost_key_marker() && backup.bucket.has_lost_full_backup();
        if has_vanished && aspects.remove(&Aspect::Vanished) {
            allowances.push(Allowance::VanishedTimeline);
        }

        let mut others = catalog.heads();
        others.retain(|head| Some(*head) != status.timeline);
        for head in others.iter().filter(|head| !backup.is_rival(head)) {
            let mut tips = catalog.tips();
            tips.retain(|tip| {
                Some(*tip) != status.timeline && catalog.lineage(*tip).contains(head)
            });
            let explain = |tip| self.explain_conflict(backup, catalog, tip, status);
            allowances.push(tips.into_iter().find_map(explain)?);
        }

        let conflict = (!others.is_empty()).then_some(Aspect::Conflict);
        // The limit of some runs is below the size of one WAL file.
        let limit = backup.reads.over_limit.contains(&leader).then_some(Aspect::WalLimit);
        aspects.into_iter().eq(conflict.into_iter().chain(limit)).then_some(allowances)
    }

    /// Returns why the leader cannot tell an own timeline from that of a twin or a clone.
    fn explain_conflict(
        &self,
        backup: &Backup,
        catalog: &Catalog,
        timeline: Timeline,
        status: &Status,
    ) -> Option<Allowance> {
        let Promises { voters, regrouped, disowned, .. } = &backup.promises;
        let is_apart = voters.has_marked(timeline, catalog) == Some(false)
            || status.timeline.is_some_and(|own| catalog.found_elsewhere(own).contains(&timeline));
        if is_apart && regrouped.contains(&timeline) {
            return Some(Allowance::RegroupedTimeline);
        }
        if disowned.contains(&timeline) {
            return None;
        }

        let Some(last) = catalog.timelines[&timeline].segments.keys().map(|it| it.last).max()
        else {
            return Some(Allowance::TimelineWithoutSegments);
        };
        let read = self.live(self.leader()?)?.read_committed((last, last), 1);
        matches!(read, Ok(Followed::Gone)).then_some(Allowance::UnprovableTimeline)
    }

    /// Runs until the leader reports exactly the problems that remain without faults.
    pub(in crate::cluster) fn check_backup_health(&mut self) -> Result<(), RunError> {
        let deadline_us = self.now_us + CLEAR_US;
        while let Some(backup) = &self.backup {
            let status = self.backup_status().unwrap_or_default();
            let catalog = Catalog::read(backup.bucket.all());
            let heads = catalog.heads();
            backup.check_rivals_remain(&catalog)?;

            if let Some(allowances) = self.explain_problems(backup, &catalog, &status)
                && status.index.0 == self.history.committed()
            {
                ran(Check::BackupLiveness);
                allowances.into_iter().for_each(excuse);
                if let Some(own) = status.timeline {
                    backup.check_jump(&catalog, own, self.now_us)?;
                }
                self.backup.iter_mut().for_each(|backup| backup.bucket.drop_corrupt());
                return Ok(());
            }
            if self.now_us > deadline_us {
                return fail(
                    Check::BackupLiveness,
                    format!("the backup has heads {heads:?}, but its status is {status:?}"),
                );
            }
            let pause_us = self.now_us + 200_000;
            while self.now_us < pause_us {
                self.step()?;
            }
        }
        Ok(())
    }
}
