//! Tests that remedies can be followed: their layout, their order, and what they require.

use api::oxetcdpb::InspectResponse;
use proptest::prelude::*;

use super::*;

fn peer(id: u64) -> Member {
    Member { peer_urls: vec![format!("http://m{id}:2380")], ..started(id) }
}

/// Returns three healthy members that have peer URLs, after a change to each.
fn cluster(change: impl Fn(&mut Visit)) -> Visits {
    let mut visits = healthy();
    for visit in &mut visits.responded {
        visit.inspection.members = (1..=3).map(peer).collect();
        change(visit);
    }
    visits
}

/// Returns m4, which was started as a founder of another cluster with these members.
fn newcomer(members: impl IntoIterator<Item = u64>) -> Visit {
    let founder = |id| Member { id: id + 10, client_urls: Vec::new(), ..peer(id) };
    let members = members.into_iter().map(founder).collect();
    let inspection = InspectResponse { members, ..Default::default() };
    Visit { id: 14, cluster: 7, endpoint: "m4:2379".into(), inspection, ..Visit::default() }
}

fn added(is_learner: bool) -> Member {
    Member { id: 4, peer_urls: peer(4).peer_urls, is_learner, ..Member::default() }
}

#[test]
fn steps_are_numbered_and_only_a_terminal_wraps_them() {
    let remedy = "start it\nif it is lost:\n- run `etcdctl member remove 'a  b' --x=y`, and wait\n\
                  - infra (1) then rejoins by itself";
    let finding = Level::Warning.of("down", "a member has been down for long".into(), remedy);
    let piped = "\
warning: a member has been down for long.
  1. Start it.
  2. If it is lost:
     a. Run `etcdctl member remove 'a  b' --x=y`, and wait.
     b. infra (1) then rejoins by itself.
";
    let wrapped = "\
warning: a member has been
  down for long.
  1. Start it.
  2. If it is lost:
     a. Run
          etcdctl member remove 'a  b' --x=y
        and wait.
     b. infra (1) then rejoins
        by itself.
";
    assert_eq!(finding.line(), piped);
    assert_eq!(finding.wrapped(30), wrapped);
}

#[test]
fn an_added_member_that_founded_a_cluster_joins_whichever_side_serves() {
    for (voters, is_learner) in [(3, true), (3, false), (1, true), (1, false)] {
        for is_alone in [false, true] {
            let mut visits = cluster(|visit| {
                visit.inspection.members.truncate(voters);
                visit.inspection.members.push(added(is_learner));
                visit.serves = voters > 1 || is_learner;
            });
            visits.responded.truncate(voters);
            let stray = newcomer(if is_alone { 4..=4 } else { 1..=4 });
            visits.responded.insert(0, Visit { serves: is_alone, ..stray });

            let text = &diagnose(&visits)[0].remedy;
            let before = if is_alone { "you do not need its data:\n- " } else { "\n" };
            assert!(text.contains(&format!("{before}stop the server at m4:2379\n")), "{text}");
            assert!(text.ends_with("m4=http://m4:2380 and --initial-cluster-state=existing"));
            assert_eq!(text.contains("snapshot save"), is_alone, "{text}");
        }
    }
}

#[test]
fn an_added_member_of_another_cluster_joins_although_it_cannot_check_a_password() {
    let error = peer_error(4, Code::OtherCluster);
    let mut visits = cluster(|visit| {
        visit.inspection.members.push(added(false));
        visit.inspection.peer_errors.push(error.clone());
    });
    let advises = |visits: &Visits| diagnose(visits).iter().any(|it| it.remedy.contains("aside"));
    assert!(!advises(&visits));

    visits.commands.flags.push(("user", "root".into()));
    assert!(advises(&visits));
}

