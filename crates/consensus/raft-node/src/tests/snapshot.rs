//! Tests of log compaction, and of followers that need a snapshot.

use api::{
    ids::{MemberId, RaftIndex},
    raftpb::{ConfChangeType, MessageType},
};

use super::change_from_etcd as change;
use super::harness::{Member, config};
use super::network::Network;
use crate::{Config, Input, Output, ReplicationState};

fn behind(seed: u64) -> (Network, u64, u64) {
    let (mut network, leader) = Network::led(&[1, 2, 3], seed);
    let follower = network.follower();
    network.isolate(follower);
    for data in ["a", "b", "c"] {
        network.propose(leader, data);
    }
    network.member(leader).snapshot(0);
    (network, leader, follower)
}

#[test]
fn compaction_keeps_the_catch_up_entries() {
    let (mut network, _) = Network::led(&[1], 1);
    for _ in 0..10 {
        network.propose(1, "x");
    }
    let applied = network.members[&1].machine.applied;
    network.member(1).snapshot(4);
    let status = network.members[&1].node.status();
    assert_eq!(status.positions.snapshot.0, applied);
    assert_eq!(status.first.0, applied - 4 + 1);
    network.propose(1, "y");
    assert_eq!(network.members[&1].payloads().last(), Some(&"y"));
}

#[test]
fn a_follower_too_far_behind_is_sent_the_snapshot() {
    let (mut network, leader, follower) = behind(2);
    network.heal();
    network.ticks(3);
    let restored = network.members[&follower].outputs(0, |o| match o {
        Output::Restore { snapshot } => snapshot.metadata.as_ref().map(|m| m.index),
        _ => None,
    });
    assert_eq!(restored.len(), 1);
    assert_eq!(network.members[&follower].payloads(), ["a", "b", "c"]);
    network.act(leader, Input::SnapshotStatus { to: MemberId(follower), delivered: true });
    network.ticks(3);
    network.propose(leader, "d");
    network.assert_payloads(&["a", "b", "c", "d"]);
    network.restart(follower);
    network.ticks(3);
    network.assert_payloads(&["a", "b", "c", "d"]);
}

