//! The simulator's [`consensus::JobRunner`] and [`ApplyHooks`]. They run a member's WAL and state
//! machine on a simulated disk, and correspond to `Workers` and `MemberHooks` in the server.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, atomic::Ordering},
};

use api::{
    event::Changes,
    ids::{MemberId, RaftIndex, Term},
    raftpb::{Entry, Snapshot},
};
use apply::{Applied, Context, Effect, Payload, RequestKind, Shared};
use backend::{Backend, Op, Window};
use bytes::Bytes;
use member_core::{
    apply::{Applier, ApplyHooks, At, RequestResult},
    commits::{Rule, Schedule, Urgency},
    consensus::{self, Job},
    snapshots,
    store::Parts,
    wal_writer::{Chore, PersistRequest, WalJob, WalStep, WalWriter},
};
use raft_node::{Input, Refusal, Role};
use vfs::fault::{FaultFs, Operation};

use super::{
    disk::{Disk, EIO, ENOSPC, Failing},
    member::{Identity, Output},
    storage::Waiters,
    watching::Watching,
};
use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The WAL and the state machine. Unless they run inline, each has a queue that stands in for its
/// thread.
pub(super) struct Workers {
    pub(super) wal: WalWriter<()>,
    pub(super) apply: Applier,
    pub(super) env: Environment,
    pub(super) inline: bool,
    /// The jobs that wait for the WAL.
    pub(super) writes: Vec<WalJob<()>>,
    /// The work that the WAL has passed to a background thread.
    pub(super) chore: Option<Chore>,
    /// The jobs that wait for the state machine.
    pub(super) commits: VecDeque<Commit>,
    /// The last persisted term and vote. `voted` is set when they change.
    pub(super) vote: (u64, u64),
    pub(super) voted: bool,
}

/// The remaining state of a simulated member: its disk, backend, watchers and waiting clients.
pub(super) struct Environment {
    pub(super) identity: Identity,
    pub(super) shared: Shared,
    pub(super) faults: FaultFs,
    /// The operations of `faults` that fail, each with its number.
    pub(super) planned: Vec<(Operation, u64)>,
    pub(super) disk: Disk,
    pub(super) backend: Arc<Failing>,
    pub(super) window: Window,
    /// The last entry that the backend may contain.
    pub(super) durable: At,
    pub(super) commit_rule: Rule,
    pub(super) next_commit: Schedule,
    pub(super) watching: Watching,
    pub(super) waiters: Waiters,
    pub(super) mirror: Option<export::reversible::Mirror>,
    /// Whether databases from the leader are kept until the mirror removes them.
    pub(super) is_holding: bool,
    /// The size that the quota counts, as of the last flush.
    pub(super) counted_bytes: u64,
    /// The IDs of the requests whose clients wait at this member.
    pub(super) waiting: BTreeSet<u64>,
    pub(super) term: Term,
    pub(super) leader: MemberId,
    pub(super) leads: bool,
    /// Whether reads are served without a ReadIndex round.
    pub(super) serves_reads: bool,
    /// The events that have not been passed to `Consensus` yet.
    pub(super) feedback: Vec<Feedback>,
    pub(super) outputs: Vec<Output>,
    pub(super) now_ms: u64,
}

/// An event for `Consensus` from another part of the member.
#[expect(clippy::large_enum_variant, reason = "only a few exist at a time")]
pub(super) enum Feedback {
    Input(Input),
    SnapshotCreated(Box<Snapshot>),
    Flushed(At),
    Recording(snapshots::Recording),
}

/// A job for the state machine.
pub(super) enum Commit {
    Entries(Vec<Entry>),
    /// A snapshot from the leader that ends at `at`. It is `ready` once the WAL has recorded it.
    Restore {
        at: At,
        data: Bytes,
        ready: bool,
    },
}

