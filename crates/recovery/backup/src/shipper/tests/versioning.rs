//! Between audits, listings do not pass over the names that were deleted long ago.

use super::*;

/// More than the names that are deleted while two segments become final.
const RECENT_MAX: usize = 300;

fn settings() -> Settings {
    Settings { merge: Policy { span_ms: MINUTE_MS, ..Policy::default() }, ..Settings::default() }
}

/// Returns a leader that has deleted more than a thousand segments.
fn aged() -> Bench {
    let mut bench = Bench { deleted: Some(Vec::new()), ..Bench::new(settings()) };
    bench.load(9 * MINUTE_MS);
    assert!(bench.deleted.as_ref().unwrap().len() > 1000);
    bench.passed_max = 0;
    bench
}

#[test]
fn full_backups_verifications_and_failed_listings_cause_no_long_listing() {
    let mut bench = aged();
    bench.send(Event::TakeFullBackup { accept: false });
    bench.load(2 * MINUTE_MS);
    bench.refuses = |work| matches!(work, Work::List { .. });
    bench.load(15_000);
    bench.refuses = |_| false;
    bench.load(MINUTE_MS);

    let status = bench.shipper.status();
    assert!(status.full_backups == 2 && status.restored_ms > 0 && status.failures > 0);
    assert!(status.entries_behind <= 20 && status.problems.is_empty(), "{status:?}");
    assert!(bench.passed_max < RECENT_MAX, "{}", bench.passed_max);
}

#[test]
fn a_follower_sees_new_full_backups_and_segments_without_a_long_listing() {
    let mut leader = aged();
    let mut follower = Bench { leads: false, term: leader.term, ..leader.another(settings()) };
    follower.run(1000);

    leader.send(Event::TakeFullBackup { accept: false });
    for _ in 0..10 {
        leader.load(30_000);
        follower.log.clone_from(&leader.log);
        follower.bucket.clone_from(&leader.bucket);
        follower.deleted.clone_from(&leader.deleted);
        follower.run(30_000);
    }

    let [ours, theirs] = [&follower, &leader].map(|bench| bench.shipper.status());
    assert!(ours.index >= theirs.index, "{ours:?}");
    assert_eq!(ours.full_backup_time_ms, theirs.full_backup_time_ms);
    assert!(follower.passed_max < RECENT_MAX, "{}", follower.passed_max);
}

#[test]
fn an_upload_that_is_overtaken_causes_no_long_listing() {
    let mut bench = aged();
    bench.stalls = |work| matches!(work, Work::Put { .. });
    bench.load(500);
    bench.stalls = |_| false;
    bench.load(20_000);
    let timeline = bench.shipper.status().timeline.unwrap();
    assert_eq!(bench.shipper.cx.listing.contents(timeline).unwrap().ends().len(), 2);
    assert!(bench.passed_max < 2 * RECENT_MAX, "{}", bench.passed_max);

    bench.load(2 * MINUTE_MS);
    assert!(bench.shipper.status().entries_behind <= 20);
    assert!(bench.passed_max < 2 * RECENT_MAX, "{}", bench.passed_max);
}

#[test]
fn deleted_idle_markers_are_skipped_too() {
    let mut bench = Bench { deleted: Some(Vec::new()), ..Bench::new(settings()) };
    for _ in 0..500 {
        bench.commit(1);
        for _ in 0..4 {
            bench.run(1000);
            let index = RaftIndex(bench.log.len() as u64);
            bench.send(Event::Idle(crate::names::Idle { index, time_ms: bench.wall_ms() }));
        }
    }
    let deleted = bench.deleted.as_ref().unwrap();
    assert!(deleted.iter().filter(|name| name.contains("/idle/")).count() > 400);
    assert!(bench.passed_max < 100, "{}", bench.passed_max);
}

#[test]
fn an_audit_finds_what_is_missing_from_the_skipped_part() {
    let mut bench = aged();
    let key = bench.bucket.keys().find(|name| name.contains("/key-")).unwrap().clone();
    bench.bucket.remove(&key);
    bench.shipper.cx.schedule.audit_at_ms = 0;
    bench.load(30_000);
    assert!(bench.bucket.contains_key(&key) && bench.shipper.upkeep.is_marked);

    bench.passed_max = 0;
    bench.load(MINUTE_MS);
    assert!(bench.passed_max < RECENT_MAX, "{}", bench.passed_max);
}
