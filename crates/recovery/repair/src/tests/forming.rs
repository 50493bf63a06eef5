//! Tests the founding rule, and the stages of a new cluster.

use api::ids::{ClusterId, MemberId};

use super::peer;
use crate::{
    reports::{Activity, Confirmation, Hold, MemberReport, Peer, Service, Stage},
    rules::{
        founding::{self, Start, called_by, may_vote, start_empty, start_removed},
        survey::{Caller, Review, Seen},
    },
};

fn review(own: &MemberReport, name: &str, roster: &[Peer], others: &[Seen]) -> Review {
    founding::review(own, name, roster, others, &[])
}

fn confirmation(id: u64, nonce: u64) -> Confirmation {
    Confirmation { nonce, name: peer(id).name, list: (1..=3).map(peer).collect() }
}

pub(super) fn seen(id: u64, report: MemberReport) -> Seen {
    Seen { peer: peer(id), report: Some(report) }
}

fn confirming(id: u64, empty: Confirmation) -> Seen {
    seen(id, MemberReport { empty: Some(empty), ..MemberReport::default() })
}

pub(super) fn empty(id: u64) -> Seen {
    confirming(id, confirmation(id, id))
}

pub(super) fn silent(id: u64) -> Seen {
    Seen { peer: peer(id), report: None }
}

/// A running member of cluster 7, in which the first `voters` members vote.
pub(super) fn running(member: u64, voters: u64, stage: Stage) -> MemberReport {
    let members = (1..=voters).map(peer).collect();
    let activity = Activity::Running;
    MemberReport {
        cluster: ClusterId(7),
        member: MemberId(member),
        members,
        activity,
        stage,
        ..MemberReport::default()
    }
}

fn stranger(id: u64, service: Service) -> Seen {
    seen(id, MemberReport { cluster: ClusterId(8), service, ..running(id, 3, Stage::Formed) })
}

fn start<'a>(id: u64, others: &'a [Seen], confirmed: &[u64]) -> Start<'a> {
    start_empty(&confirmation(id, id), &peer(id).urls, others, confirmed)
}

#[test]
fn only_the_least_name_founds_and_only_after_two_equal_rounds() {
    let others = [empty(2), empty(3)];
    assert_eq!(start(1, &others, &[]), Start::Confirm(vec![2, 3]));
    assert_eq!(start(1, &others, &[2, 9]), Start::Confirm(vec![2, 3]));
    assert_eq!(start(1, &others, &[2, 3]), Start::Found);
    assert!(matches!(start(2, &[empty(1), empty(3)], &[1, 3]), Start::Wait(_)));
}

#[test]
fn any_doubt_about_a_listed_member_prevents_founding() {
    for third in [
        silent(3),
        seen(3, MemberReport::default()),
        seen(3, MemberReport { cluster: ClusterId(7), ..MemberReport::default() }),
        confirming(3, Confirmation { list: vec![peer(3)], ..confirmation(3, 3) }),
        // Its address leads to another process.
        confirming(3, confirmation(2, 3)),
        seen(3, running(4, 4, Stage::Formed)),
    ] {
        let others = [empty(2), third];
        let decided = start(1, &others, &[2, 3]);
        assert!(matches!(&decided, Start::Wait(why) if why.reason.contains("m3")), "{decided:?}");
    }
}

#[test]
fn the_replacement_of_a_voter_cannot_abandon_its_data() {
    for (voters, stage) in [(2, Stage::Forming), (3, Stage::Sealed)] {
        let first = running(1, voters, Stage::Forming);
        let others = [seen(1, first.clone()), silent(2)];
        assert_eq!(start(3, &others, &[]), Start::Join(&first, stage));
    }
}

#[test]
fn nobody_serves_until_every_voter_has_sealed_its_data() {
    let decide = |voters, own, third| {
        let others = [seen(2, running(2, 3, own)), seen(3, running(3, 3, third))];
        review(&running(1, voters, own), "m1", &[], &others)
    };
    assert!(matches!(decide(2, Stage::Forming, Stage::Forming), Review::Wait(_)));
    assert_eq!(decide(3, Stage::Forming, Stage::Forming), Review::Advance(Stage::Sealed));
    assert!(matches!(decide(3, Stage::Sealed, Stage::Forming), Review::Wait(_)));
    assert_eq!(decide(3, Stage::Sealed, Stage::Sealed), Review::Advance(Stage::Formed));
    assert_eq!(decide(1, Stage::Formed, Stage::Formed), Review::Serve);
}

