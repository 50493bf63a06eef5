//! Tests of the advice when the members do not share one history.

use super::*;

/// Leaves m1 as a sole voter that serves, beside m2, which lists three voters and has no quorum.
fn old_copy(visits: &mut Visits, applied: u64) {
    let all = &mut visits.responded;
    all.truncate(2);
    all[0].inspection.members.truncate(1);
    all[0].status.raft_applied_index = applied;
    all[1].serves = false;
    all[1].status.leader = 0;
    all[1].status.raft_applied_index = 20;
    all.sort_by_key(|visit| std::cmp::Reverse(visit.status.raft_applied_index));
}

#[test]
fn an_old_copy_beside_a_real_member_is_named_and_no_data_is_given_up() {
    for applied in [10, 30] {
        // The real cluster may have a quorum, and may have replaced m1.
        for (has_quorum, is_replaced) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let text = check_all(&["two-clusters"], 20, |visits| {
                old_copy(visits, applied);
                let real = visits.responded.iter_mut().find(|visit| visit.id == 2).unwrap();
                real.serves = has_quorum;
                real.inspection.members.retain(|member| !is_replaced || member.id != 1);
            });
            assert!(text.contains("m1 (1) at m1:2379 accepts writes"), "{text}");
            let advice = match has_quorum {
                true => "the server at m1:2379, stop it",
                false => "If nobody has, m1 (1) runs on an old copy",
            };
            assert!(text.contains(advice), "{text}");
            assert!(text.contains("`etcdutl lost-writes --data-dir='/my data'`"), "{text}");
            assert!(!text.contains("rebuild") && !text.contains("member add"), "{text}");
        }
    }
}

#[test]
fn a_quorum_of_several_voters_is_never_stopped_for_its_copy() {
    let stop_copy = "the server at copy:2379, stop it";
    // The copy is of m3, which may be among the endpoints. It may have grown since.
    for (originals, copy_voters, advice) in [
        (1..=2, 3..=3, stop_copy),
        (1..=3, 3..=3, stop_copy),
        (3..=3, 3..=3, stop_copy),
        (1..=3, 3..=6, "Leave both running"),
    ] {
        for position in 0..=1 {
            let text = check("two-clusters", 20, |all| {
                let mut copy = healthy().responded.remove(2);
                copy.endpoint = "copy:2379".to_owned();
                copy.status.leader = 3;
                copy.inspection.members = copy_voters.clone().map(started).collect();

                all.retain(|visit| originals.contains(&visit.id));
                all.insert(position, copy);
                all.iter_mut().for_each(|visit| visit.status.raft_applied_index = 20);
            });
            assert!(text.contains(advice) && text.contains("Keep every data directory"), "{text}");
            assert!(!text.replace(stop_copy, "").contains("stop "), "{text}");
        }
    }
}

#[test]
fn a_new_member_with_the_name_of_another_is_told_how_to_join() {
    for (peer_url, revision, is_misnamed) in
        [("new:2380", 1, true), ("new:2380", 9, false), ("other:2380", 1, false)]
    {
        let text = check("two-clusters", 20, |all| {
            let added = Member { id: 4, peer_urls: vec!["new:2380".into()], ..Member::default() };
            all.iter_mut().for_each(|visit| visit.inspection.members.push(added.clone()));

            let mut twin = healthy().responded.remove(0);
            twin.endpoint = "new:2379".to_owned();
            twin.serves = false;
            twin.status.leader = 0;
            twin.status.header.get_or_insert_default().revision = revision;
            twin.inspection.members.clear();
            twin.inspection.setup.as_mut().unwrap().peer_urls = vec![peer_url.to_owned()];
            all.push(twin);
        });
        for advice in ["the first's --name", "'/my data' aside", "it with --name=NAME"] {
            assert_eq!(text.contains(advice), is_misnamed, "{text}");
        }
        assert_eq!(text.contains("lost-writes"), !is_misnamed, "{text}");
        assert!(text.contains("the server at new:2379"), "{text}");
    }
}

#[test]
fn a_member_that_was_removed_or_has_just_joined_is_no_second_history() {
    let is_split = |change: fn(&mut Vec<Visit>)| {
        let mut visits = healthy();
        visits.responded.iter_mut().for_each(|visit| visit.status.raft_applied_index = 20);
        visits.responded[..2].iter_mut().for_each(|visit| visit.inspection.members.truncate(2));
        change(&mut visits.responded);
        diagnose(&visits)[0].code == "two-clusters"
    };
    assert!(!is_split(|_| ()), "it follows the same leader");
    assert!(!is_split(|all| {
        all[2].serves = false;
        all[2].status.leader = 0;
    }));
    assert!(is_split(|all| all[2].status.leader = 3));
}

#[test]
fn listed_members_that_the_data_lacks_may_have_the_real_data() {
    let mut visits = healthy();
    old_copy(&mut visits, 30);
    visits.responded.truncate(1);
    visits.responded[0].inspection.setup.as_mut().unwrap().absent = vec![started(2)];
    let text = diagnose(&visits)[0].line();
    assert!(text.contains("m1 (1) runs on an old copy") && !text.contains("never belonged"));
    assert!(text.contains("Only if m1 (1) has the data that you want to keep"), "{text}");
}

#[test]
fn members_with_different_start_revisions_are_not_asked_for_what_needs_a_quorum() {
    for serving in 0..=2 {
        let text = check("two-clusters", 20, |all| {
            all[0].cluster = 7;
            all.truncate(2);
            all[..2 - serving].iter_mut().for_each(|visit| visit.serves = false);
            for visit in all.iter_mut().filter(|visit| !visit.serves) {
                visit.status.header.get_or_insert_default().revision = 9;
                visit.inspection.members.iter_mut().for_each(|member| member.client_urls.clear());
            }
        });
        assert!(!text.contains("--endpoints=m1:2379"), "{text}");
        let advice = [
            "--start-revision now on the first member only",
            "If m1:2379 has data that you need",
            "Leave both running",
        ];
        assert!(text.contains(advice[serving]), "{text}");
    }
}

#[test]
fn a_lone_restore_without_a_quorum_can_be_finished_or_given_up() {
    let text = check("two-clusters", 20, |all| {
        all.truncate(2);
        all.iter_mut().for_each(|visit| visit.serves = false);
        all[0].cluster += 0x1000;
        all[0].inspection.members.iter_mut().for_each(|member| member.client_urls.clear());
    });
    for part in ["only one was restored", "Restore them from one source", "from before the restore"]
    {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn a_voter_that_has_never_joined_may_be_running_as_another_cluster() {
    for responding in [1, 2] {
        let mut visits = healthy();
        visits.responded.truncate(responding);
        let first = &mut visits.responded[0];
        first.serves = responding == 2;
        first.inspection.replication[2].set_state(State::Silent);
        first.inspection.members[2].client_urls.clear();
        let text = diagnose(&visits)[0].line();
        assert!(text.contains("add its client URL to --endpoints"), "{text}");
    }
}
