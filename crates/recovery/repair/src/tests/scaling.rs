//! Tests of admission and resizing. Member 1 leads.

use member_core::autopilot::Policy;
use membership::InitialCluster;

use super::*;
use crate::{
    reports::Confirmation,
    rules::{leader::SILENT_MS, resize},
};

fn list(ids: &[u64]) -> InitialCluster {
    let entries: Vec<_> = ids.iter().map(|id| format!("m{id}=http://m{id}:1")).collect();
    InitialCluster::parse(&entries.join(",")).unwrap()
}

/// Decides with `--auto-membership`, for a process that has no data.
fn decide(view: View, route: Route, request: &Request) -> Step {
    let view = View { auto: true, applicant: Some(MemberReport::default()), ..view };
    admission::decide(&view, route, request)
}

fn join(members: &mut Membership, place: u64, id: u64, intact: &[u64]) -> Decision {
    run(members, intact, |view| decide(view, Route::Join, &request(place, id)))
}

fn promote(members: &mut Membership, id: u64, intact: &[u64]) -> Decision {
    run(members, intact, |view| decide(view, Route::Promote, &request(id, id)))
}

#[test]
fn two_lost_members_of_five_are_replaced_in_turn_also_if_one_is_lost_again() {
    let members = &mut cluster(5, 1);
    assert!(waits(join(members, 4, 40, &[1, 2]), "not a quorum"));
    assert!(matches!(
        join(members, 4, 40, &[1, 2, 3]),
        Decision::Join { new_id: MemberId(40), .. }
    ));
    assert!(waits(join(members, 5, 50, &[1, 2, 3]), "must be promoted first"));
    assert!(matches!(
        join(members, 4, 41, &[1, 2, 3]),
        Decision::Join { new_id: MemberId(41), .. }
    ));
    assert!(waits(promote(members, 41, &[1, 2, 3]), "not caught up"));
    assert!(waits(promote(members, 41, &[1, 41]), "not a quorum"));
    promote(members, 41, &[1, 2, 3, 41]);
    for used in [0, 2, 40, 41] {
        assert_eq!(join(members, 4, used, &[1, 2, 3]), Decision::Gone);
    }
    join(members, 5, 50, &[1, 2, 3]);
    promote(members, 50, &[1, 2, 3, 50]);
    assert_eq!(members.conf_state().voters, [1, 2, 3, 41, 50]);
}

#[test]
fn a_member_is_replaced_only_if_the_process_at_its_url_lacks_its_data() {
    let members = &mut cluster(3, 1);
    let foreign = MemberReport { activity: Activity::Running, ..at(77, 1, 1) };
    let empty = Some(Confirmation { nonce: 31, name: "m3".to_owned(), list: Vec::new() });
    let later = MemberReport { empty, ..MemberReport::default() };
    for (found, why) in [
        (None, "cannot reach"),
        (Some(at(3, 1, 1)), "is running"),
        (Some(foreign), "is running"),
        (Some(later), "another process"),
    ] {
        let step = |view| {
            let view = View { applicant: found.clone(), ..view };
            admission::decide(&view, Route::Join, &request(3, 30))
        };
        assert!(waits(run(members, &[1, 2], step), why));
    }
    assert_eq!(members.conf_state().voters, [1, 2, 3]);
}

fn silenced(mut view: View) -> View {
    view.contacts.iter_mut().for_each(|contact| contact.silent_ms = SILENT_MS);
    view
}

#[test]
fn a_permanent_learner_stays_although_it_is_silent_corrupt_or_unlisted() {
    let permanent_learners = "m6".to_owned();
    let policy =
        Policy { enabled: false, dead_after_ms: 0, start_within_ms: 0, permanent_learners };
    let view = View { policy: Some(policy), ..silenced(view(&cluster(6, 1), &[1, 2, 3])) };
    for (route, request) in [(Route::Join, request(7, 70)), (Route::Heal, request(6, 6))] {
        let step = decide(view.clone(), route, &request);
        assert!(matches!(step, Step::Respond(Decision::Wait(_))), "{step:?}");
    }
    assert_eq!(resize::next_step(&view, &list(&[1, 2, 3, 4, 5])), resize::Step::Done);
}

#[test]
fn a_silent_learner_gives_up_its_place() {
    let members = &mut cluster(6, 1);
    let step = |view| decide(silenced(view), Route::Join, &request(7, 70));
    assert!(waits(run(members, &[1, 2, 3, 6], step), "must be promoted first"));
    run(members, &[1, 2, 3], step);
    assert_eq!((members.voters().count(), members.conf_state().learners), (5, vec![70]));
}

