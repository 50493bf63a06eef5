//! Checks two promises of the backup throughout a run.
//!
//! - **Healthy means restorable.** A restore reaches the point that a member reports, and a member
//!   reports no problem only if that point is recent. Once the faults are over, the problems clear,
//!   except that another cluster's data under the prefix is reported.
//! - **Nothing automatic destroys the last good copy.** No object of another cluster is deleted or
//!   superseded, and no full backup is deleted before a newer one is really as old as the retention
//!   period.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ::backup::{
    catalog::Catalog,
    names::{FullBackup, Object, Timeline},
    retention,
    shipper::{Aspect, Doing, Status},
};
use api::ids::RaftIndex;

use super::{Backup, EPOCH_MS, World, faults::YEAR_MS};
use crate::verdict::{Check, Failure, fail};

/// The time in which the problems clear once the faults are over.
const CLEAR_US: u64 = 60_000_000;

#[derive(Default)]
pub(in crate::cluster) struct Promises {
    /// The timelines of other clusters with the same ID.
    pub(super) rivals: BTreeSet<Timeline>,
    /// When each full backup was really taken.
    pub(super) taken_us: BTreeMap<(Timeline, FullBackup), u64>,
    pub(super) members: BTreeMap<u64, Claims>,
}

/// What a member has reported since it started.
#[derive(Default)]
pub(super) struct Claims {
    /// The last restore point that was checked, and whether its segments were.
    checked: (RaftIndex, bool),
    /// Its commit index at recent ticks.
    committed: VecDeque<(u64, RaftIndex)>,
    /// When it last began to write a timeline as the leader.
    joined_ms: Option<u64>,
}

impl Backup {
    /// Checks the status of a member after a tick.
    pub(super) fn check_status(
        &mut self,
        member: u64,
        status: &Status,
        committed: RaftIndex,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let settings = &self.settings;
        let claims = self.promises.members.entry(member).or_default();
        let limit_ms =
            settings.lag_max_ms + settings.cut_ms + settings.follow_ms + settings.list_ms;
        claims.committed.push_back((now_ms, committed));
        while claims.committed.get(1).is_some_and(|(at_ms, _)| at_ms + limit_ms < now_ms) {
            claims.committed.pop_front();
        }
        let (since_ms, due) = claims.committed[0];
        // After a loss the restore point falls back, and its age is counted from then.
        let has_loss = self.bucket.has_lost || self.bucket.has_corrupted || self.may_have_gap;
        let is_overdue = since_ms + limit_ms < now_ms && status.index < due && !has_loss;
        // Only the leader reads segments back.
        let claim = (status.index, status.doing == Doing::Shipping);
        if claim.1 && !claims.checked.1 {
            claims.joined_ms = Some(now_ms);
        }
        let is_new = std::mem::replace(&mut claims.checked, claim) != claim;
        // A new leader reports an earlier point until it has read its predecessor's segments. It
        // may report health during that time, but only if a restore really reaches the entry.
        let is_rereading =
            claim.1 && claims.joined_ms.is_some_and(|at_ms| now_ms <= at_ms + limit_ms);
        let is_restorable = |timeline| is_rereading && due <= self.reach(timeline, true);
        if status.problems.is_empty() && is_overdue && !status.timeline.is_some_and(is_restorable) {
            return fail(
                Check::Restorable,
                format!("member {member} reports health without entry {due}: {status:?}"),
            );
        }
        let is_excused = self.bucket.has_lost || self.bucket.has_corrupted && !claim.1;
        let Some(timeline) = status.timeline.filter(|_| is_new && !is_excused) else {
            return Ok(());
        };
        let reach = self.reach(timeline, claim.1);
        if reach < status.index {
            return fail(
                Check::Restorable,
                format!(
                    "member {member} reports entry {} as restorable, but a restore reaches {reach}: {status:?}",
                    status.index
                ),
            );
        }
        Ok(())
    }

    /// Whether another cluster has written a timeline.
    pub(in crate::cluster) fn is_rival(&self, timeline: &Timeline) -> bool {
        self.promises.rivals.contains(timeline)
    }

