//! Starting a member: from an empty disk, or from what the last life has left
//! (`docs/internals/spec/storage.md`, section 7).

use std::{
    collections::{BTreeSet, VecDeque},
    path::Path,
    sync::Arc,
};

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::ConfState,
    walpb,
};
use apply::StateMachine;
use backend::{Backend, Window, schema};
use member_core::{
    apply::Applier,
    consensus::Consensus,
    snapshots::{self, Cuts, Snapshots},
    wal_writer::WalWriter,
};
use raft_node::{Node, Recovered, bootstrap_entries};
use vfs::{Fs, fault::FaultFs};
use wal::Wal;

use super::{
    checkpoints,
    disk::{Disk, Failing, with_import},
    member::{Happened, Identity, KEEP, Live, snap_dir, wal_dir, wal_options},
    watching::Watching,
    workers::{Environment, Workers},
};

/// An election timeout, in ticks of 100 ms.
pub(super) const ELECTION_MS: u64 = 1_000;
/// So few clients rarely make more entries at once: members without others change between one thread
/// and several all the time.
const MANY_ENTRIES: usize = 3;

impl Live {
    /// Starts from a disk: a first start, or a recovery (`docs/internals/spec/storage.md`, section 7).
    pub(super) fn start(identity: Identity, mut disk: Disk, seed: u64) -> Result<Live, String> {
        let faults = FaultFs::new(Arc::new(disk.fs.clone()));
        let fs: Arc<dyn Fs> = Arc::new(faults.clone());
        let exists = Wal::exists(&*fs, &wal_dir()).map_err(|error| error.to_string())?;
        if !exists {
            let metadata =
                walpb::Metadata { node_id: identity.member.0, cluster_id: identity.cluster.0 };
            fs.create_dir_all(&snap_dir()).map_err(|error| error.to_string())?;
            for dir in ["/member", "/"] {
                fs.sync_dir(Path::new(dir)).map_err(|error| error.to_string())?;
            }
            Wal::create(fs.clone(), &wal_dir(), &metadata, wal_options())
                .map_err(|error| error.to_string())?;
        }
        let backend = Arc::new(Failing::new(disk.store.open()?));
        let snapshot = newest_snapshot(&*fs, &mut disk, &*backend)?;
        let opened = Wal::open(fs.clone(), &wal_dir(), &snapshot, wal_options());
        let (mut wal, log) = opened.map_err(|error| error.to_string())?;
        let (mut hard_state, mut entries) = (log.hard_state, log.entries);
        let is_first = snapshot.index == 0 && entries.is_empty() && hard_state.term == 0;
        if is_first && !identity.founders.is_empty() {
            (hard_state, entries) = bootstrap_entries(&identity.founders);
            wal.save(Some(&hard_state), &entries).map_err(|error| error.to_string())?;
        }
        let (machine, (applied, applied_term)) = open_machine(&identity, &disk, backend.clone())?;
        hard_state.commit = hard_state.commit.max(applied.0);
        hard_state.term = hard_state.term.max(applied_term.0);
        let conf_state = conf_state(&machine, &snapshot);
        let recovered = Recovered {
            snapshot: (RaftIndex(snapshot.index), Term(snapshot.term), conf_state.clone()),
            hard_state,
            entries,
            applied: RaftIndex(applied.0.max(snapshot.index)),
        };
        let applied = recovered.applied;
        let config = raft_node::Config {
            pre_vote: identity.pre_vote,
            ..raft_node::Config::new(identity.member, seed)
        };
        let node = Node::new(config, recovered).map_err(|error| error.to_string())?;
        let cuts = Cuts::new(RaftIndex(snapshot.index), identity.snapshot_count);
        let shared = machine.shared().clone();
        let resumed = checkpoints::check(shared.store(), backend.clone())?;
        let checkpointer = checkpoints::checkpointer(shared.store(), &disk.index, seed);
        let limits = snapshots::Limits {
            memory_count: identity.snapshot_count,
            catchup: identity.snapshot_count / 3,
            install_ms: identity.install_ms,
        };
        let snapshots = Snapshots::new(limits, conf_state, applied);
        let workers = Workers {
            wal: WalWriter::new(wal, fs, snap_dir(), KEEP),
            apply: Applier::new(machine, (applied, applied_term), cuts),
            inline: false,
            writes: Vec::new(),
            commits: VecDeque::new(),
            vote: (0, 0),
            voted: false,
            env: Environment {
                watching: Watching::new(shared.store().revision(), identity.watch_batch),
                identity,
                shared,
                faults,
                disk,
                backend,
                window: Window::new(),
                waiting: BTreeSet::new(),
                term: Term(0),
                leader: MemberId(0),
                leads: false,
                serves_reads: false,
                news: Vec::new(),
                happened: resumed.then_some(Happened::Resumed).into_iter().collect(),
                now_ms: 0,
            },
        };
        let consensus = Consensus::new(node, snapshots, ELECTION_MS, MANY_ENTRIES);
        Ok(Live {
            consensus,
            workers,
            inputs: Vec::new(),
            is_busy: false,
            defragments: false,
            checkpointer,
        })
    }
}

fn open_machine(
    identity: &Identity,
    disk: &Disk,
    backend: Arc<dyn Backend>,
) -> Result<(StateMachine, (RaftIndex, Term)), String> {
    let config = apply::Config::new(identity.member, identity.cluster);
    StateMachine::open_from(backend, config, Some(&checkpoints::dir(&disk.index)))
        .map_err(|error| error.to_string())
}

/// The newest snapshot record of the log. A store that does not cover it is replaced by the database
/// that came with it.
fn newest_snapshot(
    fs: &dyn Fs,
    disk: &mut Disk,
    backend: &dyn Backend,
) -> Result<walpb::Snapshot, String> {
    let snapshots = Wal::newest_snapshots(fs, &wal_dir()).map_err(|error| error.to_string())?;
    let newest = snapshots.last().cloned().ok_or("the log has no snapshot record")?;
    let view = backend.read().map_err(|error| error.to_string())?;
    let consistent = schema::read_consistent(&*view).map_err(|error| error.to_string())?;
    drop(view);
    let consistent = consistent.map_or(0, |at| at.0.0);
    if newest.index > consistent {
        let Some(received) = disk.received.get(&newest.index) else {
            return Err(format!(
                "store (index {consistent}) does not match with snapshot (index {})",
                newest.index
            ));
        };
        let at = (RaftIndex(newest.index), Term(newest.term));
        let index = schema::meta::put_consistent(at.0, at.1);
        with_import(received, |rows| backend.replace(&mut rows.chain(index.map(Ok))))?;
        disk.replaced = newest.index;
    }
    disk.received.retain(|index, _| *index > newest.index);
    Ok(newest)
}

/// The members known to the store; before the first entry is applied, those of the snapshot.
fn conf_state(machine: &StateMachine, snapshot: &walpb::Snapshot) -> ConfState {
    let shared = machine.shared();
    let membership = shared.membership();
    if membership.members().next().is_none() {
        return snapshot.conf_state.clone().unwrap_or_default();
    }
    ConfState {
        voters: membership.voters().map(|member| member.id.0).collect(),
        learners: membership.learners().map(|member| member.id.0).collect(),
        ..ConfState::default()
    }
}