impl ApplyHooks for Environment {
    fn context(&mut self, payload: &Payload) -> Context {
        let has_waiter = self.waiting.contains(&payload.request_id());
        let size_in_use = self.counted_bytes + self.window.queued().0.growth;
        if has_waiter && let Some(quota) = self.identity.quota_bytes {
            let bytes = quota.saturating_sub(size_in_use);
            self.outputs.push(Output::Room { id: payload.request_id(), bytes });
        }
        Context { now_ms: self.now_ms, has_waiter, size_in_use, unix_ns: 0 }
    }

    fn observe(&mut self, entry: &Entry, kind: Option<RequestKind>, applied: &Applied) {
        self.mirror
            .as_ref()
            .inspect(|it| it.status.activity.add_entry(entry, kind, !applied.ops.is_empty()));
        self.outputs.push(Output::Applied(entry.clone(), applied.ops.clone()));
    }

    fn buffer_ops(&mut self, ops: Vec<Op>, entries: &[Entry]) {
        self.window.append_entries(ops, entries, self.shared.store.revision());
        let urgency = self.commit_rule.urgency(self.window.queued().0);
        self.next_commit.request(urgency, self.now_ms);
    }

    fn run_effect(&mut self, effect: Effect) {
        match effect {
            Effect::ConfChange(change) => {
                self.feedback.push(Feedback::Input(Input::ApplyConfChange { change }));
            }
            Effect::LeaderElected { term } => {
                // The leader of this term becomes responsible for lease expiry.
                if self.leads && self.term == term {
                    self.shared.lessor.lock().promote(term, 1000, self.now_ms);
                }
                self.outputs.push(Output::FirstCommit);
            }
            Effect::Compact { revision, physical } => {
                self.next_commit.request(Urgency::Now, self.now_ms);
                if physical {
                    self.waiters.wait(revision, false);
                }
                self.outputs.push(Output::Compacted(revision));
            }
            Effect::RaiseNoSpace => self.outputs.push(Output::OverQuota),
            Effect::RemovedSelf => self.outputs.push(Output::RemovedSelf),
            _ => {}
        }
    }

    fn members_replaced(&mut self) {
        self.mirror.as_ref().inspect(|it| it.status.activity.add_change());
    }

    fn set_applied(&mut self, index: RaftIndex) {
        self.feedback.push(Feedback::Input(Input::Applied { index }));
    }

    fn notify_watchers(&mut self, changes: Vec<Changes>) {
        self.watching.changed(&changes, &self.shared.store);
    }

    fn respond(&mut self, results: impl ExactSizeIterator<Item = RequestResult>) {
        self.outputs.extend(results.map(Output::Completed));
    }

    fn create_snapshot(&mut self, at: At) {
        self.feedback.push(Feedback::SnapshotCreated(snapshots::cut(&self.shared, at)));
        self.next_commit.request(Urgency::Prompt, self.now_ms);
    }

    fn history_replaced(&mut self) {
        self.watching.replaced(&self.shared.store);
        self.outputs.push(Output::Restored);
    }
}

impl consensus::JobRunner for Workers {
    type Error = RunError;

    fn set_inline(&mut self, inline: bool) -> Result<(), RunError> {
        self.inline = inline;
        if inline {
            let mut persisted = 0;
            self.write(|ready| persisted = ready)?;
            self.env.feedback.push(Feedback::Input(Input::Persisted { ready: persisted }));
            while !self.commits.is_empty() {
                self.apply()?;
            }
        }
        Ok(())
    }

    fn is_awaited(&self, ticket: u64) -> bool {
        self.env.waiting.contains(&ticket)
    }

