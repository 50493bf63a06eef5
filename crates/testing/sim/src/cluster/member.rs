//! One simulated member: the parts of `member` on a simulated disk, in the places that the server's
//! threads have, but one step at a time and in virtual time.

use std::path::PathBuf;

use api::{
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::{Entry, Message},
};
use apply::Shared;
use backend::{Backend, Op, ReadTx};
use bytes::Bytes;
use lease::LeaseAction;
use member_core::{
    apply::RequestResult,
    consensus::{Consensus, Ticked},
    store::Parts,
    wal_writer::WalError,
};
use raft_node::Input;
use vfs::fault::{Fault, Operation};

use super::{
    disk::Disk,
    tuning::Tuning,
    workers::{Commit, News, Workers},
};

/// So many syncs a snapshot of the leader takes, with the ready after it.
const SYNCS_MAX: u64 = 5;

/// A message on its way, with the chunks of the database that a `MsgSnap` carries beside it.
#[derive(Clone)]
pub(super) struct Letter {
    pub(super) message: Message,
    pub(super) database: Option<Vec<Bytes>>,
}

/// Something that has happened in a member and concerns others.
pub(super) enum Happened {
    /// To be sent.
    Send(Vec<Letter>),
    /// An entry was applied, with these changes of the store.
    Applied(Entry, Vec<Op>),
    /// Entries were appended to the Raft log.
    Appended(Vec<Entry>),
    /// A client that waits may have its answer.
    Answered(RequestResult),
    /// History up to this revision is to be removed.
    Compacted(i64),
    /// A snapshot was installed.
    Restored,
    /// A linearizable read may be served once this index is applied.
    ReadReady {
        id: u64,
        index: RaftIndex,
    },
    /// From now on reads ask nobody.
    ServesReads,
    /// There was no room for a proposal.
    Dropped(u64),
    /// The lessor of the leader of a term wants these leases revoked.
    Expired(Vec<i64>, Term),
    /// Another leader, or none.
    LeaderChanged(MemberId),
    /// The first entry of a term was applied.
    FirstCommit,
    /// A leader's disk is stuck: leadership goes elsewhere, or is given up.
    HandingOver,
    SteppedDown,
    /// The leader transfers leadership to this member, because of its priority.
    Yielding(MemberId),
    /// The member has started from a checkpoint of its index.
    Resumed,
    /// A snapshot could not be sent, because the backend could not be read.
    Unreadable(String),
    /// A write has exceeded the quota.
    OverQuota,
    /// Something is counted in the report.
    Counted(&'static str),
    /// This member was removed.
    RemovedSelf,
    /// This removed member has decided to exit.
    Exit,
}

impl Happened {
    /// Whether others know of it at once, even if the member fails in the next moment.
    pub(super) fn is_told(&self) -> bool {
        matches!(self, Happened::Send(_) | Happened::Applied(..) | Happened::Answered(_))
    }
}

/// The disk failed under the member: it must stop.
#[derive(Debug)]
pub(super) struct Died(pub(super) String);

impl From<WalError> for Died {
    fn from(error: WalError) -> Died {
        Died(error.to_string())
    }
}

impl From<backend::Error> for Died {
    fn from(error: backend::Error) -> Died {
        Died(error.to_string())
    }
}

/// What is left of a member that has stopped in order.
pub(super) struct Ended {
    pub(super) disk: Disk,
    /// What others know of.
    pub(super) happened: Vec<Happened>,
    /// What it has applied.
    pub(super) applied: Result<RaftIndex, Died>,
}

/// Which cluster a member belongs to.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) member: MemberId,
    pub(super) cluster: ClusterId,
    /// The founding members, with the contexts of their entries; empty for one that joins.
    pub(super) founders: Vec<(MemberId, Bytes)>,
    pub(super) tuning: Tuning,
    pub(super) quota_bytes: Option<u64>,
}

/// A member that runs.
pub(super) struct Live {
    pub(super) consensus: Consensus,
    pub(super) workers: Workers,
    /// What waits for the one thread of a member that is alone.
    pub(super) inputs: Vec<Input>,
    /// Whether that has more to do before it takes them in.
    pub(super) is_busy: bool,
    pub(super) checkpointer: mvcc::Checkpointer,
}

