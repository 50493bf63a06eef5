//! Tests of the time after a recovery: fencing, lost writes, and rejoining members.

use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest},
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType},
};
use membership::{Change, Member, Membership};
use prost::Message;

use super::{at, cluster, ids, peer, request, run, waits};
use crate::{
    readers::summary::Summary,
    reports::{Activity, Expected, MemberReport, Position, Recovery, expected},
    rules::{
        admission::{self, Route},
        fence::{Claim, are_twins, claim, yields_to},
        healing::{self, Decision},
        leader::View,
        loss::{Loss, assess},
        plan::{PlanOptions, plan},
        rejoin::{self, EmptyStart, empty_start},
    },
};

/// Returns a member of the cluster that results from these recoveries of cluster 9: (new ID, time).
fn recovered(steps: &[(u64, u64)]) -> MemberReport {
    let mut one = at(1, 2, 9);
    for &(to, decided_ms) in steps {
        one.recoveries.push(Recovery {
            from: one.cluster,
            to: ClusterId(to),
            decided_ms,
            ..Recovery::default()
        });
        one.removed.push(MemberId(one.cluster.0));
        one.cluster = ClusterId(to);
    }
    one
}

#[test]
fn of_two_clusters_with_a_common_origin_exactly_one_yields() {
    let overruling = |steps, loser| {
        let mut one = recovered(steps);
        one.removed.push(MemberId(loser));
        one
    };
    let all = [
        recovered(&[]),
        recovered(&[(20, 5)]),
        recovered(&[(21, 5)]),
        recovered(&[(10, 6)]),
        recovered(&[(20, 5), (30, 9)]),
        overruling(&[(10, 6), (40, 7)], 20),
        overruling(&[(20, 5), (50, 8)], 40),
    ];
    for one in &all {
        for other in &all {
            let yielding = u8::from(yields_to(one, other)) + u8::from(yields_to(other, one));
            assert_eq!(yielding, u8::from(one != other), "{one:?} and {other:?}");
        }
    }
    assert!(are_twins(&all[1], &all[3]) && yields_to(&all[3], &all[1]), "the earlier one wins");
    assert!(yields_to(&all[1], &all[5]) && yields_to(&all[4], &all[5]), "unless it is overruled");
    let unrelated = MemberReport { cluster: ClusterId(77), ..at(1, 2, 9) };
    assert!(all.iter().all(|one| !yields_to(one, &unrelated) && !yields_to(&unrelated, one)));
}

#[test]
fn a_cluster_does_not_yield_to_its_own_member_that_reports_no_recoveries() {
    let intact = recovered(&[(20, 5), (30, 9)]);
    let corrupt = MemberReport { recoveries: Vec::new(), ..intact.clone() };
    assert!(!yields_to(&intact, &corrupt) && !yields_to(&corrupt, &intact));
}

#[test]
fn of_two_survivors_with_an_order_only_one_proceeds() {
    let order = |id| plan(&[at(id, 2, 9)], PlanOptions::default(), 1).unwrap().order;
    let doing = |id, activity| [MemberReport { activity, ..at(id, 2, 9) }];
    assert_eq!(claim(&order(2), &doing(1, Activity::Claiming)), Claim::LostTo(MemberId(1)));
    assert_eq!(claim(&order(1), &doing(2, Activity::Claiming)), Claim::Undecided);
    assert_eq!(claim(&order(1), &doing(2, Activity::Recovering)), Claim::LostTo(MemberId(2)));
    assert_eq!(claim(&order(1), &doing(2, Activity::Stopped)), Claim::Granted);
    assert_eq!(claim(&order(2), &[recovered(&[(20, 5)])]), Claim::LostTo(MemberId(1)));
}

/// Returns a Raft log that begins after `first`, with one entry for each (term, is a write).
fn log(first: u64, entries: &[(u64, bool)]) -> Summary {
    let put = InternalRaftRequest { put: Some(PutRequest::default()), ..Default::default() };
    let entry = |(index, &(term, is_write))| {
        let data = if is_write { put.encode_to_vec() } else { Vec::new() };
        Entry { index, term, data: data.into(), ..Entry::default() }
    };
    let entries = (first + 1..).zip(entries).map(entry).map(Ok);
    Summary::of(Position { term: Term(1), index: RaftIndex(first) }, entries).unwrap()
}

