//! Consensus of a member, with what raft leaves to its driver: snapshots of the log, a disk that
//! hangs, and who does the work.
//!
//! The caller passes in events and then calls [`Consensus::settle`], which carries out everything that
//! follows from them. How a change goes through the member is decided there:
//!
//! ```text
//! threads       save -> the log's thread -> Persisted -> apply -> the state machine's thread
//!               (meanwhile messages are sent, and heartbeats go on)
//! one thread    save, Persisted, apply: one after the other, on this thread
//! ```
//!
//! One thread does everything where no other member, learners included, waits for its heartbeats, and
//! while there is little to do (`alone.rs`).

mod alone;

use std::mem;

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{Entry, Message, MessageType, Snapshot},
};
use mutants::{Mutant, is_on};
use raft_node::{Input, Node, Output, Refusal, Role};

use self::alone::Alone;
use crate::{
    apply::At,
    disk::{DiskWatch, Verdict},
    log::Save,
    snapshots::Snapshots,
};

/// Something to be done. Jobs are done in the order in which they are given.
#[derive(Debug)]
pub enum Job {
    /// Make a ready durable in the log, and then say so ([`Input::Persisted`]).
    Save(Save),
    /// Record a snapshot in the log. The store has everything up to it.
    Record(Box<Snapshot>),
    /// Apply entries that were committed together.
    Apply(Vec<Entry>),
    /// Follow a snapshot of the leader: first the log, with the ready that is saved next, then the store.
    Restore(Box<Snapshot>),
    /// Send messages to other members.
    Send(Vec<Message>),
    /// The term has changed.
    Term(Term),
    /// The leader, 0 when unknown, or the own role has changed.
    Leader(MemberId, Role),
    /// Whether whatever is applied here may be read without asking anybody.
    ServesReads(bool),
    /// The answer to [`Input::ReadIndex`]: the read may be served once this index is applied.
    ReadReady(u64, RaftIndex),
    /// A proposal that there was no room for.
    Dropped(u64),
    /// A message of another member that was not acted upon.
    Refused(MemberId, Refusal),
}

impl Job {
    /// Entries that are to be saved or applied.
    fn entries(&self) -> usize {
        match self {
            Job::Save(save) => save.entries.len(),
            Job::Apply(entries) => entries.len(),
            _ => 0,
        }
    }
}

/// Those who do the jobs.
pub trait Hands {
    /// The disk failed, and the member must stop.
    type Error;

    /// From now on one thread does everything, or no longer. If so, a job is done when [`Hands::work`]
    /// returns; otherwise the log and the state machine have threads of their own. Jobs given before
    /// have to be done first.
    fn arrange(&mut self, on_one_thread: bool) -> Result<(), Self::Error>;

    /// Does a job, or has it done.
    fn work(&mut self, job: Job) -> Result<(), Self::Error>;
}

/// The outcome of a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ticked {
    /// Raft has it.
    Passed,
    /// Raft has it, and this leader begins to hand over: its disk is stuck.
    HandingOver,
    /// This leader steps down: its disk is stuck, and handing over has taken too long.
    SteppedDown,
    /// Nothing: a member whose disk is stuck does not ask for votes.
    Kept,
}

/// Raft, and the state that raft does not keep: snapshots, a stuck disk, who does the work.
pub struct Consensus {
    id: MemberId,
    node: Node,
    snapshots: Snapshots,
    disk: DiskWatch,
    role: Role,
    serves_reads: bool,
    alone: Alone,
    /// The last ready to be saved, and the last one that is durable.
    given: u64,
    saved: u64,
    outputs: Vec<Output>,
    jobs: Vec<Job>,
}

impl Consensus {
    /// A disk is stuck when a sync takes an election timeout. From `many` new entries at once on, a member
    /// without others leaves them to several threads.
    pub fn new(
        node: Node,
        snapshots: Snapshots,
        election_timeout_ms: u64,
        many: usize,
    ) -> Consensus {
        Consensus {
            id: node.status().id,
            node,
            snapshots,
            disk: DiskWatch::new(election_timeout_ms),
            role: Role::Follower,
            serves_reads: false,
            alone: Alone::new(many),
            given: 0,
            saved: 0,
            outputs: Vec::new(),
            jobs: Vec::new(),
        }
    }

    /// Raft itself, to look at.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Whether this member leads, as far as others have been told.
    pub fn leads(&self) -> bool {
        self.role == Role::Leader
    }

    /// Passes ticks at once, at the start ([`Node::advance_ticks`]).
    pub fn advance_ticks(&mut self, count: usize) {
        self.node.advance_ticks(count);
    }

    /// Takes in an event.
    pub fn handle(&mut self, input: Input, now_ms: u64) {
        match &input {
            Input::Persisted { ready } => {
                self.saved = *ready;
                self.disk.end(*ready);
            }
            Input::Applied { index } => self.snapshots.applied(*index),
            Input::SnapshotStatus { delivered: true, .. } => self.snapshots.store_delivered(now_ms),
            _ => {}
        }
        self.node.handle(input, now_ms, &mut self.outputs);
    }

    /// To be called once per heartbeat interval. If the disk is stuck, a leader hands over leadership,
    /// and any other member does not campaign: it could not answer for its own vote.
    pub fn tick(&mut self, now_ms: u64) -> Ticked {
        let leads = self.leads();
        let ticked = match self.look_at_disk(now_ms) {
            Verdict::Fine => Ticked::Passed,
            Verdict::HandOver if leads => {
                if let Some(heir) = self.heir() {
                    self.handle(Input::TransferLeader(heir), now_ms);
                }
                Ticked::HandingOver
            }
            Verdict::Waiting if leads => Ticked::Passed,
            Verdict::Silent if leads => {
                self.handle(Input::StepDown, now_ms);
                return Ticked::SteppedDown;
            }
            Verdict::HandOver | Verdict::Waiting | Verdict::Silent => return Ticked::Kept,
        };
        self.handle(Input::Tick, now_ms);
        ticked
    }

