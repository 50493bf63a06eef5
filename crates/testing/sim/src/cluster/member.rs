//! One simulated member. It runs the parts of `member_core` on a simulated disk, one step at a time
//! and in virtual time, where the server would use threads.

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
    wal_writer::WalJob,
};
use raft_node::{Input, Refusal};
use repair::reports::{Activity, MemberReport, Position};
use vfs::fault::{Fault, Operation};

use super::{
    disk::{Disk, EIO},
    tuning::Tuning,
    workers::{Commit, Feedback, Workers},
};
use crate::{
    tally::{Strike, struck},
    verdict::{Check, RunError},
};

/// The most syncs that a snapshot from the leader and the following Ready need.
const SYNCS_MAX: u64 = 5;

/// A Raft message in transit. A `MsgSnap` also carries the chunks of its database.
#[derive(Clone)]
pub(super) struct Packet {
    pub(super) message: Message,
    pub(super) database: Option<Vec<Bytes>>,
    /// The backup timeline that the sender of a database names.
    pub(super) timeline: Option<backup::names::Timeline>,
}

/// An event in a member that the rest of the simulation must handle.
pub(super) enum Output {
    Send(Vec<Packet>),
    /// An entry was applied, with these changes to the backend.
    Applied(Entry, Vec<Op>),
    Appended(Vec<Entry>),
    /// A request has a result for its client.
    Completed(RequestResult),
    /// A compaction of this revision was scheduled.
    Compacted(i64),
    Restored,
    /// A linearizable read may be served once this index is applied.
    ReadReady {
        id: u64,
        index: RaftIndex,
    },
    /// Reads no longer need a ReadIndex round.
    ServesReads,
    /// Raft dropped the proposal with this ID.
    Dropped(u64),
    /// The proposal with this ID fails with DeadlineExceeded, because it found no leader.
    NeverSent(u64),
    /// The outcome of the proposal with this ID cannot be known.
    Unknown(u64),
    /// The lessor of the leader of this term found these leases expired.
    Expired(Vec<i64>, Term),
    LeaderChanged(MemberId),
    /// The first entry of a term was applied.
    FirstCommit,
    /// The leader transfers leadership to this member, because of its priority.
    Yielding(MemberId),
    /// Something has failed that does not stop the member, such as reading a snapshot.
    Failed(RunError),
    /// Raft has refused a message from this member.
    Refused(MemberId, Refusal),
    /// This many bytes of the quota are left for the request with this ID.
    Room {
        id: u64,
        bytes: u64,
    },
    OverQuota,
    /// An event that is only counted in the report.
    Counted(&'static str),
    RemovedSelf,
    /// This removed member has decided to exit.
    Exit,
}

impl Output {
    /// Returns whether the event is visible to others even if the member fails immediately
    /// afterwards.
    pub(super) fn is_visible(&self) -> bool {
        matches!(
            self,
            Output::Send(_)
                | Output::Applied(..)
                | Output::Completed(_)
                | Output::Compacted(_)
                | Output::Room { .. }
                | Output::Failed(_)
        )
    }
}

pub(super) struct Ended {
    pub(super) disk: Disk,
    /// The events that occurred during the stop.
    pub(super) outputs: Vec<Output>,
    /// The final applied index.
    pub(super) applied: Result<RaftIndex, RunError>,
    /// Whether an injected disk fault has caused its failure.
    pub(super) is_injected: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) member: MemberId,
    pub(super) cluster: ClusterId,
    /// The founding members, with the contexts of their ConfChange entries. It is empty for a
    /// member that joins.
    pub(super) founders: Vec<(MemberId, Bytes)>,
    pub(super) tuning: Tuning,
    pub(super) quota_bytes: Option<u64>,
}

pub(super) struct Live {
    pub(super) consensus: Consensus,
    pub(super) workers: Workers,
    /// The inputs that wait while the member runs everything inline on one thread.
    pub(super) inputs: Vec<Input>,
    /// Whether that thread has more work before it takes the next inputs.
    pub(super) is_busy: bool,
    /// The entry that the WAL must sync before the next turn of the storage work.
    pub(super) storage_awaits: Option<RaftIndex>,
    pub(super) checkpointer: mvcc::Checkpointer,
}

pub(super) fn wal_dir() -> PathBuf {
    PathBuf::from("/member/wal")
}

pub(super) fn snap_dir() -> PathBuf {
    PathBuf::from("/member/snap")
}

impl Live {
    pub(super) fn applied(&self) -> RaftIndex {
        self.workers.apply.at().0
    }

    pub(super) fn shared(&self) -> Shared {
        self.workers.env.shared.clone()
    }

    /// Returns whether the member considers itself the leader.
    pub(super) fn leads(&self) -> bool {
        self.workers.env.leads
    }

