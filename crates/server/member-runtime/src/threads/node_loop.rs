//! The node thread: feeds the consensus machine with ticks, proposals and acknowledgements, and has
//! its jobs done: by a thread for the log and one for the state machine, or by itself on a member
//! without others (`member_core::consensus` decides it). With other members it waits for no disk.

use std::{
    convert::Infallible,
    sync::mpsc,
    time::{Duration, Instant},
};

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{Entry, Snapshot},
};
use config::GoDuration;
use member_core::{
    consensus::{self, Consensus, Job, Ticked},
    log::LogJob,
};
use raft_node::{Input, Refusal};

use super::{
    NodeEvent,
    apply_loop::{ApplyEvent, ApplyLoop, size_of_entries},
    events::Inspection,
    loan::Loan,
    wal_loop::{Logger, WalJob},
};
use crate::{fatal::fatal, handle::Handle, inbox::Gather, peers};

/// The node thread's state.
pub(crate) struct NodeLoop {
    pub(crate) consensus: Consensus,
    pub(crate) hands: Hands,
    /// Length of one raft tick (`--heartbeat-interval`).
    pub tick: Duration,
    /// When raft ticked last.
    pub(crate) ticked_at: Option<Instant>,
}

impl NodeLoop {
    /// How many proposals make a batch worth its sync: with many clients waiting, a third of them. By
    /// Little's law the wait for them costs a third of the latency that clients see anyway, and saves
    /// most syncs and wake-ups.
    fn gather(handle: &Handle) -> Gather {
        let pending =
            usize::try_from(handle.observers().metrics().proposals_pending.get()).unwrap_or(0);
        if pending >= handle.limits().batch_pending_min {
            return Gather::For(pending / 3, handle.limits().batch_linger);
        }
        Gather::Nothing
    }

    /// Runs until [`NodeEvent::Stop`].
    pub(crate) fn run(mut self, handle: &Handle) {
        let mut batch = Vec::new();
        let mut next_tick = Instant::now() + self.tick;
        loop {
            let deadline = self.paced_at().map_or(next_tick, |at| at.min(next_tick));
            handle.proposer().node().drain_many(Some(deadline), Self::gather(handle), &mut batch);
            let now = Instant::now();
            let now_ms = handle.clock().now_ms();
            if now >= next_tick {
                self.tick(handle, now, now_ms);
                // A late thread does not make up for ticks: that would shorten timeouts.
                next_tick = now + self.tick;
            }
            let mut stop = false;
            for event in batch.drain(..) {
                match event {
                    NodeEvent::Stop => stop = true,
                    event => self.on_event(handle, event, now_ms),
                }
            }
            let Ok(()) =
                self.consensus.settle(now_ms, &mut Busy { hands: &mut self.hands, handle });
            if stop {
                handle.progress().set_serves_reads(false);
                return self.hands.stop();
            }
        }
    }

    /// When followers far behind may be sent more.
    fn paced_at(&self) -> Option<Instant> {
        self.consensus.node().due_in_ms().map(|ms| Instant::now() + Duration::from_millis(ms))
    }

    fn tick(&mut self, handle: &Handle, now: Instant, now_ms: u64) {
        // Before the tick: raft may depose a leader that is late.
        self.watch_heartbeats(handle, now);
        match self.consensus.tick(now_ms) {
            Ticked::Passed => {}
            Ticked::HandingOver => {
                tracing::warn!("the WAL disk is stalled; transferring leadership");
            }
            Ticked::SteppedDown => {
                tracing::warn!("the WAL disk is stalled; stepping down as leader");
                return;
            }
            Ticked::Kept => return,
        }
        handle.events().ticked(now_ms);
    }