#[test]
fn writes_after_or_diverging_from_the_recovery_point_are_counted() {
    // The survivor knew that entry 2 was committed, and had entries 3 and 4 of term 2.
    let point = Position { term: Term(2), index: RaftIndex(4) };
    let recovery = Recovery {
        from: ClusterId(9),
        point,
        committed: RaftIndex(2),
        term_ends: vec![point],
        revision: 5,
        ..Recovery::default()
    };
    let lost = |log: Option<Summary>, commit, winner: &[Recovery]| {
        let own = MemberReport {
            commit: RaftIndex(commit),
            applied: RaftIndex(commit),
            revision: commit as i64 + 1,
            ..at(2, 0, 0)
        };
        let Loss { writes, unconfirmed, is_partial } = assess(&own, log.as_ref(), winner);
        (writes, unconfirmed, is_partial)
    };
    let winner = std::slice::from_ref(&recovery);
    let shared = [(1, true), (1, true), (2, true), (2, true)];
    let longer = |more: &[(u64, bool)]| Some(log(0, &[&shared, more].concat()));
    assert_eq!(lost(longer(&[(3, false)]), 5, winner), (0, 0, false));
    assert_eq!(lost(longer(&[(2, true), (2, true), (2, true)]), 6, winner), (2, 1, false));
    let overwritten = log(0, &[(1, true), (1, true), (3, false), (3, true)]);
    assert_eq!(lost(Some(overwritten), 4, winner), (1, 0, false));
    assert_eq!(lost(Some(log(50, &[(1, true)])), 51, winner), (47, 0, true));
    assert_eq!(lost(None, 4, winner), (0, 0, false));
    assert_eq!(lost(None, 6, winner), (2, 0, true));
    assert_eq!(lost(longer(&[]), 4, &[]), (0, 0, true));
    // The member was started empty, and has never seen the survivor start.
    let published = &[Recovery { survivor: MemberId(1), had_published: true, ..recovery.clone() }];
    assert_eq!(lost(longer(&[]), 4, published), (4, 0, false));
}

#[test]
fn an_old_copy_of_a_sole_voter_may_hold_writes_below_the_recovery_point() {
    let is_lossless = |members: &[u64], removed: &[u64], survivor, committed| {
        let winner = [Recovery {
            from: ClusterId(9),
            survivor: MemberId(survivor),
            point: Position { term: Term(2), index: RaftIndex(committed) },
            committed: RaftIndex(committed),
            ..Recovery::default()
        }];
        let members = members.iter().copied().map(peer).collect();
        let own = MemberReport { members, removed: ids(removed), ..at(1, 2, 2) };
        assess(&own, Some(&log(0, &[(1, true), (2, true)])), &winner).is_none()
    };

    assert!(!is_lossless(&[1], &[], 2, 2), "it never knew the survivor");
    assert!(!is_lossless(&[1], &[], 1, 2), "it is a copy of the survivor");
    assert!(!is_lossless(&[1], &[2], 2, 40), "it lacks committed entries");
    assert!(is_lossless(&[1], &[2], 2, 2));
    assert!(is_lossless(&[1, 2], &[], 2, 40) && is_lossless(&[1, 3], &[], 2, 40));
}

#[test]
fn a_member_whose_entries_cannot_be_compared_may_hold_writes() {
    let winner = [Recovery {
        from: ClusterId(9),
        survivor: MemberId(2),
        point: Position { term: Term(1), index: RaftIndex(2) },
        committed: RaftIndex(2),
        ..Recovery::default()
    }];

    let alone = MemberReport { members: vec![peer(1)], removed: ids(&[2]), ..at(1, 2, 2) };
    assert!(assess(&alone, Some(&log(0, &[(1, true), (2, true)])), &winner).is_partial);
    let without_wal = MemberReport { last: None, applied: RaftIndex(1), ..alone };
    assert!(assess(&without_wal, None, &winner).is_partial);

    let fault = Some(crate::reports::Fault::Files("unreadable".to_owned()));
    let unreadable = MemberReport { fault, last: None, ..at(1, 0, 0) };
    assert!(assess(&unreadable, None, &winner).is_partial);
}

/// Returns a recovery of cluster 9 from member 2, which has committed this index in term 2.
fn recovery_at(committed: u64) -> [Recovery; 1] {
    [Recovery {
        from: ClusterId(9),
        survivor: MemberId(2),
        point: Position { term: Term(2), index: RaftIndex(committed) },
        committed: RaftIndex(committed),
        revision: committed as i64,
        ..Recovery::default()
    }]
}

