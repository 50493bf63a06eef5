//! A backup is reported as healthy only if it can be restored, and each problem is reported within
//! a minute.

use super::*;

/// Selects the operations that the storage denies.
type Filter = fn(&Work) -> bool;

fn healthy() -> Bench {
    let merge = Policy { span_ms: 20_000, ..Policy::default() };
    let mut bench = Bench::new(Settings { merge, ..Settings::default() });
    bench.load(15_000);
    assert_eq!(bench.problems(), [""; 0]);
    bench
}

#[test]
fn without_a_full_backup_nothing_is_restorable() {
    let denied: [(Filter, _); 3] = [
        (|work| matches!(work, Work::FullBackup { .. }), "full-backup"),
        (|work| matches!(work, Work::Copy { .. } | Work::FullBackup { .. }), "read"),
        (|work| matches!(work, Work::List { .. }), "list"),
    ];
    for (refuses, problem) in denied {
        let mut bench = Bench { refuses, ..Bench::new(Settings::default()) };
        bench.load(MINUTE_MS);
        let status = bench.shipper.status();
        assert_eq!(bench.problems(), ["unrestorable", problem]);
        assert_eq!(
            (status.revision, status.time_ms, bench.shipper.hold()),
            (0, 0, Some(RaftIndex(0)))
        );
        // A backend is not uploaded again and again with credentials that cannot read it back.
        assert_eq!(bench.asked.contains('b'), problem == "full-backup");
        bench.refuses = |_| false;
        bench.load(2 * MINUTE_MS);
        assert_eq!(bench.problems(), [""; 0]);
    }
}

#[test]
fn only_its_own_success_clears_the_error_of_an_operation() {
    let denied: [(Filter, &[&str]); 6] = [
        (|work| matches!(work, Work::Put { .. }), &["lag", "segment"]),
        (|work| matches!(work, Work::Copy { into: None, .. }), &["lag", "read"]),
        (|work| matches!(work, Work::Copy { into: Some(_), .. }), &["merge"]),
        (|work| matches!(work, Work::Store { .. }), &["merge"]),
        (|work| matches!(work, Work::Delete { .. }), &["delete"]),
        (|work| matches!(work, Work::List { .. }), &["lag", "list"]),
    ];
    for (refuses, problems) in denied {
        let mut bench = Bench { refuses, ..healthy() };
        bench.load(55_000);
        for _ in 0..60 {
            assert_eq!(bench.problems(), problems);
            bench.load(1000);
        }
        bench.refuses = |_| false;
        bench.load(MINUTE_MS);
        assert_eq!(bench.problems(), [""; 0], "after {problems:?}");
    }
}

#[test]
fn a_corrupt_segment_is_reported_and_uploaded_again() {
    let mut bench = healthy();
    bench.run(15_000);
    bench.commit(1);
    bench.run(1000);
    bench.commit(1);
    bench.run(1000);
    let timeline = bench.shipper.status().timeline.unwrap();
    let last = *bench.catalog().timelines[&timeline].segments.keys().next_back().unwrap();
    bench.bucket.get_mut(&Object::Segment(timeline, last).to_string()).unwrap().clear();
    bench.refuses =
        |work| matches!(work, Work::Put { .. } | Work::FullBackup { .. } | Work::Delete { .. });
    bench.run(10_000);
    assert_eq!((bench.problems()[0], bench.shipper.status().index.0), ("corrupt", 31));
    // No full backup helps here, and the new segment has the name of the corrupt one.
    bench.refuses = |work| matches!(work, Work::FullBackup { .. });
    bench.run(2 * MINUTE_MS);
    assert_eq!((bench.end().0, bench.shipper.status().index.0), (32, 32));
    assert!(!bench.problems().contains(&"corrupt"));
}

