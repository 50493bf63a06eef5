//! Linearizable reads among several members.

use api::raftpb::MessageType;

use super::network::Network;
use crate::Input;

#[test]
fn leader_and_follower_get_the_committed_index() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 1);
    let follower = network.follower();
    network.propose(leader, "a");
    let index = network.members[&leader].machine.applied;
    network.act(leader, Input::ReadIndex { id: 7 });
    network.act(follower, Input::ReadIndex { id: 8 });
    assert_eq!(network.reads(leader), [(7, index)]);
    assert_eq!(network.reads(follower), [(8, index)]);
}

#[test]
fn a_partitioned_leader_confirms_no_read() {
    let (mut network, old) = Network::led(&[1, 2, 3], 2);
    network.isolate(old);
    network.act(old, Input::ReadIndex { id: 7 });
    network.ticks(30);
    let new = network.leader().expect("the majority elects");
    network.propose(new, "a");
    network.heal();
    network.ticks(5);
    assert_eq!(network.reads(old), [], "neither then nor after it was overtaken");
}

#[test]
fn a_late_acknowledgement_does_not_confirm_a_request_that_is_repeated_under_its_id() {
    let (mut network, old) = Network::led(&[1, 2, 3, 4, 5], 2);
    let follower = network.follower();
    network.member(follower).step(Input::ReadIndex { id: 7 });
    let mut late = Vec::new();
    network.deliver_and(|message| late.extend((message.to == old).then(|| message.clone())));
    let kinds: Vec<_> = late.iter().map(|message| message.r#type()).collect();
    assert_eq!(kinds[..2], [MessageType::MsgReadIndex, MessageType::MsgHeartbeatResp]);

    // The former leader is paused, so it does not notice its successor.
    let mut paused = network.members.remove(&old).unwrap();
    let new = network.elect();
    network.propose(new, "a");
    paused.step(Input::ReadIndex { id: 8 });
    late.into_iter().for_each(|message| paused.step(Input::Message(message)));
    network.members.insert(old, paused);
    assert_eq!(network.reads(old), []);
}

#[test]
fn a_response_has_the_context_of_its_request() {
    for ids in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        let (mut network, _) = Network::led(ids, 2);
        let follower = network.follower();
        network.member(follower).step(Input::ReadIndex { id: 7 });
        let mut contexts = Vec::new();
        network.deliver_and(|message| {
            if message.r#type() == MessageType::MsgReadIndexResp {
                contexts.push(message.entries[0].data.to_vec());
            }
        });
        assert_eq!(contexts, [7_u64.to_be_bytes()]);
    }
}

#[test]
fn a_request_confirms_no_other_read_and_its_response_does_not_count_in_a_later_term() {
    let (mut network, old) = Network::led(&[1, 2, 3], 2);
    let follower = network.follower();
    network.member(follower).step(Input::ReadIndex { id: 7 });
    let mut late = Vec::new();
    network.deliver_and(|message| late.push(message.clone()));
    let kinds: Vec<_> = late.iter().map(|message| message.r#type()).collect();
    assert_eq!(kinds, [MessageType::MsgReadIndex, MessageType::MsgReadIndexResp]);

    let mut paused = network.members.remove(&old).unwrap();
    let new = network.elect();
    network.propose(new, "a");
    paused.step(Input::ReadIndex { id: 8 });
    paused.step(Input::Message(late[0].clone()));
    network.member(follower).step(Input::Message(late[1].clone()));
    network.members.insert(old, paused);
    assert_eq!(network.reads(old), []);
    assert_eq!(network.reads(follower).len(), 1);
}

#[test]
fn a_read_makes_the_leader_send_a_follower_what_it_has_missed() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 2);
    let follower = network.follower();
    network.isolate(follower);
    network.propose(leader, "a");
    network.act(leader, Input::Unreachable(api::ids::MemberId(follower)));
    network.heal();
    network.act(follower, Input::ReadIndex { id: 7 });
    let index = network.members[&leader].machine.applied;
    assert_eq!(network.reads(follower), [(7, index)]);
    assert_eq!(network.members[&follower].machine.applied, index);
}