pub(super) fn wal_dir() -> PathBuf {
    PathBuf::from("/member/wal")
}

pub(super) fn snap_dir() -> PathBuf {
    PathBuf::from("/member/snap")
}

impl Live {
    /// The last applied entry.
    pub(super) fn applied(&self) -> RaftIndex {
        self.workers.apply.at().0
    }

    /// The state, for readers.
    pub(super) fn shared(&self) -> Shared {
        self.workers.env.shared.clone()
    }

    /// Whether it takes itself for the leader.
    pub(super) fn leads(&self) -> bool {
        self.workers.env.leads
    }

    pub(super) fn term(&self) -> Term {
        self.consensus.node().status().term
    }

    /// Whether the log's disk has work, or the thread that does everything.
    pub(super) fn must_write(&self) -> bool {
        !self.workers.writes.is_empty() || !self.inputs.is_empty() || self.is_busy
    }

    /// Whether the state machine has work.
    pub(super) fn must_apply(&self) -> bool {
        !self.workers.commits.is_empty()
    }

    /// Whether that is a whole store, which takes its time.
    pub(super) fn must_install(&self) -> bool {
        matches!(self.workers.commits.front(), Some(Commit::Restore { .. }))
    }

    /// Gives consensus something. Where one thread does everything it may have to wait for it.
    pub(super) fn handle(&mut self, input: Input, now_ms: u64) -> Result<(), Died> {
        if self.workers.inline {
            self.inputs.push(input);
            return Ok(());
        }
        self.tell(input, now_ms);
        self.settle(now_ms)
    }

    fn tell(&mut self, input: Input, now_ms: u64) {
        match input {
            Input::Tick => match self.consensus.tick(now_ms) {
                Ticked::Passed | Ticked::Skipped => {}
                Ticked::HandingOver => self.workers.env.happened.push(Happened::HandingOver),
                Ticked::Yielding(to) => self.workers.env.happened.push(Happened::Yielding(to)),
                Ticked::SteppedDown => self.workers.env.happened.push(Happened::SteppedDown),
            },
            input => self.consensus.handle(input, now_ms),
        }
    }

    /// Has everything done that follows from what has happened, unless that waits for the one thread.
    pub(super) fn settle(&mut self, now_ms: u64) -> Result<(), Died> {
        self.workers.env.now_ms = now_ms;
        while !self.workers.inline {
            self.consensus.settle(now_ms, &mut self.workers)?;
            if self.workers.env.news.is_empty() {
                break;
            }
            self.hear(now_ms);
        }
        Ok(())
    }

    /// Tells consensus what it has not been told yet.
    fn hear(&mut self, now_ms: u64) {
        for news in std::mem::take(&mut self.workers.env.news) {
            match news {
                News::Input(input) => self.consensus.handle(input, now_ms),
                News::SnapshotCreated(snapshot) => self.consensus.snapshot_created(snapshot),
                News::Recording(recording) => self.consensus.set_recording(recording),
                News::Flushed(at) => self.consensus.flushed(at, now_ms),
            }
        }
    }

    /// Takes a message from another member. A database that comes with it is stored first.
    pub(super) fn receive(&mut self, letter: Letter, now_ms: u64) -> Result<(), Died> {
        if !self.workers.env.admit(&letter)? {
            return Ok(());
        }
        self.handle(Input::Message(letter.message), now_ms)
    }

    /// The disk has done all that waits; what became durable is acknowledged. Or the one thread of a
    /// member that is alone goes on, as far as the next sync.
    pub(super) fn write(&mut self, now_ms: u64) -> Result<(), Died> {
        self.workers.env.now_ms = now_ms;
        if !self.is_busy {
            for input in std::mem::take(&mut self.inputs) {
                self.tell(input, now_ms);
            }
            self.hear(now_ms);
        }
        if self.workers.inline {
            self.is_busy = self.consensus.step(now_ms, &mut self.workers)?;
            return Ok(());
        }
        let consensus = &mut self.consensus;
        let persisted = |ready| consensus.handle(Input::Persisted { ready }, now_ms);
        self.workers.write(persisted)?;
        self.settle(now_ms)
    }