#[test]
fn only_unsealed_data_is_abandoned_and_only_if_its_cluster_cannot_continue() {
    let abandons = |stage, second| {
        let decided = review(&running(1, 2, stage), "m1", &[], &[second, empty(3)]);
        decided == Review::Leave(Hold::Abandoned)
    };
    assert!(abandons(Stage::Forming, empty(2)));
    assert!(abandons(Stage::Forming, stranger(2, Service::None)));
    assert!(!abandons(Stage::Forming, silent(2)));
    assert!(!abandons(Stage::Sealed, empty(2)) && !abandons(Stage::Formed, empty(2)));
}

#[test]
fn a_learner_that_the_others_did_not_wait_for_seals_its_data_before_it_votes() {
    for stage in [Stage::Sealed, Stage::Formed] {
        assert!(!may_vote(stage, Stage::Forming) && may_vote(stage, Stage::Sealed));
        let others = [seen(1, running(1, 2, stage))];
        let decided = review(&running(3, 2, Stage::Forming), "m3", &[], &others);
        assert_eq!(decided, Review::Advance(stage));
    }
}

#[test]
fn a_listed_member_that_serves_a_recovery_fences_the_old_cluster() {
    let own = running(1, 2, Stage::Formed);
    let third = running(3, 3, Stage::Formed);
    let new = MemberReport {
        cluster: ClusterId(8),
        removed: vec![MemberId(7)],
        service: Service::Serving,
        ..third
    };
    let decided = review(&own, "m1", &[], &[seen(3, new)]);
    assert!(matches!(decided, Review::Fence(mark) if mark.by == ClusterId(8)));
}

#[test]
fn an_empty_voter_does_not_leave_its_leaderless_cluster_for_a_stranger() {
    let joins = |list: &[u64]| {
        let third = MemberReport {
            cluster: ClusterId(8),
            members: vec![peer(3)],
            list: list.iter().copied().map(peer).collect(),
            service: Service::Serving,
            ..running(3, 0, Stage::Formed)
        };
        let others = [seen(1, running(1, 2, Stage::Formed)), seen(3, third)];
        matches!(start(2, &others, &[]), Start::Join(..))
    };
    assert!(!joins(&[3]));
    assert!(joins(&[1, 2, 3]), "the leaderless cluster yields to this one");
}

#[test]
fn a_removed_member_joins_only_its_own_cluster() {
    let own = running(3, 3, Stage::Formed);
    let urls = peer(3).urls;
    let ours =
        [seen(1, MemberReport { removed: vec![MemberId(3)], ..running(1, 1, Stage::Formed) })];
    assert_eq!(review(&own, "m3", &[], &ours), Review::Leave(Hold::Removed));
    assert!(matches!(start_removed(&own, &urls, &ours), Start::Join(..)));
    for first in [stranger(1, Service::Serving), empty(1)] {
        assert!(matches!(start_removed(&own, &urls, &[first]), Start::Wait(_)));
    }
}

#[test]
fn an_unlisted_caller_prevents_founding() {
    let called = |id| {
        called_by(&confirmation(1, 1), &[Caller { cluster: ClusterId(7), urls: peer(id).urls }])
    };
    assert!(called(4).is_some_and(|why| why.reason.contains("calls it from http://m4:1")));
    assert_eq!(called(2), None, "a listed member has since confirmed that it is empty");
}

#[test]
fn a_cluster_that_does_not_know_an_empty_member_gets_it_only_if_no_other_may() {
    let first = MemberReport { list: vec![peer(1)], ..running(1, 1, Stage::Formed) };
    let joins = |first: &MemberReport, second| {
        matches!(start(3, &[seen(1, first.clone()), second], &[]), Start::Join(..))
    };
    assert!(joins(&first, empty(2)) && !joins(&first, silent(2)));
    let stopped = MemberReport { cluster: ClusterId(8), ..MemberReport::default() };
    assert!(!joins(&first, seen(2, stopped)));
    assert!(joins(&MemberReport { expected: vec![peer(3)], ..first.clone() }, silent(2)));
    assert!(joins(&MemberReport { admits: peer(3).urls, ..first }, silent(2)));
}
