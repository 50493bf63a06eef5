//! Tests of recoveries that a serving cluster has done without.

use api::{
    etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, PutRequest},
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::Entry,
};
use prost::Message;

use super::{forming::seen, peer};
use crate::{
    reports::{Activity, Confirmation, MemberReport, Position, Recovery, Service, Stage},
    rules::{
        fence::{Fence, may_be_leftover, refreshed, yields_to},
        founding::{Start, review, start_empty},
        outdated::{is_unwritten, of_leftover},
        survey::Review,
    },
};

/// Returns a running member of the cluster that `voters[0]` has recovered from cluster 9.
fn recovered(cluster: u64, decided_ms: u64, voters: &[u64]) -> MemberReport {
    let recovery = Recovery {
        from: ClusterId(9),
        to: ClusterId(cluster),
        survivor: MemberId(voters[0]),
        decided_ms,
        ..Recovery::default()
    };
    MemberReport {
        cluster: ClusterId(cluster),
        member: MemberId(voters[0]),
        activity: Activity::Running,
        members: voters.iter().copied().map(peer).collect(),
        removed: vec![MemberId(9)],
        recoveries: vec![recovery],
        ..MemberReport::default()
    }
}

fn serving(report: MemberReport) -> MemberReport {
    MemberReport { activity: Activity::InQuorum, service: Service::Serving, ..report }
}

/// Returns the stopped survivor 1 of an early recovery, with this many entries of its own cluster.
fn survivor(entries: u64) -> MemberReport {
    let last = Some(Position { index: RaftIndex(1 + entries), ..Position::default() });
    let mut own = MemberReport { activity: Activity::Stopped, last, ..recovered(20, 1, &[1]) };
    own.recoveries[0].had_published = true;
    own
}

/// Returns a serving member of cluster 9, which has seen the `started` members start.
fn old_member(started: &[u64], revision: i64) -> MemberReport {
    serving(MemberReport {
        cluster: ClusterId(9),
        member: MemberId(2),
        members: [1, 2, 3].map(peer).into(),
        client_urls: started.iter().map(|id| (MemberId(*id), Vec::new())).collect(),
        revision,
        ..MemberReport::default()
    })
}

#[test]
fn only_a_survivor_without_writes_waits_and_only_for_a_quorum_of_its_old_cluster() {
    let waits = |is_unwritten, other| of_leftover(&survivor(2), is_unwritten, &[other]).is_some();
    let old = old_member(&[1, 2, 3], 1);
    assert!(waits(true, old.clone()));
    assert!(!waits(false, old.clone()));
    assert!(!waits(true, MemberReport { activity: Activity::Running, ..old.clone() }));
    assert!(!waits(true, MemberReport { cluster: ClusterId(8), ..old }));
}

#[test]
fn elections_and_expired_leases_are_no_writes() {
    let entry = |index, request: InternalRaftRequest| Entry {
        index,
        data: request.encode_to_vec().into(),
        ..Entry::default()
    };
    let election = entry(2, InternalRaftRequest::default());
    let lease_revoke = Some(LeaseRevokeRequest { id: 1 });
    let expiry = entry(3, InternalRaftRequest { lease_revoke, ..Default::default() });
    let put =
        entry(3, InternalRaftRequest { put: Some(PutRequest::default()), ..Default::default() });
    let at = |revision| {
        let mut own = MemberReport { revision, ..survivor(2) };
        own.recoveries[0].start_revision = Some(7);
        own
    };

    assert!(is_unwritten(&survivor(0), &[]));
    assert!(is_unwritten(&at(8), &[election.clone(), expiry.clone()]));
    assert!(!is_unwritten(&at(7), &[election, put]), "the backend lacks the write");
    let auth_user_delete = Some(Default::default());
    let revocation = entry(2, InternalRaftRequest { auth_user_delete, ..Default::default() });
    assert!(!is_unwritten(&at(7), &[revocation]));
    // A snapshot has replaced the first entries.
    assert!(is_unwritten(&at(7), &[]));
    assert!(!is_unwritten(&at(8), &[expiry]));
}

#[test]
fn a_survivor_without_writes_waits_beside_a_later_twin_of_one_voter() {
    let later = [serving(recovered(30, 2, &[2]))];
    let mut own = survivor(2);
    assert!(of_leftover(&own, true, &later).is_some());
    assert!(of_leftover(&own, false, &later).is_none());

    let again = Recovery { from: own.cluster, to: ClusterId(40), ..own.recoveries[0].clone() };
    own.cluster = again.to;
    own.recoveries.push(again);
    assert!(of_leftover(&own, true, &later).is_none(), "the cluster before it may have writes");
}

#[test]
fn members_that_were_started_empty_hold_a_survivor_only_with_keys_that_it_was_not_forced_against() {
    let waits = |own: &MemberReport, other| of_leftover(own, true, &[other]).is_some();
    let unforced = survivor(0);
    let mut forced = survivor(0);
    forced.recoveries[0].overruled.push(ClusterId(9));

    assert!(!waits(&unforced, old_member(&[2, 3], 1)));
    assert!(waits(&unforced, old_member(&[2, 3], 2)));
    assert!(!waits(&forced, old_member(&[2, 3], 2)));
    assert!(waits(&forced, old_member(&[1, 2, 3], 2)), "they have their data back");
}

