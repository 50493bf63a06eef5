//! The procedures in which a founder starts with other data than its peers.

use std::{ops::ControlFlow, path::Path, sync::Arc};

use ::repair::{
    readers::state::StateId,
    rules::{
        plan::{self, PlanOptions, Refusal},
        recreate, restored,
    },
};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest},
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::Entry,
    walpb,
};
use apply::{Context, StateMachine};
use backend::{Backend, mem::MemBackend, schema};
use member_core::snapshots;
use membership::Member;
use prost::Message;
use raft_node::{bootstrap::BOOTSTRAP_TERM, bootstrap_entries};
use rand::RngExt;
use vfs::Fs;
use wal::Wal;

use super::{Fleet, History, Mode, checks::Cause};
use crate::{
    cluster::{
        Checked, Tuning,
        disk::{Disk, Store},
        member::{snap_dir, wal_dir},
        world::{driver::Site, server::Volume},
    },
    verdict::{Check, RunError, fail},
};

const FOUNDERS: [usize; 3] = [0, 1, 2];
/// The writes in a snapshot with data. Concurrent writes could hide a difference of only a few.
const RESTORED_WRITES: u64 = 30;

impl Fleet {
    pub(super) fn run_founder_script(&mut self) -> Result<(), RunError> {
        // With automatic membership, an empty member never has old IDs.
        if self.mode == Mode::Automatic {
            self.mode = Mode::Default;
        }
        // A snapshot from the leader would replace what the founder has.
        let shipped = Tuning::shipped();
        self.tuning.snapshot_count = shipped.snapshot_count;
        self.tuning.log = shipped.log;
        self.tuning.raft.max_log_bytes = shipped.raft.max_log_bytes;

        if !self.rng.random::<bool>() {
            return self.replay_as_founder();
        }
        if self.rng.random_bool(0.3) { self.restore_alone() } else { self.found_beside_restored() }
    }

    /// Restores one member of a restored cluster, at first or again while the others serve.
    fn restore_alone(&mut self) -> Result<(), RunError> {
        // The cluster's own snapshot has fewer writes than the member's, as many, or more.
        let writes = RESTORED_WRITES * self.rng.random_range(0..=2);
        self.note("members are restored alone", writes);
        let token = self.restored_token(writes)?;
        let is_late: bool = self.rng.random();
        if writes == 0 && !is_late {
            return self.restore_empty_beside_restored(&token);
        }

        let running = &FOUNDERS[usize::from(!is_late)..];
        for &at in running {
            self.hosts[at].server.volume = Some(self.restored_volume(at, writes, &token)?);
            self.start(at, &FOUNDERS);
        }
        if is_late {
            self.await_writes(Check::ProcedureEnds, running)?;
            self.move_leader(1)?;
        }

        let token = self.restored_token(RESTORED_WRITES)?;
        let volume = self.restored_volume(0, RESTORED_WRITES, &token)?;
        self.install(0, Some(volume), History::Original);
        self.hosts[0].cause = (writes != RESTORED_WRITES).then_some(Cause::OtherData);
        if is_late {
            // A leader that remembers the member's acknowledgements would make it exit.
            self.move_leader(2)?;
        }
        self.start(0, &FOUNDERS);

        if writes == RESTORED_WRITES {
            return self.await_writes(Check::ProcedureEnds, &FOUNDERS);
        }
        self.wait_until(Check::EmptyFounder, "it runs", |it| it.server(0).live().is_some())?;
        self.wait(100)?;
        self.await_writes(Check::ProcedureEnds, &FOUNDERS[1..])
    }

    /// Restores a majority from an empty snapshot, which must yield to data like empty founders.
    fn restore_empty_beside_restored(&mut self, empty_token: &str) -> Result<(), RunError> {
        let token = self.restored_token(RESTORED_WRITES)?;
        self.hosts[0].server.volume = Some(self.restored_volume(0, RESTORED_WRITES, &token)?);
        self.start(0, &FOUNDERS);
        self.wait_until(Check::ProcedureEnds, "it runs", |it| it.server(0).live().is_some())?;

        for &at in &FOUNDERS[1..] {
            self.hosts[at].server.volume = Some(self.restored_volume(at, 0, empty_token)?);
            self.hosts[at].cause = Some(Cause::OtherData);
            self.start(at, &FOUNDERS);
        }
        // The first to stop leaves the other without a quorum.
        self.wait_until(Check::EmptyFounder, "an empty member is marked", |fleet| {
            let mut volumes = FOUNDERS[1..].iter().flat_map(|at| &fleet.server(*at).volume);
            volumes.any(|it| it.notes.outdated.is_some())
        })
    }

