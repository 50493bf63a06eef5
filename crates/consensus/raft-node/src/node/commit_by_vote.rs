//! Spreads the commit index through responses to vote requests.
//!
//! A membership change takes effect when a member learns that it is committed. If the leader fails
//! first, the member with the longest log may still need the votes of the old membership. The
//! members that know of the change cannot win against it or, if they were removed, cannot campaign.
//! No election would ever succeed.
//!
//! A response therefore carries the voter's commit index, and that entry's term in `log_term`. etcd
//! neither sets nor reads these fields there. raft-rs has a similar mechanism, but it needs a field
//! that etcd's protocol lacks, and ignores granted votes and voters whose term is behind.

use api::raftpb;

use super::Node;
use crate::convert::{EntryType, GetEntriesContext, Message, MessageType, StateRole};

impl Node {
    /// Adds the commit index to the vote responses among `messages`.
    pub(super) fn announce_commit(&self, messages: &mut [raftpb::Message]) {
        use raftpb::MessageType::{MsgPreVoteResp, MsgVoteResp};
        for message in messages {
            if matches!(message.r#type(), MsgVoteResp | MsgPreVoteResp) {
                let log = &self.raw.raft.raft_log;
                message.commit = log.committed;
                message.log_term = log.term(log.committed).unwrap_or(0);
            }
        }
    }

    /// Takes the commit index from a vote response if this member has the same entry, and so all
    /// earlier ones too. A candidate that learns of a membership change gives up, because its
    /// quorum is outdated.
    pub(super) fn learn_commit(&mut self, message: &mut Message) {
        use MessageType::{MsgRequestPreVoteResponse, MsgRequestVoteResponse};
        if !matches!(message.msg_type, MsgRequestVoteResponse | MsgRequestPreVoteResponse) {
            return;
        }
        let commit = message.commit;
        let term = std::mem::take(&mut message.log_term);
        if term == 0 || self.leads() || self.restoring.is_some() {
            return;
        }
        let raft = &mut self.raw.raft;
        let known = raft.raft_log.committed;
        if !raft.raft_log.maybe_commit(commit, term) || raft.state == StateRole::Follower {
            return;
        }
        let context = GetEntriesContext::empty(false);
        let entries = raft.raft_log.slice(known + 1, commit + 1, None, context);
        let entries = entries.expect("entries that were not committed are in memory");
        if entries.iter().any(|entry| entry.entry_type != EntryType::EntryNormal) {
            raft.become_follower(raft.term, 0);
        }
    }
}
