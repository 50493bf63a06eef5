//! Tests of idle markers, and of clocks that go back.

use super::*;
use crate::names::Idle;

/// Runs without writes while a quorum confirms that every second.
fn idle(bench: &mut Bench, seconds: u64) {
    for _ in 0..seconds {
        bench.run(1000);
        let index = RaftIndex(bench.log.len() as u64);
        bench.send(Event::Idle(Idle { index, time_ms: bench.wall_ms() }));
    }
}

fn markers(bench: &Bench) -> Vec<Idle> {
    bench.catalog().timelines.into_values().flat_map(|contents| contents.idle).collect()
}

#[test]
fn an_idle_cluster_keeps_one_marker_that_is_at_most_a_minute_old() {
    let mut bench = Bench::new(Settings::default());
    bench.load(5000);
    idle(&mut bench, 200);
    bench.asked.clear();
    idle(&mut bench, 600);
    assert_eq!(bench.asked.matches('s').count(), 10);
    let [marker] = markers(&bench)[..] else { panic!("{:?}", markers(&bench)) };
    assert!(marker.time_ms + MINUTE_MS > bench.wall_ms());
    assert!(bench.catalog().plan(Target::Time(marker.time_ms), None).unwrap().is_reached);

    idle(&mut bench, 1);
    bench.send(Event::Stop);
    assert_eq!(markers(&bench), [Idle { time_ms: bench.wall_ms(), ..marker }]);
}

#[test]
fn with_a_long_upload_interval_a_marker_is_at_most_that_old() {
    let mut bench = Bench::new(Settings::uploading_every(2 * MINUTE_MS));
    bench.load(5000);
    idle(&mut bench, 400);
    let marker = markers(&bench).pop().unwrap();
    assert!(marker.time_ms + 2 * MINUTE_MS > bench.wall_ms());
}

#[test]
fn there_is_no_marker_after_entries_that_were_not_uploaded() {
    let mut bench = Bench::new(Settings::default());
    bench.load(5000);
    bench.refuses = |work| matches!(work, Work::Put { .. });
    bench.commit(1);
    idle(&mut bench, 30);
    assert_eq!(markers(&bench), []);
}

#[test]
fn a_clock_that_goes_back_starts_a_timeline_that_continues_the_old_one() {
    let mut bench =
        Bench { has_clock: false, ahead_ms: 7_200_000, ..Bench::new(Settings::default()) };
    bench.load(5000);
    bench.ahead_ms = 0;
    bench.load(20_000);
    let catalog = bench.catalog();
    assert_eq!((catalog.timelines.len(), catalog.heads().len()), (2, 1));
    let plan = catalog.plan(Target::Time(bench.wall_ms() - 5000), None).unwrap();
    assert!(plan.is_reached && plan.timeline == catalog.heads()[0], "{plan:?}");
}
