//! Elections, and the conditions under which no leader is elected.

use api::{ids::MemberId, raftpb::MessageType};

use super::{
    harness::{Disk, Machine, Member, config},
    network::Network,
};
use crate::{Config, Input, Role, bootstrap_entries};

#[test]
fn founding_members_agree_on_a_leader() {
    for seed in 0..50 {
        let mut network = Network::found(&[1, 2, 3], seed);
        let leader = network.elect();
        for member in network.members.values() {
            assert_eq!(member.node.status().leader, MemberId(leader), "seed {seed}");
        }
    }
}

#[test]
fn timeouts_are_spread_over_their_range() {
    let mut waits = std::collections::BTreeSet::new();
    for seed in 0..100 {
        let mut network = Network::found(&[1, 2, 3], seed);
        let ticks = (1..).find(|_| {
            network.tick();
            network.leader().is_some()
        });
        waits.insert(ticks.expect("endless"));
    }
    // The shortest of three waits, each uniform in 10..=19.
    assert!(waits.iter().all(|ticks| (10..40).contains(ticks)), "{waits:?}");
    assert!(waits.len() >= 6, "{waits:?}");
}

#[test]
fn leadership_is_transferred() {
    let (mut network, _) = Network::led(&[1, 2, 3], 1);
    let transferee = network.follower();
    let term = network.members[&transferee].node.status().term;
    network.transfer(transferee);
    assert_eq!(network.leader(), Some(transferee));
    assert_eq!(network.members[&transferee].node.status().term.0, term.0 + 1);
    network.propose(transferee, "a");
    network.assert_payloads(&["a"]);
}

#[test]
fn a_leader_that_steps_down_is_replaced_by_another() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 4);
    let term = network.members[&leader].node.status().term;
    network.act(leader, Input::StepDown);
    let status = network.members[&leader].node.status();
    assert_eq!((status.role, status.leader, status.term), (Role::Follower, MemberId(0), term));
    network.isolate(leader);
    network.ticks(40);
    let next = network.leader().expect("the others elect a leader");
    assert_ne!(next, leader);
    network.heal();
    network.propose(next, "a");
    network.ticks(3);
    network.assert_payloads(&["a"]);
    // A follower ignores the input.
    network.act(leader, Input::StepDown);
    assert_eq!(network.leader(), Some(next));
}

#[test]
fn a_follower_forwards_a_transfer() {
    let (mut network, _) = Network::led(&[1, 2, 3], 1);
    let transferee = network.follower();
    network.act(transferee, Input::TransferLeader(MemberId(transferee)));
    assert_eq!(network.leader(), Some(transferee));
}

#[test]
fn a_failed_transfer_is_aborted_after_an_election_timeout() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 2);
    let transferee = network.follower();
    network.isolate(transferee);
    network.transfer(transferee);
    network.ticks(10);
    let status = network.members[&leader].node.status();
    assert_eq!((status.role, status.transferee), (Role::Leader, None));
    network.propose(leader, "a");
    assert_eq!(network.members[&leader].payloads(), ["a"]);
}

#[test]
fn a_returning_member_does_not_disturb_the_leader() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 3);
    let term = network.members[&leader].node.status().term;
    let away = network.follower();
    network.isolate(away);
    network.ticks(60);
    assert_eq!(network.members[&away].node.status().role, Role::PreCandidate);
    network.heal();
    network.ticks(20);
    assert_eq!(network.leader(), Some(leader));
    assert_eq!(network.members[&leader].node.status().term, term, "pre-vote keeps the term");
}

#[test]
fn votes_wait_for_the_disk() {
    let mut network = Network::found(&[1, 2, 3], 4);
    for member in network.members.values_mut() {
        member.disk_stalls = true;
    }
    network.ticks(60);
    let roles: Vec<_> = network.members.values().map(|m| m.node.status().role).collect();
    assert!(!roles.contains(&Role::Leader), "{roles:?}");
    for member in network.members.values_mut() {
        member.unstall();
    }
    network.elect();
}

#[test]
fn no_leader_is_elected_while_votes_are_lost() {
    let mut network = Network::found(&[1, 2, 3], 5);
    network.lose(MessageType::MsgVoteResp);
    network.ticks(100);
    assert_eq!(network.leader(), None);
    network.heal();
    network.elect();
}

#[test]
fn ticks_can_be_advanced_at_start_up() {
    let mut network = Network::found(&[1, 2, 3], 6);
    for member in network.members.values_mut() {
        member.node.advance_ticks(9);
    }
    let ticks = (1..).find(|_| {
        network.tick();
        network.leader().is_some()
    });
    assert!(ticks.expect("endless") <= 11);
}

#[test]
fn without_pre_votes_a_candidate_learns_the_term_of_a_rival_that_does_not_know_it() {
    for seed in 0..20 {
        let mut network = Network::default();
        // Member 1 asks only member 2, which is gone. Member 3 has the longer log, and needs
        // member 1.
        for (id, voters, term) in [(1, &[1, 2][..], 1000), (3, &[1, 2, 3], 1)] {
            let voters: Vec<_> =
                voters.iter().map(|id| (MemberId(*id), Default::default())).collect();
            let (mut hard_state, entries) = bootstrap_entries(&voters);
            hard_state.term = term;
            let disk = Disk { hard_state, entries, ..Disk::default() };
            let config = Config { pre_vote: false, ..config(id, seed) };
            network.members.insert(id, Member::start(config, disk, Machine::default()));
        }
        network.ticks(300);
        assert_eq!(network.leader(), Some(3), "seed {seed}");
    }
}
