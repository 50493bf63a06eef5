//! Omits messages that raft-rs would send but that no member needs. To the other members, including those
//! that run etcd, this looks like message loss, which Raft tolerates.

use super::Node;
use crate::convert::{Message, MessageType};

impl Node {
    /// Returns whether a message is an append without entries that newly commits everything up to the
    /// entry that it names, and that entry came from the same leader.
    ///
    /// This member has acknowledged that entry before, and a quorum has it, so a second acknowledgement
    /// would only wake the leader. If the first one was lost, the leader repeats the append after its next
    /// heartbeat. That one commits nothing new, so it gets a response.
    pub(super) fn only_announces_commit(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        message.msg_type == MessageType::MsgAppend
            && message.entries.is_empty()
            && (message.term, message.log_term) == (raft.term, raft.term)
            && raft.raft_log.committed < message.index
            && message.index <= message.commit
    }

    /// Drops the acknowledgement that follows the first `queued` outgoing messages. A rejection is kept.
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
