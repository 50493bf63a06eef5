//! Tests of admission and resizing. Member 1 leads.

use membership::InitialCluster;

use super::*;
use crate::{admission, founding::Confirmation, resize};

fn view<'a>(members: &'a Membership, intact: &[u64]) -> View<'a> {
    let intact = intact.iter().map(|id| (MemberId(*id), 7)).collect();
    View { leader: MemberId(1), members, commit: 7, intact, is_running: false }
}

fn list(ids: &[u64]) -> InitialCluster {
    let entries: Vec<_> = ids.iter().map(|id| format!("m{id}=http://m{id}:1")).collect();
    InitialCluster::parse(&entries.join(",")).unwrap()
}

/// Returns the request of a process at the URL of member `place` that has drawn the ID `member`.
fn request(place: u64, member: u64) -> Request {
    Request { cluster: 9, member, urls: peer(place).urls, dry_run: false }
}

fn run(members: &mut Membership, intact: &[u64], step: impl Fn(&View) -> Step) -> Decision {
    loop {
        match step(&view(members, intact)) {
            Step::Respond(decision) => return decision,
            Step::Propose(change) => {
                members.apply(&members.validate(&change).unwrap(), &mut vec![])
            }
        }
    }
}

fn join(members: &mut Membership, place: u64, id: u64, intact: &[u64]) -> Decision {
    let (request, empty) = (request(place, id), MemberReport::default());
    run(members, intact, |view| admission::join(view, &request, None, Some(&empty), false, &[]))
}

fn promote(members: &mut Membership, id: u64, intact: &[u64]) -> Decision {
    run(members, intact, |view| admission::promote(view, MemberId(id), None))
}

#[test]
fn two_lost_members_of_five_are_replaced_in_turn_also_if_one_is_lost_again() {
    let members = &mut cluster(5, 1);
    assert!(waits(join(members, 4, 40, &[1, 2]), "not a quorum"));
    assert!(matches!(join(members, 4, 40, &[1, 2, 3]), Decision::Join { new_id: 40, .. }));
    assert!(waits(join(members, 5, 50, &[1, 2, 3]), "must be promoted first"));
    assert!(matches!(join(members, 4, 41, &[1, 2, 3]), Decision::Join { new_id: 41, .. }));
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
    let foreign = MemberReport { state: State::Running, ..at(77, 1, 1) };
    let empty = Some(Confirmation { nonce: 31, name: "m3".to_owned(), list: Vec::new() });
    let later = MemberReport { empty, ..MemberReport::default() };
    for (found, why) in [
        (None, "cannot reach"),
        (Some(at(3, 1, 1)), "is running"),
        (Some(foreign), "is running"),
        (Some(later), "another process"),
    ] {
        let step =
            |view: &View| admission::join(view, &request(3, 30), None, found.as_ref(), false, &[]);
        assert!(waits(run(members, &[1, 2], step), why));
    }
    assert_eq!(members.conf_state().voters, [1, 2, 3]);
}

#[test]
fn a_silent_learner_gives_up_its_place() {
    let (members, empty) = (&mut cluster(6, 1), MemberReport::default());
    let silent = [MemberId(5), MemberId(6)];
    let step =
        |view: &View| admission::join(view, &request(7, 70), None, Some(&empty), false, &silent);
    assert!(waits(run(members, &[1, 2, 3, 6], step), "must be promoted first"));
    run(members, &[1, 2, 3], step);
    assert_eq!((members.voters().count(), members.conf_state().learners), (5, vec![70]));
}

#[test]
fn a_corrupt_learner_gives_up_its_place_once_it_has_stopped() {
    let members = &mut cluster(6, 1);
    let running = View { is_running: true, ..view(members, &[1, 2, 3]) };
    assert!(matches!(admission::heal(&running, &request(6, 6)), Step::Respond(_)));
    let mut heal =
        |id, intact: &[u64]| run(members, intact, |view| admission::heal(view, &request(id, id)));
    assert!(waits(heal(5, &[1, 2, 3]), "--max-learners"));
    assert!(waits(heal(6, &[1, 2]), "not a quorum"));
    assert_eq!(heal(6, &[1, 2, 3]), Decision::Gone);
    assert!(matches!(join(members, 6, 60, &[1, 2, 3]), Decision::Join { new_id: 60, .. }));
}

#[test]
fn only_the_last_list_is_admitted_and_only_a_list_brings_back_a_removed_process() {
    let (members, empty) = (cluster(6, 2), MemberReport::default());
    let (view, short, long) = (view(&members, &[1, 2, 3, 6]), list(&[1]), list(&[1, 5, 7]));
    let admits = |place, wanted: Option<&InitialCluster>, was_removed| {
        let request = request(place, 70);
        let step = admission::join(&view, &request, wanted, Some(&empty), was_removed, &[]);
        matches!(step, Step::Propose(_))
    };
    let lists = [None, Some(&short), Some(&long)];
    assert_eq!(lists.map(|wanted| admits(7, wanted, false)), [true, false, true]);
    assert_eq!(lists.map(|wanted| admits(7, wanted, true)), [false, false, true]);
    assert!(!admits(5, Some(&long), true), "it would evict its replacement");
    assert!(matches!(admission::promote(&view, MemberId(6), Some(&long)), Step::Respond(_)));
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
            let (mut members, mut leader, list) = (cluster(6, 1), MemberId(1), list(&listed));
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
    let mut reports = [MemberReport { removed: vec![3], ..knows(1) }, knows(3), knows(2)];
    assert_eq!(resize::surplus(&list(&[1]), &reports), [peer(2)]);
    reports[0].state = State::Serving;
    assert!(resize::surplus(&list(&[1]), &reports).is_empty());
}
