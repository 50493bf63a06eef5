//! Tests of the decisions on constructed reports. The simulator runs them on real WALs and
//! backends.

mod formats;
mod forming;
mod leftovers;
mod meeting;
mod rejoining;
mod salvaging;
mod scaling;

use api::ids::{ClusterId, MemberId, RaftIndex, Term};
use membership::{Change, Member, Membership};

use crate::{
    reports::{Activity, Fault, MemberReport, Peer, Position, Recovery, Stage},
    rules::{
        admission::{self, Route},
        fence,
        healing::{self, Decision, Request, Step},
        leader::{Contact, Health, View},
        plan::{Outdated, PlanOptions, Refusal, plan, recheck},
    },
};

/// Members 1 to 5 vote, and 6 is a learner.
fn peer(id: u64) -> Peer {
    Peer {
        id: MemberId(id),
        name: format!("m{id}"),
        urls: vec![format!("http://m{id}:1")],
        is_learner: id == 6,
    }
}

fn ids(numbers: &[u64]) -> Vec<MemberId> {
    numbers.iter().copied().map(MemberId).collect()
}

fn at(member: u64, term: u64, index: u64) -> MemberReport {
    let last = Some(Position { term: Term(term), index: RaftIndex(index) });
    let members = (1..=6).map(peer).collect();
    MemberReport {
        cluster: ClusterId(9),
        member: MemberId(member),
        last,
        commit: RaftIndex(5),
        members,
        ..MemberReport::default()
    }
}

#[test]
fn the_later_term_wins_over_the_longer_log_and_a_learner_may_win() {
    let made =
        plan(&[at(1, 2, 90), at(2, 3, 40), at(6, 3, 41)], PlanOptions::default(), 1).unwrap();
    assert_eq!(
        (made.order.survivor.id.0, made.ahead, made.order.unheard),
        (6, vec![], ids(&[3, 4, 5]))
    );
}

#[test]
fn a_promotion_counts_even_if_the_member_with_the_older_backend_reports_it() {
    let mut found =
        [at(1, 2, 9), MemberReport { applied: RaftIndex(4), ..at(2, 2, 4) }, at(3, 2, 4)];
    found[0].members[5].is_learner = false;
    assert_eq!(plan(&found, PlanOptions::default(), 1).unwrap().order.unheard, ids(&[4, 5, 6]));
}

#[test]
fn stored_recoveries_with_and_without_overruled_clusters_name_the_skipped_ones() {
    let stored = r#"[{"from":8,"to":9,"overruled":[7]},{"from":9,"to":20},
                     {"from":20,"to":30,"overruled":[25]}]"#;
    let rivals: Vec<Recovery> = serde_json::from_str(stored).unwrap();
    let survivor = MemberReport { removed: vec![MemberId(7), MemberId(8)], ..at(1, 2, 9) };
    assert_eq!(
        fence::skipped(&survivor, Some(ClusterId(30)), &Vec::from_iter(&rivals)),
        [20, 25].map(ClusterId).into()
    );
}

#[test]
fn an_order_is_dropped_if_members_return_with_a_quorum_or_with_newer_data() {
    let running = |id, index| MemberReport { activity: Activity::Running, ..at(id, 2, index) };
    let order = |force| {
        let found = [at(1, 2, 9), running(2, 9)];
        plan(&found, PlanOptions { force, ..PlanOptions::default() }, 1).unwrap().order
    };
    let check = |force, others: &[MemberReport]| recheck(&order(force), others);
    assert_eq!(check(false, &[]), Ok(()));
    assert_eq!(check(false, &[running(3, 9), running(3, 9), running(6, 9)]), Ok(()));
    assert_eq!(check(false, &[running(2, 9), running(3, 9)]), Err(Outdated::Quorum));
    assert_eq!(check(true, &[running(2, 9), running(3, 9)]), Ok(()));
    assert_eq!(check(true, &[running(3, 10)]), Err(Outdated::Ahead(MemberId(3))));
    let serving = MemberReport { activity: Activity::InQuorum, ..at(2, 2, 9) };
    assert_eq!(check(true, &[MemberReport { cluster: ClusterId(8), ..serving.clone() }]), Ok(()));
    assert_eq!(check(true, &[serving]), Err(Outdated::Quorum));
}

#[test]
fn corrupt_and_removed_members_are_skipped_and_their_entries_are_reported_as_lost() {
    let corrupt = MemberReport { fault: Some(Fault::Alarm), ..at(1, 2, 90) };
    let mut removed = MemberReport { removed: vec![MemberId(2)], ..at(2, 2, 80) };
    removed.members.remove(1);
    let found = [corrupt, removed, at(3, 2, 70)];
    let made = plan(&found, PlanOptions::default(), 1).unwrap();
    assert_eq!(
        (made.order.survivor.id.0, made.ahead),
        (3, vec![(MemberId(1), RaftIndex(90)), (MemberId(2), RaftIndex(80))])
    );
    let options = PlanOptions { from: Some(MemberId(1)), ..PlanOptions::default() };
    assert_eq!(plan(&found, options, 1), Err(Refusal::Unfit(MemberId(1))));
    assert_eq!(plan(&found[..2], PlanOptions::default(), 1), Err(Refusal::NoSurvivor));
}