    /// Restores some founders as etcd's tool does, from a snapshot that may be empty, and starts
    /// the others empty.
    fn found_beside_restored(&mut self) -> Result<(), RunError> {
        let (restored, empty) = FOUNDERS.split_at(self.rng.random_range(1..=2));
        let writes = if self.rng.random_bool(0.6) { RESTORED_WRITES } else { 0 };
        self.note("founders are restored", (restored, writes));
        for &at in restored {
            self.hosts[at].server.volume = Some(self.restored_volume(at, writes, "")?);
            self.start(at, &FOUNDERS);
        }

        // An empty majority that reaches no restored member would serve.
        self.wait_until(Check::ProcedureEnds, "the restored members run", |fleet| {
            restored.iter().all(|at| fleet.server(*at).live().is_some())
        })?;
        for &at in empty {
            self.wait_up_to(60)?;
            self.hosts[at].server.volume = Some(self.first_volume(at, &FOUNDERS, ""));
            self.hosts[at].cause = (writes > 0).then_some(Cause::OtherData);
            self.start(at, &FOUNDERS);
            if self.rng.random() {
                self.interrupt_founder(at)?;
            }
        }

        if writes == 0 {
            return self.await_writes(Check::ProcedureEnds, &FOUNDERS);
        }
        self.wait_until(Check::EmptyFounder, "the empty founders are marked", |fleet| {
            let mut volumes = empty.iter().flat_map(|at| &fleet.server(*at).volume);
            volumes.all(|it| it.notes.outdated.is_some())
        })
    }

    /// Returns the token that `etcdutl` derives from a snapshot with this many writes.
    fn restored_token(&self, writes: u64) -> Result<String, RunError> {
        let state = identify(&self.first_volume(0, &FOUNDERS, ""), writes);
        let state = state.map_err(|it| RunError::new(Check::Restart, it))?;
        let members = FOUNDERS.map(|at| Member::from(&self.hosts[at].peer));
        Ok(restored::token("", &members, &state, state.revision()))
    }

    fn restored_volume(&self, at: usize, writes: u64, token: &str) -> Result<Volume, RunError> {
        let volume = self.first_volume(at, &FOUNDERS, token);
        let disk = restored_disk(&volume, writes, &self.tuning);
        Ok(Volume { disk: Some(disk.map_err(|it| RunError::new(Check::Restart, it))?), ..volume })
    }

    /// Restarts a founder as soon as its backend has entries of a leader.
    fn interrupt_founder(&mut self, at: usize) -> Result<(), RunError> {
        self.wait_until(Check::ProcedureEnds, "the founder has a leader", |fleet| {
            let server = fleet.server(at);
            let has_followed = server.live().is_some_and(|it| it.applied().0 > 3);
            has_followed || server.volume.iter().any(|it| it.notes.outdated.is_some())
        })?;
        self.drive(at, |live, now_ms| live.flush_store(now_ms))?;
        self.restart(at);
        Ok(())
    }

    /// Lets the founder of a grown cluster join empty under its old ID, and interrupts its replay.
    fn replay_as_founder(&mut self) -> Result<(), RunError> {
        // The replay must take several rounds.
        self.tuning.raft.max_size_per_msg = 1;
        self.tuning.raft.max_inflight = 2;
        self.found(&[0])?;
        self.wait_up_to(100)?;
        self.grow(&FOUNDERS)?;
        let last = self.server(0).live().expect("it serves").applied();

        // A leader that remembers the founder's acknowledgements would make it exit.
        self.move_leader(1)?;
        let roster = self.server(0).members();
        let empty = Volume { founders: Vec::new(), roster, ..self.first_volume(0, &[0], "") };
        self.install(0, Some(empty), History::Original);
        self.move_leader(2)?;
        self.start(0, &FOUNDERS);

        let cut = RaftIndex(self.rng.random_range(1..=last.0 / 2));
        self.wait_until(Check::ProcedureEnds, "the replay has begun", |fleet| {
            fleet.server(0).live().is_some_and(|live| live.applied() >= cut)
        })?;
        self.note("replays are interrupted", self.server(0).voters());
        if self.rng.random_bool(0.2) {
            self.restart(0);
            return self.await_writes(Check::ProcedureEnds, &FOUNDERS);
        }

        self.hosts[0].is_cut_off = true;
        if self.rng.random_bool(0.7) {
            self.restart(0);
        }
        self.wait_until(Check::ProcedureEnds, "it runs", |it| it.server(0).live().is_some())?;
        self.wait_up_to(40)?;
        self.end_replay()
    }