    /// The state machine does one piece of work.
    pub(super) fn apply(&mut self, now_ms: u64) -> Result<(), Died> {
        self.workers.env.now_ms = now_ms;
        self.workers.apply()?;
        self.settle(now_ms)
    }

    /// Commits the window.
    pub(super) fn flush_store(&mut self, now_ms: u64) -> Result<(), Died> {
        self.workers.env.flush()?;
        self.settle(now_ms)
    }

    /// What the lessor wants done.
    pub(super) fn tick_leases(&mut self, now_ms: u64) {
        let mut actions = Vec::new();
        let env = &mut self.workers.env;
        let mut lessor = env.shared.lessor().lock();
        let Some(term) = lessor.primary_term() else { return };
        lessor.handle_tick(now_ms, &mut actions);
        drop(lessor);
        for action in actions {
            if let LeaseAction::Revoke(ids) = action {
                let ids = ids.into_iter().map(|id| id.0).collect();
                env.happened.push(Happened::Expired(ids, term));
            }
        }
    }

    /// The `nth` operation of this kind on the log's files fails, from now on.
    pub(super) fn plan_disk_failure(&mut self, operation: Operation, nth: u64, fault: Fault) {
        self.workers.env.faults.fail(operation, nth, fault);
    }

    /// The next commit of the store finds no room.
    pub(super) fn fill_store(&mut self) {
        self.workers.env.backend.fill();
    }

    /// The log is being written when power goes, between any two of the steps that this takes: bytes
    /// have left the process and were not synced. Returns what has happened until then.
    pub(super) fn tear(&mut self, seed: Option<u64>, now_ms: u64) -> Vec<Happened> {
        if self.must_write() {
            let nth = seed.map_or(1, |seed| 1 + seed % SYNCS_MAX);
            self.plan_disk_failure(Operation::Sync, nth, Fault::Error(5));
            let _lost = self.write(now_ms);
        }
        std::mem::take(&mut self.workers.env.happened)
    }

    /// Stops in order: everything that was given to log and state machine is done, and the store has it.
    pub(super) fn end(self, seed: u64, now_ms: u64) -> Ended {
        let mut workers = self.workers;
        workers.env.now_ms = now_ms;
        let done = workers.finish();
        let applied = workers.apply.at().0;
        let Workers { wal, env, .. } = workers;
        let closed = wal.close().map_err(|error| Died(error.to_string()));
        let applied = done.and(closed).map(|()| applied);
        Ended { disk: env.disk.after_crash(Some(seed)), happened: env.happened, applied }
    }

    /// What a power loss leaves. Without a seed only the process ends: what it has written stays where
    /// it is, durable or not.
    pub(super) fn crash(self, seed: Option<u64>) -> Disk {
        self.workers.env.disk.after_crash(seed)
    }

    /// What leases have left.
    pub(super) fn describe_leases(&self, now_ms: u64) -> String {
        let lessor = self.workers.env.shared.lessor().lock();
        let left = |id: &api::ids::LeaseId| (id.0, lessor.time_to_live(*id, now_ms));
        let left: Vec<_> = lessor.leases().iter().map(left).collect();
        format!("primary {} leases {left:?}", lessor.is_primary())
    }

    /// A hash over all buckets, of the last commit.
    pub(super) fn hash(&self) -> u32 {
        backend::hash_all(&*view(&*self.workers.env.backend))
            .expect("a store that was written can be read")
    }

    /// Whether nothing waits for the store and nothing is being removed from it: then its hash is
    /// that of every member that has applied as much.
    pub(super) fn is_settled(&self) -> bool {
        let Parts { store, window, .. } = self.workers.env.parts();
        window.pending_ops() == 0 && store.compacting().is_none()
    }
}

pub(super) fn view(backend: &dyn Backend) -> Box<dyn ReadTx + '_> {
    backend.read().expect("a store that was written can be read")
}
