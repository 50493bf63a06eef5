//! A cluster continues a timeline only at one of the peer addresses that the timeline records.

use std::collections::BTreeSet;

use api::ids::MemberId;
use membership::{Member, Membership};

use super::*;
use crate::{
    plan::{PlanError, Reason, Selection},
    retention,
    succession::{Addresses, Installation, Survey},
};

fn run_at(mut bench: Bench, hosts: &[&str]) -> Bench {
    let urls = hosts.iter().map(|host| format!("http://{host}:2380"));
    bench.send(Event::Addresses(Installation::at(urls).into()));
    bench.load(5000);
    bench
}

/// Starts the next leader of the same Raft log.
fn next_at(previous: &Bench, hosts: &[&str]) -> Bench {
    run_at(previous.another(quick()), hosts)
}

/// Runs the first of the `stored` members as the leader. The one at `learner` does not vote. An
/// empty `advertised` stands for an unset flag.
fn lead(mut bench: Bench, advertised: &str, stored: &[&str]) -> Bench {
    let urls = |host: &str| vec![format!("http://{host}:2380")];
    let members = stored.iter().zip(1..).map(|(host, id)| Member {
        id: MemberId(id),
        peer_urls: urls(host),
        is_learner: *host == "learner",
        ..Member::default()
    });
    let members = Membership::from_members(CLUSTER, 1, members.collect::<Vec<_>>());
    let advertised = if advertised.is_empty() { Vec::new() } else { urls(advertised) };
    bench.send(Event::Addresses(Addresses::of_member(MemberId(1), &advertised, &members)));
    bench.load(5000);
    bench
}

/// Returns the timeline that a restore at `a` reads, if all full backups list that address.
fn restored(bench: &Bench) -> Result<Timeline, PlanError> {
    let own = Installation::at(["a:2380"]);
    let survey = Survey::read(bench.catalog(), own.clone(), |_, _| Ok::<_, ()>(own.clone()));
    survey.unwrap().select(&Selection::new(Target::Latest, bench.wall_ms())).map(|it| it.timeline)
}

/// Restarts the only member, whose stored address is `a`.
fn restart(previous: &Bench, advertised: &str) -> Bench {
    let remembered = previous.shipper.status().timeline;
    let shipper = Shipper::new(quick(), CLUSTER).with_past(remembered, Vec::new());
    lead(Bench { shipper, ..previous.another(quick()) }, advertised, &["a"])
}

#[test]
fn an_unset_flag_is_not_a_move() {
    for first in ["", "a", "localhost"] {
        let mut bench = lead(Bench::new(quick()), first, &["a"]);
        for advertised in ["", "a", ""] {
            bench = restart(&bench, advertised);
            assert_eq!((bench.catalog().timelines.len(), bench.problems()), (1, vec![]));
        }
        assert_eq!(restart(&bench, "copy").problems(), ["conflict"]);
    }
}

#[test]
fn a_changing_address_neither_selects_a_timeline_nor_lets_one_expire() {
    let mut bench = lead(Bench::new(quick()), "a", &["a"]);
    for advertised in ["x", "y", "", ""] {
        bench = restart(&bench, advertised);
        assert_eq!(bench.problems(), ["conflict"]);
    }
    let Err(PlanError::Ambiguous { choices, .. }) = restored(&bench) else { panic!("it must ask") };
    assert_eq!(choices.len(), 3);

    let catalog = bench.catalog();
    let keep = retention::Keep { moments_ms: 0, days: 0 };
    for own in catalog.heads() {
        let expired = retention::expired(&catalog, own, bench.wall_ms() + 2 * 86_400_000, &keep);
        assert!(expired.iter().all(|object| object.timeline() == own), "{expired:?}");
    }
}

#[test]
fn writes_after_a_move_are_not_ignored_for_lack_of_a_full_backup() {
    let mut original = lead(Bench::new(quick()), "a", &["a"]);
    let mut moved = restart(&original, "x");
    let own = moved.shipper.status().timeline.unwrap().prefix();
    moved.bucket.retain(|name, _| !(name.starts_with(&own) && name.contains("/base/")));
    assert!(matches!(restored(&moved), Err(PlanError::Unreachable { reason: Reason::Gap, .. })));

    // An original that uploads again has not moved, although its revision is lower.
    original.bucket = moved.bucket;
    original.run(2 * MINUTE_MS);
    original.load(1000);
    assert_eq!(restored(&original).ok(), original.shipper.status().timeline);
}

#[test]
fn two_voters_share_a_timeline_whatever_they_advertise() {
    for [a, b] in [["x", "y"], ["localhost", "localhost"]] {
        let first = lead(Bench::new(quick()), a, &["a", "b"]);
        let second = lead(first.another(quick()), b, &["b", "a"]);
        let third = lead(second.another(quick()), a, &["a", "b"]);
        assert_eq!((third.catalog().timelines.len(), third.problems()), (1, vec![]));
        assert_eq!(lead(third.another(quick()), "copy", &["a"]).problems(), ["conflict"]);
    }
}

