//! What becomes of proposals and of leadership when one member or one link fails.

use api::{
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType, Message, MessageType},
};

use super::network::Network;
use crate::{Input, Output};

/// Returns a cluster of three, its leader and a follower.
fn cluster() -> (Network, u64, u64) {
    let (network, leader) = Network::led(&[1, 2, 3], 1);
    let follower = network.follower();
    (network, leader, follower)
}

/// Proposes at a follower, and returns its message instead of delivering it.
fn intercept(network: &mut Network, follower: u64, data: &'static str) -> Message {
    network.member(follower).propose(data);
    network.member(follower).outbox.pop().expect("it is forwarded")
}

/// Returns a message in the sender's term that has no other fields.
fn message(network: &Network, kind: MessageType, from: u64, to: u64) -> Message {
    let term = network.members[&from].node.status().term.0;
    Message { r#type: kind as i32, term, from, to, ..Message::default() }
}

fn unknown(network: &Network, id: u64) -> usize {
    network.members[&id].trace.iter().filter(|it| matches!(it, Output::Unknown { .. })).count()
}

#[test]
fn a_proposal_that_reaches_a_former_leader_late_is_applied_once() {
    let (mut network, _, follower) = cluster();
    let late = intercept(&mut network, follower, "a");
    network.transfer(follower);
    network.assert_payloads(&["a"]);
    network.arrive(late);
    network.ticks(5);
    network.assert_payloads(&["a"]);
}

#[test]
fn a_proposal_that_is_delayed_within_a_term_is_applied_once_even_after_a_restart() {
    let (mut network, _, follower) = cluster();
    let late = intercept(&mut network, follower, "a");
    network.ticks(3);
    network.assert_payloads(&["a"]);
    network.restart(follower);
    network.propose(follower, "b");
    network.ticks(1);
    network.arrive(late);
    network.ticks(5);
    network.assert_payloads(&["a", "b"]);
}

#[test]
fn a_lost_proposal_is_not_sent_again_after_its_client_has_given_up() {
    let (mut network, _, follower) = cluster();
    intercept(&mut network, follower, "a");
    network.member(follower).cancelled.insert(0);
    network.transfer(follower);
    network.ticks(5);
    network.assert_payloads(&[]);
}

#[test]
fn a_proposal_that_waited_for_a_leader_is_not_sent_after_its_client_has_given_up() {
    let (mut network, _, follower) = cluster();
    network.isolate(follower);
    network.ticks(30);
    network.propose(follower, "abandoned");
    network.act(follower, Input::Propose { ticket: 1, data: "awaited".into() });
    network.member(follower).cancelled.insert(0);
    network.heal();
    network.ticks(5);
    network.assert_payloads(&["awaited"]);
}

#[test]
fn only_a_proposal_that_was_never_sent_expires() {
    let (mut network, leader, follower) = cluster();
    network.cut.insert((leader, follower));
    network.propose(follower, "sent");
    network.isolate(follower);
    network.ticks(30);
    network.act(follower, Input::Propose { ticket: 1, data: "queued".into() });
    network.ticks(100);
    let expired = network.members[&follower].outputs(0, |output| match output {
        Output::Expired { ticket } => Some(*ticket),
        _ => None,
    });
    assert_eq!(expired, [1]);
    network.heal();
    network.ticks(5);
    network.assert_payloads(&["sent"]);
}

#[test]
fn a_lost_membership_change_is_sent_again() {
    let (mut network, leader, follower) = cluster();
    let r#type = ConfChangeType::ConfChangeAddLearnerNode as i32;
    let change = ConfChange { r#type, node_id: 4, ..ConfChange::default() };
    let checked_at = network.member(follower).node.positions().applied;
    network.isolate(leader);
    network.act(follower, Input::ProposeConfChange { change, checked_at });
    network.ticks(15);
    assert_eq!(network.member(follower).machine.conf_state.learners, [4]);
}

#[test]
fn a_deposed_leader_sends_its_own_proposals_again() {
    let (mut network, leader, _) = cluster();
    network.isolate(leader);
    network.propose(leader, "a");
    network.ticks(15);
    network.heal();
    network.ticks(3);
    network.assert_payloads(&["a"]);
}

#[test]
fn a_proposal_that_a_snapshot_may_contain_is_reported_instead_of_sent_again() {
    let (mut network, leader, follower) = cluster();
    network.report_snapshots = true;
    network.cut.insert((leader, follower));
    network.propose(follower, "a");
    network.member(leader).snapshot(0);
    network.heal();
    network.ticks(5);
    network.assert_payloads(&["a"]);
    assert_eq!(unknown(&network, follower), 1);
}

#[test]
fn a_leader_that_offers_no_fence_gets_proposals_as_from_etcd() {
    let (mut network, leader, follower) = cluster();
    network.restart(follower);
    network.arrive(message(&network, MessageType::MsgHeartbeat, leader, follower));
    let late = intercept(&mut network, follower, "a");
    assert_eq!((late.term, late.index), (0, 0));
    network.transfer(follower);
    network.ticks(6);
    assert_eq!(unknown(&network, follower), 1);
    network.assert_payloads(&[]);
    // The former leader passes it back to its sender.
    network.arrive(late);
    network.deliver();
    network.assert_payloads(&["a"]);
}

#[test]
fn members_that_campaign_together_replace_a_dead_leader_in_one_term() {
    for (ids, seed) in (0..20).flat_map(|seed| [(&[1, 2, 3][..], seed), (&[1, 2, 3, 4, 5], seed)]) {
        let (mut network, leader) = Network::led(ids, seed);
        let term = network.member(leader).node.status().term.0;
        network.isolate(leader);
        ids.iter().for_each(|id| network.act(*id, Input::Gone(MemberId(leader))));
        network.tick();
        let successor = network.leader().expect("one tick is enough");
        assert_eq!(network.member(successor).node.status().term.0, term + 1);
    }
}

#[test]
fn a_silent_leader_is_replaced_at_the_election_timeout_and_not_before() {
    for seed in 0..20 {
        let (mut network, leader) = Network::led(&[1, 2, 3], seed);
        network.isolate(leader);
        network.ticks(9);
        assert_eq!(network.leader(), Some(leader));
        network.ticks(2);
        assert!(network.leader().is_some_and(|next| next != leader), "seed {seed}");
    }
}

#[test]
fn one_broken_link_does_not_depose_the_leader() {
    let (mut network, leader, follower) = cluster();
    let term = network.member(leader).node.status().term;
    network.cut.extend([(leader, follower), (follower, leader)]);
    network.act(follower, Input::Gone(MemberId(leader)));
    network.ticks(40);
    network.heal();
    network.ticks(2);
    assert_eq!((network.leader(), network.member(leader).node.status().term), (Some(leader), term));
}

#[test]
fn a_member_gets_ahead_of_its_disk_up_to_a_limit() {
    for is_leader in [true, false] {
        let (mut network, leader, follower) = cluster();
        let slow = if is_leader { leader } else { follower };
        let durable = network.member(slow).node.durable();
        network.member(slow).disk_stalls = true;
        network.propose(slow, "a");
        network.propose(slow, "b");
        network.act(slow, Input::ReadIndex { id: 1 });
        network.assert_payloads(&["a", "b"]);
        assert_eq!(network.reads(slow).len(), 1);
        assert_eq!(network.member(slow).node.durable(), durable);
        let data = vec![b'c'; super::harness::config(slow, 0).max_ahead_bytes as usize].into();
        network.act(slow, Input::Propose { ticket: 0, data });
        assert_eq!(network.member(slow).machine.payloads.len(), 2);
        network.member(slow).unstall();
        assert_eq!(network.member(slow).machine.payloads.len(), 3);
    }
}

#[test]
fn a_leader_that_may_be_etcd_is_given_its_election_timeout() {
    let (mut network, leader, follower) = cluster();
    network.restart(follower);
    let heartbeat = message(&network, MessageType::MsgHeartbeat, leader, follower);
    network.arrive(heartbeat);
    network.act(follower, Input::Gone(MemberId(leader)));
    assert_eq!(network.member(follower).node.status().leader.0, leader);
}

#[test]
fn a_proposal_from_etcd_is_passed_on_without_a_fence() {
    let (mut network, leader, follower) = cluster();
    let from_etcd = Message { term: 0, index: 0, ..intercept(&mut network, follower, "a") };
    network.member(follower).cancelled.insert(0);
    network.member(leader).step(Input::TransferLeader(MemberId(follower)));
    network.arrive(from_etcd);
    network.deliver_and(|it| assert!(it.r#type() != MessageType::MsgProp || it.term == 0));
    network.assert_payloads(&["a"]);
}

#[test]
fn a_late_message_does_not_bring_back_a_removed_leader() {
    let (mut network, leader, follower) = cluster();
    network.lose(MessageType::MsgTimeoutNow);
    network.act(leader, super::change_from_etcd(ConfChangeType::ConfChangeRemoveNode, leader));
    let heartbeat = message(&network, MessageType::MsgHeartbeat, leader, follower);
    network.arrive(heartbeat);
    network.isolate(leader);
    network.tick();
    assert!(network.leader().is_some_and(|next| next != leader));
}

#[test]
fn a_member_that_notices_the_loss_late_backs_the_first_candidate() {
    let (mut network, leader, first) = cluster();
    network.isolate(leader);
    network.act(first, Input::Gone(MemberId(leader)));
    network.tick();
    network.act(6 - leader - first, Input::Gone(MemberId(leader)));
    assert_eq!(network.leader(), Some(first));
}
