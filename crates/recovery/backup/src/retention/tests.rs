//! What goes is never missed: all that could be restored of the days that are kept still can.

use api::ids::{RaftIndex, Term};
use proptest::prelude::*;

use super::*;
use crate::{
    names::{History, Segment},
    plan::Target,
};

const CLUSTER: ClusterId = ClusterId(7);
const HOUR_MS: u64 = 3_600_000;

fn history(start_ms: u64) -> History {
    History { start_ms, cluster: CLUSTER }
}

/// Entry N is of hour N.
fn base(index: u64) -> Base {
    let time_ms = index * HOUR_MS;
    Base { index: RaftIndex(index), term: Term(1), revision: index as i64, time_ms }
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
        Object::Image(_, base) => format!("image {}", base.index),
        Object::Info(_, base) => format!("info {}", base.index),
        Object::Segment(_, segment) => format!("{}-{}", segment.first, segment.last),
        Object::Proof(_, proof) => format!("proof {}", proof.time_ms),
    };
    objects.iter().map(short).collect()
}

#[test]
fn a_base_a_day_stays() {
    let mut catalog = Catalog::default();
    let contents = catalog.histories.entry(history(1)).or_default();
    for day in 1..=40 {
        contents.bases.insert(base(day * 24 + 1), 9);
        contents.bases.insert(base(day * 24 + 13), 9);
        contents.segments.insert(segment(day * 24 + 2, day * 24 + 25), 9);
    }
    contents.fragments.insert(base(30 * 24 + 5), 0);
    contents.fragments.insert(base(41 * 24 + 1), 0);
    let keep = Keep { moments_ms: 2 * DAY_MS, days: 5 };
    let gone = expired(&catalog, CLUSTER, 41 * DAY_MS + HOUR_MS, &keep);
    let text = names(&gone);
    assert_eq!(text[..4], ["info 25", "image 25", "info 37", "image 37"]);
    let kept = |base: u64| !text.contains(&format!("info {base}"));
    // Of days 36 to 38 the first, of 39 and 40 all.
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
    // Another cluster's objects are not ours to delete.
    assert_eq!(expired(&catalog, ClusterId(8), 99 * DAY_MS, &keep), []);
}

#[test]
fn the_last_backup_of_a_cluster_that_is_gone_stays() {
    let mut catalog = Catalog::default();
    let contents = catalog.histories.entry(history(1)).or_default();
    contents.bases.extend([(base(10), 9), (base(20), 9)]);
    contents.segments.extend([(segment(11, 20), 9), (segment(21, 25), 9)]);
    let gone = expired(&catalog, CLUSTER, 4000 * DAY_MS, &Keep::default());
    assert_eq!(names(&gone), ["info 10", "image 10", "11-20"]);
}

proptest! {
    #[test]
    fn what_is_kept_can_be_restored(
        histories in proptest::collection::vec(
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
        for (at, (bases, segments)) in histories.into_iter().enumerate() {
            let contents = catalog.histories.entry(history(at as u64)).or_default();
            contents.bases.extend(bases.into_iter().map(|index| (base(index), 9)));
            let segments = segments.into_iter().map(|(first, more)| (segment(first, first + more), 9));
            contents.segments.extend(segments);
        }
        let keep = Keep { moments_ms: kept * HOUR_MS, days: 3 };
        let gone = expired(&catalog, CLUSTER, now * HOUR_MS, &keep);
        let mut rest = catalog.clone();
        for object in &gone {
            let contents = rest.histories.get_mut(&object.history()).unwrap();
            match object {
                Object::Info(_, base) => drop(contents.bases.remove(base)),
                Object::Segment(_, segment) => drop(contents.segments.remove(segment)),
                Object::Image(..) | Object::Proof(..) => {}
            }
        }
        let end = |catalog: &Catalog, target| {
            let plan = catalog.plan(target, None).ok()?;
            let last = plan.segments.last().map_or(plan.base.index, |(segment, _)| segment.last);
            Some((plan.history, last))
        };
        for hour in now.saturating_sub(kept)..=now {
            let target = Target::Time(hour * HOUR_MS);
            if let Some(before) = end(&catalog, target) {
                prop_assert_eq!(end(&rest, target), Some(before), "hour {}", hour);
            }
        }
        prop_assert_eq!(end(&rest, Target::Latest), end(&catalog, Target::Latest));
        // Once more finds nothing.
        prop_assert_eq!(expired(&rest, CLUSTER, now * HOUR_MS, &keep), []);
    }
}
