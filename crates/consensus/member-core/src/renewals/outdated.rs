//! Finds the expiries and checkpoints that no longer hold when the leader is about to append them.
//!
//! Both state that a lease has at most some time left, but they name it only by its ID. While one
//! waits to be proposed, a client can revoke the lease and grant another with that ID. etcd applies
//! these entries unconditionally, so only the leader can protect the new lease, by not appending
//! them.

use std::collections::BTreeMap;

use api::{
    etcdserverpb::{LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest},
    ids::LeaseId,
};
use apply::Shared;
use bytes::Bytes;
use prost::Message;
use raft_node::Node;

/// The fields of an `InternalRaftRequest` that concern leases. Decoding skips all others.
#[derive(Message)]
struct LeaseRequest {
    #[prost(message, optional, tag = "8")]
    grant: Option<LeaseGrantRequest>,
    #[prost(message, optional, tag = "9")]
    revoke: Option<LeaseRevokeRequest>,
    #[prost(message, optional, tag = "11")]
    checkpoint: Option<LeaseCheckpointRequest>,
}

/// Returns whether `proposal` could shorten the life of a lease if `node` appended it now. The
/// caller must pass the proposal to `node` before any other input.
pub fn is_outdated(proposal: &Bytes, node: &Node, shared: &Shared, now_ms: u64) -> bool {
    shortens(proposal, node.unapplied(), shared, now_ms)
}

/// The state machine may have applied some of the `unapplied` entries already.
fn shortens(proposal: &Bytes, unapplied: Vec<Bytes>, shared: &Shared, now_ms: u64) -> bool {
    let Ok(proposal) = LeaseRequest::decode(proposal.clone()) else { return false };
    let checkpoints = proposal.checkpoint.into_iter().flat_map(|request| request.checkpoints);
    let expiry = proposal.revoke.map(|revoke| (revoke.id, 0));
    let limits = checkpoints.map(|it| (it.id, it.remaining_ttl)).chain(expiry);

    // For each lease: whether it may be gone, so that a grant of its ID can succeed.
    let mut may_be_gone = BTreeMap::new();
    let lessor = shared.lessor.lock();
    for (id, seconds) in limits {
        if lessor.outlasts(LeaseId(id), seconds, now_ms) {
            return true;
        }
        may_be_gone.insert(id, !lessor.contains(LeaseId(id)));
    }
    drop(lessor);
    unapplied.into_iter().filter_map(|data| LeaseRequest::decode(data).ok()).any(|request| {
        if let Some(is_gone) = request.revoke.and_then(|it| may_be_gone.get_mut(&it.id)) {
            *is_gone = true;
        }
        request.grant.is_some_and(|grant| may_be_gone.get(&grant.id) == Some(&true))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::{
        etcdserverpb::{InternalRaftRequest, LeaseCheckpoint},
        ids::{ClusterId, MemberId, Term},
    };
    use apply::{Config, StateMachine};
    use backend::mem::MemBackend;

    use super::*;

    fn encode(edit: impl FnOnce(&mut InternalRaftRequest)) -> Bytes {
        let mut request = InternalRaftRequest::default();
        edit(&mut request);
        request.encode_to_vec().into()
    }

    #[test]
    fn only_a_new_lease_with_the_same_id_makes_a_proposal_outdated() {
        let grant = |id| encode(|it| it.lease_grant = Some(LeaseGrantRequest { id, ttl: 60 }));
        let revoke = |id| encode(|it| it.lease_revoke = Some(LeaseRevokeRequest { id }));
        let checkpoints = vec![LeaseCheckpoint { id: 1, remaining_ttl: 10 }];
        let checkpoint =
            encode(|it| it.lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints }));
        for (proposal, now_ms) in [(revoke(1), 60_000), (checkpoint, 50_000)] {
            let config = Config::new(MemberId(1), ClusterId(1));
            let shared =
                StateMachine::open(Arc::new(MemBackend::new()), config).unwrap().0.shared();
            let after = |unapplied| shortens(&proposal, unapplied, &shared, now_ms);
            let lessor = || shared.lessor.lock();
            lessor().promote(Term(1), 0, 0);
            lessor().grant(LeaseId(1), 60, 0, &mut Vec::new()).unwrap();
            assert!(!after(vec![]));
            assert!(!after(vec![grant(1), revoke(1), revoke(2), grant(2)]));
            assert!(after(vec![revoke(1), grant(1)]));
            lessor().revoke(LeaseId(1), &mut Vec::new()).unwrap();
            assert!(!after(vec![]));
            assert!(after(vec![grant(1)]));
            lessor().grant(LeaseId(1), 60, now_ms, &mut Vec::new()).unwrap();
            assert!(after(vec![]));
        }
    }
}