    fn execute(&mut self, job: Job) -> Result<(), RunError> {
        match job {
            Job::Persist(request) => {
                if !request.entries.is_empty() {
                    self.env.outputs.push(Output::Appended(request.entries.to_vec()));
                }
                self.submit_to_wal(WalJob::Persist(request))?
            }
            Job::SyncCommit => self.submit_to_wal(WalJob::SyncCommit)?,
            Job::RecordSnapshot(snapshot) => {
                self.submit_to_wal(WalJob::RecordSnapshot(snapshot))?
            }
            Job::Apply(entries) => {
                self.commits.push_back(Commit::Entries(entries));
                if self.inline {
                    self.apply()?;
                }
            }
            Job::Restore(snapshot) => {
                let metadata = snapshot.metadata.clone().unwrap_or_default();
                let at = (RaftIndex(metadata.index), Term(metadata.term));
                self.commits.push_back(Commit::Restore {
                    at,
                    data: snapshot.data.clone(),
                    ready: false,
                });
                self.submit_to_wal(WalJob::Restore(snapshot, ()))?;
            }
            Job::Send(messages) => {
                let mut packets = Vec::with_capacity(messages.len());
                for message in messages {
                    if message.snapshot.is_some() {
                        self.await_wal()?;
                    }
                    packets.extend(self.env.packet(message)?);
                }
                self.env.outputs.push(Output::Send(packets));
            }
            Job::Durable(at) => self.env.durable = at.max(self.env.durable),
            Job::Expired(ticket) => self.env.outputs.push(Output::NeverSent(ticket)),
            Job::Unknown(ticket) => self.env.outputs.push(Output::Unknown(ticket)),
            Job::Exit => self.env.outputs.push(Output::Exit),
            Job::Term(term) => self.env.term = term,
            Job::Leader(leader, role) => self.env.leader_changed(leader, role),
            Job::ReadReady(id, index) => {
                self.env.outputs.push(Output::ReadReady { id, index });
            }
            Job::Dropped(ticket) => self.env.outputs.push(Output::Dropped(ticket)),
            Job::Refused(_, refusal @ Refusal::LogLost) => {
                return fail(Check::DurableEntries, refusal);
            }
            Job::Refused(from, refusal) => self.env.outputs.push(Output::Refused(from, refusal)),
            Job::ServesReads(serves) => {
                self.env.serves_reads = serves;
                self.env.outputs.extend(serves.then_some(Output::ServesReads));
            }
        }
        Ok(())
    }
}

impl Workers {
    /// Queues a WAL job, and runs it immediately in the inline mode.
    fn submit_to_wal(&mut self, job: WalJob<()>) -> Result<(), RunError> {
        self.writes.push(job);
        if self.inline { self.write(|_| ()) } else { Ok(()) }
    }

    /// Runs all queued WAL jobs, and calls `persisted` after each group commit.
    pub(super) fn write(&mut self, mut persisted: impl FnMut(u64)) -> Result<(), RunError> {
        let jobs = std::mem::take(&mut self.writes);
        for job in &jobs {
            self.env.mirror.as_ref().inspect(|it| it.status.activity.add_job(job));
            if let WalJob::Persist(PersistRequest { hard_state: Some(state), .. }) = job {
                let vote = (state.term, state.vote);
                self.voted |= std::mem::replace(&mut self.vote, vote) != vote;
            }
        }

        let mut jobs = jobs.into_iter();
        while let Some(done) = self.wal.step(&mut jobs)? {
            ran(Check::Storage);
            if let WalStep::Released((index, _)) | WalStep::Restored(index, _) = &done {
                self.env.mirror.as_ref().inspect(|it| it.status.activity.add_record(*index));
            }
            match done {
                WalStep::Persisted { ready, .. } => persisted(ready),
                WalStep::Released((index, _)) => self.env.disk.remove_covered(index),
                WalStep::Restored(index, ..) => {
                    for commit in &mut self.commits {
                        if let Commit::Restore { at, ready, .. } = commit {
                            *ready |= at.0 == index;
                        }
                    }
                }
                WalStep::SnapshotSuperseded => {
                    self.env.outputs.push(Output::Counted("Raft snapshots that are overtaken"));
                }
                WalStep::SnapshotFileWritten
                | WalStep::SnapshotSkipped
                | WalStep::SnapshotRefused
                | WalStep::SnapshotRecorded
                | WalStep::Purged(_) => {}
            }
        }

        self.chore = self.chore.take().or_else(|| self.wal.chore());
        Ok(())
    }