#[test]
fn writes_that_only_the_backend_has_are_counted_if_the_wal_ends_too_early() {
    let lost = |applied: u64, winner: &[Recovery]| {
        let own = MemberReport {
            last: None,
            applied: RaftIndex(applied),
            revision: applied as i64,
            ..at(1, 0, 0)
        };
        assess(&own, Some(&log(0, &[(1, true)])), winner)
    };

    assert_eq!(lost(12, &recovery_at(10)), Loss { writes: 2, unconfirmed: 0, is_partial: true });
    assert!(lost(10, &recovery_at(10)).is_none());
    let unrelated = recovery_at(10).map(|it| Recovery { had_published: true, ..it });
    assert!(lost(10, &unrelated).is_partial);
}

#[test]
fn a_forced_member_may_hold_writes_below_the_recovery_point() {
    let r#type = ConfChangeType::ConfChangeRemoveNode as i32;
    let removal = Entry {
        index: 1,
        term: 1,
        r#type: EntryType::EntryConfChange as i32,
        data: ConfChange { r#type, node_id: 2, ..ConfChange::default() }.encode_to_vec().into(),
    };
    let after_removal = |term| Summary {
        about_members: vec![removal.clone()],
        ..log(0, &[(1, false), (term, true), (term, true)])
    };

    // It may have grown since.
    for voters in [&[1][..], &[1, 4, 5]] {
        let members = voters.iter().copied().map(peer).collect();
        let own = MemberReport { members, removed: ids(&[2, 3]), ..at(1, 2, 3) };
        let lost = |log, committed| assess(&own, Some(&log), &recovery_at(committed));

        assert!(lost(after_removal(2), 3).is_partial);
        assert!(lost(log(3, &[]), 3).is_partial, "its snapshot covers the removal");
        assert!(lost(after_removal(1), 3).is_none(), "the writes came with an ordinary removal");
        assert_eq!(lost(after_removal(2), 1), Loss { writes: 2, ..Loss::default() });

        let rolled_back = MemberReport { last: None, applied: RaftIndex(3), ..own.clone() };
        assert!(assess(&rolled_back, Some(&log(0, &[])), &recovery_at(3)).is_partial);
    }
}

#[test]
fn a_survivor_has_the_writes_that_it_received_before_its_removal_took_effect() {
    let own = MemberReport { members: vec![peer(1), peer(3)], ..at(1, 2, 3) };
    let removal = |request, node_id| {
        let r#type = ConfChangeType::ConfChangeRemoveNode as i32;
        let change = ConfChange { id: request, r#type, node_id, ..ConfChange::default() };
        let r#type = EntryType::EntryConfChange as i32;
        Entry { index: 1, term: 1, r#type, data: change.encode_to_vec().into() }
    };
    let is_lossless = |about_members, expects, had_published| {
        let log = Summary { about_members, ..log(0, &[(1, false), (2, true)]) };
        let [recovery] = recovery_at(3);
        let expected = vec![Expected { peer: peer(expects), ..Expected::default() }];
        assess(&own, Some(&log), &[Recovery { expected, had_published, ..recovery }]).is_none()
    };

    assert!(is_lossless(vec![removal(75, 2)], 1, false));
    assert!(!is_lossless(vec![removal(75, 2)], 1, true), "the survivor lacks the removal");
    assert!(!is_lossless(vec![removal(75, 2)], 4, false), "the survivor was forced");
    assert!(!is_lossless(vec![removal(0, 2)], 1, false), "this member was forced");
    assert!(!is_lossless(vec![removal(75, 2), removal(0, 4)], 1, false), "it was forced later");
}

#[test]
fn an_old_copy_with_an_unreadable_backend_is_recognized_by_its_wal() {
    let fault = Some(crate::reports::Fault::Files("unreadable".to_owned()));
    let own = MemberReport { fault, members: Vec::new(), ..at(1, 2, 6) };
    let is_lossless = |voters: &[u64]| {
        let first_members = ConfState { voters: voters.to_vec(), ..ConfState::default() };
        let log = Summary { first_members, ..log(5, &[(2, true)]) };
        assess(&own, Some(&log), &recovery_at(40)).is_none()
    };

    assert!(!is_lossless(&[1]));
    assert!(is_lossless(&[1, 2, 3]));
}

/// Recovers a cluster from member 1, which becomes member 100.
fn recover(mut members: Membership) -> (Vec<Recovery>, Membership) {
    let expected = rejoin::reserve(&members, &peer(1), &[]);
    for id in members.members().map(|member| member.id).collect::<Vec<_>>() {
        members.apply(&Change::Remove(id), &mut Vec::new());
    }
    let own = Member { id: MemberId(100), ..Member::from(&peer(1)) };
    members.apply(&Change::Add(own), &mut Vec::new());
    let removed = members.removed().count();
    (vec![Recovery { expected, removed, ..Recovery::default() }], members)
}

fn ask_with(record: &[Recovery], members: &mut Membership, old: u64, intact: &[u64]) -> Decision {
    run(members, intact, |view| {
        let view = View { leader: MemberId(100), recoveries: record.to_vec(), ..view };
        admission::decide(&view, Route::Rejoin, &request(old, 0))
    })
}

fn ask(record: &[Recovery], members: &mut Membership, old: u64) -> Decision {
    ask_with(record, members, old, &[100])
}

#[test]
fn nobody_rejoins_while_the_leader_is_corrupt() {
    let (record, mut members) = recover(cluster(3, 1));
    assert!(waits(ask_with(&record, &mut members, 2, &[]), "has corrupt data"));
}

fn join(record: &[Recovery], members: &mut Membership, old: u64) -> MemberId {
    let Decision::Join { new_id, .. } = ask(record, members, old) else { panic!("m{old} waits") };
    members.set_attributes(new_id, "started", &[], &mut Vec::new());
    new_id
}

#[test]
fn members_rejoin_one_at_a_time_as_learners_and_only_once() {
    let (record, mut members) = recover(cluster(6, 1));
    assert!(waits(ask(&record, &mut members, 6), "the voters rejoin first"));
    for old in 2..=5 {
        let new = join(&record, &mut members, old);
        assert_eq!(healing::awaited_vote(&members, new), Some(MemberId(old)));
        assert!(waits(ask(&record, &mut members, old + 1), "must finish rejoining first"));
        assert_eq!(ask(&record, &mut members, old), Decision::Gone, "it has lost its data again");
        members.apply(&Change::Promote(new), &mut Vec::new());
    }
    let learner = join(&record, &mut members, 6);
    assert_eq!(healing::awaited_vote(&members, learner), None);
    assert_eq!(expected(&record, &members), []);
    assert_eq!(ask(&record, &mut members, 7), Decision::Gone);
}

#[test]
fn a_member_is_no_longer_expected_once_the_operator_has_taken_over() {
    let (record, members) = recover(cluster(3, 1));
    let after = |changes: &[Change]| {
        let mut members = members.clone();
        changes.iter().for_each(|change| members.apply(change, &mut Vec::new()));
        expected(&record, &members).iter().map(|peer| peer.id.0).collect::<Vec<_>>()
    };
    let add = |id, at| Change::Add(Member { id: MemberId(id), ..Member::from(&peer(at)) });
    let remove = |id| Change::Remove(MemberId(id));
    assert_eq!(after(&[add(50, 2)]), [3]);
    assert_eq!(after(&[add(50, 7), add(51, 8)]), [0; 0]);
    assert_eq!(after(&[add(50, 7), remove(50)]), [0; 0]);
    let stuck = record[0].expected[0].replacement.0;
    assert_eq!(after(&[add(stuck, 2), remove(stuck)]), [3]);
}

#[test]
fn an_empty_member_rejoins_only_a_recovered_cluster_that_expects_it() {
    let decide = |has_waited, others: &[MemberReport]| {
        empty_start(&peer(2).urls, Some(ClusterId(9)), has_waited, others)
    };
    let fresh = MemberReport { activity: Activity::Running, ..at(1, 2, 9) };
    let client_urls = [(MemberId(2), vec!["http://m2:2".to_owned()])].into();
    let old = MemberReport { client_urls, ..fresh.clone() };
    let new = MemberReport { activity: Activity::Running, ..recovered(&[(20, 5)]) };
    assert_eq!(decide(false, &[]), EmptyStart::Ordinary);
    assert_eq!(decide(false, &[fresh]), EmptyStart::Ordinary);
    assert_eq!(
        decide(true, &[MemberReport { activity: Activity::InQuorum, ..old.clone() }]),
        EmptyStart::Ordinary
    );
    assert_eq!(decide(false, &[old]), EmptyStart::Wait);
    // While the survivor restarts, two empty members must not form a cluster.
    assert_eq!(decide(true, &[]), EmptyStart::Wait);
    assert_eq!(
        decide(false, &[MemberReport { activity: Activity::Empty, ..MemberReport::default() }]),
        EmptyStart::Wait
    );
    assert_eq!(
        decide(false, &[MemberReport { expected: vec![peer(2)], ..new.clone() }]),
        EmptyStart::Rejoin(ClusterId(20))
    );
    assert_eq!(decide(true, std::slice::from_ref(&new)), EmptyStart::Refuse(ClusterId(20)));

    // The same holds if the recovered cluster had been restored with this member's flags.
    let sibling = Some(ClusterId(0x1009));
    assert_eq!(
        empty_start(&peer(2).urls, sibling, true, &[new]),
        EmptyStart::Refuse(ClusterId(20))
    );
}
