//! Tests of membership changes: learners, promotion, removal and rejected changes.

use api::raftpb::{ConfChange, ConfChangeType, ConfState, MessageType};

use super::{change_from_etcd as change, network::Network};
use crate::{Input, ReplicationState, Role};

fn checked_change(network: &Network, at: u64, kind: ConfChangeType, node_id: u64) -> Input {
    let change = ConfChange { r#type: kind as i32, node_id, ..ConfChange::default() };
    let checked_at = network.members[&at].node.positions().applied;
    Input::ProposeConfChange { change, checked_at }
}

fn conf_state(network: &Network, id: u64) -> (Vec<u64>, Vec<u64>) {
    let ConfState { voters, learners, .. } = network.members[&id].machine.conf_state.clone();
    (voters, learners)
}

#[test]
fn a_learner_is_added_promoted_and_removed() {
    let (mut network, _) = Network::led(&[1], 1);
    network.propose(1, "a");
    network.join(2);
    network.act(1, change(ConfChangeType::ConfChangeAddLearnerNode, 2));
    network.ticks(3);
    assert_eq!(conf_state(&network, 1), (vec![1], vec![2]));
    assert_eq!(conf_state(&network, 2), (vec![1], vec![2]));
    network.assert_payloads(&["a"]);
    let peers = network.members[&1].node.peers();
    assert_eq!(
        peers.iter().map(|p| (p.id.0, p.learner)).collect::<Vec<_>>(),
        [(1, false), (2, true)]
    );
    assert_eq!(peers[1].state, ReplicationState::Replicate);
    assert_eq!(peers[1].matched, peers[0].matched);

    network.act(1, change(ConfChangeType::ConfChangeAddNode, 2));
    network.ticks(2);
    assert_eq!(conf_state(&network, 2), (vec![1, 2], vec![]));
    network.propose(2, "b");
    network.assert_payloads(&["a", "b"]);

    network.act(1, change(ConfChangeType::ConfChangeRemoveNode, 2));
    assert_eq!(conf_state(&network, 1), (vec![1], vec![]));
    network.propose(1, "c");
    assert_eq!(network.members[&1].payloads(), ["a", "b", "c"]);
}

#[test]
fn the_last_member_serves_reads_only_after_applying_what_a_removed_member_applied() {
    use ConfChangeType::{ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode};

    // The cluster grows to two members and shrinks to one, with a voter and then with a learner.
    let (mut network, _) = Network::led(&[1], 1);
    for (other, kind) in [(2, ConfChangeAddNode), (3, ConfChangeAddLearnerNode)] {
        assert!(network.members[&1].node.serves_reads_alone());
        network.join(other);
        network.act(1, change(kind, other));
        network.ticks(3);
        assert!(!network.members[&1].node.serves_reads_alone());

        network.member(1).machine_stalls = true;
        network.act(1, change(ConfChangeRemoveNode, other));
        network.propose(1, "after the removal");
        let acknowledged = network.members[&other].machine.applied;
        assert_eq!(acknowledged, network.members[&1].machine.applied + 2);

        let leader = network.member(1);
        leader.apply_one_batch();
        assert_eq!(leader.machine.conf_state.voters, [1]);
        assert!(leader.machine.conf_state.learners.is_empty());
        assert!(!leader.node.serves_reads_alone(), "a read would miss entry {acknowledged}");
        leader.unstall();
        assert!(leader.node.serves_reads_alone());
        network.members.remove(&other);
    }
}

#[test]
fn a_leaders_own_change_is_dropped_if_the_term_or_membership_has_changed() {
    let removal = |node_id, seen: crate::Status| {
        let r#type = ConfChangeType::ConfChangeRemoveNode as i32;
        let change = ConfChange { r#type, node_id, ..ConfChange::default() };
        Input::ChangeAsLeader { change, term: seen.term, members_at: seen.members_at }
    };
    let (mut network, leader) = Network::led(&[1, 2, 3, 4, 5], 1);
    let others: Vec<u64> = (1..=5).filter(|id| *id != leader).collect();
    let seen = network.members[&leader].node.status();
    network.act(others[2], removal(others[1], seen));
    let term = api::ids::Term(seen.term.0 - 1);
    network.act(leader, removal(others[1], crate::Status { term, ..seen }));
    network.member(leader).handle(removal(others[0], seen));
    // The change is dropped both while the first one is pending and after it.
    for _ in 0..2 {
        network.act(leader, removal(others[1], seen));
        network.ticks(3);
    }
    let left: Vec<u64> = (1..=5).filter(|id| *id != others[0]).collect();
    assert_eq!(conf_state(&network, leader).0, left);
}

#[test]
fn the_type_of_a_conf_change_is_written_even_when_it_is_zero() {
    let (_, entries) = crate::bootstrap_entries(&[(api::ids::MemberId(7), bytes::Bytes::new())]);
    // Field 2 (type) is 0, and field 3 (node_id) is 7.
    assert_eq!(entries[0].data[..], [0x10, 0, 0x18, 7]);
}

#[test]
fn a_learner_never_campaigns() {
    let (mut network, _) = Network::led(&[1], 2);
    network.join(2);
    network.act(1, change(ConfChangeType::ConfChangeAddLearnerNode, 2));
    network.ticks(3);
    network.isolate(2);
    let term = network.members[&2].node.status().term;
    network.ticks(100);
    let status = network.members[&2].node.status();
    assert_eq!((status.role, status.term), (Role::Follower, term));
}

#[test]
fn a_leader_that_removes_itself_transfers_leadership() {
    let (mut network, old) = Network::led(&[1, 2, 3], 3);
    network.act(old, change(ConfChangeType::ConfChangeRemoveNode, old));
    let new = network.leader().expect("handed over at once");
    assert_ne!(new, old);
    network.propose(new, "a");
    // No member contacts the removed one, so it learns of the new term only from a response.
    network.tick();
    assert_eq!(network.members[&old].node.status().role, Role::Follower);
    network.ticks(100);
    let others: Vec<u64> = [1, 2, 3].into_iter().filter(|id| *id != old).collect();
    for id in &others {
        assert_eq!(network.members[id].payloads(), ["a"]);
        assert_eq!(conf_state(&network, *id).0, others);
    }
    assert_eq!(network.leader(), Some(new), "the removed member does not disturb");
}

#[test]
fn a_leader_that_removes_itself_survives_late_acknowledgements() {
    let (mut network, old) = Network::led(&[1, 2, 3], 4);
    network.lose(MessageType::MsgTimeoutNow);
    network.member(old).handle(change(ConfChangeType::ConfChangeRemoveNode, old));
    for data in ["a", "b"] {
        network.member(old).handle(Input::Propose { ticket: 0, data: data.into() });
    }
    network.member(old).run();
    network.deliver();
    network.heal();
    let new = network.elect();
    assert_ne!(new, old);
    network.ticks(3);
    assert_eq!(network.members[&new].payloads(), ["a", "b"]);
}

#[test]
fn a_removed_leader_stays_until_the_others_know() {
    let (mut network, old) = Network::led(&[1, 2], 10);
    let other = network.follower();
    // The follower acknowledges the removal, but is partitioned before it learns of the commit. It
    // cannot win an election alone, because it still needs two votes.
    network.member(other).disk_stalls = true;
    network.act(old, change(ConfChangeType::ConfChangeRemoveNode, old));
    network.propose(old, "behind the removal");
    network.cut.insert((old, other));
    network.member(other).unstall();
    network.deliver();
    assert_eq!(conf_state(&network, old).0, [other]);
    assert_eq!(conf_state(&network, other).0, [1, 2]);
    network.propose(old, "waits");
    network.act(old, Input::ReadIndex { id: 1 });
    network.ticks(50);
    assert_eq!(network.reads(old), [], "it cannot know whether it is still the leader");
    assert_eq!(network.members[&old].node.status().role, Role::Leader);
    network.heal();
    network.ticks(20);
    assert_eq!(network.members[&other].node.status().role, Role::Leader);
    assert_eq!(network.members[&other].payloads(), ["behind the removal"]);
}

#[test]
fn a_change_from_etcd_is_discarded_while_another_is_pending() {
    let (mut network, _) = Network::led(&[1], 5);
    let leader = network.member(1);
    leader.disk_stalls = true;
    for id in [2, 3] {
        leader.handle(change(ConfChangeType::ConfChangeAddLearnerNode, id));
    }
    leader.run();
    assert_eq!(leader.node.status().waiting_proposals, 1);
    leader.unstall();
    assert_eq!(conf_state(&network, 1), (vec![1], vec![2]));
    assert_eq!(network.members[&1].node.status().waiting_proposals, 0);
}

#[test]
fn a_refused_change_and_an_update_change_nothing() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 6);
    // The state machine turns a rejected change into one of node 0.
    network.act(leader, change(ConfChangeType::ConfChangeRemoveNode, 0));
    network.act(leader, change(ConfChangeType::ConfChangeUpdateNode, 2));
    network.propose(leader, "a");
    network.assert_payloads(&["a"]);
    for id in [1, 2, 3] {
        assert_eq!(conf_state(&network, id), (vec![1, 2, 3], vec![]));
    }
}