#[test]
fn a_restore_is_saved_before_it_is_acknowledged() {
    let (mut network, _, follower) = behind(3);
    network.member(follower).disk_stalls = true;
    let from = network.members[&follower].trace.len();
    network.heal();
    network.ticks(3);
    let trace = &network.members[&follower].trace[from..];
    let at = trace.iter().position(|o| matches!(o, Output::Restore { .. })).expect("restored");
    assert!(matches!(trace[at + 1], Output::Persist { must_sync: true, .. }), "{trace:?}");
    let acknowledged = trace[at..].iter().any(|o| match o {
        Output::Send(messages) => messages.iter().any(|m| m.r#type() == MessageType::MsgAppResp),
        _ => false,
    });
    assert!(!acknowledged, "{trace:?}");
    network.member(follower).unstall();
    network.ticks(3);
    assert_eq!(network.members[&follower].payloads(), ["a", "b", "c"]);
}

#[test]
fn a_lost_snapshot_is_sent_again_when_it_is_reported() {
    let (mut network, leader, follower) = behind(4);
    network.heal();
    network.lose(MessageType::MsgSnap);
    network.ticks(3);
    let state = |network: &Network| {
        let peers = network.members[&leader].node.peers();
        peers.iter().find(|p| p.id.0 == follower).expect("a member").state
    };
    assert_eq!(state(&network), ReplicationState::Snapshot);
    network.heal();
    network.ticks(3);
    assert_eq!(state(&network), ReplicationState::Snapshot, "the loss was not reported");
    network.act(leader, Input::SnapshotStatus { to: MemberId(follower), delivered: false });
    network.ticks(3);
    network.assert_payloads(&["a", "b", "c"]);
}

#[test]
fn entries_after_a_snapshot_in_flight_are_kept() {
    let (mut network, leader, follower) = behind(5);
    network.heal();
    network.lose(MessageType::MsgSnap);
    network.ticks(3);
    let sent = network.members[&leader].machine.applied;
    for data in ["d", "e"] {
        network.propose(leader, data);
    }
    network.member(leader).snapshot(0);
    assert_eq!(network.members[&leader].node.status().first.0, sent + 1);
    network.act(leader, Input::SnapshotStatus { to: MemberId(follower), delivered: false });
    assert_eq!(network.members[&leader].node.status().first.0, sent + 1);
    network.member(leader).snapshot(0);
    assert_eq!(network.members[&leader].node.status().first.0, sent + 3);
}

#[test]
fn a_new_member_of_a_compacted_cluster_starts_from_the_snapshot() {
    let (mut network, _) = Network::led(&[1], 6);
    for data in ["a", "b"] {
        network.propose(1, data);
    }
    network.join(2);
    network.isolate(2);
    network.member(1).step(change(ConfChangeType::ConfChangeAddNode, 2));
    network.member(1).snapshot(0);
    network.heal();
    network.ticks(3);
    network.act(1, Input::SnapshotStatus { to: MemberId(2), delivered: true });
    network.ticks(3);
    network.propose(1, "c");
    network.assert_payloads(&["a", "b", "c"]);
    assert_eq!(network.members[&2].machine.conf_state.voters, [1, 2]);
}

#[test]
fn a_change_that_is_applied_after_a_restore_is_ignored() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 7);
    let follower = network.follower();
    // The follower's state machine has not applied the addition yet, and it learns of the removal
    // only from the snapshot.
    network.member(follower).machine_stalls = true;
    network.act(leader, change(ConfChangeType::ConfChangeAddLearnerNode, 4));
    network.isolate(follower);
    network.act(leader, change(ConfChangeType::ConfChangeRemoveNode, 4));
    network.member(leader).snapshot(0);
    network.heal();
    network.report_snapshots = true;
    network.ticks(3);
    network.member(follower).unstall();
    network.act(leader, change(ConfChangeType::ConfChangeUpdateNode, 1));
    network.ticks(3);
    let conf_states = network.members[&follower].outputs(0, |o| match o {
        Output::ConfState { conf_state, .. } => Some(conf_state.learners.clone()),
        _ => None,
    });
    assert_eq!(conf_states, vec![Vec::<u64>::new(); 5], "three founders, the addition, the update");
    assert_eq!(network.members[&follower].machine.conf_state.voters, [1, 2, 3]);
}

#[test]
fn entries_that_are_retained_for_a_follower_have_a_limit_in_bytes() {
    let config = Config { max_log_bytes: 100, max_held_log_bytes: 500, ..config(1, 1) };
    let founder = Member::found(1, &[1], 1);
    let mut network = Network::found(&[1], 1);
    *network.member(1) = Member::start(config, founder.disk, founder.machine);
    network.elect();
    for _ in 0..50 {
        network.propose(1, "x");
    }
    let member = network.member(1);
    let index = RaftIndex(member.machine.applied);
    let term = member.node.status().term;
    // No compaction is requested while a follower installs a snapshot.
    member.step(Input::SnapshotTaken {
        index,
        term,
        conf_state: member.machine.conf_state.clone(),
    });
    assert_eq!(index.0 - member.node.positions().compacted.0, 20, "each entry counts 25 bytes");
    assert!(member.node.is_log_full());

    let raised = crate::ByteLimits { waiting: 1000, log: 1000, held_log: 1000, ahead: 1000 };
    member.node.limit_bytes(raised);
    assert!(!member.node.is_log_full());
    member.node.limit_bytes(crate::ByteLimits { log: 50, ..raised });
    member.step(Input::Compact { index: RaftIndex(0), needed: None });
    assert_eq!(index.0 - member.node.positions().compacted.0, 2, "a lowered limit applies");
}
