//! Tests of restore plans on constructed listings, and against an exhaustive search.

use api::ids::{ClusterId, RaftIndex, Term};
use proptest::prelude::*;

use super::*;
use crate::{
    lineage::{Fact, Kind, Marker, Origin},
    names::{Idle, Object},
};

const CLUSTER: ClusterId = ClusterId(7);

fn timeline_at(start_ms: u64) -> Timeline {
    Timeline { start_ms, cluster: CLUSTER }
}

/// Entry N is acknowledged at N seconds and creates revision N.
fn full_backup(index: u64) -> FullBackup {
    FullBackup {
        index: RaftIndex(index),
        term: Term(1),
        revision: index as i64,
        time_ms: index * 1000,
    }
}

fn segment(first: u64, last: u64) -> names::Segment {
    names::Segment {
        first: RaftIndex(first),
        last: RaftIndex(last),
        term: Term(1),
        crc: 0,
        revision: last as i64,
        time_ms: last * 1000,
    }
}

/// A timeline: its start, the indexes of its full backups, and the index ranges of its segments.
type Written<'a> = (u64, &'a [u64], &'a [(u64, u64)]);

fn catalog(of: &[Written<'_>]) -> Catalog {
    let mut names = vec!["v1/other".to_owned(), "readme".to_owned()];
    for (start_ms, full_backups, segments) in of {
        let timeline = timeline_at(*start_ms);
        for index in *full_backups {
            names.push(Object::Snapshot(timeline, full_backup(*index)).to_string());
            names.push(Object::Info(timeline, full_backup(*index)).to_string());
        }
        for (first, last) in *segments {
            names.push(Object::Segment(timeline, segment(*first, *last)).to_string());
        }
    }
    Catalog::read(names.into_iter().map(|name| (name, 10)))
}

fn show(plan: Result<Plan, PlanError>) -> String {
    let plan = match plan {
        Ok(plan) => plan,
        Err(PlanError::Unreachable { reason, nearest, .. }) => {
            let index = |point: Option<Point>| point.map(|point| point.index.0);
            return format!("{reason:?} {:?} {:?}", index(nearest.before), index(nearest.after));
        }
        Err(PlanError::Ambiguous { choices, .. }) => return format!("{} choices", choices.len()),
        Err(error) => return error.to_string(),
    };
    let mut text = format!("{}", plan.full_backup.index);
    for (segment, _) in &plan.segments {
        text.push_str(&format!(" {}-{}", segment.first, segment.last));
    }
    if !plan.is_reached {
        text.push_str(" and no further");
    }
    text
}

/// The time at which these tests restore.
const NOW_MS: u64 = 100_000;

fn select(catalog: &Catalog, target: Target) -> String {
    show(catalog.select(&Selection::new(target, NOW_MS)))
}

fn link(catalog: &mut Catalog, timeline: u64, kind: Kind, predecessor: u64) {
    let fact = Fact::Origin(Origin::of(kind, timeline_at(predecessor)));
    catalog.markers.insert(Marker { timeline: timeline_at(timeline), fact });
}

#[test]
fn the_fewest_segments_are_read() {
    let of =
        [(1, &[10, 40][..], &[(11, 20), (21, 30), (11, 30), (31, 35), (34, 60), (61, 61)][..])];
    let catalog = catalog(&of);
    let plan = |target| select(&catalog, target);
    assert_eq!(plan(Target::Latest), "40 34-60 61-61");
    assert_eq!(plan(Target::Time(15_000)), "10 11-20");
    assert_eq!(plan(Target::Time(20_001)), "10 11-30");
    assert_eq!(plan(Target::Time(36_000)), "10 11-30 31-35 34-60");
    assert_eq!(plan(Target::Time(40_000)), "40 34-60");
    assert_eq!(plan(Target::Revision(39)), "10 11-30 31-35 34-60");
    assert_eq!(plan(Target::Revision(10)), "10");
    assert_eq!(plan(Target::Index(RaftIndex(41))), "40 34-60");
}

#[test]
fn a_revision_is_replayed_to_even_if_a_later_full_backup_has_it() {
    // The entries after 20 create no revision.
    let add_full_backup = |catalog: &mut Catalog, timeline: u64, index: u64| {
        let contents = catalog.timelines.entry(timeline_at(timeline)).or_default();
        contents.full_backups.insert(FullBackup { revision: 20, ..full_backup(index) }, 10);
    };
    for (segments, expected) in [(&[(11, 20)][..], "10 11-20"), (&[][..], "22")] {
        let mut catalog = catalog(&[(1, &[10], segments)]);
        add_full_backup(&mut catalog, 1, 22);
        add_full_backup(&mut catalog, 1, 25);
        assert_eq!(select(&catalog, Target::Revision(20)), expected);
        add_full_backup(&mut catalog, 2, 30);
        link(&mut catalog, 2, Kind::Continued, 1);
        assert_eq!(select(&catalog, Target::Revision(20)), expected);
    }
}

#[test]
fn an_older_state_with_a_wrong_date_is_not_offered_as_the_later_point() {
    let mut catalog = catalog(&[(2, &[10, 50], &[(11, 20), (51, 60)])]);
    let misdated = FullBackup { time_ms: 1_000 * NOW_MS, ..full_backup(5) };
    catalog.timelines.entry(timeline_at(1)).or_default().full_backups.insert(misdated, 10);
    assert_eq!(show(catalog.plan(Target::Time(30_000), None)), "Gap Some(20) Some(50)");
}

#[test]
fn a_target_that_the_backup_lacks_is_refused_with_the_nearest_points() {
    let of = [(1, &[10, 50][..], &[(11, 20), (31, 49), (51, 60), (71, 80)][..])];
    let gaps = catalog(&of);
    for (target, expected) in [
        (Target::Time(9_999), "TooEarly None Some(10)"),
        (Target::Revision(9), "TooEarly None Some(10)"),
        (Target::Time(20_500), "Gap Some(20) Some(50)"),
        (Target::Time(45_000), "Gap Some(20) Some(50)"),
        (Target::Revision(30), "Gap Some(20) Some(50)"),
        (Target::Time(65_000), "Gap Some(60) None"),
        (Target::Latest, "Gap Some(60) None"),
    ] {
        assert_eq!(select(&gaps, target), expected, "{target:?}");
    }
    assert_eq!(
        gaps.select(&Selection::new(Target::Time(20_500), NOW_MS)).unwrap_err().to_string(),
        "cannot restore the state as of 1970-01-01T00:00:20.5Z: the backup has a gap, because \
         segments are missing or have expired. To accept a nearby restore point, pass its flags \
         instead of the target:\n  \
         earlier: --timeline 000000000001-0000000000000007 --index 20  (revision 20, \
         1970-01-01T00:00:20Z)\n  \
         later:   --timeline 000000000001-0000000000000007 --index 50  (revision 50, \
         1970-01-01T00:00:50Z)"
    );
    assert!(select(&Catalog::default(), Target::Latest).starts_with("no backup found"));
}

#[test]
fn an_idle_cluster_is_not_a_gap() {
    let mut catalog = catalog(&[(1, &[10], &[(11, 20)])]);
    assert_eq!(select(&catalog, Target::Time(60_000)), "TooLate Some(20) None");
    assert_eq!(select(&catalog, Target::Time(NOW_MS + 1)), "Future Some(20) None");
    let live = |revision| Selection {
        live_revision: Some(revision),
        ..Selection::new(Target::Time(60_000), NOW_MS)
    };
    assert_eq!(show(catalog.select(&live(20))), "10 11-20");
    assert_eq!(show(catalog.select(&live(21))), "TooLate Some(20) None");

    let mut mark = |index, time_ms| {
        let idle = Idle { index: RaftIndex(index), time_ms };
        let marker = Object::Idle(timeline_at(1), idle);
        assert_eq!(Object::parse(&marker.to_string()), Some(marker));
        catalog.timelines.get_mut(&timeline_at(1)).unwrap().idle.insert(idle);
        [Target::Time(60_000), Target::Latest].map(|target| select(&catalog, target))
    };
    assert_eq!(mark(20, 60_000), ["10 11-20", "10 11-20"]);
    // A marker after the last segment shows that a later segment is missing.
    assert_eq!(mark(21, 70_000), ["10 11-20", "Gap Some(20) None"]);
}

#[test]
fn an_empty_restart_makes_the_latest_state_ambiguous() {
    let mut catalog = catalog(&[(1, &[10], &[(11, 20)])]);
    let empty = FullBackup { index: RaftIndex(3), term: Term(1), revision: 1, time_ms: 50_000 };
    catalog.timelines.entry(timeline_at(2)).or_default().full_backups.insert(empty, 10);
    assert_eq!(select(&catalog, Target::Latest), "2 choices");
    assert_eq!(select(&catalog, Target::Revision(15)), "2 choices");
    assert_eq!(select(&catalog, Target::Time(50_000)), "2 choices");
    assert_eq!(select(&catalog, Target::Time(15_000)), "10 11-20");
    let named =
        |of| Selection { timeline: Some(timeline_at(of)), ..Selection::new(Target::Latest, 0) };
    assert_eq!(show(catalog.select(&named(1))), "10 11-20");
    assert_eq!(catalog.select(&named(9)), Err(PlanError::Nothing));
}

#[test]
fn a_twin_that_has_stopped_does_not_hide_the_later_times_of_the_cluster() {
    let mut catalog =
        catalog(&[(1, &[10], &[(11, 60)]), (2, &[20], &[(21, 30)]), (3, &[70], &[(71, 80)])]);
    link(&mut catalog, 2, Kind::Reset, 1);
    link(&mut catalog, 3, Kind::Continued, 1);
    link(&mut catalog, 3, Kind::Accepted, 2);
    for time_ms in [25_000, 45_000] {
        assert_eq!(select(&catalog, Target::Time(time_ms)), "10 11-60", "at {time_ms}");
    }
    assert_eq!(select(&catalog, Target::Time(65_000)), "Gap Some(60) Some(70)");
    assert_eq!(select(&catalog, Target::Time(75_000)), "70 71-80");
    let selection = Selection::new(Target::Time(25_000), NOW_MS);
    let named = Selection { timeline: Some(timeline_at(2)), ..selection };
    assert_eq!(show(catalog.select(&named)), "20 21-30");

    // If the twin is accepted instead, the older cluster may be its past.
    let mut catalog =
        self::catalog(&[(1, &[10], &[(11, 60)]), (2, &[20], &[(21, 30)]), (3, &[70], &[(71, 80)])]);
    link(&mut catalog, 2, Kind::Reset, 1);
    link(&mut catalog, 3, Kind::Continued, 2);
    link(&mut catalog, 3, Kind::Accepted, 1);
    for time_ms in [25_000, 45_000, 65_000] {
        assert_eq!(select(&catalog, Target::Time(time_ms)), "2 choices", "at {time_ms}");
    }
}

#[test]
fn a_recovered_cluster_continues_the_backup() {
    let recovered = |first| {
        let mut catalog = catalog(&[(1, &[10], &[(11, 20)]), (2, &[first], &[(first + 1, 40)])]);
        link(&mut catalog, 2, Kind::Recovered, 1);
        catalog
    };
    assert_eq!(select(&recovered(30), Target::Latest), "30 31-40");
    assert_eq!(select(&recovered(30), Target::Time(15_000)), "10 11-20");
    assert_eq!(select(&recovered(30), Target::Time(25_000)), "Gap Some(20) Some(30)");
    assert_eq!(select(&recovered(20), Target::Revision(20)), "20");
    // The recovery lost revisions 19 and 20, and the cluster used them again.
    assert_eq!(select(&recovered(18), Target::Revision(20)), "2 choices");
}

#[test]
fn later_writes_without_a_full_backup_are_a_gap() {
    let mut catalog = catalog(&[(1, &[10], &[(11, 20)]), (2, &[], &[(30, 40)])]);
    link(&mut catalog, 2, Kind::Continued, 1);
    assert_eq!(select(&catalog, Target::Latest), "Gap Some(20) None");
}

#[test]
fn a_time_that_the_clock_showed_twice_is_ambiguous() {
    let mut catalog = catalog(&[(1, &[10], &[(11, 90)])]);
    let contents = catalog.timelines.entry(timeline_at(2)).or_default();
    contents.full_backups.insert(FullBackup { time_ms: 30_000, ..full_backup(90) }, 10);
    contents.segments.insert(names::Segment { time_ms: 40_000, ..segment(91, 95) }, 10);
    assert_eq!(select(&catalog, Target::Time(35_000)), "2 choices");
    let at = |time_ms, now_ms| catalog.select(&Selection::new(Target::Time(time_ms), now_ms));
    assert_eq!(at(20_000, NOW_MS).unwrap().trusted_ms, (0, 31_000));
    // The first timeline ends in the future, so its clock was the wrong one.
    assert_eq!(at(35_000, 20_000).unwrap().timeline, timeline_at(2));
}

proptest! {
    #[test]
    fn every_listed_point_can_be_restored_by_its_time(
        full_backups in proptest::collection::vec(1..40u64, 1..5),
        segments in proptest::collection::vec((1..40u64, 0..8u64), 0..8),
    ) {
        let segments: Vec<_> = segments.iter().map(|(first, more)| (*first, first + more)).collect();
        let catalog = catalog(&[(1, &full_backups, &segments)]);
        for span in catalog.spans() {
            let at = |time_ms| catalog.select(&Selection::new(Target::Time(time_ms), NOW_MS));
            for (full_backup, _) in &span.full_backups {
                prop_assert_eq!(at(full_backup.time_ms).map(|plan| plan.full_backup), Ok(*full_backup));
            }
            prop_assert_eq!(at(span.plan.end_ms()).map(|plan| plan.end()), Ok(span.plan.end()));
        }
    }
}

#[test]
fn a_full_backup_without_its_metadata_is_incomplete() {
    let snapshot = Object::Snapshot(timeline_at(1), full_backup(10)).to_string();
    let catalog = Catalog::read([(snapshot, 10)]);
    assert_eq!(catalog.plan(Target::Latest, None), Err(PlanError::Nothing));
    assert_eq!(catalog.timelines[&timeline_at(1)].fragments.len(), 1);
}

proptest! {
    /// No other chain reaches further, or as far with fewer segments.
    #[test]
    fn chains_are_minimal(
        segments in proptest::collection::vec((1..30u64, 0..12u64), 0..14),
        from in 0..20u64,
        wanted in 0..45u64,
    ) {
        let segments: Vec<_> = segments.iter().map(|(first, more)| (*first, first + more)).collect();
        let catalog = catalog(&[(1, &[from], &segments)]);
        let contents = &catalog.timelines[&timeline_at(1)];
        let (chain, is_enough) =
            contents.chain(RaftIndex(from), |segment| segment.last.0 >= wanted);
        // The smallest number of segments that reaches each entry.
        let mut fewest = vec![None; 64];
        fewest[from as usize] = Some(0);
        for count in 0..segments.len() {
            for at in 0..fewest.len() {
                if fewest[at] != Some(count) {
                    continue;
                }
                for (first, last) in &segments {
                    if *first <= at as u64 + 1 && fewest[*last as usize].is_none() {
                        fewest[*last as usize] = Some(count + 1);
                    }
                }
            }
        }
        let mut at = from;
        for (segment, _) in &chain {
            prop_assert!(segment.first.0 <= at + 1 && segment.last.0 > at);
            at = segment.last.0;
        }
        let reached = |least: u64| (least..64).filter_map(|at| fewest[at as usize]).min();
        // A target at or before `from` still takes a segment, so its count is not compared.
        if wanted > from {
            prop_assert_eq!(is_enough, reached(wanted).is_some());
            if is_enough {
                prop_assert_eq!(Some(chain.len()), reached(wanted));
            }
        }
        if !is_enough {
            prop_assert_eq!(Some(at), (0..64).rfind(|at| fewest[*at as usize].is_some()));
        }
    }
}

#[test]
fn a_full_backup_from_a_clock_that_was_ahead_is_found_by_its_time() {
    let mut catalog = catalog(&[(1, &[20], &[(11, 30)])]);
    let ahead = FullBackup { time_ms: 900_000, ..full_backup(10) };
    catalog.timelines.get_mut(&timeline_at(1)).unwrap().full_backups.insert(ahead, 10);
    let plan = catalog.plan(Target::Time(ahead.time_ms), None).unwrap();
    assert_eq!((plan.full_backup, plan.is_reached), (ahead, true));
}

/// The error of a leader's clock.
const AHEAD_MS: u64 = 900_000;

/// Returns the first listed point that cannot be planned by its time, with the reason.
fn unrestorable(catalog: &Catalog) -> Option<String> {
    let spans = catalog.spans();
    let mut points = spans.iter().flat_map(|span| [span.first(), span.plan.end_point()]);
    points.find_map(|point| {
        let selection = Selection::new(Target::Time(point.time_ms), NOW_MS);
        let error = catalog.select(&Selection { timeline: Some(point.timeline), ..selection });
        error.err().map(|error| format!("{point}: {error}"))
    })
}

#[test]
fn a_span_does_not_end_at_a_time_that_may_precede_its_backdated_full_backup() {
    // The storage's clock has corrected the time of the full backup, but not those of the segments.
    let mut catalog = catalog(&[(1, &[20], &[])]);
    let ahead = |first, last| names::Segment { time_ms: AHEAD_MS + last, ..segment(first, last) };
    let untimed = names::Segment { time_ms: 0, ..segment(26, 30) };
    let contents = catalog.timelines.get_mut(&timeline_at(1)).unwrap();
    contents.segments.extend([ahead(11, 19), ahead(20, 25), untimed].map(|it| (it, 10)));
    assert_eq!(unrestorable(&catalog), None);
    assert_eq!(catalog.spans()[0].plan.end_ms(), full_backup(20).time_ms);
}

proptest! {
    #[test]
    fn listed_times_can_be_restored_whatever_the_clock_showed(
        full_backups in proptest::collection::vec((1..40u64, any::<bool>()), 1..5),
        segments in proptest::collection::vec((1..40u64, 0..8u64, any::<bool>()), 0..8),
        idle in proptest::collection::vec(1..48u64, 0..8),
        jump in 0..48u64,
    ) {
        let clock_ms = |index: u64| index * 1000 + if index >= jump { AHEAD_MS } else { 0 };
        let mut catalog = Catalog::default();
        let contents = catalog.timelines.entry(timeline_at(1)).or_default();
        for (index, is_corrected) in full_backups {
            let time_ms = if is_corrected { index * 1000 } else { clock_ms(index) };
            contents.full_backups.insert(FullBackup { time_ms, ..full_backup(index) }, 10);
        }
        for (first, more, is_timed) in segments {
            let time_ms = if is_timed { clock_ms(first + more) } else { 0 };
            contents.segments.insert(names::Segment { time_ms, ..segment(first, first + more) }, 10);
        }
        let idle = idle.into_iter().map(|at| Idle { index: RaftIndex(at), time_ms: clock_ms(at) + 1 });
        contents.idle.extend(idle);
        prop_assert_eq!(unrestorable(&catalog), None);
    }
}

#[test]
fn a_timeline_that_ends_in_the_future_still_shows_that_a_later_clock_was_behind() {
    let mut catalog = catalog(&[(1, &[10, 40], &[(11, 40)])]);
    let ahead = names::Segment { time_ms: AHEAD_MS, ..segment(41, 50) };
    catalog.timelines.get_mut(&timeline_at(1)).unwrap().segments.insert(ahead, 10);
    let behind = catalog.timelines.entry(timeline_at(2)).or_default();
    behind.full_backups.insert(FullBackup { time_ms: 1000, ..full_backup(50) }, 10);
    behind.segments.insert(segment(51, 60), 10);
    let plan = catalog.select(&Selection::new(Target::Time(20_000), NOW_MS)).unwrap();
    assert_eq!((plan.timeline, plan.trusted_ms.0), (timeline_at(2), 39_000));
}