#[test]
fn the_last_voter_cannot_be_removed() {
    let (mut network, _) = Network::led(&[1], 7);
    network.act(1, change(ConfChangeType::ConfChangeRemoveNode, 1));
    assert_eq!(conf_state(&network, 1), (vec![1], vec![]));
    network.propose(1, "a");
    network.assert_payloads(&["a"]);
}

#[test]
fn the_survivor_of_two_does_not_lead_before_its_disk_has_synced() {
    let (mut network, old) = Network::led(&[1, 2], 8);
    let survivor = network.follower();
    // The survivor has the removal on disk, and the later entries only in memory.
    network.member(old).machine_stalls = true;
    network.member(survivor).machine_stalls = true;
    network.act(old, change(ConfChangeType::ConfChangeRemoveNode, old));
    network.member(survivor).disk_stalls = true;
    network.propose(old, "a");
    network.member(survivor).apply_one_batch();
    network.member(old).unstall();
    network.deliver();
    assert_eq!(conf_state(&network, survivor).0, [survivor]);
    network.ticks(50);
    assert_eq!(network.members[&survivor].node.status().role, Role::Follower);
    network.member(survivor).unstall();
    network.ticks(1);
    assert_eq!(network.members[&survivor].node.status().role, Role::Leader);
    assert_eq!(network.members[&survivor].payloads(), ["a"]);
}

