//! Checks what can be restored from the backup after a run.
//!
//! - A restore returns the state that was asked for, or fails. It may fail only for a reason that
//!   the run provides, and the nearest restore points that it names can be restored.
//! - Every span that a listing shows can be restored by its first and its last time.
//! - No restore would remove the WAL of a member that has run.

use std::{collections::BTreeMap, sync::Arc};

use crate::model::Model;
use ::backup::{
    appends::Appends,
    buffers::Buffers,
    catalog::Catalog,
    names::{Idle, Object, Timeline},
    pack::Parts,
    plan::{Plan, PlanError, Selection, Target},
    replay::{self, Progress, Replay, ReplayError, Rules},
    segment::{Segment, TOLERANCE_MS},
    shipper::{Doing, Event as ShipperEvent, LogState},
};
use api::{
    ids::{LeaseId, RaftIndex},
    raftpb::Entry,
    range::KeyRange,
};
use apply::StateMachine;
use backend::{hash_all, mem::MemBackend};
use bytes::Bytes;
use mvcc::RangeQuery;
use rand::RngExt;

use super::{
    World,
    backup::{Backup, EPOCH_MS},
};
use crate::{
    allowance::Allowance,
    cluster::{
        CLUSTER,
        member::{view, wal_dir},
    },
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// Once faults have stopped, the backup is complete within this time. It allows for a request that
/// stalls, the longest backoff and some listings.
const CATCH_UP_US: u64 = 60_000_000;
/// The number of times and of revisions that are restored.
const TRIES: usize = 4;

fn failed(what: impl std::fmt::Display) -> RunError {
    RunError::new(Check::Restore, what)
}

type Restored = (Progress, MemBackend);

impl World {
    /// Reports to a member's shipper that entries are being appended.
    pub(super) fn record_append(&mut self, member: u64, entries: &[Entry]) -> Result<(), RunError> {
        if self.backup.is_none() {
            return Ok(());
        }
        let mut appends = Appends::default();
        appends.record(entries, self.wall_ms(member));
        self.notify_shipper(member, ShipperEvent::Appended(appends.take()))
    }

    /// Reports to a leader's shipper that the cluster is idle, if a quorum would confirm that.
    pub(super) fn confirm_idle(&mut self, member: u64, state: &LogState) -> Result<(), RunError> {
        if !state.leads || self.leader() != Some(member) || self.history.committed() != state.last.0
        {
            return Ok(());
        }
        self.notify_shipper(
            member,
            ShipperEvent::Idle(Idle { index: state.last, time_ms: state.time_ms }),
        )
    }

    /// Runs until the backup has every committed entry.
    pub(super) fn catch_up(&mut self) -> Result<(), RunError> {
        let deadline = self.now_us + CATCH_UP_US;
        while self.backup.is_some() {
            let status = self.backup_status();
            let timeline = status.as_ref().and_then(|status| status.timeline);
            let end = self.backup.as_ref().and_then(|backup| backup.end(timeline?));
            let ships = status
                .as_ref()
                .is_some_and(|status| matches!(status.doing, Doing::Shipping | Doing::Overflowing));
            if ships && end.is_some_and(|end| end.0 == self.history.committed()) {
                ran(Check::BackupLiveness);
                return Ok(());
            }
            if self.now_us > deadline {
                let what = format!("{end:?} of {}: {status:?}", self.history.committed());
                return fail(
                    Check::BackupLiveness,
                    format!("the backup does not catch up: {what}; {}", self.describe()),
                );
            }
            self.step()?;
        }
        Ok(())
    }

    /// Restores the latest state, and some times and revisions before it.
    pub(super) fn check_backup(
        &mut self,
        model: &Model,
        positions: &BTreeMap<usize, u64>,
    ) -> Result<(), RunError> {
        self.check_wals_are_kept()?;
        let timeline = self.backup_status().and_then(|status| status.timeline);
        let Some(mut backup) = self.backup.take() else { return Ok(()) };
        let timeline = timeline.ok_or_else(|| failed("the leader has no timeline"))?;
        let now_ms = EPOCH_MS + self.now_us / 1000;
        let all = Catalog::read(backup.bucket.all());
        self.check_latest(&backup, &all, Selection::new(Target::Latest, now_ms), timeline)?;
        backup.check_revisions(&all, model.keys.revision, now_ms)?;
        backup.check_successors(timeline)?;
        backup.check_installations(now_ms)?;
        backup.check_rollbacks()?;
        backup.check_forks()?;
        backup.check_handovers()?;
        backup.check_clones(
            timeline,
            &self.membership(|it| it.members().cloned().collect::<Vec<_>>()),
        )?;

        let mut own = all.clone();
        let lineage = all.lineage(timeline);
        // The objects of a twin are placeholders. `backup/promises.rs` checks that they are not
        // superseded.
        own.timelines.retain(|it, _| lineage.contains(it) && !backup.is_rival(it));
        backup.check_listed(&own, now_ms)?;
        for _ in 0..TRIES {
            let at_ms = backup.rng.random_range(0..self.now_us) / 1000;
            let revision = backup.rng.random_range(1..=model.keys.revision);
            for target in [Target::Time(EPOCH_MS + at_ms), Target::Revision(revision)] {
                let selection = Selection::new(target, now_ms);
                let (progress, store) = match backup.restore(&own, &selection)? {
                    Ok(restored) => restored,
                    Err(error) => {
                        self.check_refusal(&backup, &own, &selection, &error)?;
                        continue;
                    }
                };
                let checked = match target {
                    Target::Time(_) => {
                        match self.check_time(&backup, &own, positions, at_ms, &progress) {
                            Err(_) if own.spans()[0].first().time_ms < EPOCH_MS => {
                                excuse(Allowance::BackdatedStart);
                                Ok(())
                            }
                            checked => checked,
                        }
                    }
                    _ if progress.revision != revision => Err(failed("it is another revision")),
                    _ => Ok(()),
                };
                checked
                    .and_then(|()| same_keys(model, progress.revision, store).map_err(failed))
                    .map_err(|failure| failure.at(format!("restored {target} ({progress:?})")))?;
                self.report.restores += 1;
            }
        }
        Ok(())
    }

    /// A careless operator puts each member's WAL back where a restore was interrupted, and repeats
    /// the command.
    fn check_wals_are_kept(&self) -> Result<(), RunError> {
        for (id, slot) in self.slots.iter().filter(|(_, slot)| !slot.is_corrupt) {
            let Some(env) = slot.live.as_ref().map(|live| &live.workers.env) else { continue };
            let (last, _) = env.durable;
            // The first entries only list the members.
            let has_run = last.0 > self.swarm.members;
            if !has_run {
                continue;
            }
            ran(Check::MemberKept);
            if repair::readers::unused::has_no_writes(&env.disk.fs, &wal_dir()) {
                let what = format!("a restore would remove the WAL of member {id}");
                return fail(Check::MemberKept, format!("{what}, which ends at {last}"));
            }
        }
        Ok(())
    }

    /// Checks that the latest state is that of the members. If other clusters have written to the
    /// prefix, the restore may ask for a timeline, but must not choose one of theirs.
    fn check_latest(
        &mut self,
        backup: &Backup,
        catalog: &Catalog,
        selection: Selection,
        timeline: Timeline,
    ) -> Result<(), RunError> {
        let restored = match backup.restore(catalog, &selection)? {
            // `check_backup_health` has accounted for every other head.
            Err(PlanError::Ambiguous { .. }) if catalog.heads().len() > 1 => {
                self.count("restores that ask for a timeline");
                backup.restore(catalog, &Selection { timeline: Some(timeline), ..selection })?
            }
            other => other,
        };
        let (progress, store) = restored.map_err(failed)?;
        let hash = hash_all(&*view(&store)).expect("memory can be read");
        let members = self.members();
        let live = members.iter().find_map(|id| self.live(*id));
        let expected = live.map(|live| live.hash());
        if Some(hash) != expected {
            let at = progress.index;
            return fail(
                Check::Restore,
                format!("the restored data differs at entry {at}: {hash:08x} {expected:x?}"),
            );
        }
        self.report.restores += 1;
        Ok(())
    }

    /// Checks that a state has every write that was acknowledged before a time, and none that was
    /// sent after.
    fn check_time(
        &self,
        backup: &Backup,
        catalog: &Catalog,
        positions: &BTreeMap<usize, u64>,
        at_ms: u64,
        progress: &Progress,
    ) -> Result<(), RunError> {
        let (least, _) = self.history.moment(positions, at_ms.saturating_sub(TOLERANCE_MS) * 1000);
        let (_, most) = self.history.moment(positions, (at_ms + TOLERANCE_MS) * 1000);
        if progress.index.0 < least {
            return fail(
                Check::Restore,
                format!("entry {least} was acknowledged before that time"),
            );
        }
        if progress.index.0 <= most {
            return Ok(());
        }
        // Later requests that changed nothing, such as those that failed, may be included.
        let earlier = Selection::new(Target::Index(RaftIndex(most)), u64::MAX / 2);
        match backup.restore(catalog, &earlier)? {
            Ok((earlier, _)) if earlier.revision == progress.revision => Ok(()),
            _ => fail(Check::Restore, format!("entry {} was sent after that time", most + 1)),
        }
    }

    /// Checks that the run justifies a refusal, and that the points it offers can be restored.
    fn check_refusal(
        &mut self,
        backup: &Backup,
        catalog: &Catalog,
        selection: &Selection,
        error: &PlanError,
    ) -> Result<(), RunError> {
        self.count("restores that are refused");
        let end = RaftIndex(self.history.committed());
        let Some(allowance) = backup.explain_refusal(catalog, error, end, self.now_us) else {
            return fail(Check::Restore, format!("a restore was refused without cause: {error}"));
        };
        excuse(allowance);

        let PlanError::Unreachable { nearest, .. } = error else { return Ok(()) };
        for point in nearest.before.into_iter().chain(nearest.after) {
            let target = Target::Index(point.index);
            let timeline = Some(point.timeline);
            let restored =
                backup.restore(catalog, &Selection { target, timeline, ..*selection })?;
            restored.map_err(|error| failed(error).at(format!("{point} was offered")))?;
        }
        Ok(())
    }
}

impl Backup {
    /// Returns the last entry that can be restored from a timeline without a gap.
    fn end(&self, timeline: Timeline) -> Option<RaftIndex> {
        let plan = Catalog::read(self.bucket.all()).plan(Target::Latest, Some(timeline)).ok()?;
        plan.is_reached.then(|| plan.end())
    }

    /// Checks that a span of the listing can be restored by the times that it shows.
    fn check_listed(&mut self, catalog: &Catalog, now_ms: u64) -> Result<(), RunError> {
        let spans = catalog.spans();
        let span = &spans[self.rng.random_range(0..spans.len())];
        for point in [span.first(), span.plan.end_point()] {
            let selection = Selection::new(Target::Time(point.time_ms), now_ms);
            let selection = Selection { timeline: Some(point.timeline), ..selection };
            let restored = self.restore(catalog, &selection)?;
            restored.map_err(|error| failed(error).at(format!("{point} is listed")))?;
        }
        Ok(())
    }

    /// Restores as `etcdutl` does. The outer error is a defect, and the inner one a refusal.
    fn restore(
        &self,
        catalog: &Catalog,
        selection: &Selection,
    ) -> Result<Result<Restored, PlanError>, RunError> {
        ran(Check::Restore);
        let plan = match catalog.select(selection) {
            Ok(plan) => plan,
            Err(error) => return Ok(Err(error)),
        };
        match self.follow(&plan).map_err(|error| error.downcast::<ReplayError>().map(|of| *of)) {
            Ok(restored) => Ok(Ok(restored)),
            Err(Ok(ReplayError::Target(error))) => Ok(Err(error)),
            Err(Ok(error)) => {
                fail(Check::Restore, format!("a restore failed: {error}, by {plan:?}"))
            }
            Err(Err(error)) => {
                fail(Check::Restore, format!("a restore failed: {error}, by {plan:?}"))
            }
        }
    }

    fn follow(&self, plan: &Plan) -> Result<Restored, Box<dyn std::error::Error>> {
        let object = |object: Object| {
            let found = self.bucket.get(&object.to_string());
            found.ok_or_else(|| format!("{object} does not exist"))
        };
        let backend = MemBackend::new();
        let snapshot: Bytes = object(Object::Snapshot(plan.timeline, plan.full_backup))?;
        replay::fill(&backend, &backend::bbolt::Db::open(&snapshot[..])?)?;
        let mut replay =
            Replay::open(Arc::new(backend.clone()), Rules::default(), plan, Buffers::LARGEST)?;
        for (segment, _) in &plan.segments {
            let bytes = object(Object::Segment(plan.timeline, *segment))?;
            let mut parts = Parts::new(*segment, &bytes[..]);
            while let Some(part) = parts.read_after(replay.progress.index)? {
                replay.apply(&Segment::read(Bytes::copy_from_slice(part))?, &mut |_| {})?;
            }
        }
        Ok((replay.finish()?, backend))
    }
}

/// Checks that a backend has exactly the keys that the model has at a revision.
pub(super) fn same_keys(model: &Model, revision: i64, store: MemBackend) -> Result<(), String> {
    let config = apply::Config::new(api::ids::MemberId(0), CLUSTER);
    let opened = StateMachine::open(Arc::new(store), config);
    let (machine, _) = opened.map_err(|error| error.to_string())?;
    let all = KeyRange::From(Bytes::new());
    let query = RangeQuery::new(all.clone());
    let found = machine.shared().store.range(&query).map_err(|error| error.to_string())?;
    let expected = model.keys.existing(&all, revision);
    let same = found.revision == revision
        && found.kvs.len() == expected.len()
        && found.kvs.iter().zip(&expected).all(|(found, expected)| {
            found.decode().is_ok_and(|found| {
                (&found.key, &found.value, found.mod_revision, LeaseId(found.lease))
                    == (
                        &expected.key,
                        &expected.value,
                        expected.mod_revision,
                        LeaseId(expected.lease),
                    )
            })
        });
    match same {
        true => Ok(()),
        false => Err(format!("other keys than {expected:?}")),
    }
}
