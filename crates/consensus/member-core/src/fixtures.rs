//! Reports of a Raft node, for the tests of the decisions that are based on them.

use api::ids::{MemberId, RaftIndex, Term};
use raft_node::{PeerProgress, ReplicationState, Role, Status, progress::Positions};

/// Returns the status of member 1 as the leader.
pub(crate) fn leader(term: u64, positions: Positions) -> Status {
    Status {
        id: MemberId(1),
        term: Term(term),
        vote: MemberId(1),
        role: Role::Leader,
        leader: MemberId(1),
        transferee: None,
        positions,
        first: RaftIndex(1),
        members_at: RaftIndex(1),
        last_term: Term(term),
        waiting_proposals: 0,
    }
}

pub(crate) fn peer(id: u64, learner: bool, matched: RaftIndex) -> PeerProgress {
    PeerProgress {
        id: MemberId(id),
        learner,
        matched,
        next: RaftIndex(matched.0 + 1),
        state: ReplicationState::Replicate,
        recent_active: true,
        heartbeats: 0,
    }
}
