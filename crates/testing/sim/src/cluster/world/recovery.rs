//! Runs quorum recoveries on the disks that the faults of a run have left.
//!
//! When the faults end, all disks are copied as a power loss would leave them. Two operators each
//! find some of the copies and recover from them, and the promises of their plans are checked. The
//! copies then go through the `aftermath`.
//!
//! A survivor with corrupt rows drops them, and must lose nothing else. Few runs end with one, so
//! each run on LMDB also recovers from a copy in which it has just flipped a bit.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use ::repair::{
    readers::{log::Log, salvage},
    reports::MemberReport,
    rules::{
        plan::{self, Order, Plan, PlanOptions},
        recreate::{NewLog, recreate},
    },
};
use api::{
    etcdserverpb::InternalRaftRequest,
    ids::{RaftIndex, Revision},
    raftpb::{Entry, EntryType},
};
use backend::mem::MemBackend;
use prost::Message;
use raft_node::Input;
use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use vfs::Fs;

use super::{Slot, World, restore::same_keys};
use crate::{
    allowance::Allowance,
    cluster::{
        CLUSTER,
        disk::{Disk, Store, snapshot_with_v2},
        member::{Identity, Live, snap_dir, view, wal_dir},
        tuning::Tuning,
    },
    model::Model,
    tally,
    verdict::{Check, RunError, fail},
};

/// One seed in this many has recoveries.
const SEEDS: u64 = 3;
/// A single member must commit an entry within this many ticks.
const TICKS_MAX: u64 = 100;

pub(super) fn failed(error: impl std::fmt::Display) -> RunError {
    RunError::new(Check::Recovery, format!("a recovery failed: {error}"))
}

impl World {
    /// Runs two recoveries. They use a separate random generator, and do not affect the main run.
    pub(super) fn try_recoveries(&mut self, seed: u64) -> Result<(), RunError> {
        if !seed.is_multiple_of(SEEDS) {
            return Ok(());
        }
        let mut rng = StdRng::seed_from_u64(seed ^ 0x7ec0_7ec0);
        let mut left = Vec::new();
        for slot in self.slots.values() {
            left.extend(remains(slot, rng.random())?);
        }
        let mut clusters = BTreeSet::from([CLUSTER.0]);
        for part in [0.4, 0.9] {
            let found = left.iter().filter(|_| rng.random_bool(part));
            let found: Vec<MemberReport> = found.map(|(report, _)| report.clone()).collect();
            let from =
                found.choose(&mut rng).map(|one| one.member).filter(|_| rng.random_bool(0.3));
            let wishes = PlanOptions { from, force: true, ..PlanOptions::default() };
            let Ok(plan) = plan::plan(&found, wishes, rng.random()) else { continue };
            let survivor = left.iter().find(|(one, _)| one.member == plan.order.survivor.id);
            let (_, disk) = survivor.expect("the survivor was found");
            let new = self.recover_from(&plan, disk, rng.random())?;
            tally::ran(Check::ClusterIds);
            if !clusters.insert(new.cluster.0) {
                return fail(
                    Check::ClusterIds,
                    format!("two clusters accept writes under the id {}", new.cluster),
                );
            }
            self.check_new_cluster(&plan, &new)?;
        }
        self.recover_from_flipped_bit(&left, seed)?;
        self.run_aftermath(left, rng)
    }

    /// Flips a bit in a copy of an intact member's backend, and recovers from that copy alone.
    fn recover_from_flipped_bit(
        &mut self,
        left: &[(MemberReport, Disk)],
        seed: u64,
    ) -> Result<(), RunError> {
        let mut rng = StdRng::seed_from_u64(seed ^ 0xf11b_f11b);
        let intact = left.iter().filter(|(one, _)| one.fault.is_none() && one.own().is_some());
        let Some((_, disk)) = intact.choose(&mut rng).filter(|_| self.swarm.tuning.lmdb) else {
            return Ok(());
        };
        let mut disk = disk.with_copy_of_backend();
        if !disk.corrupt_backend(rng.random()) {
            return Ok(());
        }

        let wishes = PlanOptions { force: true, ..PlanOptions::default() };
        let plan = plan::plan(&[read_report(&disk)?], wishes, rng.random()).map_err(failed)?;
        let new = self.recover_from(&plan, &disk, rng.random())?;
        self.check_new_cluster(&plan, &new)
    }