    pub(super) fn term(&self) -> Term {
        self.consensus.node().status().term
    }

    /// Returns whether the WAL, or the single thread of the inline mode, has work.
    pub(super) fn must_write(&self) -> bool {
        !self.workers.writes.is_empty() || !self.inputs.is_empty() || self.is_busy
    }

    pub(super) fn must_apply(&self) -> bool {
        !self.workers.commits.is_empty()
    }

    /// Returns whether the state machine's next job is installing a snapshot, which is slow.
    pub(super) fn must_install(&self) -> bool {
        matches!(self.workers.commits.front(), Some(Commit::Restore { .. }))
    }

    /// Returns whether the WAL is about to write a snapshot from the leader beside its chore.
    pub(super) fn overtakes_chore(&self) -> bool {
        let Workers { chore, writes, .. } = &self.workers;
        chore.is_some() && writes.iter().any(|job| matches!(job, WalJob::Restore(..)))
    }

    /// Passes an input to `Consensus`. In the inline mode, it is queued until the next `write`.
    pub(super) fn handle(&mut self, input: Input, now_ms: u64) -> Result<(), RunError> {
        if let Input::Propose { ticket, .. } = &input {
            self.workers.env.waiting.insert(*ticket);
        }
        if self.workers.inline {
            self.inputs.push(input);
            return Ok(());
        }
        self.pass_input(input, now_ms);
        self.settle(now_ms)
    }

    fn pass_input(&mut self, input: Input, now_ms: u64) {
        let Input::Tick = input else { return self.consensus.handle(input, now_ms) };
        let output = match self.consensus.tick(now_ms) {
            Ticked::Passed | Ticked::Skipped => return,
            Ticked::HandingOver => Output::Counted("leaders with a stuck disk hand over"),
            Ticked::Yielding(to) => Output::Yielding(to),
            Ticked::SteppedDown => Output::Counted("leaders with a stuck disk step down"),
        };
        self.workers.env.outputs.push(output);
    }

    /// Runs `Consensus` until it has nothing more to do. In the inline mode, `write` does that
    /// instead.
    pub(super) fn settle(&mut self, now_ms: u64) -> Result<(), RunError> {
        self.workers.env.now_ms = now_ms;
        while !self.workers.inline {
            self.consensus.settle(now_ms, &mut self.workers)?;
            if self.workers.env.feedback.is_empty() {
                break;
            }
            self.pass_feedback(now_ms);
        }
        Ok(())
    }

    fn pass_feedback(&mut self, now_ms: u64) {
        for feedback in std::mem::take(&mut self.workers.env.feedback) {
            match feedback {
                Feedback::Input(input) => self.consensus.handle(input, now_ms),
                Feedback::SnapshotCreated(snapshot) => self.consensus.snapshot_created(snapshot),
                Feedback::Recording(recording) => self.consensus.set_recording(recording),
                Feedback::Flushed(at) => self.consensus.flushed(at, now_ms),
            }
        }
    }

    /// Receives a message from another member. If it carries a database, that is stored first.
    pub(super) fn receive(&mut self, packet: Packet, now_ms: u64) -> Result<(), RunError> {
        if !self.workers.env.admit(&packet)? {
            return Ok(());
        }
        self.handle(Input::Message(packet.message), now_ms)
    }

