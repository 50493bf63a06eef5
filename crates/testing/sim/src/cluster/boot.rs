//! Starts a simulated member from an empty disk or from the files of its previous life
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
    snapshots::{Cuts, Recording, Snapshots},
    transfer::{
        self,
        received::{self, received_path},
    },
    wal_writer::WalWriter,
};
use mvcc::Checkpointer;
use raft_node::{Node, Recovered, bootstrap_entries};
use rand::{SeedableRng, rngs::StdRng};
use repair::readers::{
    log::Log,
    pairing::{Pair, Verdict},
};
use vfs::{Fs, fault::FaultFs};
use wal::{Keep, Wal};

use super::{
    Checked, checkpoints,
    disk::{Disk, Failing},
    home,
    member::{Identity, Live, Output, snap_dir, wal_dir},
    reversible,
    storage::Waiters,
    watching::Watching,
    workers::{Environment, Workers},
};
use crate::{
    tally::ran,
    verdict::{Check, RunError, UNREADABLE_WAL},
};

/// The election timeout, which is ten ticks of 100 ms.
pub(super) const ELECTION_MS: u64 = 1_000;

impl Live {
    pub(super) fn start(identity: Identity, disk: Disk, seed: u64) -> Result<Live, RunError> {
        ran(Check::Restart);
        Live::boot(identity, disk, seed).map_err(|error| match error.downcast() {
            Ok(failure) => *failure,
            Err(error) if error.is::<wal::Error>() => {
                RunError::new(Check::Restart, error).at(UNREADABLE_WAL)
            }
            Err(error) => RunError::new(Check::Restart, error),
        })
    }

    fn boot(identity: Identity, mut disk: Disk, seed: u64) -> Checked<Live> {
        let tuning = identity.tuning.clone();
        let faults = FaultFs::new(Arc::new(disk.fs.clone()));
        let fs: Arc<dyn Fs> = Arc::new(faults.clone());
        // As in a real start, this precedes the WAL, whose own syncs it would otherwise replace.
        home::start(&disk.fs, tuning.is_reversible, seed)?;
        let exists = Wal::exists(&*fs, &wal_dir())?;
        if !exists {
            let metadata =
                walpb::Metadata { node_id: identity.member.0, cluster_id: identity.cluster.0 };
            fs.create_dir_all(&snap_dir())?;
            for dir in ["/member", "/"] {
                fs.sync_dir(Path::new(dir))?;
            }
            Wal::create(fs.clone(), &wal_dir(), &metadata, tuning.wal.clone())?;
        }

        received::remove_temporary(&*fs, &snap_dir())?;
        let backend = Arc::new(Failing::new(disk.store.open()?));
        let snapshots = Wal::newest_snapshots(&*fs, &wal_dir())?;
        let snapshot = snapshots.last().cloned().ok_or(wal::Error::SnapshotNotFound)?;
        let keep = Keep::for_restart(consistent_index(&*backend)?, tuning.raft.max_log_bytes);
        let (locked, log) = Wal::lock(fs.clone(), &wal_dir(), &snapshot, tuning.wal.clone(), keep)?;
        let paired = check_own_pair(&*fs, &*backend, &log)?;

        catch_up(&*fs, &mut disk, &*backend, &snapshot)?;
        if !tuning.is_reversible {
            disk.remove_covered(consistent_index(&*backend)?);
        }

        let (mut wal, _) = locked.open()?;
        let mut hard_state = log.hard_state;
        let mut entries = log.entries;
        let is_first = log.outline.last().0 == RaftIndex(0) && hard_state.term == 0;
        if is_first && !identity.founders.is_empty() {
            (hard_state, entries) = bootstrap_entries(&identity.founders);
            wal.save(Some(&hard_state), &entries)?;
        }

        let (machine, (applied, applied_term)) = open_machine(&identity, &disk, backend.clone())?;
        reversible::check_swap(&identity, &disk, &machine)
            .map_err(|error| RunError::new(Check::Rollback, error))?;
        let mirror = reversible::open(&identity, fs.clone(), &*backend, &log.outline)?;

        hard_state.commit = hard_state.commit.max(applied.0);
        hard_state.term = hard_state.term.max(applied_term.0);
        let conf_state = conf_state(&machine, &snapshot);
        let recovered = Recovered {
            snapshot: (log.start.0, log.start.1, conf_state.clone()),
            hard_state,
            entries,
            applied: RaftIndex(applied.0.max(snapshot.index)),
        };
        let applied = recovered.applied;
        let config = raft_node::Config { id: identity.member, seed, ..tuning.raft.clone() };
        let node = Node::new(config, recovered)?;

        let cuts =
            Cuts::new(RaftIndex(snapshot.index), tuning.snapshot_count, tuning.raft.max_log_bytes);
        let shared = machine.shared().clone();
        let resumed = checkpoints::check(&shared.store, backend.clone())?
            .then_some(Output::Counted("starts from a checkpoint of the index"));
        let rules = tuning.checkpoint_rules(&mut StdRng::seed_from_u64(seed));
        let checkpointer = Checkpointer::new(&shared.store, checkpoints::dir(&disk.index), rules);
        let snapshots = Snapshots::new(tuning.log, conf_state, applied);
        let mut waiters = Waiters::default();
        waiters.opened(&shared.store);

        let mut workers = Workers {
            wal: WalWriter::new(wal, fs, snap_dir(), tuning.keep),
            apply: Applier::new(machine, (applied, applied_term), cuts),
            inline: false,
            writes: Vec::new(),
            chore: None,
            commits: VecDeque::new(),
            vote: (0, 0),
            voted: false,
            env: Environment {
                watching: Watching::new(&shared.store, tuning.watch),
                waiters,
                is_holding: mirror.is_some(),
                mirror,
                counted_bytes: 0,
                window: Window::of(identity.cluster),
                identity,
                shared,
                faults,
                planned: Vec::new(),
                disk,
                backend,
                durable: (applied, applied_term),
                commit_rule: tuning.commits,
                next_commit: Default::default(),
                waiting: BTreeSet::new(),
                term: Term(0),
                leader: MemberId(0),
                leads: false,
                serves_reads: false,
                feedback: Vec::new(),
                outputs: resumed.into_iter().chain([Output::Counted(paired)]).collect(),
                now_ms: 0,
            },
        };
        workers.env.measure()?;

        let mut consensus =
            Consensus::new(node, snapshots, ELECTION_MS, tuning.one_thread_entries_max);
        if tuning.is_reversible {
            consensus.set_recording(Recording::None);
        }
        Ok(Live {
            consensus,
            workers,
            inputs: Vec::new(),
            is_busy: false,
            storage_awaits: None,
            checkpointer,
        })
    }
}

