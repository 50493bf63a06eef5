//! What does the jobs of a simulated member's consensus: its log and its state machine, on a simulated
//! disk, and everything around them.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use api::{
    event::Changes,
    ids::{MemberId, RaftIndex, Term},
    raftpb::{Entry, Snapshot},
};
use apply::{Applied, Context, Effect, Shared};
use backend::{Op, Window};
use member_core::{
    apply::{Answer, Apply, Around, At},
    consensus::{self, Job},
    log::{Log, LogDone, LogJob, Save},
    snapshots,
    store::Parts,
};
use raft_node::{Input, Refusal, Role};
use vfs::fault::FaultFs;

use super::{
    disk::{Disk, Failing},
    member::{Died, Happened, Identity},
    watching::Watching,
};

/// Log and state machine, each with a thread of its own unless the member is alone.
pub(super) struct Hands {
    pub(super) log: Log<()>,
    pub(super) apply: Apply,
    pub(super) rest: Rest,
    pub(super) on_one_thread: bool,
    /// What waits for the log's disk.
    pub(super) writes: Vec<LogJob<()>>,
    /// What waits for the state machine.
    pub(super) commits: VecDeque<Commit>,
    /// Term and vote as saved last, and whether they are news.
    pub(super) vote: (u64, u64),
    pub(super) voted: bool,
}

/// Everything around them.
pub(super) struct Rest {
    pub(super) identity: Identity,
    pub(super) shared: Shared,
    pub(super) faults: FaultFs,
    pub(super) disk: Disk,
    pub(super) backend: Arc<Failing>,
    pub(super) window: Window,
    pub(super) watching: Watching,
    /// The ids of requests whose clients wait here.
    pub(super) waiting: BTreeSet<u64>,
    pub(super) term: Term,
    pub(super) leader: MemberId,
    pub(super) leads: bool,
    /// Whether reads ask nobody.
    pub(super) serves_reads: bool,
    /// What consensus has not been told yet.
    pub(super) news: Vec<News>,
    pub(super) happened: Vec<Happened>,
    /// The member's clock.
    pub(super) now_ms: u64,
}

/// What other parts of a member tell its consensus.
#[expect(clippy::large_enum_variant, reason = "there are a few of them at a time")]
pub(super) enum News {
    Input(Input),
    Cut(Box<Snapshot>),
    Stored(At),
}

/// Work of the state machine, in order.
pub(super) enum Commit {
    Entries(Vec<Entry>),
    /// A snapshot of the leader that ends here; ready once the log has it.
    Restore {
        at: At,
        ready: bool,
    },
}

impl Around for Rest {
    fn context(&mut self, entry: &Entry) -> Context {
        let has_waiter = self.waiting.contains(&apply::request_id(entry));
        Context { now_ms: self.now_ms, has_waiter, size_in_use: 0, unix_ns: 0 }
    }

    fn look(&mut self, entry: &Entry, applied: &Applied) {
        self.happened.push(Happened::Applied(entry.clone(), applied.ops.clone()));
    }

    fn store(&mut self, ops: Vec<Op>, at: At) {
        self.window.append(ops, at, self.shared.store().revision());
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::ConfChange(change) => {
                self.news.push(News::Input(Input::ApplyConfChange { change }));
            }
            Effect::LeaderElected { term } => {
                // Its leader is the one to expire leases.
                if self.leads && self.term == term {
                    self.shared.lessor().lock().promote(term, 1000, self.now_ms);
                }
                self.happened.push(Happened::FirstCommit);
            }
            Effect::Compact { revision, .. } => self.happened.push(Happened::Compacted(revision)),
            Effect::RemovedSelf => self.happened.push(Happened::RemovedSelf),
            _ => {}
        }
    }

    fn members_replaced(&mut self) {}

    fn applied(&mut self, index: RaftIndex) {
        self.news.push(News::Input(Input::Applied { index }));
    }

    fn notify(&mut self, changes: Vec<Changes>) {
        self.watching.changed(&changes, self.shared.store());
    }

    fn answer(&mut self, answers: impl ExactSizeIterator<Item = Answer>) {
        self.happened.extend(answers.map(Happened::Answered));
    }

    fn cut(&mut self, at: At) {
        self.news.push(News::Cut(snapshots::cut(&self.shared, at)));
    }

    fn restored(&mut self) {
        self.watching.replaced(self.shared.store());
        self.happened.push(Happened::Restored);
    }
}

impl consensus::Hands for Hands {
    type Error = Died;