    /// Expects a serving cluster, whether both, one or none of the other members remain.
    fn end_replay(&mut self) -> Result<(), RunError> {
        let remaining = &FOUNDERS[..self.rng.random_range(1..=3)];
        FOUNDERS[remaining.len()..].iter().for_each(|at| self.stop(*at));
        self.hosts[0].is_cut_off = false;
        if remaining.len() > 1 {
            return self.await_writes(Check::ProcedureEnds, remaining);
        }

        let refusal = plan::plan(&[self.report(0)], PlanOptions::default(), 0).err();
        if matches!(refusal, Some(Refusal::QuorumFound { .. })) {
            return fail(Check::ProcedureEnds, "a recovery counts a replaying founder as a quorum");
        }
        self.force(0, &FOUNDERS)
    }
}

/// Returns a backend with this many writes and then the founding entries, and its state machine.
fn restored_backend(volume: &Volume, writes: u64) -> Checked<(MemBackend, StateMachine)> {
    let backend = MemBackend::new();
    let config = apply::Config::new(MemberId(volume.member), ClusterId(volume.cluster));
    let (mut machine, _) = StateMachine::open(Arc::new(backend.clone()), config)?;
    let put = Some(PutRequest { key: "restored".into(), ..PutRequest::default() });
    let data = InternalRaftRequest { put, ..InternalRaftRequest::default() }.encode_to_vec().into();
    let write = Entry { term: BOOTSTRAP_TERM.0, data, ..Entry::default() };
    let (state, founding) = bootstrap_entries(&volume.founders);

    let mut ops = Vec::new();
    let context = Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns: 0 };
    for (index, entry) in (1..).zip((0..writes).map(|_| write.clone()).chain(founding)) {
        ops.extend(machine.apply(&Entry { index, ..entry }, context)?.ops);
    }
    ops.extend(schema::meta::put_consistent(RaftIndex(state.commit), BOOTSTRAP_TERM));
    backend.commit(&ops)?;
    Ok((backend, machine))
}

fn identify(volume: &Volume, writes: u64) -> Checked<StateId> {
    let (backend, _) = restored_backend(volume, writes)?;
    let mut state = StateId::default();
    for bucket in StateId::BUCKETS {
        backend.read()?.scan(bucket, b"", &mut |key, value| {
            state.add(bucket, key, value);
            ControlFlow::Continue(())
        })?;
    }
    Ok(state)
}

/// Returns the disk that a restore leaves. It has the founding entries in a snapshot, and a backend
/// with this many earlier writes.
fn restored_disk(volume: &Volume, writes: u64, tuning: &Tuning) -> Checked<Disk> {
    let (backend, machine) = restored_backend(volume, writes)?;
    let (state, _) = bootstrap_entries(&volume.founders);
    let at = (RaftIndex(state.commit), BOOTSTRAP_TERM);

    let disk = Disk { store: Store::Memory(backend), ..Disk::in_memory() };
    disk.fs.create_dir_all(&snap_dir())?;
    disk.fs.sync_dir(Path::new("/"))?;
    let metadata = walpb::Metadata { node_id: volume.member, cluster_id: volume.cluster };
    let mut wal =
        Wal::create(Arc::new(disk.fs.clone()), &wal_dir(), &metadata, tuning.wal.clone())?;
    let snapshot = snapshots::cut(&machine.shared(), at);
    recreate::record(&mut wal, &disk.fs, &snap_dir(), &snapshot, &state)?;
    wal.close()?;
    Ok(disk)
}
