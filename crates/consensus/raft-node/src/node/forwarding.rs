//! Passes proposals to the leader, in such a way that a lost one can be sent again
//! (`in_flight.rs`).
//!
//! In etcd, a forwarded proposal has no term, and any later leader may append it. A *fenced* one is
//! appended on arrival by the leader of its term, or never. The protocol uses fields that etcd and
//! raft-rs neither set nor read in these messages, apart from the term:
//!
//! ```text
//! MsgApp, MsgHeartbeat, MsgSnap  reject_hint  1: the leader of this term accepts fenced proposals
//! MsgProp                        term         the term in which it is valid
//!                                index        its number, which rises with each of a sender's
//!                                             messages
//! MsgHeartbeatResp               index        asks the leader to close the numbers up to this one
//! MsgHeartbeat                   log_term     the highest closed number, up to which it appends
//!                                             nothing more
//!                                index        the end of the leader's log
//! ```
//!
//! A fenced proposal can reach etcd only if that has replaced the leader's binary. It then leads no
//! longer in that term and knows no other leader of it, so it drops the message.

use std::collections::BTreeMap;

use mutants::{Mutant, is_on};

use super::Node;
use crate::{
    convert::{self, Entry, EntryType, Message, MessageType, StateRole},
    in_flight::Delivery,
    output::Output,
    proposals::Proposal,
};

const ACCEPTS_FENCED: u64 = 1;

#[derive(Debug, Default)]
pub(super) struct Fences {
    /// The last term whose leader has said that it accepts fenced proposals.
    accepted_in: u64,
    /// The term in which this leader has last closed numbers of each member, and the highest of
    /// them.
    closed: BTreeMap<u64, (u64, u64)>,
}

impl Fences {
    fn closed(&self, member: u64, term: u64) -> u64 {
        self.closed.get(&member).filter(|closed| closed.0 == term).map_or(0, |closed| closed.1)
    }
}

impl Node {
    pub(super) fn propose(&mut self, ticket: u64, entry: Entry, out: &mut Vec<Output>) {
        // The clients of older proposals may have left, which only the next poll can tell.
        if self.proposals.is_full(&entry)
            && self.can_propose()
            && !self.proposals.has_waited(self.now_ms)
        {
            self.flush_batches();
        }
        if self.proposals.is_full(&entry) {
            return out.push(Output::Dropped { ticket });
        }
        self.proposals.push(Proposal { ticket: Some(ticket), since_ms: self.now_ms, entry });
    }

    /// Returns whether Raft would accept a proposal now, either to append it or to forward it to
    /// the leader.
    pub(super) fn can_propose(&self) -> bool {
        let raft = &self.raw.raft;
        match raft.state {
            StateRole::Leader => raft.lead_transferee.is_none() && !self.leaving,
            StateRole::Follower => raft.leader_id != 0,
            StateRole::Candidate | StateRole::PreCandidate => false,
        }
    }

    /// This is `false` for a leader that runs etcd.
    pub fn leader_accepts_fenced(&self) -> bool {
        self.fences.accepted_in == self.raw.raft.term
    }

    /// Passes the queued proposals whose clients still wait to Raft.
    pub(super) fn flush_proposals(&mut self, is_awaited: impl Fn(u64) -> bool) {
        if self.proposals.len() == 0 || !self.can_propose() {
            return;
        }
        if !is_on(Mutant::AbandonedSent) {
            self.proposals.discard_abandoned(is_awaited);
        }
        self.flush_batches();
        let leads = self.leads();
        // The leader turns a conf change into an empty entry while another is unapplied.
        if leads && !is_on(Mutant::StaleChangeAccepted) {
            self.proposals.discard_outdated(self.conf_index);
        }
        while !(leads && self.raw.raft.has_pending_conf()) {
            let Some(change) = self.proposals.take_conf_change() else { break };
            let delivery = self.delivery_of(&change);
            self.send_proposals(vec![change], delivery);
        }
        self.fill_pipelines();
    }

    /// Passes all proposals but membership changes to Raft, in messages of the configured size.
    fn flush_batches(&mut self) {
        loop {
            let batch = self.proposals.take_batch(self.config.max_size_per_msg);
            let Some(first) = batch.first() else { return };
            let delivery = self.delivery_of(first);
            self.send_proposals(batch, delivery);
        }
    }

    fn delivery_of(&self, proposal: &Proposal) -> Delivery {
        let has_fence = self.leads() || self.leader_accepts_fenced();
        // Nobody would send another member's proposal again, so its next recipient must not drop
        // it.
        if has_fence && proposal.ticket.is_some() { Delivery::Fenced } else { Delivery::Unfenced }
    }

    /// Appends proposals or forwards them in one message. [`Node::can_propose`] must hold.
    pub(super) fn send_proposals(&mut self, proposals: Vec<Proposal>, delivery: Delivery) {
        let entries = proposals.iter().map(|proposal| proposal.entry.clone()).collect();
        let mut message = convert::local_message(MessageType::MsgPropose, entries);
        message.from = self.raw.raft.id;
        let term = self.raw.raft.term;
        let leads = self.leads();
        if !leads || self.has_other_members() {
            let number = self.in_flight.send(proposals, delivery, term, &self.config, self.now_ms);
            if !leads && delivery != Delivery::Unfenced {
                let to = self.raw.raft.leader_id;
                return self.raw.raft.msgs.push(Message { to, term, index: number, ..message });
            }
        }
        self.raw.raft.step(message).expect("raft takes proposals when it can");
    }