#[test]
fn a_quorum_of_data_dirs_needs_force_and_a_serving_cluster_is_never_recovered() {
    let mut found: Vec<MemberReport> = (1..=6).map(|id| at(id, 2, 9)).collect();
    found[2].fault = Some(Fault::Unopened);
    let refusal = Refusal::QuorumFound { found: 3, voters: 5 };
    assert_eq!(plan(&found[..3], PlanOptions::default(), 1), Err(refusal));
    let force = PlanOptions { force: true, ..PlanOptions::default() };
    let one = plan(&found, force, 1).unwrap();
    let other = plan(&found, force, 2).unwrap();
    assert!(one.loses_nothing());
    assert_ne!(one.order.new_cluster, other.order.new_cluster);
    found[3].activity = Activity::InQuorum;
    assert_eq!(plan(&found, force, 1), Err(Refusal::HasQuorum));
}

fn cluster(size: u64, learners_max: usize) -> Membership {
    let members = (1..=size).map(|id| Member::from(&peer(id)));
    Membership::from_members(ClusterId(9), learners_max, members)
}

/// Returns the view of member 1, to which only the `intact` members respond.
fn view(members: &Membership, intact: &[u64]) -> View {
    let contact = |member: &Member| {
        let health = intact.contains(&member.id.0).then(Health::default);
        Contact { id: member.id, matched: RaftIndex(7), silent_ms: 0, health }
    };
    let contacts = members.members().map(contact).collect();
    View {
        leader: MemberId(1),
        members: members.clone(),
        commit: RaftIndex(7),
        contacts,
        ..View::default()
    }
}

/// Returns a request about `member` from a process at the URL of member `place`.
fn request(place: u64, member: u64) -> Request {
    Request {
        cluster: ClusterId(9),
        member: MemberId(member),
        urls: peer(place).urls,
        dry_run: false,
    }
}

/// Applies the leader's steps until it responds.
fn run(members: &mut Membership, intact: &[u64], step: impl Fn(View) -> Step) -> Decision {
    loop {
        match step(view(members, intact)) {
            Step::Respond(decision) => return decision,
            Step::Propose(change) => {
                members.apply(&members.validate(&change).unwrap(), &mut vec![])
            }
        }
    }
}

/// Asks for the replacement of `member`. The `intact` members have started.
fn heal(members: &mut Membership, member: u64, intact: &[u64]) -> Decision {
    for id in intact {
        members.set_attributes(MemberId(*id), &peer(*id).name, &[], &mut Vec::new());
    }
    run(members, intact, |view| admission::decide(&view, Route::Heal, &request(member, member)))
}

fn waits(response: Decision, why: &str) -> bool {
    matches!(response, Decision::Wait(reason) if reason.contains(why))
}

#[test]
fn two_corrupt_members_heal_one_after_the_other() {
    let mut members = cluster(5, 2);
    let Decision::Join { new_id, .. } = heal(&mut members, 5, &[1, 2, 3]) else {
        panic!("no replacement")
    };
    assert_eq!(members.member(new_id).unwrap().peer_urls, peer(5).urls);
    assert_eq!(healing::awaited_vote(&members, new_id), Some(MemberId(5)));
    assert!(waits(heal(&mut members, 4, &[1, 2, 3]), "member 5 must finish healing first"));
    assert_eq!(heal(&mut members, 5, &[1, 2, 3, new_id.0]), Decision::Gone);
    assert_eq!(members.voters().count(), 5);
    assert!(matches!(heal(&mut members, 4, &[1, 2, 3]), Decision::Join { .. }));
}

#[test]
fn a_member_is_not_removed_while_the_quorum_needs_it_or_no_learner_can_be_added() {
    assert!(waits(heal(&mut cluster(2, 1), 2, &[1]), "not a quorum"));
    assert!(waits(heal(&mut cluster(3, 1), 3, &[1]), "not a quorum"));
    assert!(waits(heal(&mut cluster(5, 1), 5, &[2, 3, 4]), "the leader"));
    assert!(waits(heal(&mut cluster(6, 1), 5, &[1, 2, 3, 4]), "--max-learners"));
}

#[test]
fn a_corrupt_copy_cannot_have_its_running_member_removed() {
    let view = view(&cluster(3, 1), &[1, 2, 3]);
    let step =
        |dry_run| admission::decide(&view, Route::Heal, &Request { dry_run, ..request(3, 3) });
    assert!(
        matches!(step(false), Step::Respond(Decision::Wait(why)) if why.contains("is still running"))
    );
    assert!(matches!(step(true), Step::Propose(_)), "a running member may ask whether it can stop");
}