    /// Executes a plan, and returns the report of the new member after it has led and lost power.
    fn recover_from(&self, plan: &Plan, old: &Disk, seed: u64) -> Result<MemberReport, RunError> {
        let salvaged = plan.salvages.then(|| drop_corrupt_rows(old)).transpose()?;
        let (old, dropped) = match &salvaged {
            Some((copy, dropped)) => (copy, dropped),
            None => (old, &Dropped::default()),
        };
        let (log, disk) = refound_copy(&plan.order, old, &self.swarm.tuning)?;
        let Store::Memory(copy) = &disk.store else { unreachable!("the copy is in memory") };
        self.check_loss(plan, &log, dropped, copy.fork())
            .map_err(|failure| failure.at(format!("{plan:?}")))?;

        let identity = Identity {
            member: plan.order.new_member,
            cluster: plan.order.new_cluster,
            ..self.slots[&plan.order.survivor.id.0].identity.clone()
        };
        let mut live = Live::start(identity, disk.after_crash(Some(seed)), seed)?;
        commit_an_entry(&mut live)?;
        read_report(&live.crash(Some(seed)))
    }

    fn check_new_cluster(&mut self, plan: &Plan, new: &MemberReport) -> Result<(), RunError> {
        tally::ran(Check::Recovery);
        if !new.supersedes(CLUSTER) || new.members.len() != 1 || new.fault.is_some() {
            return Err(failed(format!("it has made {new:?}")));
        }

        self.count("recoveries");
        if plan.loses_nothing() {
            self.count("recoveries that promise to lose nothing");
        }
        if plan.salvages {
            self.count("recoveries that drop corrupt rows");
        }
        Ok(())
    }

    /// Compares the plan with the entries that the old cluster committed, and the new backend with
    /// the model.
    fn check_loss(
        &self,
        plan: &Plan,
        log: &Log,
        dropped: &Dropped,
        store: MemBackend,
    ) -> Result<(), RunError> {
        let entries = entries_of(log)?;
        let kept: Vec<&Entry> =
            self.history.entries().take(log.first.0 as usize).chain(&entries).collect();
        let common =
            self.history.entries().zip(&kept).take_while(|(one, other)| one == *other).count();
        let committed = self.history.committed();
        let promised = if plan.loses_nothing() { committed } else { plan.certain.0.min(committed) };
        tally::ran(Check::RecoveryLoss);
        if (common as u64) < promised {
            return fail(Check::RecoveryLoss, format!("{common} of {promised} entries are kept"));
        }

        // The entries that the backend lacked are applied to what was left of it.
        let (stored, tail) = kept.split_at(dropped.applied.0 as usize);
        let mut model = Model::new();
        apply_requests(&mut model, stored)?;
        dropped.revisions.iter().for_each(|revision| model.keys.lose(*revision));
        apply_requests(&mut model, tail)?;
        same_keys(&model, model.keys.revision, store)
            .map_err(|what| RunError::new(Check::RecoveryLoss, what))
    }
}

fn apply_requests(model: &mut Model, entries: &[&Entry]) -> Result<(), RunError> {
    let is_request = |e: &&&Entry| e.r#type == EntryType::EntryNormal as i32 && !e.data.is_empty();
    for entry in entries.iter().filter(is_request) {
        let request = InternalRaftRequest::decode(entry.data.clone()).map_err(failed)?;
        let _response = model.apply(&request, 0);
    }
    Ok(())
}

/// The key-values that a flipped bit has cost a backend.
#[derive(Default)]
struct Dropped {
    /// The last entry that the backend had applied.
    applied: RaftIndex,
    revisions: Vec<Revision>,
}