#[test]
fn members_survive_a_restart() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 9);
    network.join(4);
    network.act(leader, change(ConfChangeType::ConfChangeAddNode, 4));
    network.ticks(3);
    for id in [1, 2, 3, 4] {
        network.restart(id);
    }
    let leader = network.elect();
    network.propose(leader, "a");
    network.assert_payloads(&["a"]);
    assert_eq!(conf_state(&network, 4).0, [1, 2, 3, 4]);
}

#[test]
fn a_forwarded_change_waits_for_the_one_that_its_proposer_has_seen() {
    use ConfChangeType::{ConfChangeAddLearnerNode, ConfChangeRemoveNode};

    let (mut network, leader) = Network::led(&[1, 2, 3], 5);
    let follower = network.follower();
    // The first change is committed, but not applied by the leader, when the others arrive.
    network.member(leader).machine_stalls = true;
    network.act(follower, checked_change(&network, follower, ConfChangeAddLearnerNode, 4));
    assert_eq!(conf_state(&network, follower).1, [4]);
    network.propose(follower, "a");
    network.act(follower, checked_change(&network, follower, ConfChangeAddLearnerNode, 5));
    network.member(leader).machine_stalls = false;
    network.member(leader).unstall();
    network.ticks(3);
    assert_eq!(conf_state(&network, leader).1, [4, 5]);

    // A change that is delayed until another one has taken effect is discarded.
    let delayed = checked_change(&network, follower, ConfChangeRemoveNode, 4);
    network.act(leader, checked_change(&network, leader, ConfChangeRemoveNode, 5));
    network.act(follower, delayed);
    network.ticks(3);
    for id in [leader, follower] {
        assert_eq!(conf_state(&network, id), (vec![1, 2, 3], vec![4]));
    }
    network.assert_payloads(&["a"]);
}

#[test]
fn a_change_and_later_entries_are_applied_after_the_commit_index_is_synced() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 5);
    let follower = network.follower();
    // The follower has both entries on disk before it learns that they are committed.
    let third = 6 - leader - follower;
    network.member(third).disk_stalls = true;
    network.member(leader).disk_stalls = true;
    network.act(leader, change(ConfChangeType::ConfChangeAddLearnerNode, 4));
    network.propose(leader, "a");
    network.member(follower).disk_stalls = true;
    network.member(leader).unstall();
    network.ticks(2);
    assert_eq!(conf_state(&network, leader).1, [4]);
    let positions = network.members[&follower].node.positions();
    assert_eq!(positions.committed, positions.persisted);
    assert_eq!(positions.committed.0, positions.applied.0 + 2);
    network.member(follower).unstall();
    assert_eq!(conf_state(&network, follower).1, [4]);
    assert_eq!(network.members[&follower].payloads(), ["a"]);
}

#[test]
fn a_removed_member_with_a_longer_log_passes_on_the_commit_index() {
    let (mut network, old) = Network::led(&[1, 2], 10);
    let other = network.follower();
    network.member(other).disk_stalls = true;
    network.act(old, change(ConfChangeType::ConfChangeRemoveNode, old));
    network.cut.insert((old, other));
    network.propose(old, "only in the removed member's log");
    network.member(other).unstall();
    network.deliver();
    assert_eq!(conf_state(&network, other).0, [1, 2]);
    // After its restart the removed member cannot campaign, and refuses to vote for a shorter log.
    network.restart(old);
    network.heal();
    network.ticks(50);
    assert_eq!(conf_state(&network, other).0, [other]);
    assert_eq!(network.members[&other].node.status().role, Role::Leader);
}