    /// The last entry that a restore of a timeline reaches, optionally through intact segments
    /// only.
    fn reach(&self, timeline: Timeline, only_intact: bool) -> RaftIndex {
        let usable =
            self.bucket.all().filter(|(name, _)| !only_intact || self.bucket.is_intact(name));
        let catalog = Catalog::read(usable);
        let own = catalog.timelines.iter().filter(|(it, _)| !self.promises.rivals.contains(it));
        let mut usable = catalog.lineage(timeline);
        // Until a new timeline has a full backup, a restore uses the previous one, even if the
        // marker that links them is still being uploaded.
        if catalog.timelines.get(&timeline).is_none_or(|it| it.full_backups.is_empty()) {
            usable.extend(catalog.heads());
        }
        let reaches = own.filter(|(it, _)| **it >= timeline || usable.contains(it));
        let reaches =
            reaches.filter_map(|(_, it)| Some(it.reach(it.full_backups.keys().next_back()?.index)));
        reaches.max().unwrap_or_default()
    }

    /// Whether an own timeline continues after an entry, through segments that have it or from a
    /// later full backup.
    pub(super) fn continues_after(&self, index: RaftIndex) -> bool {
        let before = RaftIndex(index.0.saturating_sub(1));
        Catalog::read(self.bucket.all()).timelines.iter().any(|(timeline, contents)| {
            let has_later = contents.full_backups.keys().any(|it| it.index > index);
            !self.promises.rivals.contains(timeline)
                && (contents.reach(before) > index || has_later)
        })
    }

    /// Checks the objects that a member of the simulated cluster is about to delete.
    pub(super) fn check_deletion(&self, names: &[String], now_us: u64) -> Result<(), Failure> {
        for object in names.iter().filter_map(|name| Object::parse(name)) {
            if self.promises.rivals.contains(&object.timeline())
                && !self.bucket.resembles_earlier_release()
            {
                return fail(Check::LastCopy, format!("{object} of another cluster is deleted"));
            }
            let Object::Snapshot(timeline, base) = object else { continue };
            let keep_us = self.settings.keep.moments_ms * 1000;
            let mut newer = self.promises.taken_us.range((timeline, base)..).skip(1);
            // Clocks are read in whole milliseconds.
            if !newer.any(|(_, taken_us)| taken_us + keep_us <= now_us + 2000)
                && !self.bucket.resembles_earlier_release()
            {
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
    fn check_jump(&self, catalog: &Catalog, own: Timeline, now_us: u64) -> Result<(), Failure> {
        let time_ms = (EPOCH_MS + now_us / 1000).saturating_add_signed(YEAR_MS);
        let expired = retention::expired(catalog, own, time_ms, &self.settings.keep);
        let names: Vec<String> = expired.iter().map(Object::to_string).collect();
        self.check_deletion(&names, now_us).map_err(|failure| failure.at("after a clock jump"))
    }
}

impl World {
    /// Runs until the leader reports exactly the problems that remain without faults.
    pub(in crate::cluster) fn check_backup_health(&mut self) -> Result<(), Failure> {
        let deadline_us = self.now_us + CLEAR_US;
        while let Some(backup) = &self.backup {
            let status = self.backup_status().unwrap_or_default();
            let catalog = Catalog::read(backup.bucket.all());
            let heads = catalog.heads();
            let has_base = |it: &&Timeline| {
                catalog.timelines.get(it).is_some_and(|it| !it.full_backups.is_empty())
            };
            let mut rivals = backup.promises.rivals.iter().filter(has_base).peekable();
            if rivals.peek().is_some()
                && !rivals.any(|it| heads.contains(it))
                && !backup.bucket.resembles_earlier_release()
            {
                return fail(
                    Check::LastCopy,
                    format!("another cluster's data is superseded: {:?}", catalog.markers),
                );
            }
            let mut aspects: Vec<Aspect> = status.problems.iter().map(|it| it.aspect).collect();
            // The limit of some runs is below the size of a WAL file, and verifications and
            // deletions are retried only much later.
            aspects.retain(|it| !matches!(it, Aspect::WalLimit | Aspect::Verify | Aspect::Delete));
            // Only an operator clears the report that a whole timeline was lost.
            aspects.retain(|it| *it != Aspect::Vanished || !backup.bucket.has_lost);
            let expected = if heads.len() > 1 { &[Aspect::Conflict][..] } else { &[] };
            if aspects == expected && status.index.0 == self.history.committed() {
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
