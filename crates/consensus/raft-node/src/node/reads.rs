//! Passes requests for a read index to Raft, or responds to them.
//!
//! A read index is valid if a quorum was in no later term after the read began. If the leader and
//! the sender of a request form a quorum, the leader responds at once with its term and commit
//! index. It is in that term after the read began, and Raft makes the sender ignore the response if
//! its own term is higher by then. The request proves nothing about other reads, which may have
//! begun after it was sent.
//!
//! Otherwise the leader's heartbeats carry the context of a request, and a quorum of responses with
//! that context confirms it and all earlier requests. etcd before 3.5.28 and 3.6.9 repeats a
//! request under the same context, so a delayed response to the first could confirm reads that
//! began after it was sent. The leader therefore appends a number of its own to each context, and
//! removes it from its response.

use mutants::{Mutant, is_on};

use super::Node;
use crate::convert::{Message, MessageType, ProgressState};

const NUMBER_BYTES: usize = size_of::<u64>();

impl Node {
    pub(super) fn read(&mut self, read: Message) {
        let mutant = if self.leaving {
            Mutant::RemovedLeaderConfirms
        } else {
            Mutant::PairBeforeFirstCommit
        };
        let skips_wait = is_on(mutant) && self.is_quorum_with(read.from);
        if self.defers_reads() && !skips_wait {
            // If the queue is full, the caller retries.
            if self.deferred_reads.len() < self.config.max_deferred_reads {
                self.deferred_reads.push(read);
            }
        } else {
            let queued = self.raw.raft.msgs.len();
            let is_local = read.from == 0;
            self.pass_read(read);
            self.ask_quorum_only(queued, is_local);
        }
    }

    /// Passes Raft the reads that waited for the leader's first commit. A member that has lost
    /// leadership forwards its own reads and drops those of other members.
    pub(super) fn flush_reads(&mut self) {
        if self.deferred_reads.is_empty() || self.defers_reads() {
            return;
        }
        for read in std::mem::take(&mut self.deferred_reads) {
            if self.leads() || read.from == 0 {
                self.pass_read(read);
            }
        }
    }

    fn defers_reads(&self) -> bool {
        self.leads() && (self.leaving || !self.raw.raft.commit_to_current_term())
    }

    fn pass_read(&mut self, mut read: Message) {
        if self.leads() {
            self.numbered_reads += u64::from(!is_on(Mutant::ReadContextReused));
            let context = &mut read.entries[0].data;
            *context = [&context[..], &self.numbered_reads.to_be_bytes()].concat().into();
        }
        // Before its first commit, a leader is usually still probing its followers.
        let is_early = is_on(Mutant::PairBeforeFirstCommit) && self.defers_reads();
        if self.is_quorum_with(read.from) && (self.replicates_to(read.from) || is_early) {
            return self.respond_to_read(read);
        }
        // Without a leader the request is lost. That is not an error, because the caller retries.
        let _ = self.raw.raft.step(read);
    }

    /// Returns whether this member leads, and forms a quorum with another member. Only the leader's
    /// membership may decide that, because a follower's can be several changes behind.
    fn is_quorum_with(&self, other: u64) -> bool {
        if other == 0 || !self.leads() {
            return false;
        }
        let progress = self.raw.raft.prs();
        let is_voter = |id: u64| progress.conf().voters().contains(id);
        let voters = || progress.iter().filter(|(id, _)| is_voter(**id)).count();
        progress.has_quorum(&[self.config.id.0, other].into_iter().collect())
            || is_on(Mutant::LearnerConfirms) && voters() <= 3
            || is_on(Mutant::PairOfFourConfirms) && is_voter(other) && voters() == 4
            || is_on(Mutant::RemovedLeaderConfirms)
                && self.leaving
                && is_voter(other)
                && voters() <= 3
    }

    /// Returns whether entries flow to a follower. Otherwise its read is confirmed with heartbeats,
    /// because its response makes Raft send the entries that the read has to wait for.
    fn replicates_to(&self, follower: u64) -> bool {
        let progress = self.raw.raft.prs().get(follower);
        progress.is_some_and(|it| it.state == ProgressState::Replicate && !it.is_paused())
    }

    fn respond_to_read(&mut self, read: Message) {
        let raft = &mut self.raw.raft;
        if is_on(Mutant::PairConfirmsQueue) {
            let acknowledgement = Message {
                msg_type: MessageType::MsgHeartbeatResponse,
                from: read.from,
                term: raft.term,
                context: read.entries[0].data.clone(),
                ..Message::default()
            };
            let _ = raft.step(read);
            let _ = raft.step(acknowledgement);
            return;
        }
        raft.msgs.push(Message {
            msg_type: MessageType::MsgReadIndexResp,
            from: raft.id,
            to: read.from,
            term: raft.term,
            index: raft.raft_log.committed,
            entries: read.entries,
            ..Message::default()
        });
    }

    /// The first half of [`Mutant::FormerLeaderAnswers`], which is harmless without the second.
    pub(super) fn ask_former_leaders(&mut self, read: &Message) {
        if !is_on(Mutant::FormerLeaderAnswers) || self.leads() {
            return;
        }
        let raft = &mut self.raw.raft;
        let mut others: Vec<u64> = raft.prs().iter().map(|(id, _)| *id).collect();
        others.retain(|id| *id != raft.id && *id != raft.leader_id);
        others.sort_unstable();
        let from = raft.id;
        raft.msgs.extend(others.into_iter().map(|to| Message { from, to, ..read.clone() }));
    }
}

/// Gives the leader's responses the contexts of their requests.
pub(super) fn remove_numbers(messages: &mut [Message]) {
    for response in messages.iter_mut().filter(|it| it.msg_type == MessageType::MsgReadIndexResp) {
        let context = &mut response.entries[0].data;
        context.truncate(context.len() - NUMBER_BYTES);
    }
}

/// Returns the ID of this member's request that has this context, with or without a number.
pub(super) fn id_in(context: &[u8]) -> Option<u64> {
    context.first_chunk().copied().map(u64::from_be_bytes)
}
