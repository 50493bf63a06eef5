//! Tests of recoveries that a serving cluster has done without.

use api::ids::{ClusterId, MemberId};

use super::{forming::seen, peer};
use crate::{
    reports::{Activity, Confirmation, MemberReport, Recovery, Service, Stage},
    rules::{
        fence::{Fence, may_be_leftover, refreshed},
        founding::{Start, review, start_empty},
        outdated::of_leftover,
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
    let judge = |other| of_leftover(&recovered(20, 1, &[1]), &[other]).map(|it| it.has_quorum);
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