#[test]
fn members_that_all_moved_return_before_anything_needs_a_quorum() {
    for url in ["https://m1:2380", "http://m1:2390"] {
        let findings = diagnose(&cluster(|visit| {
            visit.serves = false;
            visit.inspection.setup.as_mut().unwrap().peer_urls = vec![url.to_owned()];
            break_links(visit, Code::Other);
        }));
        let codes: Vec<_> = findings.iter().map(|finding| finding.code).collect();
        assert_eq!(codes, ["peer-urls", "peer-urls", "peer-urls", "no-leader"]);
        for Finding { remedy, level, .. } in findings {
            assert!(remedy.starts_with("restart m") && !remedy.contains("`etcdctl"), "{remedy}");
            assert_eq!(level, Level::Critical);
        }
    }
}

#[test]
fn a_stable_name_is_neither_replaced_first_nor_blamed_for_a_broken_link() {
    for (code, first) in [(None, "peer-urls"), (Some(Code::ListenerExpired), "peer-link")] {
        let mut findings = diagnose(&cluster(|visit| {
            visit.inspection.setup.as_mut().unwrap().peer_urls =
                vec!["http://10.0.0.1:2380".into()];
            if let Some(code) = code {
                break_links(visit, code);
            }
        }));
        findings.retain(|finding| finding.code != "restart-unsafe");
        assert_eq!(findings[0].code, first);
        assert!(findings.iter().all(|it| !it.remedy.lines().next().unwrap().contains("update")));
    }
}

#[test]
fn differing_urls_are_no_reason_to_recover_from_a_wrong_certificate() {
    for (code, is_offered) in
        [(Code::Unresolved, true), (Code::ListenerExpired, false), (Code::Rejected, false)]
    {
        let findings = diagnose(&cluster(|visit| {
            visit.serves = false;
            visit.inspection.setup.as_mut().unwrap().peer_urls = vec!["http://pod:2380".into()];
            break_links(visit, code);
        }));
        assert_eq!(findings.iter().any(|it| it.remedy.contains("etcdutl recover")), is_offered);
    }
}

#[test]
fn the_only_server_with_keys_joins_an_empty_cluster_only_as_a_last_resort() {
    for (revision, condition) in [(1, "only if the keys of m3:2379"), (2, "if m3:2379 is meant")] {
        let visits = cluster(|visit| {
            visit.serves = visit.id != 3;
            let header = visit.status.header.get_or_insert_default();
            header.revision = if visit.serves { revision } else { 9 };
            if visit.serves {
                visit.cluster = 7;
                visit.inspection.members[2].client_urls.clear();
            }
        });
        let text = &diagnose(&visits)[0].remedy;
        let (plain, _) = text.split_once(condition).expect(text);
        assert!(!plain.contains("aside") && text.contains("\n- move its data"), "{text}");
        assert_eq!(plain.contains("it is empty"), revision == 1, "{text}");
    }
}

#[test]
fn one_moved_member_is_not_sent_back_to_an_address_that_may_be_gone() {
    let mut visits = cluster(|visit| {
        visit.serves = false;
        visit.inspection.setup.as_mut().unwrap().peer_urls = vec!["http://new:2380".into()];
    });
    visits.responded.truncate(1);

    let remedy = diagnose(&visits).into_iter().find(|it| it.code == "peer-urls").unwrap().remedy;
    assert!(remedy.contains("can get that address back, restart m1"), "{remedy}");
    assert!(remedy.contains("all members in --endpoints") && remedy.contains("tasks/addresses"));
}

#[test]
fn a_cluster_that_never_formed_has_lost_nothing() {
    let text =
        diagnose(&Visits { responded: vec![newcomer(1..=4)], ..Visits::default() })[0].line();
    assert!(!text.contains("lost") && !text.contains("etcdutl recover"), "{text}");
}

#[test]
fn a_second_member_at_a_wrong_url_is_undone_without_a_quorum() {
    let mut visits = cluster(|visit| {
        visit.serves = false;
        visit.inspection.members = vec![peer(1), added(false)];
    });
    visits.responded.truncate(1);
    let text = &diagnose(&visits)[0].remedy;
    assert!(text.starts_with("start the added member 4 at http://m4:2380"), "{text}");
    assert!(text.contains("undo the addition: run `etcdutl recover"), "{text}");
}