    /// Runs the WAL's chore, and queues its result behind the jobs that have arrived meanwhile.
    pub(super) fn run_chore(&mut self) -> Result<(), RunError> {
        let Some(chore) = self.chore.take() else { return Ok(()) };
        self.submit_to_wal(WalJob::Done(chore.run_gradually(&|| true)))
    }

    /// Stands for a commit's wait for the WAL. Nothing can block here, so the WAL finishes at once.
    pub(super) fn await_wal(&mut self) -> Result<(), RunError> {
        if self.env.durable.0 < self.apply.at().0 {
            let mut persisted = None;
            self.write(|ready| persisted = Some(Input::Persisted { ready }))?;
            self.env.feedback.extend(persisted.map(Feedback::Input));
            self.env.durable = self.apply.at();
        }
        Ok(())
    }

    /// Finishes all work that needs no further input from Raft.
    pub(super) fn finish(&mut self) -> Result<(), RunError> {
        self.write(|_| ())?;
        // As in the server, the result of the last chore no longer reaches the WAL.
        drop(self.chore.take().map(Chore::run));
        self.wal.take_back_chores();
        self.write(|_| ())?;

        while !matches!(self.commits.front(), None | Some(Commit::Restore { ready: false, .. })) {
            self.apply()?;
        }
        self.await_wal()?;
        self.env.flush()
    }

    pub(super) fn apply(&mut self) -> Result<(), RunError> {
        let is_ready =
            |commit: &mut Commit| !matches!(commit, Commit::Restore { ready: false, .. });
        match self.commits.pop_front_if(is_ready) {
            None => {}
            Some(Commit::Restore { at, data, .. }) => self.install(at, &data)?,
            Some(Commit::Entries(entries)) => self.apply.run(&entries, &mut self.env)?,
        }
        Ok(())
    }
}

impl Environment {
    /// Returns whether an injected fault of the files has occurred since the last call.
    fn take_fired(&mut self) -> bool {
        self.planned
            .extract_if(.., |(operation, nth)| self.faults.count(*operation) >= *nth)
            .count()
            > 0
    }

    /// Returns whether a failure is the error of an injected disk fault, and counts that.
    pub(super) fn excuse_injected(&mut self, failure: &RunError) -> bool {
        let is_quoted = |code| failure.what.contains(&format!("(os error {code})"));
        let is_injected = failure.check == Check::Storage
            && (is_quoted(EIO) || is_quoted(ENOSPC))
            && (self.take_fired() || self.backend.has_failed.load(Ordering::Relaxed));
        if is_injected {
            excuse(Allowance::DiskError);
        }
        is_injected
    }

    /// Passes on a failure that the member survives, unless it was injected.
    pub(super) fn report(&mut self, failure: RunError) {
        if !self.excuse_injected(&failure) {
            self.outputs.push(Output::Failed(failure));
        }
    }

    fn leader_changed(&mut self, leader: MemberId, role: Role) {
        self.leads = role == Role::Leader;
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.outputs.push(Output::LeaderChanged(leader));
        }
        if !self.leads {
            self.shared.lessor.lock().demote();
        }
    }

    pub(super) fn parts(&self) -> Parts<'_> {
        Parts { store: &self.shared.store, window: &self.window, backend: &*self.backend }
    }

    /// Commits the window to the backend and reports that to `Consensus`.
    pub(super) fn flush(&mut self) -> Result<(), RunError> {
        let flushed =
            self.parts().flush(|index| assert!(index <= self.durable.0, "the WAL was awaited"))?;
        if flushed.is_some() {
            ran(Check::Storage);
        }
        self.feedback
            .extend(flushed.map(|flushed| Feedback::Flushed((flushed.index, flushed.term))));
        self.measure()
    }

    /// Measures the backend, if there is a quota.
    pub(super) fn measure(&mut self) -> Result<(), RunError> {
        if self.identity.quota_bytes.is_some() {
            self.counted_bytes = self.backend.size()?.counted();
        }
        Ok(())
    }
}