#[test]
fn a_cluster_that_has_removed_the_survivor_holds_it_until_a_later_recovery_overrules_that() {
    let old = MemberReport { removed: vec![MemberId(1)], ..old_member(&[2, 3], 2) };
    let mut own = survivor(1);
    own.recoveries[0].overruled.push(ClusterId(9));
    assert!(of_leftover(&own, false, std::slice::from_ref(&old)).is_some());

    let from = own.cluster;
    own.recoveries.push(Recovery { from, to: ClusterId(40), ..own.recoveries[0].clone() });
    assert!(of_leftover(&own, false, &[old]).is_none());
}

#[test]
fn an_earlier_twin_yields_only_until_it_starts() {
    let later = serving(recovered(30, 2, &[2]));
    let started = MemberReport { activity: Activity::Running, ..survivor(0) };
    assert!(yields_to(&survivor(0), &later) && !yields_to(&later, &survivor(0)));
    assert!(yields_to(&later, &started) && yields_to(&later, &survivor(1)));
}

#[test]
fn an_earlier_twin_that_is_recovered_again_keeps_its_rank() {
    let mut own = survivor(0);
    let again = Recovery { from: own.cluster, to: ClusterId(40), ..own.recoveries[0].clone() };
    own.cluster = again.to;
    own.recoveries.push(again);
    assert!(own.unused_recovery().is_some());
    assert!(yields_to(&serving(recovered(30, 2, &[2])), &own));
}

#[test]
fn only_a_twin_or_a_recovery_from_a_removed_member_may_be_a_leftover() {
    let first = recovered(20, 1, &[1]);
    let second = recovered(30, 2, &[2, 3]);
    assert!(may_be_leftover(&first, &second) && !may_be_leftover(&second, &first));
    let old = MemberReport { cluster: ClusterId(9), ..MemberReport::default() };
    assert!(!may_be_leftover(&first, &old));
    assert!(may_be_leftover(&first, &MemberReport { removed: vec![MemberId(1)], ..old }));
    let overruling = MemberReport { removed: vec![MemberId(9), MemberId(30)], ..first };
    assert!(!may_be_leftover(&overruling, &second));
    let mut again =
        MemberReport { cluster: ClusterId(40), removed: vec![MemberId(9), MemberId(30)], ..second };
    again.recoveries.push(Recovery {
        from: ClusterId(30),
        to: ClusterId(40),
        ..Recovery::default()
    });
    assert!(!may_be_leftover(&overruling, &again), "it has overruled that cluster's origin");
}

#[test]
fn a_starting_survivor_gives_way_to_a_larger_twin_and_waits_while_that_lacks_a_quorum() {
    let judge =
        |other| of_leftover(&recovered(20, 1, &[1]), false, &[other]).map(|it| it.has_quorum);
    assert_eq!(judge(serving(recovered(30, 2, &[2, 3]))), Some(true));
    assert_eq!(judge(recovered(30, 2, &[2, 3])), Some(false));
    assert_eq!(
        judge(MemberReport { activity: Activity::Stopped, ..recovered(30, 2, &[2, 3]) }),
        None
    );
    assert_eq!(judge(serving(recovered(30, 2, &[2]))), None);
}

#[test]
fn others_prefer_a_serving_cluster_to_an_earlier_twin_without_a_leader() {
    let chosen = |first: MemberReport| {
        let second = serving(recovered(30, 2, &[2, 3]));
        let old = MemberReport { cluster: ClusterId(9), ..MemberReport::default() };
        let mark = refreshed(&old, Fence::default(), &[first.clone(), second.clone()]);
        let own = Confirmation { nonce: 1, name: peer(3).name, list: Vec::new() };
        let others = [seen(1, first), seen(2, second)];
        match start_empty(&own, &peer(3).urls, &others, &[]) {
            Start::Join(other, _) => [other.cluster.0, mark.by.0],
            start => panic!("{start:?}"),
        }
    };
    assert_eq!(chosen(recovered(20, 1, &[1, 3])), [30, 30]);
    assert_eq!(chosen(serving(recovered(20, 1, &[1, 3]))), [20, 20]);
}

#[test]
fn a_learner_of_a_leftover_does_not_show_that_it_has_a_leader() {
    let own = MemberReport { stage: Stage::Formed, ..serving(recovered(30, 2, &[2, 3])) };
    let is_fenced = |is_learner| {
        let mut first = serving(recovered(20, 1, &[1, 4]));
        first.members[0].is_learner = is_learner;
        matches!(review(&own, &peer(2).name, &[], &[seen(1, first)], &[]), Review::Fence(_))
    };
    assert!(is_fenced(false) && !is_fenced(true));
}
