//! Tests of replication with lost messages, partitions, restarts and slow disks, and of
//! determinism.

use api::{
    ids::{MemberId, Term},
    raftpb::{EntryType, Message, MessageType},
};

use super::{harness::Member, network::Network};
use crate::{Input, Node, Output, Role};

#[test]
fn three_members_replicate() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 1);
    network.propose(leader, "by the leader");
    network.propose(network.follower(), "by a follower");
    network.assert_payloads(&["by the leader", "by a follower"]);
    let conf_states = network.members.values().map(|m| m.machine.conf_state.voters.clone());
    assert!(conf_states.into_iter().all(|voters| voters == [1, 2, 3]));
}

#[test]
fn the_same_seed_gives_the_same_outputs() {
    let run = |seed| -> Vec<Vec<Output>> {
        let (mut network, _) = Network::led(&[1, 2, 3, 4, 5], seed);
        for round in 0..5 {
            let leader = network.leader().expect("elected");
            network.propose(leader, "x");
            network.isolate(leader);
            network.elect();
            network.propose(1 + round % 5, "y");
            network.heal();
            network.ticks(30);
        }
        network.members.into_values().map(|m| m.trace).collect()
    };
    let first = run(11);
    assert!(first.iter().flatten().count() > 500, "much has happened");
    assert_eq!(first, run(11));
    assert_ne!(first, run(12));
}

#[test]
fn the_leader_sends_before_its_own_disk_has_synced() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 2);
    network.member(leader).disk_stalls = true;
    network.propose(leader, "a");
    // The two followers form a quorum.
    let committed = |m: &Member| m.node.positions().committed;
    let follower = network.follower();
    assert_eq!(network.members[&follower].payloads(), ["a"]);
    assert_eq!(committed(&network.members[&leader]), committed(&network.members[&follower]));
    network.member(leader).unstall();
    network.deliver();
    network.assert_payloads(&["a"]);
}

#[test]
fn a_follower_acknowledges_nothing_before_its_disk_has_synced() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 2);
    let followers: Vec<u64> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    for id in &followers {
        network.member(*id).disk_stalls = true;
    }
    network.propose(leader, "a");
    network.propose(leader, "b");
    assert_eq!(network.members[&leader].payloads(), [""; 0]);
    network.member(followers[0]).unstall();
    network.deliver();
    assert_eq!(network.members[&leader].payloads(), ["a", "b"]);
    network.member(followers[1]).unstall();
    network.deliver();
    network.assert_payloads(&["a", "b"]);
}

#[test]
fn a_minority_commits_nothing_and_adopts_the_log_of_the_majority() {
    let (mut network, old) = Network::led(&[1, 2, 3], 3);
    network.isolate(old);
    network.propose(old, "lost");
    network.member(old).cancelled.insert(0);
    network.ticks(30);
    let new = network.leader().expect("the majority elects");
    assert_ne!(new, old);
    assert_ne!(network.members[&old].node.status().role, Role::Leader, "no quorum: it steps down");
    network.propose(new, "kept");
    network.heal();
    network.ticks(5);
    network.assert_payloads(&["kept"]);
}

#[test]
fn lost_appends_are_sent_again() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 4);
    network.lose(MessageType::MsgApp);
    network.propose(leader, "a");
    network.propose(leader, "b");
    network.heal();
    network.ticks(4);
    network.assert_payloads(&["a", "b"]);
}

#[test]
fn a_member_that_was_down_catches_up() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 5);
    let follower = network.follower();
    network.isolate(follower);
    for data in ["a", "b", "c"] {
        network.propose(leader, data);
    }
    network.restart(follower);
    network.heal();
    network.ticks(5);
    network.assert_payloads(&["a", "b", "c"]);
}

#[test]
fn a_crash_of_all_loses_nothing_committed() {
    let (mut network, _) = Network::led(&[1, 2, 3], 6);
    network.propose(network.follower(), "a");
    for id in [1, 2, 3] {
        network.restart(id);
    }
    let leader = network.elect();
    network.propose(leader, "b");
    network.assert_payloads(&["a", "b"]);
}

#[test]
fn a_large_backlog_is_sent_without_waiting_for_each_message() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 7);
    let member = network.member(leader);
    let from = member.trace.len();
    for ticket in 0..16 {
        member.handle(Input::Propose { ticket, data: vec![b'x'; 512 << 10].into() });
    }
    let mut out = Vec::new();
    member.node.poll_ready(|_| true, &mut out);
    let entries_sent = |o: &Output| match o {
        Output::Send(messages) => Some(messages.iter().map(|m| m.entries.len()).collect()),
        _ => None,
    };
    let sent: Vec<Vec<usize>> = out.iter().filter_map(entries_sent).collect();
    assert_eq!(sent.concat().iter().sum::<usize>(), 2 * 16, "all to both: {sent:?}");
    assert!(sent.concat().iter().all(|count| *count <= 2), "cut at 1 MiB: {sent:?}");
    assert_eq!(member.trace.len(), from);
}

