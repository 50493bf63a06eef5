//! Proposals that depend on the leader's own state. They are appended immediately or dropped,
//! because the leader or the membership could change while they were queued.

use api::{
    ids::{RaftIndex, Term},
    raftpb::ConfChange,
};

use super::Node;
use crate::{
    convert::{self, Entry},
    in_flight::Delivery,
    output::Output,
    proposals::Proposal,
};

impl Node {
    /// Appends an entry if this member leads in `term`.
    pub(super) fn propose_as_leader(
        &mut self,
        ticket: u64,
        entry: Entry,
        term: Term,
        out: &mut Vec<Output>,
    ) {
        if !self.leads() || self.raw.raft.term != term.0 || !self.can_propose() {
            return out.push(Output::Dropped { ticket });
        }
        let proposal = Proposal { ticket: Some(ticket), since_ms: self.now_ms, entry };
        self.send_proposals(vec![proposal], Delivery::Once);
        self.fill_pipelines();
    }

    /// Appends a membership change if this member leads in `term`, and no other change is pending
    /// or was applied after `members_at`.
    pub(super) fn change_as_leader(
        &mut self,
        change: &ConfChange,
        term: Term,
        members_at: RaftIndex,
        out: &mut Vec<Output>,
    ) {
        let raft = &self.raw.raft;
        let settled = !raft.has_pending_conf() && raft.commit_to_current_term();
        if !settled || self.conf_index != members_at.0 {
            return out.push(Output::Dropped { ticket: change.id });
        }
        let entry = convert::conf_change_proposal(change, members_at.0);
        self.propose_as_leader(change.id, entry, term, out);
    }
}