#[test]
fn an_emptied_bucket_is_reported_and_filled_again() {
    let mut bench = healthy();
    bench.bucket.clear();
    bench.load(MINUTE_MS);
    assert!(bench.shipper.status().lost > 0);
    assert_eq!((bench.end().0, bench.problems()), (150, vec!["vanished"]));
    assert_eq!(bench.catalog().markers.len(), 3);
}

#[test]
fn a_follower_reports_lag_only_when_uploads_stop() {
    for idle_ms in [0, 4000, 6000, 20_000] {
        let mut leader = healthy();
        let mut follower = Bench { leads: false, term: 2, ..leader.another(Settings::default()) };
        for _ in 0..(MINUTE_MS + idle_ms) / 500 {
            leader.load(500);
            follower.bucket = leader.bucket.clone();
            follower.load(500);
            assert!(follower.shipper.status().behind_ms < 1000 && follower.problems().is_empty());
        }
        follower.load(57_000);
        assert_eq!(follower.problems(), ["lag"]);
    }
}

#[test]
fn a_wrong_clock_is_reported_and_deletes_nothing() {
    for has_clock in [true, false] {
        let settings = Settings { audit_ms: MINUTE_MS, ..Settings::default() };
        let mut bench = Bench { has_clock, ..Bench::new(settings) };
        for _ in 0..3 {
            bench.load(5000);
            bench.send(Event::TakeFullBackup { accept: false });
        }
        let before = bench.catalog().timelines.pop_first().unwrap();
        bench.ahead_ms = 365 * DAY_MS as i64;
        bench.load(3 * MINUTE_MS);
        assert_eq!(bench.problems().contains(&"clock"), has_clock);
        bench.ahead_ms = 0;
        bench.load(3 * MINUTE_MS);
        let after = &bench.catalog().timelines[&before.0];
        assert!(
            before
                .1
                .full_backups
                .keys()
                .all(|full_backup| after.full_backups.contains_key(full_backup))
        );
        assert_eq!(after.ends().len(), 1);
        assert_eq!(bench.problems(), [""; 0]);
        // Daily full backups continue.
        let full_backups = bench.shipper.status().full_backups;
        bench.tick_ms = 10 * MINUTE_MS;
        bench.run(DAY_MS + 30 * MINUTE_MS);
        assert_eq!(bench.shipper.status().full_backups, full_backups + 1);
    }
}

#[test]
fn a_leader_that_is_deposed_before_it_has_read_the_segments_reports_the_listed_point() {
    let stalls: Filter = |work| matches!(work, Work::Copy { .. });
    let mut next = Bench { stalls, ..healthy().another(Settings::default()) };
    let listed = next.end().0;
    next.run(300);
    assert!(next.shipper.status().index.0 < listed, "nothing has been read back yet");
    next.leads = false;
    next.term += 1;
    next.stalls = |_| true;
    next.run(100);
    assert_eq!(next.shipper.status().index.0, listed);
}

#[test]
fn a_leader_withdraws_a_lost_restore_point_although_it_cannot_compare_the_listing() {
    let mut bench = Bench::new(quick());
    bench.load(5000);
    // A successor, of which this leader does not know yet, has uploaded later entries.
    let mut successor = bench.another(quick());
    successor.load(1000);
    bench.bucket = successor.bucket;
    bench.bucket.retain(|name, _| !name.contains("/base/"));
    bench.run(2000);
    assert_eq!(bench.problems(), ["unrestorable"]);
}

#[test]
fn the_segments_before_a_lost_full_backup_are_read_back() {
    let mut first = Bench::new(quick());
    first.load(5000);
    first.run(5000);
    let older = first.bucket.clone();
    first.send(Event::TakeFullBackup { accept: false });
    first.run(5000);

    let mut bench = first.another(quick());
    bench.run(5000);
    let read = bench.traffic.downloaded;
    bench.bucket.retain(|name, _| !name.contains("/base/") || older.contains_key(name));
    bench.run(5000);
    assert!(bench.traffic.downloaded > read);
}