/// Returns a copy of a disk without its corrupt rows, as `--drop-corrupt-rows` makes one.
fn drop_corrupt_rows(old: &Disk) -> Result<(Disk, Dropped), RunError> {
    let copy = old.with_copy_of_backend();
    let backend = copy.store.open()?;
    let mut flipped = copy.suspect_rows.clone();
    flipped.retain(|row| view(&*backend).get(row.bucket, &row.key).is_err());

    let salvage = salvage::survey(&*backend).map_err(failed)?;
    for row in &flipped {
        if !salvage.rows.iter().any(|line| line.starts_with(&format!("{row}: "))) {
            return fail(Check::RecoveryLoss, format!("the loss of {row} is not reported"));
        }
    }
    backend.commit(&salvage.ops)?;
    drop(backend);

    let report = read_report(&copy)?;
    if let Some(fault) = report.fault {
        return Err(failed(format!("dropping {:?} is not enough: {fault}", salvage.rows)));
    }
    let revisions = flipped.iter().filter_map(|row| row.revision()).collect();
    Ok((copy, Dropped { applied: report.applied, revisions }))
}

/// Returns the entries after the newest snapshot.
pub(super) fn entries_of(log: &Log) -> Result<Vec<Entry>, RunError> {
    log.entries(log.first).collect::<Result<_, _>>().map_err(failed)
}

/// Executes a recovery order on a copy of a disk. Returns the old Raft log and the new disk.
pub(super) fn refound_copy<'a>(
    order: &Order,
    old: &'a Disk,
    tuning: &Tuning,
) -> Result<(Log<'a>, Disk), RunError> {
    let log = Log::read(&old.fs, &wal_dir()).map_err(failed)?;
    let snapshot = snapshot_with_v2(&*view(&*old.store.open()?)).map_err(failed)?;
    let copy = MemBackend::new();
    ::backup::replay::fill(&copy, &backend::bbolt::Db::open(&snapshot[..]).map_err(failed)?)
        .map_err(failed)?;
    let disk = Disk { store: Store::Memory(copy.clone()), ..Disk::in_memory() };
    disk.fs.create_dir_all(&snap_dir()).map_err(failed)?;
    disk.fs.sync_dir(Path::new("/")).map_err(failed)?;
    let fs = Arc::new(disk.fs.clone());
    let new =
        NewLog { fs, wal_dir: &wal_dir(), snap_dir: &snap_dir(), options: tuning.wal.clone() };
    recreate(order, &log, Arc::new(copy), new).map_err(failed)?;
    Ok((log, disk))
}

/// Returns a member's report and disk after a power loss, if the disk has a valid data directory.
fn remains(slot: &Slot, seed: u64) -> Result<Option<(MemberReport, Disk)>, RunError> {
    let running = slot.live.as_ref().map(|live| &live.workers.env.disk);
    let Some(mut disk) = slot.disk.as_ref().or(running).map(|disk| disk.fork(seed)) else {
        return Ok(None);
    };
    if disk.has_received() && !slot.is_corrupt {
        // The real command tells the operator to start the member once.
        disk = Live::start(slot.identity.clone(), disk, seed)?.crash(None);
    }
    match read_report(&disk) {
        Ok(MemberReport { fault: Some(fault), member, .. }) if !slot.is_corrupt => {
            Err(failed(format!("intact member {member} is reported as corrupt: {fault}")))
        }
        // It has never started, and so has no WAL.
        Err(_) if slot.life == 0 => Ok(None),
        Err(_) if slot.is_corrupt => {
            tally::excuse(Allowance::UnreadableSurvivor);
            Ok(None)
        }
        report => Ok(Some((report?, disk))),
    }
}

pub(super) fn read_report(disk: &Disk) -> Result<MemberReport, RunError> {
    let (mut report, log) = MemberReport::of_log(&disk.fs, &wal_dir()).map_err(failed)?;
    report.read_backend(disk.store.open()?, log.as_ref()).map_err(failed)?;
    Ok(report)
}

fn commit_an_entry(live: &mut Live) -> Result<(), RunError> {
    let before = live.applied();
    for now_ms in (0..TICKS_MAX).map(|tick| tick * 100) {
        live.handle(Input::Tick, now_ms)?;
        while live.must_write() {
            live.write(now_ms)?;
        }
        while live.must_apply() {
            live.apply(now_ms)?;
        }
        if live.applied() > before {
            return Ok(());
        }
    }
    Err(failed("the new cluster commits nothing"))
}

/// Returns whether an entry is a client's put.
pub(super) fn is_put(entry: &Entry) -> bool {
    InternalRaftRequest::decode(entry.data.clone()).is_ok_and(|request| request.put.is_some())
}