#[test]
fn a_corrupt_learner_gives_up_its_place_once_it_has_stopped() {
    let members = &mut cluster(6, 1);
    let running = view(members, &[1, 2, 3, 6]);
    assert!(matches!(decide(running, Route::Heal, &request(6, 6)), Step::Respond(_)));
    let mut heal = |id, intact: &[u64]| {
        run(members, intact, |view| decide(view, Route::Heal, &request(id, id)))
    };
    assert!(waits(heal(5, &[1, 2, 3]), "--max-learners"));
    assert!(waits(heal(6, &[1, 2]), "not a quorum"));
    assert_eq!(heal(6, &[1, 2, 3]), Decision::Gone);
    assert!(matches!(
        join(members, 6, 60, &[1, 2, 3]),
        Decision::Join { new_id: MemberId(60), .. }
    ));
}

#[test]
fn only_the_last_list_is_admitted_and_only_a_list_brings_back_a_removed_process() {
    let knows = |wanted: Option<&[u64]>| View {
        wanted: wanted.map(list),
        ..view(&cluster(6, 2), &[1, 2, 3, 6])
    };
    let admits =
        |view, route, place| matches!(decide(view, route, &request(place, 70)), Step::Propose(_));
    let lists: [Option<&[u64]>; 3] = [None, Some(&[1]), Some(&[1, 5, 7])];
    assert_eq!(lists.map(|it| admits(knows(it), Route::Join, 7)), [true, false, true]);
    assert_eq!(lists.map(|it| admits(knows(it), Route::Return, 7)), [false, false, true]);
    let long = || knows(lists[2]);
    assert!(!admits(View { is_wanted_stored: true, ..long() }, Route::Return, 7));
    assert!(!admits(long(), Route::Return, 5), "it would evict its replacement");
    assert!(matches!(decide(long(), Route::Promote, &request(6, 6)), Step::Respond(_)));
}

#[test]
fn every_resize_is_refused_at_once_or_keeps_a_quorum_to_its_end() {
    let subset = |bits: u64| (1..=7).filter(|id| (bits >> (id - 1)) & 1 == 1).collect::<Vec<u64>>();
    let has_quorum = |members: &Membership, intact: &[u64]| {
        2 * members.voters().filter(|it| intact.contains(&it.id.0)).count()
            > members.voters().count()
    };
    for intact in (1..64).step_by(2).map(subset).filter(|it| has_quorum(&cluster(6, 1), it)) {
        for listed in (1..128).map(subset) {
            let mut members = cluster(6, 1);
            let mut leader = MemberId(1);
            let list = list(&listed);
            let staying = listed.iter().filter(|id| **id <= 5 && intact.contains(id)).count();
            loop {
                match resize::next_step(&View { leader, ..view(&members, &intact) }, &list) {
                    resize::Step::Transfer(to) => leader = to,
                    resize::Step::Remove(id) => {
                        assert!(id != leader && !listed.contains(&id.0));
                        members.apply(&Change::Remove(id), &mut Vec::new());
                    }
                    resize::Step::Wait(_) => {
                        assert!(2 * staying <= listed.len() && members.members().count() == 6);
                        break;
                    }
                    resize::Step::Done => {
                        assert!(members.members().all(|it| listed.contains(&it.id.0)));
                        break;
                    }
                }
                assert!(has_quorum(&members, &intact) && intact.contains(&leader.0));
            }
        }
    }
}

#[test]
fn a_changed_address_removes_nobody() {
    let moved = InitialCluster::parse("m1=http://m1:1,m2=http://m2:1,m3=https://m3:1").unwrap();
    let step = resize::next_step(&view(&cluster(3, 1), &[1, 2, 3]), &moved);
    let resize::Step::Wait(why) = step else { panic!("{step:?}") };
    assert!(why.contains("has it at http://m3:1") && why.contains("member remove 3`"), "{why}");
}

#[test]
fn without_a_quorum_a_member_is_surplus_if_any_report_has_it_and_none_has_removed_it() {
    let knows = |size: u64| MemberReport { members: (1..=size).map(peer).collect(), ..at(1, 1, 1) };
    let mut reports = [MemberReport { removed: vec![MemberId(3)], ..knows(1) }, knows(3), knows(2)];
    assert_eq!(resize::surplus(&list(&[1]), &reports), [peer(2)]);
    reports[0].activity = Activity::InQuorum;
    assert!(resize::surplus(&list(&[1]), &reports).is_empty());
}
