//! Gives the `repair` crate what a simulated leader knows about its cluster.

use ::repair::rules::leader::{Contact, Health, View};
use api::ids::MemberId;
use membership::Membership;
use raft_node::{Node, PeerProgress};

/// Returns the view of a leader to which each member has responded with `health`.
pub(super) fn leader_view(
    node: &Node,
    members: &Membership,
    health: impl Fn(MemberId) -> Option<Health>,
) -> View {
    let status = node.status();
    let contact = |peer: PeerProgress| Contact {
        id: peer.id,
        matched: peer.matched,
        silent_ms: 0,
        health: health(peer.id),
    };
    View {
        leader: status.id,
        members: members.clone(),
        commit: status.positions.committed,
        contacts: node.peers().into_iter().map(contact).collect(),
        ..View::default()
    }
}