    /// A leader whose heartbeats are late may be deposed: that is worth a warning.
    fn watch_heartbeats(&mut self, handle: &Handle, now: Instant) {
        let last = self.ticked_at.replace(now).filter(|_| self.consensus.leads());
        let late = last.and_then(|last| (now - last).checked_sub(2 * self.tick));
        if let Some(exceeded) = late {
            let peers = self.consensus.node().peers();
            for peer in peers.into_iter().filter(|peer| peer.id != handle.member()) {
                handle.observers().metrics().heartbeats_late.inc();
                tracing::warn!(
                    to = %peer.id,
                    "heartbeat-interval" = %GoDuration::from(self.tick),
                    "expected-duration" = %GoDuration::from(2 * self.tick),
                    "exceeded-duration" = %GoDuration::from(exceeded),
                    "leader failed to send out heartbeat on time; took too long, leader is \
                     overloaded likely from slow disk"
                );
            }
        }
    }

    fn on_event(&mut self, handle: &Handle, event: NodeEvent, now_ms: u64) {
        let input = match event {
            NodeEvent::Propose { id, data, as_leader_of } => {
                handle.progress().remove_unsynced(data.len());
                match as_leader_of {
                    None => Input::Propose { ticket: id, data },
                    Some(term) => Input::ProposeAsLeader { ticket: id, data, term },
                }
            }
            NodeEvent::ProposeConfChange { change } => {
                Input::ProposeConfChange { ticket: change.id, change }
            }
            NodeEvent::ChangeAsLeader { change, term, members_at } => {
                Input::ChangeAsLeader { change, term, members_at }
            }
            NodeEvent::TransferLeader { target } => Input::TransferLeader(target),
            NodeEvent::Inspect(sender) => {
                let node = self.consensus.node();
                let _gone = sender.send(Inspection { status: node.status(), peers: node.peers() });
                return;
            }
            NodeEvent::Messages { messages, bytes } => {
                handle.progress().remove_peer_bytes(bytes);
                for message in messages {
                    self.consensus.handle(Input::Message(message), now_ms);
                }
                return;
            }
            NodeEvent::Unreachable(member) => Input::Unreachable(member),
            NodeEvent::SnapshotStatus { to, delivered } => Input::SnapshotStatus { to, delivered },
            NodeEvent::AdvanceTicks(count) => return self.consensus.advance_ticks(count),
            NodeEvent::Cut(snapshot) => return self.consensus.cut(snapshot),
            NodeEvent::ReadIndex { id } => Input::ReadIndex { id },
            NodeEvent::Prepared(segment) => {
                return Busy { hands: &mut self.hands, handle }.log(LogJob::Prepared(segment));
            }
            NodeEvent::Persisted { ready } => Input::Persisted { ready },
            NodeEvent::Applied { index } => Input::Applied { index },
            NodeEvent::ConfChange { change } => Input::ApplyConfChange { change },
            NodeEvent::Flushed { index, term } => {
                return self.consensus.stored((index, term), now_ms);
            }
            NodeEvent::Stop => unreachable!("handled by the loop"),
        };
        self.consensus.handle(input, now_ms);
    }
}

/// The log and the state machine.
pub struct Hands {
    pub(crate) log: Loan<Logger, WalJob>,
    pub(crate) apply: Loan<ApplyLoop, ApplyEvent>,
}

impl Hands {
    /// The end: each does first what it was given.
    fn stop(self) {
        self.log.end().close();
        self.apply.end();
    }
}

/// Log and state machine, with everything else that a job may need.
struct Busy<'a> {
    hands: &'a mut Hands,
    handle: &'a Handle,
}