#[test]
fn a_read_without_a_leader_is_lost() {
    let mut network = Network::found(&[1, 2, 3], 3);
    network.act(1, Input::ReadIndex { id: 7 });
    network.elect();
    network.ticks(10);
    assert_eq!(network.reads(1), []);
}

#[test]
fn reads_of_followers_wait_for_the_first_commit_of_the_term() {
    let (mut network, _) = Network::led(&[1, 2, 3], 4);
    let transferee = network.follower();
    // The new leader is elected, but its first entry is not acknowledged yet.
    network.lose(MessageType::MsgAppResp);
    network.transfer(transferee);
    assert_eq!(network.leader(), Some(transferee));
    let follower = network.follower();
    network.act(follower, Input::ReadIndex { id: 8 });
    network.act(transferee, Input::ReadIndex { id: 7 });
    assert_eq!((network.reads(transferee), network.reads(follower)), (vec![], vec![]));
    network.heal();
    network.ticks(4);
    let index = network.members[&transferee].machine.applied;
    assert_eq!(network.reads(transferee), [(7, index)]);
    assert_eq!(network.reads(follower), [(8, index)]);
}

/// Requests a read at a member, and returns the recipients of the heartbeats that it causes.
fn read(network: &mut Network, member: u64, input: Input) -> Vec<u64> {
    network.member(member).step(input);
    let mut recipients = Vec::new();
    network.deliver_and(|message| {
        recipients.extend((message.r#type() == MessageType::MsgHeartbeat).then_some(message.to));
    });
    recipients
}

#[test]
fn a_read_is_confirmed_by_no_more_members_than_a_quorum_needs() {
    for (ids, needed) in [(&[1, 2, 3][..], 1), (&[1, 2, 3, 4], 2), (&[1, 2, 3, 4, 5], 2)] {
        let (mut network, leader) = Network::led(ids, 5);
        let follower = network.follower();
        network.tick();
        assert_eq!(read(&mut network, leader, Input::ReadIndex { id: 7 }).len(), needed);
        assert_eq!(read(&mut network, leader, Input::HurryReads), [0; 0], "nothing is pending");
        let recipients = read(&mut network, follower, Input::ReadIndex { id: 8 });
        assert_eq!(recipients.len(), if needed == 1 { 0 } else { ids.len() - 1 });
        assert_eq!((network.reads(leader).len(), network.reads(follower).len()), (1, 1));
    }
}

#[test]
fn a_silent_follower_delays_one_read_until_all_are_asked() {
    for fallback in [Input::HurryReads, Input::Tick, Input::ReadIndex { id: 3 }] {
        let (mut network, leader) = Network::led(&[1, 2, 3], 6);
        network.tick();
        let silent = read(&mut network, leader, Input::ReadIndex { id: 1 })[0];
        network.isolate(silent);
        assert_eq!(read(&mut network, leader, Input::ReadIndex { id: 2 }), [silent]);
        assert_eq!(network.reads(leader).len(), 1);
        assert_eq!(read(&mut network, leader, fallback).len(), 2);
        assert_eq!(network.reads(leader)[1].0, 2);
        read(&mut network, leader, Input::ReadIndex { id: 4 });
        assert_eq!(network.reads(leader).last().expect("there are reads").0, 4);
    }
}

#[test]
fn a_follower_that_is_syncing_is_not_chosen_to_confirm_a_read() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 7);
    network.tick();
    let slow = read(&mut network, leader, Input::ReadIndex { id: 1 })[0];
    network.member(slow).disk_stalls = true;
    network.propose(leader, "a");
    assert!(!read(&mut network, leader, Input::ReadIndex { id: 2 }).contains(&slow));
    assert_eq!(network.reads(leader).len(), 2);
}

#[test]
fn a_read_that_leaves_together_with_entries_asks_all_members() {
    let (mut network, leader) = Network::led(&[1, 2, 3], 8);
    network.tick();
    network.member(leader).handle(Input::Propose { ticket: 0, data: "a".into() });
    assert_eq!(read(&mut network, leader, Input::ReadIndex { id: 1 }).len(), 2);
}