    /// Runs the queued WAL jobs, and reports to `Consensus` what is durable. In the inline mode, it
    /// runs the single thread up to its next sync.
    pub(super) fn write(&mut self, now_ms: u64) -> Result<(), RunError> {
        self.workers.env.now_ms = now_ms;
        if !self.is_busy {
            for input in std::mem::take(&mut self.inputs) {
                self.pass_input(input, now_ms);
            }
            self.pass_feedback(now_ms);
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

    /// Runs one job of the state machine.
    pub(super) fn apply(&mut self, now_ms: u64) -> Result<(), RunError> {
        self.workers.env.now_ms = now_ms;
        self.workers.apply()?;
        self.settle(now_ms)
    }

    /// Runs all pending WAL and apply jobs, and returns the events.
    pub(super) fn work(&mut self, now_ms: u64) -> Result<Vec<Output>, RunError> {
        while self.must_write() || self.must_apply() || self.workers.chore.is_some() {
            self.workers.run_chore()?;
            if self.must_write() {
                self.write(now_ms)?;
            }
            if self.must_apply() {
                self.apply(now_ms)?;
            }
        }
        Ok(std::mem::take(&mut self.workers.env.outputs))
    }

    /// Returns the report that the member serves on its peer port.
    pub(super) fn report(&self) -> MemberReport {
        let status = self.consensus.node().status();
        let mut own = MemberReport {
            cluster: self.workers.env.identity.cluster,
            member: status.id,
            activity: Activity::Running,
            last: Some(Position { term: status.last_term, index: status.positions.last }),
            commit: status.positions.committed,
            is_replaying: self.consensus.node().is_replaying(),
            ..MemberReport::default()
        };
        own.read_state(&self.shared(), self.applied());
        own.read_recoveries(&*self.workers.env.backend, &self.shared())
            .expect("the backend is intact");
        own
    }

    /// Commits the window.
    pub(super) fn flush_store(&mut self, now_ms: u64) -> Result<(), RunError> {
        self.workers.await_wal()?;
        self.workers.env.flush()?;
        self.settle(now_ms)
    }

    /// Ticks the lessor, and reports the leases that have expired.
    pub(super) fn tick_leases(&mut self, now_ms: u64) {
        let mut actions = Vec::new();
        let env = &mut self.workers.env;
        let mut lessor = env.shared.lessor.lock();
        let Some(term) = lessor.primary_term() else { return };
        lessor.handle_tick(now_ms, &mut actions);
        drop(lessor);
        for action in actions {
            if let LeaseAction::Revoke(ids) = action {
                let ids = ids.into_iter().map(|id| id.0).collect();
                env.outputs.push(Output::Expired(ids, term));
            }
        }
    }

    /// Makes the `nth` next operation of this kind on the WAL's files fail.
    pub(super) fn plan_disk_failure(&mut self, operation: Operation, nth: u64, fault: Fault) {
        let env = &mut self.workers.env;
        env.planned.push((operation, env.faults.count(operation) + nth));
        env.faults.fail(operation, nth, fault);
    }

    /// Simulates a power loss during a WAL write, after bytes were written and before they were
    /// synced, and during the WAL's chore. Returns the events up to that point.
    pub(super) fn tear(&mut self, seed: Option<u64>, now_ms: u64) -> Vec<Output> {
        if self.must_write() {
            let nth = seed.map_or(1, |seed| 1 + seed % SYNCS_MAX);
            self.plan_disk_failure(Operation::Sync, nth, Fault::Error(EIO));
            if let Err(failure) = self.write(now_ms) {
                struck(Strike::InterruptedWrite);
                self.workers.env.report(failure);
            }
        }

        // The chore continues while the WAL waits for its sync.
        if let Some(chore) = self.workers.chore.take() {
            let seed = seed.unwrap_or(now_ms);
            let operations = [Operation::Sync, Operation::SyncDir, Operation::Remove];
            self.plan_disk_failure(
                operations[seed as usize % 3],
                1 + seed / 3 % 2,
                Fault::Error(EIO),
            );
            chore.run();
        }
        std::mem::take(&mut self.workers.env.outputs)
    }

    /// Stops gracefully: finishes the queued jobs of the WAL and the state machine, and commits the
    /// backend.
    pub(super) fn end(self, seed: u64, now_ms: u64) -> Ended {
        let mut workers = self.workers;
        workers.env.now_ms = now_ms;
        let done = workers.finish();
        let applied = workers.apply.at().0;
        let Workers { wal, mut env, .. } = workers;
        let closed = wal.close().map_err(|error| RunError::new(Check::Storage, error));
        let applied = done.and(closed).map(|()| applied);
        let is_injected = applied.as_ref().is_err_and(|fatal| env.excuse_injected(fatal));
        Ended { disk: env.disk.after_crash(Some(seed)), outputs: env.outputs, applied, is_injected }
    }

    /// Returns the disk after a power loss. Without a seed, only the process is killed, so unsynced
    /// writes remain in the page cache.
    pub(super) fn crash(self, seed: Option<u64>) -> Disk {
        self.workers.env.disk.after_crash(seed)
    }

    pub(super) fn describe_leases(&self, now_ms: u64) -> String {
        let lessor = self.workers.env.shared.lessor.lock();
        let left = |id: &api::ids::LeaseId| (id.0, lessor.time_to_live(*id, now_ms));
        let left: Vec<_> = lessor.leases().iter().map(left).collect();
        format!("primary {} leases {left:?}", lessor.is_primary())
    }

    /// Returns the hash of all buckets as of the last commit.
    pub(super) fn hash(&self) -> u32 {
        self.try_hash().expect("a store that was written can be read")
    }

    /// Like `hash`, for a backend that may be corrupt.
    pub(super) fn try_hash(&self) -> Result<u32, RunError> {
        Ok(backend::hash_all(&*self.workers.env.backend.read()?)?)
    }

    /// Returns whether the window is empty and no compaction is running. The hash then equals that
    /// of every member with the same applied index.
    pub(super) fn is_settled(&self) -> bool {
        let Parts { store, window, .. } = self.workers.env.parts();
        window.pending_ops() == 0 && store.compacting().is_none()
    }
}

pub(super) fn view(backend: &dyn Backend) -> Box<dyn ReadTx + '_> {
    backend.read().expect("a store that was written can be read")
}