#[test]
fn a_replacement_votes_once_it_has_started_and_keeps_its_data_even_under_a_corrupt_leader() {
    let mut members = cluster(3, 1);
    let Decision::Join { new_id, .. } = heal(&mut members, 3, &[1, 2]) else { panic!("it waits") };
    let is_promoted = |members: &Membership, stage| {
        let mut view = view(members, &[1, 2, new_id.0]);
        view.contacts[0].health = Some(Health { is_corrupt: true, stage: Stage::Formed });
        view.contacts[2].health = Some(Health { is_corrupt: false, stage });
        let promotes = |route, member| {
            matches!(admission::decide(&view, route, &request(3, member)), Step::Propose(_))
        };
        [promotes(Route::Heal, 3), promotes(Route::Promote, new_id.0)]
    };
    assert!(!is_promoted(&members, Stage::Formed)[0]);
    members.set_attributes(new_id, "m3", &[], &mut Vec::new());
    assert_eq!(is_promoted(&members, Stage::Forming), [false; 2]);
    assert_eq!(is_promoted(&members, Stage::Sealed), [true; 2]);
}

#[test]
fn a_learner_stays_a_learner_and_a_removed_member_stays_removed() {
    let mut members = cluster(6, 2);
    let Decision::Join { new_id, .. } = heal(&mut members, 6, &[1, 2, 3]) else {
        panic!("no replacement")
    };
    heal(&mut members, 6, &[1, 2, 3, new_id.0]);
    assert!(members.member(new_id).unwrap().is_learner);
    members.apply(&Change::Remove(MemberId(5)), &mut Vec::new());
    assert_eq!(heal(&mut members, 5, &[1, 2, 3, 4]), Decision::Gone);
}

#[test]
fn the_replacement_of_a_corrupt_unpromoted_replacement_is_promoted() {
    let mut members = cluster(5, 2);
    let Decision::Join { new_id: first, .. } = heal(&mut members, 5, &[1, 2, 3]) else {
        panic!("no replacement")
    };
    let Decision::Join { new_id, .. } = heal(&mut members, first.0, &[1, 2, 3]) else {
        panic!("it waits")
    };
    assert_eq!(heal(&mut members, first.0, &[1, 2, 3, new_id.0]), Decision::Gone);
    assert_eq!(members.voters().count(), 5);
}

#[test]
fn the_plan_does_not_depend_on_the_order_of_the_reports() {
    let one = at(1, 2, 9);
    let two = at(2, 2, 9);
    let from_one = plan(&[one.clone(), two.clone()], PlanOptions::default(), 1).unwrap();
    assert_eq!(plan(&[two.clone(), one.clone()], PlanOptions::default(), 1), Ok(from_one));
    let busy = MemberReport { activity: Activity::Recovering, ..one };
    let forced = PlanOptions { from: Some(MemberId(2)), force: true, ..PlanOptions::default() };
    assert_eq!(plan(&[two, busy], forced, 1), Err(Refusal::InProgress(MemberId(1))));
}

#[test]
fn corrupt_rows_are_dropped_only_on_request() {
    let corrupt = MemberReport { fault: Some(Fault::Rows("one row".to_owned())), ..at(1, 2, 9) };
    let survivor = |found: &[MemberReport], salvage| {
        let made = plan(found, PlanOptions { salvage, ..PlanOptions::default() }, 1);
        made.map(|made| (made.order.survivor.id.0, made.salvages))
    };
    let found = [corrupt.clone(), at(2, 2, 8)];
    assert_eq!(survivor(&found[..1], false), Err(Refusal::CorruptRows(MemberId(1))));
    assert_eq!(survivor(&found, false), Ok((2, false)));
    assert_eq!(survivor(&found, true), Ok((1, true)));
    assert_eq!(survivor(&[corrupt, at(2, 2, 9)], true), Ok((2, false)));
}

#[test]
fn a_quorum_of_members_that_were_started_empty_does_not_hide_the_survivor() {
    let knows = |one: MemberReport, started: &[u64]| MemberReport {
        client_urls: started
            .iter()
            .map(|id| (MemberId(*id), vec![format!("http://m{id}:2")]))
            .collect(),
        revision: 1,
        ..one
    };
    let empty =
        |id| MemberReport { activity: Activity::InQuorum, ..knows(at(id, 7, 9), &[2, 3, 4]) };
    let mut found = [knows(at(1, 2, 90), &[1, 2, 3, 4, 5]), empty(2), empty(3), empty(4)];
    let made = plan(&found, PlanOptions::default(), 1).unwrap();
    assert_eq!((made.order.survivor.id.0, made.order.impostors), (1, ids(&[2, 3, 4])));
    found[1].revision = 2;
    assert_eq!(plan(&found, PlanOptions::default(), 1), Err(Refusal::OtherHistory(MemberId(2))));
}
