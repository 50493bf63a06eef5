//! Omits messages that raft-rs would send but that no member needs. To the other members, including
//! those that run etcd, this looks like message loss, which Raft tolerates.

use super::Node;
use crate::convert::{Message, MessageType};

/// The members that have responded since the leader last sent a heartbeat to all of them.
#[derive(Debug, Default)]
pub(super) struct Responders {
    /// Their IDs, in the order of their first responses.
    fastest: Vec<u64>,
    /// Whether the heartbeats for the last read went to only some of the members.
    asked_few: bool,
}

impl Responders {
    pub(super) fn add(&mut self, id: u64) {
        if !self.fastest.contains(&id) {
            self.fastest.push(id);
        }
    }

    pub(super) fn clear(&mut self) {
        self.fastest.clear();
        self.asked_few = false;
    }
}

impl Node {
    /// Reduces the heartbeats that follow the first `queued` outgoing messages to a quorum. They
    /// confirm a read, which `is_local` or forwarded.
    ///
    /// A local read is confirmed by the fastest followers, and its caller sends
    /// [`Input::HurryReads`](crate::Input::HurryReads) if they are late. A forwarded read has no
    /// such fallback, so all members are asked. They also are if another read is pending. The same
    /// applies if too few have the whole log or proposals are queued, because a follower does not
    /// respond during a sync.
    pub(super) fn ask_quorum_only(&mut self, queued: usize, is_local: bool) {
        let raft = &mut self.raw.raft;
        if raft.pending_read_count() > 1 {
            // All members are being asked, and an earlier choice may be the reason for the wait.
            return self.responders.clear();
        }
        let appends = self.proposals.len() > 0;
        if !is_local || appends || raft.pending_read_count() == 0 || raft.msgs.len() <= queued + 1 {
            return;
        }
        let prs = raft.prs();
        let last = raft.raft_log.last_index();
        let is_voter = |id: u64| prs.conf().voters().contains(id);
        let needed = prs.iter().filter(|(id, _)| is_voter(**id)).count() / 2;
        let is_idle = |id: &u64| is_voter(*id) && prs.get(*id).is_some_and(|p| p.matched == last);
        let chosen: Vec<u64> =
            self.responders.fastest.iter().copied().filter(is_idle).take(needed).collect();
        self.responders.asked_few = chosen.len() == needed;
        if self.responders.asked_few {
            let heartbeats = raft.msgs.split_off(queued);
            raft.msgs.extend(heartbeats.into_iter().filter(|message| chosen.contains(&message.to)));
        }
    }

    /// Asks all members to confirm the pending read, if only some have been asked.
    pub(super) fn ask_all(&mut self) {
        if self.responders.asked_few && self.raw.raft.pending_read_count() > 0 {
            self.responders.clear();
            self.raw.ping();
        }
    }

    /// Returns whether a message is an append without entries that newly commits everything up to
    /// the entry that it names, and that entry came from the same leader.
    ///
    /// This member has acknowledged that entry before, and a quorum has it, so a second
    /// acknowledgement would only wake the leader. If the first one was lost, the leader repeats
    /// the append after its next heartbeat. That one commits nothing new, so it gets a response.
    pub(super) fn only_announces_commit(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        message.msg_type == MessageType::MsgAppend
            && message.entries.is_empty()
            && (message.term, message.log_term) == (raft.term, raft.term)
            && raft.raft_log.committed < message.index
            && message.index <= message.commit
    }

    /// Drops the acknowledgement that follows the first `queued` outgoing messages. A rejection is
    /// kept.
    pub(super) fn drop_acknowledgement(&mut self, queued: usize) {
        let messages = &mut self.raw.raft.msgs;
        if let [response] = &messages[queued..]
            && response.msg_type == MessageType::MsgAppendResponse
            && !response.reject
        {
            messages.pop();
        }
    }
}