#[test]
fn a_stale_rejection_does_not_lower_the_match_index() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 10);
    let follower = network.follower();
    for data in ["a", "b", "c"] {
        network.propose(leader, data);
    }
    let node = &mut network.member(leader).node;
    let mut out = Vec::new();
    node.handle(Input::Unreachable(MemberId(follower)), 0, &mut out);
    let matched = |node: &Node| {
        let peer = node.peers().into_iter().find(|p| p.id.0 == follower).expect("a member");
        (peer.matched.0, peer.next.0)
    };
    let (known, next) = matched(node);
    assert_eq!(next, known + 1);
    for index in [known, known - 1] {
        let rejection = Message {
            r#type: MessageType::MsgAppResp as i32,
            to: leader,
            from: follower,
            term: node.status().term.0,
            index,
            reject: true,
            ..Message::default()
        };
        node.handle(Input::Message(rejection), 0, &mut out);
        assert_eq!(matched(node), (known, known + 1), "rejection of {index}");
    }
    assert_eq!(out, []);
}

#[test]
fn proposals_are_queued_during_a_transfer() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 8);
    let transferee = network.follower();
    network.lose(MessageType::MsgTimeoutNow);
    network.transfer(transferee);
    assert_eq!(network.members[&leader].node.status().transferee.map(|id| id.0), Some(transferee));
    network.propose(leader, "patient");
    network.propose(transferee, "forwarded");
    assert_eq!(network.members[&leader].payloads(), [""; 0]);
    network.heal();
    network.ticks(12);
    network.assert_payloads(&["patient", "forwarded"]);
}

#[test]
fn a_proposal_forwarded_during_a_transfer_reaches_the_new_leader() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 8);
    let transferee = network.follower();
    let other = 6 - leader - transferee;
    network.member(leader).step(Input::TransferLeader(MemberId(transferee)));
    // The follower forwards this before it learns of the transfer.
    let data = "forwarded".into();
    network.member(other).step(Input::Propose { ticket: 1, data });
    network.deliver();
    network.ticks(3);
    assert_eq!(network.leader(), Some(transferee));
    network.assert_payloads(&["forwarded"]);
}

#[test]
fn the_log_begins_with_the_founding_members() {
    let (network, _) = Network::led(&[1, 2, 3], 9);
    for member in network.members.values() {
        let kinds: Vec<_> = member.disk.entries.iter().take(4).map(|e| e.r#type()).collect();
        let change = EntryType::EntryConfChange;
        assert_eq!(kinds, [change, change, change, EntryType::EntryNormal]);
    }
}

#[test]
fn a_proposal_bound_to_a_leaders_term_is_dropped_elsewhere() {
    let (mut network, old) = Network::led(&[1, 2, 3], 3);
    let term = network.members[&old].node.status().term;
    let decided = |term| Input::ProposeAsLeader { ticket: 7, data: "decided".into(), term };
    network.act(old, decided(term));
    network.ticks(1);
    let follower = network.follower();
    network.act(follower, decided(term));
    assert_eq!(network.members[&follower].trace.last(), Some(&Output::Dropped { ticket: 7 }));
    // The old leader drops it for another term, and for its own term once it is a follower.
    network.act(old, decided(Term(term.0 - 1)));
    assert_eq!(network.members[&old].trace.last(), Some(&Output::Dropped { ticket: 7 }));
    network.act(old, Input::TransferLeader(MemberId(follower)));
    network.ticks(1);
    assert_eq!(network.leader(), Some(follower));
    network.act(old, decided(term));
    assert_eq!(network.members[&old].trace.last(), Some(&Output::Dropped { ticket: 7 }));
    network.ticks(3);
    for member in network.members.values() {
        assert_eq!(member.payloads(), ["decided"], "once, by the one leader of its term");
    }
}

#[test]
fn each_follower_acknowledges_an_entry_once_and_applies_it_without_a_tick() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 1);
    network.member(leader).propose("a");
    let mut acknowledgements = 0;
    network.deliver_and(|message| {
        acknowledgements += usize::from(message.r#type() == MessageType::MsgAppResp);
    });
    assert_eq!(acknowledgements, 2);
    network.assert_payloads(&["a"]);
}

#[test]
fn a_lost_acknowledgement_is_repeated_after_the_next_heartbeat() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 1);
    let follower = network.follower();
    network.cut.insert((follower, leader));
    network.propose(leader, "a");
    network.assert_payloads(&["a"]);
    let is_matched = |network: &Network| {
        let node = &network.members[&leader].node;
        node.peers().iter().all(|peer| peer.matched == node.positions().last)
    };
    assert!(!is_matched(&network));
    network.heal();
    network.tick();
    assert!(is_matched(&network));
}