impl consensus::Hands for Busy<'_> {
    /// A disk that fails ends the process.
    type Error = Infallible;

    fn arrange(&mut self, on_one_thread: bool) -> Result<(), Infallible> {
        if on_one_thread {
            self.hands.log.take_back();
            self.hands.apply.take_back();
        } else {
            self.hands.log.lend();
            self.hands.apply.lend();
        }
        Ok(())
    }

    fn work(&mut self, job: Job) -> Result<(), Infallible> {
        let handle = self.handle;
        match job {
            Job::Save(save) => {
                handle.progress().add_unsynced(save.bytes);
                if let Some(last) = save.entries.last() {
                    handle.progress().set_log_end(RaftIndex(last.index));
                }
                self.log(LogJob::Save(save));
            }
            Job::Record(snapshot) => {
                if let Some(metadata) = &snapshot.metadata {
                    let (index, term) = (metadata.index, metadata.term);
                    tracing::info!(index, term, "recorded a Raft snapshot");
                }
                self.log(LogJob::Snapshot(snapshot));
            }
            Job::Apply(entries) => self.apply(entries),
            Job::Restore(snapshot) => self.restore(snapshot),
            Job::Send(messages) => peers::send(handle, messages),
            Job::Term(term) => handle.progress().set_term(term),
            Job::Leader(leader, _) => leader_changed(handle, leader),
            Job::ServesReads(serves) => handle.progress().set_serves_reads(serves),
            Job::ReadReady(id, index) => handle.reader().answer(id, index),
            Job::Dropped(ticket) => {
                let failure = api::error::Error::TooManyRequests.into();
                handle.proposer().waiters().answer([(ticket, Err(failure))]);
            }
            Job::Refused(_, Refusal::LogLost) => fatal(
                "the data directory of this member was lost or replaced",
                &"this member acknowledged entries that are no longer in its Raft log; \
                     remove the member (etcdctl member remove), add it again (etcdctl member \
                     add), and start it with an empty data directory",
            ),
            Job::Refused(from, refusal) => {
                tracing::warn!("remote-peer-id" = %from, error = %refusal, "rejected a Raft message");
            }
        }
        Ok(())
    }
}

impl Busy<'_> {
    /// Has the log changed: at once, if this thread has it.
    fn log(&mut self, job: WalJob) {
        match self.hands.log.own() {
            Some(log) => log.run(self.handle, std::iter::once(job), |_| ()),
            None => self.hands.log.give(job),
        }
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        if let Some(last) = entries.last() {
            self.handle.progress().set_committed(RaftIndex(last.index), Term(last.term));
        }
        match self.hands.apply.own() {
            None => {
                self.handle.progress().add_unapplied(size_of_entries(&entries));
                self.hands.apply.give(ApplyEvent::Committed(entries));
            }
            Some(apply) => apply.apply_batch(self.handle, &entries),
        }
    }

    /// Raft takes a snapshot of the leader: first the log follows, then the store.
    fn restore(&mut self, snapshot: Box<Snapshot>) {
        let metadata = snapshot.metadata.as_ref();
        let (index, term) = metadata.map_or((0, 0), |metadata| (metadata.index, metadata.term));
        self.handle.progress().set_committed(RaftIndex(index), Term(term));
        self.handle.progress().set_log_end(RaftIndex(index));
        let (saved, is_saved) = mpsc::channel();
        self.log(LogJob::Restore(snapshot.clone(), saved));
        self.hands.apply.give(ApplyEvent::Restore { snapshot, saved: is_saved });
    }
}

fn leader_changed(handle: &Handle, leader: MemberId) {
    let before = handle.progress().leader();
    let leads = leader == handle.member();
    handle.progress().set_leader(leader, leads.then(|| handle.clock().now_ms()));
    if leader == before {
        return;
    }
    if leader.0 != 0 {
        handle.observers().metrics().leader_changes.inc();
    }
    say_who_leads(handle, before, leader);
    if !leads {
        handle.shared().lessor().lock().demote();
    }
}

/// Says in raft's own words whom this member follows.
fn say_who_leads(handle: &Handle, before: MemberId, leader: MemberId) {
    let (member, term) = (handle.member(), handle.progress().term().0);
    if leader == member {
        tracing::info!(target: "logger:raft", "{member} became leader at term {term}");
    }
    let what = match (before.0, leader.0) {
        (_, 0) => format!("lost leader {before}"),
        (0, _) => format!("elected leader {leader}"),
        _ => format!("changed leader from {before} to {leader}"),
    };
    tracing::info!(target: "logger:raft", "raft.node: {member} {what} at term {term}");
}
