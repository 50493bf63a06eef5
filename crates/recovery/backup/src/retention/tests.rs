//! Tests that retention keeps every restore point of the retention period.

use api::ids::{ClusterId, RaftIndex, Term};
use proptest::prelude::*;

use super::*;
use crate::{
    lineage::{Fact, Kind, Origin},
    names::Segment,
    plan::Target,
};

const CLUSTER: ClusterId = ClusterId(7);
const HOUR_MS: u64 = 3_600_000;

fn timeline(start_ms: u64) -> Timeline {
    Timeline { start_ms, cluster: CLUSTER }
}

/// Entry N is written at hour N.
fn full_backup(index: u64) -> FullBackup {
    let time_ms = index * HOUR_MS;
    FullBackup { index: RaftIndex(index), term: Term(1), revision: index as i64, time_ms }
}

fn segment(first: u64, last: u64) -> Segment {
    Segment {
        first: RaftIndex(first),
        last: RaftIndex(last),
        term: Term(1),
        crc: 0,
        revision: last as i64,
        time_ms: last * HOUR_MS,
    }
}

fn names(objects: &[Object]) -> Vec<String> {
    let short = |object: &Object| match object {
        Object::Snapshot(_, full_backup) => format!("snapshot {}", full_backup.index),
        Object::Info(_, full_backup) => format!("info {}", full_backup.index),
        Object::Segment(_, segment) => format!("{}-{}", segment.first, segment.last),
        Object::Idle(_, idle) => format!("idle {}", idle.index),
        Object::Verification(_, verification) => format!("proof {}", verification.time_ms),
    };
    objects.iter().map(short).collect()
}

#[test]
fn a_full_backup_that_is_listed_twice_is_not_abandoned() {
    let snapshot = Object::Snapshot(timeline(1), full_backup(1));
    let info = Object::Info(timeline(1), full_backup(1));
    let catalog =
        Catalog::read([snapshot, info, snapshot, info].map(|object| (object.to_string(), 9)));
    assert_eq!(expired(&catalog, timeline(1), 2 * DAY_MS, &Keep::default()), []);
}

#[test]
fn one_full_backup_per_day_is_kept() {
    let mut catalog = Catalog::default();
    let contents = catalog.timelines.entry(timeline(1)).or_default();
    for day in 1..=40 {
        contents.full_backups.insert(full_backup(day * 24 + 1), 9);
        contents.full_backups.insert(full_backup(day * 24 + 13), 9);
        contents.segments.insert(segment(day * 24 + 2, day * 24 + 25), 9);
    }
    contents.fragments.insert(full_backup(30 * 24 + 5), 0);
    contents.fragments.insert(full_backup(41 * 24 + 1), 0);
    let keep = Keep { moments_ms: 2 * DAY_MS, days: 5 };
    let gone = expired(&catalog, timeline(1), 41 * DAY_MS + HOUR_MS, &keep);
    let text = names(&gone);
    assert_eq!(text[..4], ["info 25", "snapshot 25", "info 37", "snapshot 37"]);
    let kept = |full_backup: u64| !text.contains(&format!("info {full_backup}"));
    // Days 36 to 38 keep their first full backup, and days 39 and 40 keep both.
    for (day, first, second) in [
        (35, false, false),
        (36, true, false),
        (37, true, false),
        (38, true, false),
        (39, true, true),
    ] {
        assert_eq!((kept(day * 24 + 1), kept(day * 24 + 13)), (first, second), "day {day}");
    }
    assert!(text.contains(&"info 725".to_owned()) && !text.contains(&"info 985".to_owned()));
    assert!(text.contains(&"914-937".to_owned()) && !text.contains(&"938-961".to_owned()));
    // Another cluster's objects are never deleted.
    assert_eq!(
        expired(&catalog, Timeline { start_ms: 2, cluster: ClusterId(8) }, 99 * DAY_MS, &keep),
        []
    );
}

/// A timeline with a full backup and a segment for each of these days.
fn days(catalog: &mut Catalog, timeline: Timeline, days: std::ops::Range<u64>) {
    let contents = catalog.timelines.entry(timeline).or_default();
    for day in days {
        contents.full_backups.insert(full_backup(day * 24 + 1), 9);
        contents.segments.insert(segment(day * 24 + 2, day * 24 + 25), 9);
    }
}

fn link(catalog: &mut Catalog, timeline: Timeline, kind: Kind, predecessor: Timeline) {
    catalog.markers.insert(Marker { timeline, fact: Fact::Origin(Origin::of(kind, predecessor)) });
}

#[test]
fn a_clock_that_jumps_by_a_year_expires_nothing() {
    let today_ms = 440 * DAY_MS + 2 * HOUR_MS;
    let keep = Keep::default();
    for jump_ms in [365 * DAY_MS as i64, -365 * DAY_MS as i64] {
        let mut catalog = Catalog::default();
        days(&mut catalog, timeline(1), 400..441);
        let due = expired(&catalog, timeline(1), today_ms, &keep);
        let assert_only_due = |catalog: &Catalog, now_ms| {
            let gone = expired(catalog, timeline(1), now_ms, &keep);
            assert!(gone.iter().all(|object| due.contains(object)), "{:?}", names(&gone));
        };
        let wrong_ms = today_ms.saturating_add_signed(jump_ms);
        assert_only_due(&catalog, wrong_ms);
        let misdated = FullBackup { time_ms: wrong_ms, ..full_backup(440 * 24 + 2) };
        catalog.timelines.get_mut(&timeline(1)).unwrap().full_backups.insert(misdated, 9);
        assert_only_due(&catalog, wrong_ms + 1);
        assert_only_due(&catalog, today_ms + 1);
        // With the right time again, the misdated full backup expires like any other.
        days(&mut catalog, timeline(1), 441..480);
        let gone = expired(&catalog, timeline(1), 480 * DAY_MS, &keep);
        assert!(gone.contains(&Object::Snapshot(timeline(1), misdated)));
    }
}