    fn arrange(&mut self, on_one_thread: bool) -> Result<(), Died> {
        self.on_one_thread = on_one_thread;
        if on_one_thread {
            let mut saved = 0;
            self.write(|ready| saved = ready)?;
            self.rest.news.push(News::Input(Input::Persisted { ready: saved }));
            while !self.commits.is_empty() {
                self.apply();
            }
        }
        Ok(())
    }

    fn work(&mut self, job: Job) -> Result<(), Died> {
        match job {
            Job::Save(save) => self.log(LogJob::Save(save))?,
            Job::Record(snapshot) => self.log(LogJob::Snapshot(snapshot))?,
            Job::Apply(entries) => {
                self.commits.push_back(Commit::Entries(entries));
                if self.on_one_thread {
                    self.apply();
                }
            }
            Job::Restore(snapshot) => {
                let metadata = snapshot.metadata.clone().unwrap_or_default();
                let at = (RaftIndex(metadata.index), Term(metadata.term));
                self.commits.push_back(Commit::Restore { at, ready: false });
                self.log(LogJob::Restore(snapshot, ()))?;
            }
            Job::Send(messages) => {
                let mut letters = Vec::with_capacity(messages.len());
                for message in messages {
                    letters.push(self.rest.letter(message)?);
                }
                self.rest.happened.push(Happened::Send(letters));
            }
            Job::Term(term) => self.rest.term = term,
            Job::Leader(leader, role) => self.rest.leader_changed(leader, role),
            Job::ReadReady(id, index) => {
                self.rest.happened.push(Happened::ReadReady { id, index });
            }
            Job::Dropped(ticket) => self.rest.happened.push(Happened::Dropped(ticket)),
            Job::Refused(_, refusal @ Refusal::LogLost) => panic!("{refusal}"),
            Job::Refused(..) => {}
            Job::ServesReads(serves) => {
                self.rest.serves_reads = serves;
                self.rest.happened.extend(serves.then_some(Happened::ServesReads));
            }
        }
        Ok(())
    }
}

impl Hands {
    /// Leaves a job to the log's thread, or does it at once.
    fn log(&mut self, job: LogJob<()>) -> Result<(), Died> {
        self.writes.push(job);
        if self.on_one_thread { self.write(|_| ()) } else { Ok(()) }
    }

    /// The disk does all that waits. `saved` hears of readies that are durable.
    pub(super) fn write(&mut self, mut saved: impl FnMut(u64)) -> Result<(), Died> {
        let jobs = std::mem::take(&mut self.writes);
        for job in &jobs {
            if let LogJob::Save(Save { hard_state: Some(state), .. }) = job {
                let vote = (state.term, state.vote);
                self.voted |= std::mem::replace(&mut self.vote, vote) != vote;
            }
        }
        let mut jobs = jobs.into_iter();
        while let Some(done) = self.log.step(&mut jobs)? {
            match done {
                LogDone::Saved { ready, .. } => saved(ready),
                LogDone::Restored(index, ..) => {
                    for commit in &mut self.commits {
                        if let Commit::Restore { at, ready } = commit {
                            *ready |= at.0 == index;
                        }
                    }
                }
                LogDone::Written | LogDone::Recorded | LogDone::Released(..) => {}
            }
        }
        Ok(())
    }

    /// Does everything that can be done without consensus.
    pub(super) fn finish(&mut self) -> Result<(), Died> {
        self.write(|_| ())?;
        while !matches!(self.commits.front(), None | Some(Commit::Restore { ready: false, .. })) {
            self.apply();
        }
        self.rest.flush()
    }

    /// The state machine does one piece of work.
    pub(super) fn apply(&mut self) {
        match self.commits.front() {
            None | Some(Commit::Restore { ready: false, .. }) => {}
            Some(Commit::Restore { .. }) => {
                let Some(Commit::Restore { at, .. }) = self.commits.pop_front() else { return };
                self.install(at);
            }
            Some(Commit::Entries(_)) => {
                let Some(Commit::Entries(entries)) = self.commits.pop_front() else { return };
                self.apply.run(&entries, &mut self.rest);
            }
        }
    }
}

impl Rest {
    fn leader_changed(&mut self, leader: MemberId, role: Role) {
        self.leads = role == Role::Leader;
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.happened.push(Happened::LeaderChanged(leader));
        }
        if !self.leads {
            self.shared.lessor().lock().demote();
        }
    }

    pub(super) fn parts(&self) -> Parts<'_> {
        Parts { store: self.shared.store(), window: &self.window, backend: &*self.backend }
    }

    /// Commits the window; what the store has by then may let the log go.
    pub(super) fn flush(&mut self) -> Result<(), Died> {
        let flushed = self.parts().flush()?;
        self.news.extend(flushed.map(|flushed| News::Stored((flushed.index, flushed.term))));
        Ok(())
    }
}