#[test]
fn a_founder_on_loopback_is_told_to_update_its_url_before_it_grows() {
    let mut visits = cluster(|visit| {
        visit.serves = false;
        visit.inspection.members = vec![peer(1), added(false)];
        visit.inspection.members[0].peer_urls = vec!["http://localhost:2380".to_owned()];
    });
    visits.responded.truncate(1);

    let text: String = diagnose(&visits).iter().map(|finding| finding.line()).collect();
    let (_, later) = text.split_once("cannot reach http://localhost:2380, undo").expect(&text);
    assert!(later.contains("member update 1 --peer-urls=URL"), "{text}");
}

#[test]
fn a_recovery_names_a_new_address_but_not_a_former_scheme() {
    for (url, is_named) in [("http://pod:2380", true), ("https://m1:2380", false)] {
        let mut visits = cluster(|visit| {
            visit.serves = false;
            visit.inspection.members = vec![peer(1), added(false)];
            visit.inspection.setup.as_mut().unwrap().peer_urls = vec![url.to_owned()];
        });
        visits.responded.truncate(1);

        let text: String = diagnose(&visits).iter().map(|finding| finding.line()).collect();
        let (_, command) = text.split_once("`etcdutl recover").expect(&text);
        let (flags, _) = command.split_once('`').expect(&text);
        assert_eq!(flags.contains("--peer-urls"), is_named, "{text}");
    }
}

#[test]
fn a_rebuild_says_when_it_costs_the_quorum() {
    for serves in [true, false] {
        let mut visits = cluster(|visit| visit.serves = serves || visit.id != 3);
        visits.responded[1].inspection.damage = "1 backend row is corrupt".to_owned();
        assert_eq!(diagnose(&visits)[0].remedy.contains("no quorum while"), !serves);
    }
}

prop_compose! {
    /// Draws a newcomer, a removed or restored member, a copy, or a member of another cluster.
    fn outsider()(
        cluster in 0..3_u64,
        id in 1..6_u64,
        mut ids in prop::collection::btree_set(1..6_u64, 0..4),
        [serves, has_formed, has_added] in any::<[bool; 3]>(),
        applied in 0..40_u64,
        revision in 1..3_i64,
    ) -> Visit {
        let mut visit = Visit { id, cluster, serves, ..healthy().responded.remove(0) };
        visit.endpoint = format!("outside{id}:2379");
        visit.status.leader = if serves { id } else { 0 };
        visit.status.raft_term = 9;
        visit.status.raft_applied_index = applied;
        visit.status.header.get_or_insert_default().revision = revision;
        ids.insert(id);
        visit.inspection.members = ids.into_iter().map(peer).collect();
        for member in &mut visit.inspection.members {
            member.client_urls.retain(|_| has_formed || serves);
            member.name.retain(|_| !has_added || member.id == id);
        }
        visit
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn no_outsider_gets_a_serving_quorum_stopped_or_restored(
        outsiders in prop::collection::vec(outsider(), 1..4),
        visited in 1..=3_usize,
        [has_added, is_one_cut_off] in any::<[bool; 2]>(),
    ) {
        let mut visits = cluster(|visit| {
            visit.serves = visit.id != 2 || !is_one_cut_off;
            visit.endpoint = format!("{}{}", if visit.serves { "kept" } else { "m" }, visit.id);
            visit.status.raft_applied_index = 20;
            visit.inspection.members.extend(has_added.then(|| added(true)));
            visit.inspection.setup.as_mut().unwrap().data_dir = format!("/{}", visit.endpoint);
        });
        visits.responded.truncate(visited);
        visits.responded.extend(outsiders);
        visits.responded.sort_by_key(|visit| std::cmp::Reverse(visit.status.raft_applied_index));

        for finding in diagnose(&visits) {
            let text = finding.line();
            prop_assert!(finding.code != "removed-member" || !text.contains("kept1 is"), "{text}");
            for words in ["stop all", "restore all", "etcdutl recover", "delete", "/kept"] {
                prop_assert!(!finding.remedy.contains(words), "{text}");
            }
            for step in finding.remedy.lines().filter(|step| step.contains("stop ")) {
                prop_assert!(!step.contains(" kept") && !step.contains("m1 (1)"), "{text}");
            }
        }
    }
}
