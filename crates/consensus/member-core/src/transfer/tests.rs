//! Tests of when a snapshot is urgent. Member 1 leads, and member 2 is the recipient.

use raft_node::progress::Positions;

use super::*;
use crate::fixtures::{leader, peer};

/// Samples a cluster that appends an entry with every heartbeat, and returns the heartbeats at
/// which the transfer is urgent. `fault` changes each sample.
fn urgent(voters: u64, fault: impl Fn(u64, &mut Status, &mut Vec<PeerProgress>)) -> Vec<u64> {
    let mut need = Need::new(MemberId(2), 100);
    let is_urgent = |&beat: &u64| {
        let mut status = leader(1, Positions { last: RaftIndex(beat + 1), ..Positions::default() });
        let mut peers = Vec::from_iter((1..=voters).map(|id| peer(id, false, RaftIndex(beat))));
        peers[1..].iter_mut().for_each(|peer| peer.heartbeats = beat);
        peers[1].state = ReplicationState::Snapshot;
        fault(beat, &mut status, &mut peers);
        need.is_urgent(&status, &peers, 100 * beat)
    };
    (0..6).filter(is_urgent).collect()
}

#[test]
fn a_transfer_is_paced_while_the_other_voters_are_a_quorum() {
    assert!(urgent(3, |_, _, _| ()).is_empty());
    assert!(urgent(5, |_, _, peers| peers[2].state = ReplicationState::Probe).is_empty());
    assert_eq!(urgent(2, |_, _, _| ()).len(), 6);
}

#[test]
fn a_transfer_is_urgent_for_as_long_as_a_needed_voter_is_unreachable() {
    let beats = urgent(3, |beat, _, peers| {
        if (1..3).contains(&beat) {
            peers[2].state = ReplicationState::Probe;
        }
    });
    assert_eq!(beats, [1, 2]);
}

#[test]
fn a_voter_that_is_silent_or_stops_syncing_counts_for_two_heartbeats() {
    assert_eq!(urgent(3, |beat, _, peers| peers[2].heartbeats = beat.min(2)), [4, 5]);
    for slow in [0, 2] {
        assert_eq!(urgent(3, |beat, _, peers| peers[slow].matched.0 = beat.min(2)), [4, 5]);
    }
}

#[test]
fn a_learner_neither_makes_a_quorum_nor_is_needed_for_one() {
    assert_eq!(urgent(3, |_, _, peers| peers[2].learner = true).len(), 6);
    assert!(
        urgent(3, |_, _, peers| {
            peers[1].learner = true;
            peers[2].heartbeats = 0;
        })
        .is_empty()
    );
}

#[test]
fn a_transfer_is_urgent_for_a_transferee_and_without_a_leader() {
    assert_eq!(urgent(3, |beat, status, _| status.transferee = Some(MemberId(beat))), [2]);
    assert_eq!(
        urgent(3, |beat, status, peers| {
            status.leader.0 = beat;
            *peers = vec![];
        }),
        [0]
    );
}
