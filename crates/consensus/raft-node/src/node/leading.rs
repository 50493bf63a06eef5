//! Proposals that rest on a leader's own judgement. They are made at once or not at all: one that
//! waited could end up with another leader, or meet other members.

use api::{
    ids::{RaftIndex, Term},
    raftpb::ConfChange,
};

use super::Node;
use crate::{
    convert::{self, Entry},
    output::Output,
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
        self.step_proposal(vec![entry]);
        self.fill_pipelines();
    }

    /// Appends a change of members if, beyond that, no other has been made or begun since.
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