#[test]
fn only_a_superseded_timeline_expires() {
    for (kind, cluster) in [
        (Kind::Reset, 7),
        (Kind::Diverged, 7),
        (Kind::Unrelated, 8),
        (Kind::Recovered, 8),
        (Kind::Accepted, 7),
    ] {
        let new = Timeline { start_ms: 2, cluster: ClusterId(cluster) };
        let mut catalog = Catalog::default();
        days(&mut catalog, timeline(1), 1..3);
        days(&mut catalog, new, 3..50);
        link(&mut catalog, new, kind, timeline(1));
        let gone = expired(&catalog, new, 50 * DAY_MS, &Keep::default());
        let old = gone.iter().filter(|object| object.timeline() == timeline(1)).count();
        assert_eq!(old, if kind.supersedes() { 6 } else { 0 }, "{kind:?}");
    }
}

#[test]
fn verifying_an_older_timeline_does_not_replace_the_last_verification_of_the_own_one() {
    let mut catalog = Catalog::default();
    for (day, hour) in [(1, 60), (2, 50)] {
        days(&mut catalog, timeline(day), day..day + 1);
        let verification = Verification {
            time_ms: hour * HOUR_MS,
            full_backup: full_backup(day * 24 + 1),
            is_restored: true,
        };
        catalog.timelines.entry(timeline(day)).or_default().verifications.insert(verification);
    }
    link(&mut catalog, timeline(2), Kind::Continued, timeline(1));
    assert_eq!(expired(&catalog, timeline(2), 4 * DAY_MS, &Keep::default()), []);
}

#[test]
fn markers_stay_while_they_link_to_data() {
    let mut catalog = Catalog::default();
    days(&mut catalog, timeline(1), 1..2);
    days(&mut catalog, timeline(3), 2..3);
    link(&mut catalog, timeline(2), Kind::Continued, timeline(1));
    link(&mut catalog, timeline(3), Kind::Continued, timeline(2));
    assert_eq!(expired_markers(&catalog, timeline(3)), []);
    catalog.timelines.remove(&timeline(1));
    let gone = expired_markers(&catalog, timeline(3));
    assert_eq!(gone.iter().map(|marker| marker.timeline).collect::<Vec<_>>(), [timeline(2)]);
}

#[test]
fn a_full_backup_from_the_future_does_not_begin_an_empty_retention_period() {
    let mut catalog = Catalog::default();
    let contents = catalog.timelines.entry(timeline(0)).or_default();
    contents.full_backups.extend([(full_backup(1), 9), (full_backup(49), 9)]);
    contents.segments.extend([(segment(1, 20), 9), (segment(21, 48), 9)]);
    let keep = Keep { moments_ms: 0, days: 3 };
    assert_eq!(expired(&catalog, timeline(0), HOUR_MS, &keep), []);
}

proptest! {
    #[test]
    fn the_retention_period_stays_restorable(
        timelines in proptest::collection::vec(
            (
                proptest::collection::btree_set(1..200u64, 0..6),
                proptest::collection::vec((1..200u64, 0..30u64), 0..25),
            ),
            1..4,
        ),
        now in 0..400u64,
        kept in 0..100u64,
    ) {
        let mut catalog = Catalog::default();
        let own = timeline(timelines.len() as u64 - 1);
        for (at, (full_backups, segments)) in timelines.into_iter().enumerate() {
            if let Some(previous) = (at as u64).checked_sub(1) {
                link(&mut catalog, timeline(at as u64), Kind::Continued, timeline(previous));
            }
            let contents = catalog.timelines.entry(timeline(at as u64)).or_default();
            contents.full_backups.extend(full_backups.into_iter().map(|index| (full_backup(index), 9)));
            let segments = segments.into_iter().map(|(first, more)| (segment(first, first + more), 9));
            contents.segments.extend(segments);
        }
        let keep = Keep { moments_ms: kept * HOUR_MS, days: 3 };
        let gone = expired(&catalog, own, now * HOUR_MS, &keep);
        let mut rest = catalog.clone();
        for object in &gone {
            let contents = rest.timelines.get_mut(&object.timeline()).unwrap();
            match object {
                Object::Info(_, full_backup) => drop(contents.full_backups.remove(full_backup)),
                Object::Segment(_, segment) => drop(contents.segments.remove(segment)),
                Object::Snapshot(..) | Object::Verification(..) | Object::Idle(..) => {}
            }
        }
        let end = |catalog: &Catalog, target| {
            let plan = catalog.plan(target, None).ok()?;
            let last = plan.segments.last().map_or(plan.full_backup.index, |(segment, _)| segment.last);
            Some((plan.timeline, last))
        };
        for hour in now.saturating_sub(kept)..=now {
            let target = Target::Time(hour * HOUR_MS);
            if let Some(before) = end(&catalog, target) {
                prop_assert_eq!(end(&rest, target), Some(before), "hour {}", hour);
            }
        }
        prop_assert_eq!(end(&rest, Target::Latest), end(&catalog, Target::Latest));
    }
}