#[test]
fn a_recovered_learner_continues_the_backup_but_a_copy_that_lists_it_does_not() {
    let original = lead(Bench::new(quick()), "a", &["a", "learner"]);
    let shipper = Shipper::new(quick(), ClusterId(8)).with_past(None, vec![CLUSTER]);
    let recovered = run_at(Bench { shipper, ..original.another(quick()) }, &["learner"]);
    assert_eq!((recovered.catalog().heads().len(), recovered.problems()), (1, vec![]));
    assert_eq!(lead(original.another(quick()), "copy", &["a", "learner"]).problems(), ["conflict"]);
}

#[test]
fn a_restore_asks_about_a_forced_follower_even_if_its_cluster_has_outlasted_it() {
    let mut original = lead(Bench::new(quick()), "a", &["a", "b", "c"]);
    let forced = lead(original.another(quick()), "unknown", &["b"]);
    assert_eq!(forced.problems(), ["conflict"]);
    assert!(matches!(restored(&forced), Err(PlanError::Ambiguous { .. })));

    original.bucket = forced.bucket;
    original.load(10_000);
    assert!(matches!(restored(&original), Err(PlanError::Ambiguous { .. })));
}

#[test]
fn a_grown_copy_marks_the_address_of_its_original_only_once_it_is_accepted() {
    let original = lead(Bench::new(quick()), "a", &["a"]);
    let copy = lead(original.another(quick()), "copy", &["a", "added"]);
    let mut added = lead(copy.another(quick()), "added", &["added", "a"]);
    for bench in [&copy, &added] {
        assert_eq!((bench.catalog().timelines.len(), bench.problems()), (2, vec!["conflict"]));
        let own = bench.shipper.status().timeline.unwrap();
        assert_eq!(Installation::at(["a:2380"]).has_marked(own, &bench.catalog()), Some(false));
    }

    added.send(Event::TakeFullBackup { accept: true });
    added.load(5000);
    assert!(next_at(&added, &["a"]).problems().is_empty());
}

#[test]
fn a_timeline_without_peer_markers_is_continued_and_gets_them() {
    let unmarked = run_at(Bench::new(quick()), &[]);
    let upgraded = next_at(&unmarked, &["a"]);
    assert_eq!((upgraded.catalog().timelines.len(), upgraded.problems()), (1, vec![]));
    assert_eq!(next_at(&upgraded, &["copy"]).problems(), ["conflict"]);
}

#[test]
fn a_cluster_moves_one_member_at_a_time_and_gives_up_its_former_addresses() {
    let mut bench = run_at(Bench::new(quick()), &["a", "b", "c"]);
    for hosts in [["x", "b", "c"], ["x", "y", "c"], ["x", "y", "z"]] {
        bench = next_at(&bench, &hosts);
        assert_eq!((bench.catalog().timelines.len(), bench.problems()), (1, vec![]));
    }
    assert_eq!(next_at(&bench, &["a"]).problems(), ["conflict"]);
}

#[test]
fn a_single_member_that_has_moved_reports_a_conflict_until_it_is_accepted() {
    let mut moved = next_at(&run_at(Bench::new(quick()), &["a"]), &["b"]);
    let problems = moved.shipper.status().problems;
    assert!(problems[0].message.ends_with("or this cluster has moved"), "{problems:?}");

    moved.send(Event::TakeFullBackup { accept: true });
    moved.load(5000);
    for bench in [&moved, &next_at(&moved, &["b"])] {
        assert_eq!((bench.catalog().heads().len(), bench.problems()), (1, vec![]));
    }
}

#[test]
fn a_recovered_copy_does_not_supersede_its_original() {
    let original = run_at(Bench::new(quick()), &["a", "b", "c"]);
    for (host, heads) in [("b", 1), ("copy", 2)] {
        let shipper = Shipper::new(quick(), ClusterId(8)).with_past(None, vec![CLUSTER]);
        let recovered = run_at(Bench { shipper, ..original.another(quick()) }, &[host]);
        assert_eq!(recovered.catalog().heads().len(), heads);
    }
}

#[test]
fn a_copy_does_not_supersede_an_earlier_timeline_of_its_original() {
    let mut original = run_at(Bench::new(quick()), &["a"]);
    let remembered = original.shipper.status().timeline;
    original.send(Event::TakeFullBackup { accept: true });
    original.load(5000);

    let shipper = Shipper::new(quick(), CLUSTER).with_past(remembered, Vec::new());
    let copy = run_at(Bench { shipper, ..original.another(quick()) }, &["copy"]);
    let own = copy.shipper.status().timeline.unwrap();
    assert_eq!((copy.catalog().lineage(own), copy.problems()), ([own].into(), vec!["conflict"]));
}

#[test]
fn the_stored_markers_of_an_original_and_its_copy_keep_their_meaning() {
    let names = include_str!("../../../testdata/peer-markers-v1");
    let catalog = Catalog::read(names.lines().map(|name| (name, 0)));
    let [original, copy] = [1, 2].map(|start_ms| Timeline { start_ms, cluster: CLUSTER });
    let own = Installation::at(["https://10.0.0.1:2380"]);
    assert_eq!([original, copy].map(|it| own.has_marked(it, &catalog)), [Some(true), Some(false)]);
    assert_eq!(catalog.found_elsewhere(copy), BTreeSet::from([original]));
}