    /// Removes the entries of a forwarded proposal that Raft must not get now.
    pub(super) fn screen_proposal(&mut self, message: &mut Message) {
        let term = std::mem::take(&mut message.term);
        let is_of_this_term = term == self.raw.raft.term;
        if term == 0 || !is_of_this_term && is_on(Mutant::FenceIgnored) {
            return self.screen_unfenced(message);
        }

        // A fenced proposal is appended now or never, so that its sender can tell when it is lost.
        let is_open =
            message.index > self.fences.closed(message.from, term) || is_on(Mutant::ClosedAccepted);
        let accepts = self.leads() && self.can_propose() && is_of_this_term && is_open;
        for entry in std::mem::take(&mut message.entries) {
            if accepts && (entry.entry_type == EntryType::EntryNormal || self.takes_change(&entry))
            {
                message.entries.push(entry);
            }
        }
    }

    /// Returns whether this leader can append a membership change now. The entry's index is the one
    /// at which it was checked, or 0 if that is unknown.
    fn takes_change(&self, change: &Entry) -> bool {
        let is_current = change.index >= self.conf_index || change.index == 0;
        (is_current || is_on(Mutant::StaleChangeAccepted)) && !self.raw.raft.has_pending_conf()
    }

    /// Queues the entries that Raft would lose, because their sender will not repeat them. Raft
    /// drops a proposal during a leadership transfer, and replaces a membership change with an
    /// empty entry while another one is unapplied.
    fn screen_unfenced(&mut self, message: &mut Message) {
        for entry in std::mem::take(&mut message.entries) {
            let is_change = entry.entry_type != EntryType::EntryNormal;
            if self.can_propose() && !(is_change && self.leads()) {
                message.entries.push(entry);
            } else if !self.proposals.is_full(&entry) {
                self.proposals.push(Proposal { ticket: None, since_ms: self.now_ms, entry });
            }
        }
    }

    /// Adds the fields above to outgoing messages.
    pub(super) fn write_fences(&self, messages: &mut [Message]) {
        let raft = &self.raw.raft;
        for message in messages.iter_mut().filter(|message| message.term == raft.term) {
            if convert::is_from_leader(message) {
                message.reject_hint = ACCEPTS_FENCED;
            }
            match message.msg_type {
                MessageType::MsgHeartbeat => {
                    if let closed @ 1.. = self.fences.closed(message.to, raft.term) {
                        message.log_term = closed;
                        message.index = raft.raft_log.last_index();
                    }
                }
                MessageType::MsgHeartbeatResponse if self.leader_accepts_fenced() => {
                    message.index = self.in_flight.overdue;
                }
                _ => {}
            }
        }
    }

    /// Reads those fields from a received message.
    pub(super) fn read_fences(&mut self, message: &Message) {
        if convert::is_from_leader(message) && message.reject_hint == ACCEPTS_FENCED {
            self.fences.accepted_in = self.fences.accepted_in.max(message.term);
            if message.msg_type == MessageType::MsgHeartbeat {
                self.in_flight.closed(message.term, message.log_term, message.index);
            }
        } else if message.msg_type == MessageType::MsgHeartbeatResponse
            && message.term == self.raw.raft.term
            && message.index > self.fences.closed(message.from, message.term)
            && self.raw.raft.prs().get(message.from).is_some()
        {
            self.fences.closed.retain(|_, (term, _)| *term == message.term);
            self.fences.closed.insert(message.from, (message.term, message.index));
        }
    }

    /// Queues the lost proposals again, and reports those whose outcome cannot be known. Returns
    /// whether it has queued any.
    pub(super) fn resend_lost(
        &mut self,
        is_awaited: impl Fn(u64) -> bool,
        out: &mut Vec<Output>,
    ) -> bool {
        let oldest_ms = self.now_ms.saturating_sub(self.config.waiting_timeout_ms);
        let changed_at = self.conf_changes.back().map_or(0, |index| *index).max(self.conf_index);
        let missing = self.in_flight.review(&self.config, self.now_ms, |proposal| {
            // The proposer of a membership change that another has overtaken must check it again.
            let is_overtaken = proposal.is_conf_change() && proposal.entry.index < changed_at;
            !is_overtaken
                && proposal.since_ms >= oldest_ms
                && proposal.ticket.is_some_and(&is_awaited)
        });
        let report = |ticket| match is_on(Mutant::UnknownInvitesRetry) {
            true => Output::Expired { ticket },
            false => Output::Unknown { ticket },
        };
        out.extend(missing.unknown.into_iter().map(report));
        let has_lost = !missing.lost.is_empty();
        self.proposals.put_back(missing.lost);
        has_lost
    }
}