fn open_machine(
    identity: &Identity,
    disk: &Disk,
    backend: Arc<dyn Backend>,
) -> Result<(StateMachine, (RaftIndex, Term)), RunError> {
    let config = apply::Config {
        quota_bytes: identity.quota_bytes.map_or(-1, |bytes| bytes as i64),
        recent: identity.tuning.recent,
        ..apply::Config::new(identity.member, identity.cluster)
    };
    StateMachine::open_from(backend, config, Some(&checkpoints::dir(&disk.index)))
        .map_err(|error| RunError::new(Check::Restart, error))
}

/// Decides whether the WAL and the backend belong together, as the server's start does.
pub(super) fn pairing(
    fs: &dyn Fs,
    backend: &dyn Backend,
    read: &wal::Recovered,
) -> Result<Verdict, backend::Error> {
    let log = Log::of(fs, &wal_dir(), read);
    Ok(Pair::read_at_start(&*backend.read()?, &log, &read.entries, &snap_dir(), None)?.verdict())
}

/// Fails if a member's own files are refused. Returns the name under which the verdict is counted.
fn check_own_pair(
    fs: &dyn Fs,
    backend: &dyn Backend,
    read: &wal::Recovered,
) -> Checked<&'static str> {
    let applied = consistent_index(backend)?;
    Ok(match pairing(fs, backend, read)? {
        Verdict::Diverged(conflict) => {
            return Err(format!("its own WAL is refused: {conflict}").into());
        }
        Verdict::Same => "own WALs that are recognized",
        Verdict::Unknown if applied == RaftIndex(0) => "own WALs beside an empty backend",
        Verdict::Unknown => "own WALs with an unknown verdict",
    })
}

/// Replaces the backend with the received database, if it is behind the WAL's `newest` snapshot.
fn catch_up(
    fs: &dyn Fs,
    disk: &mut Disk,
    backend: &dyn Backend,
    newest: &walpb::Snapshot,
) -> Checked<()> {
    let consistent = consistent_index(backend)?.0;
    if newest.index > consistent {
        let at = (RaftIndex(newest.index), Term(newest.term));
        let db = received::open(fs, &received_path(&snap_dir(), at.0)).map_err(|error| {
            format!("the backend (index {consistent}) is behind snapshot {}: {error}", newest.index)
        })?;
        let file = fs.read(&snap_dir().join(wal::snap::name(at.1, at.0))).ok();
        let snapshot = file.and_then(|file| wal::snap::decode(&file).ok()).unwrap_or_default();
        received::install_at_start(backend, &db, at, transfer::v2_rows(&snapshot.data)?)?;
        disk.replaced = newest.index;
    }
    Ok(())
}

fn consistent_index(backend: &dyn Backend) -> Checked<RaftIndex> {
    let view = backend.read()?;
    let consistent = schema::read_consistent(&*view)?;
    Ok(consistent.unwrap_or_default().0)
}

/// Returns the members in the backend, or those of the snapshot if no entry has been applied.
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
