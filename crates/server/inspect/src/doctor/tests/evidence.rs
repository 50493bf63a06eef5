//! Tests that no destructive remedy rests on a member that merely could not be examined.

use client::{Error, Obstacle};

use super::*;

const IF_PROXY: &str = "Only if what responds there is a proxy";

/// Makes the visit of a member fail.
fn block(visits: &mut Visits, id: u64, obstacle: Obstacle) {
    visits.responded.retain(|visit| visit.id != id);
    let error = Error::DeadlineExceeded { connecting: None };
    let endpoint = format!("m{id}:2379");
    visits.failed.push(FailedVisit { endpoint, error, obstacle: Some(obstacle) });
}

/// Returns whether a command is offered even if every response is from a member.
fn offers(text: &str, command: &str) -> bool {
    text.matches(command).count() > text.matches(IF_PROXY).count()
}

fn printed(change: impl FnOnce(&mut Visits)) -> String {
    let mut visits = healthy();
    change(&mut visits);
    diagnose(&visits).iter().map(Finding::line).collect()
}

#[test]
fn a_working_member_behind_a_broken_client_port_is_not_down() {
    for (obstacle, code, exit) in [
        (Obstacle::Refused, "client-url", 10),
        (Obstacle::Closes, "client-url", 10),
        (Obstacle::UnknownCa, "client-url", 10),
        (Obstacle::ServerCertificateExpired, "certificate", 20),
    ] {
        for id in [1, 2] {
            let text = check_all(&[code, "unchecked"], exit, |it| block(it, id, obstacle.clone()));
            assert!(!text.contains("is down") && !text.contains("member remove"), "{text}");
        }
    }
}

#[test]
fn a_removal_needs_both_the_leader_and_the_client_port_to_miss_the_member() {
    for (state, obstacle, is_offered) in [
        (Some(State::Silent), Obstacle::Refused, true),
        (Some(State::Silent), Obstacle::ServerCertificateExpired, false),
        (Some(State::Behind), Obstacle::Refused, false),
        (None, Obstacle::Refused, false),
    ] {
        let text = printed(|visits| {
            block(visits, 3, obstacle);
            match state {
                Some(state) => visits.responded[0].inspection.replication[2].set_state(state),
                None => block(visits, 1, Obstacle::Refused),
            }
        });
        assert_eq!(offers(&text, "member remove"), is_offered, "{text}");
    }
}

#[test]
fn a_new_member_that_replicates_has_started() {
    let text = printed(|visits| {
        visits.responded.pop();
        visits.responded[0].inspection.members[2] = Member { id: 3, ..Member::default() };
        visits.responded[0].inspection.replication[2].set_state(State::Behind);
    });
    assert!(text.contains("finish starting") && !text.contains("member remove"), "{text}");
}

#[test]
fn no_recovery_is_offered_while_a_quorum_may_be_running() {
    for (obstacle, is_offered) in
        [(Obstacle::Refused, true), (Obstacle::UnknownCa, false), (Obstacle::Silent, false)]
    {
        let text = printed(|visits| {
            block(visits, 1, obstacle.clone());
            block(visits, 2, obstacle);
            visits.responded[0].serves = false;
        });
        assert_eq!(offers(&text, "etcdutl recover"), is_offered, "{text}");
    }
}

#[test]
fn a_member_that_was_not_compared_comes_before_a_restore() {
    let groups = vec![(vec![1], String::new()), (vec![2], String::new())];
    let text = printed(|visits| visits.comparison.groups = groups);
    assert!(text.contains("m3 (3) could not be compared"), "{text}");
}

#[test]
fn members_that_are_lost_behind_a_proxy_can_be_given_up_as_a_last_resort() {
    for (lost, command) in [(3..=3, "member remove 3"), (2..=3, "etcdutl recover")] {
        for (obstacle, code) in
            [(Obstacle::UnknownCa, Code::Refused), (Obstacle::Refused, Code::Rejected)]
        {
            let text = printed(|visits| {
                visits.responded[0].serves = !lost.contains(&2);
                visits.responded[0].inspection.replication[2].set_state(State::Silent);
                for peer in lost.clone() {
                    block(visits, peer, obstacle.clone());
                    visits.responded[0].inspection.peer_errors.push(peer_error(peer, code));
                }
            });
            let (before, after) = text.split_once(IF_PROXY).expect(&text);
            assert!(!before.contains(command) && after.contains(command), "{text}");
        }
    }
}

#[test]
fn an_addition_can_be_undone_although_no_member_can_check_a_password() {
    for (obstacle, is_offered) in
        [(Obstacle::NoLeader, true), (Obstacle::Starting, true), (Obstacle::Refused, false)]
    {
        let text = printed(|visits| {
            visits.commands.flags.push(("user", "root".into()));
            visits.responded.truncate(1);
            block(visits, 1, obstacle);
        });
        assert_eq!(text.contains("If an added member cannot start"), is_offered, "{text}");
        assert_eq!(text.contains("permanently lost"), is_offered, "{text}");
        assert_eq!(text.contains("emergency"), is_offered, "{text}");
        assert!(!text.contains("etcdutl recover"), "{text}");
    }
}

#[test]
fn a_broken_link_is_reported_although_its_target_cannot_check_a_password() {
    for (obstacle, is_reported) in [(Obstacle::NoLeader, true), (Obstacle::Refused, false)] {
        let mut visits = healthy();
        block(&mut visits, 3, obstacle);
        visits.responded[0].inspection.peer_errors.push(peer_error(3, Code::Refused));
        assert_eq!(diagnose(&visits).iter().any(|it| it.code == "peer-link"), is_reported);
    }
}

#[test]
fn one_endpoint_without_a_leader_does_not_speak_for_the_others() {
    for (failed, is_advised) in [(1..=1, true), (1..=3, false)] {
        let text = printed(|visits| {
            visits.responded.clear();
            failed.for_each(|id| block(visits, id, Obstacle::NoLeader));
        });
        assert_eq!(text.contains("Add the other members to --endpoints"), is_advised, "{text}");
    }
}

#[test]
fn a_majority_that_agrees_is_not_restored_because_it_does_not_serve() {
    let text = printed(|visits| {
        visits.comparison.groups = vec![(vec![1], String::new()), (vec![2, 3], String::new())];
        visits.responded.iter_mut().for_each(|visit| visit.serves = false);
    });
    assert!(text.contains("m1 (1) has different data from the majority"), "{text}");
    assert!(!text.contains("Restore all") && !text.contains("etcdutl"), "{text}");
}