    fn look_at_disk(&mut self, now_ms: u64) -> Verdict {
        if self.snapshots.members().voters.len() <= 1 {
            return Verdict::Fine;
        }
        let positions = self.node.positions();
        let others_have_more = positions.committed > positions.persisted;
        self.disk.look(now_ms, self.leads(), others_have_more)
    }

    /// The voter that is furthest, of those that were heard of lately.
    fn heir(&self) -> Option<MemberId> {
        let others = self.node.peers().into_iter();
        let others = others.filter(|peer| !peer.learner && peer.id != self.id);
        let heir = others.filter(|peer| peer.recent_active).max_by_key(|peer| peer.matched);
        heir.map(|heir| heir.id)
    }

    /// A snapshot of the log was cut.
    pub fn cut(&mut self, snapshot: Box<Snapshot>) {
        let due = self.snapshots.cut(snapshot);
        self.jobs.extend(due.map(Job::Record));
    }

    /// The store has everything up to here for good.
    pub fn stored(&mut self, at: At, now_ms: u64) {
        let due = self.snapshots.stored(at, now_ms, &mut self.node, &mut self.outputs);
        self.jobs.extend(due.map(Job::Record));
    }

    /// Carries out everything that follows from the events so far, and from what is done at once.
    pub fn settle<H: Hands>(&mut self, now_ms: u64, hands: &mut H) -> Result<(), H::Error> {
        self.node.keep_pace(now_ms);
        while self.step(now_ms, hands)? {}
        Ok(())
    }

    /// Carries out the jobs that are due. Returns true if it must be called again: one thread does
    /// everything, and has just saved something.
    pub fn step<H: Hands>(&mut self, now_ms: u64, hands: &mut H) -> Result<bool, H::Error> {
        let is_idle = self.is_idle();
        self.poll(now_ms);
        let entries = self.jobs.iter().map(Job::entries).max().unwrap_or(0);
        if let Some(choice) = self.alone.choose(self.has_others(), entries, is_idle) {
            hands.arrange(choice)?;
        }
        let mut saved = None;
        let mut jobs = mem::take(&mut self.jobs);
        for job in jobs.drain(..) {
            if let (Job::Save(save), true) = (&job, self.alone.is_chosen()) {
                saved = Some(save.ready);
                if is_on(Mutant::AnsweredBeforeSaved) {
                    self.handle(Input::Persisted { ready: save.ready }, now_ms);
                    self.step(now_ms, hands)?;
                }
            }
            hands.work(job)?;
        }
        self.jobs = jobs;
        if let Some(ready) = saved {
            self.handle(Input::Persisted { ready }, now_ms);
        }
        Ok(saved.is_some())
    }

    /// Whether everything that was given out is saved and applied.
    fn is_idle(&self) -> bool {
        let positions = self.node.positions();
        self.given == self.saved && positions.applied == positions.handed
    }

    /// Whether the cluster has other members, or a snapshot of one is being followed.
    fn has_others(&self) -> bool {
        let members = self.snapshots.members();
        members.voters != [self.id.0]
            || !members.learners.is_empty()
            || self.snapshots.is_restoring()
    }

    /// Takes from raft all that has become due.
    fn poll(&mut self, now_ms: u64) {
        self.node.poll_ready(&mut self.outputs);
        let serves = self.node.serves_reads_alone();
        let changed = mem::replace(&mut self.serves_reads, serves) != serves;
        if changed && !serves {
            // Before any other job, above all before messages leave.
            self.jobs.insert(0, Job::ServesReads(false));
        }
        let mut outputs = mem::take(&mut self.outputs);
        for output in outputs.drain(..) {
            let job = self.take(output, now_ms);
            self.jobs.extend(job);
        }
        self.outputs = outputs;
        if changed && serves {
            self.jobs.push(Job::ServesReads(true));
        }
    }

    fn take(&mut self, output: Output, now_ms: u64) -> Option<Job> {
        Some(match output {
            Output::Persist { ready, hard_state, entries, must_sync } => {
                if must_sync {
                    self.disk.begin(ready, now_ms);
                }
                self.given = ready;
                let bytes = entries.iter().map(|entry| entry.data.len()).sum();
                Job::Save(Save { ready, hard_state, entries, bytes })
            }
            Output::Commit { entries } => Job::Apply(entries),
            Output::Restore { snapshot } => {
                self.snapshots.restored(&snapshot);
                Job::Restore(Box::new(snapshot))
            }
            Output::ConfState { conf_state, index } => {
                self.snapshots.members_changed(conf_state, index);
                return None;
            }
            Output::Send(messages) => {
                let is_store = |message: &Message| message.r#type == MessageType::MsgSnap as i32;
                if messages.iter().any(is_store) {
                    self.snapshots.store_sent(now_ms);
                }
                Job::Send(messages)
            }
            Output::SoftState { leader, role } => {
                self.role = role;
                Job::Leader(leader, role)
            }
            Output::Term(term) => Job::Term(term),
            Output::ReadReady { id, index } => Job::ReadReady(id, index),
            Output::Dropped { ticket } => Job::Dropped(ticket),
            Output::Refused { from, refusal } => Job::Refused(from, refusal),
        })
    }
}

#[cfg(test)]
mod tests;
