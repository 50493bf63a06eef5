//! Merging, deleting and verifying make progress, and none of them waits for another.

use super::*;

fn eager() -> Settings {
    Settings { merge: Policy { span_ms: MINUTE_MS, ..Policy::default() }, ..Settings::default() }
}

#[test]
fn a_verification_that_takes_long_delays_nothing_else() {
    let mut bench = Bench::new(Settings { verify_first_ms: 15_000, ..eager() });
    bench.stalls = |work| matches!(work, Work::Verify(_));
    bench.load(10 * MINUTE_MS);
    assert_eq!(bench.asked.matches('v').count(), 1);
    assert!(bench.bucket.len() < 50, "{} objects", bench.bucket.len());
    assert_eq!((bench.end().0, bench.problems()), (1200, vec![]));
}

#[test]
fn a_large_merge_does_not_delay_the_restore_point() {
    let mut bench = Bench::new(eager());
    bench.stalls = |work| matches!(work, Work::Copy { into: Some(_), .. });
    bench.load(2 * MINUTE_MS);
    assert!(bench.shipper.cx.calls.has(Aspect::MergeStored));
    assert!(bench.shipper.status().index.0 >= 220);
}

#[test]
fn listings_stay_short_while_deletions_are_denied() {
    let mut bench = Bench::new(eager());
    bench.refuses = |work| matches!(work, Work::Delete { .. });
    bench.load(5 * MINUTE_MS);
    let timeline = bench.shipper.status().timeline.unwrap();
    let scope = Scope::routine(&mut bench.shipper.cx, timeline);
    let listed = bench.bucket.keys().filter(|name| scope.contains(name)).count();
    assert!(bench.bucket.len() > 600 && listed < 170, "{listed} of {}", bench.bucket.len());
    assert_eq!(bench.problems(), ["delete"]);
    assert!(bench.shipper.status().index.0 >= 580);
    bench.refuses = |_| false;
    bench.load(MINUTE_MS);
    assert!(bench.bucket.len() < 50, "{} objects", bench.bucket.len());
    assert_eq!((bench.end().0, bench.problems()), (720, vec![]));
}

#[test]
fn a_partial_listing_whose_segments_were_all_merged_keeps_the_restore_point() {
    let mut bench = Bench::new(eager());
    bench.load(MINUTE_MS);
    let before = bench.shipper.status();
    let now_ms = bench.shipper.cx.now_ms;

    let scope = Scope::routine(&mut bench.shipper.cx, before.timeline.unwrap());
    let others = bench.bucket.iter().filter(|(name, _)| !name.contains("/log/"));
    let others = others.map(|(name, bytes)| (name.clone(), bytes.len() as u64));
    bench.shipper.listed(&scope, others.collect(), now_ms);
    assert_eq!(bench.shipper.status().index, before.index);
    assert_eq!(bench.shipper.cx.schedule.audit_at_ms, now_ms);
}

#[test]
fn parts_stay_while_their_merge_is_corrupt() {
    let mut bench = Bench::new(eager());
    bench.lies = |work| matches!(work, Work::Copy { .. });
    bench.load(3 * MINUTE_MS);
    assert!(bench.shipper.status().lost > 0);
    assert!(bench.traffic.puts < 500, "{:?}", bench.traffic);
    bench.lies = |_| false;
    bench.load(MINUTE_MS);
    assert_eq!((bench.end().0, bench.shipper.status().full_backups), (480, 1));
}

#[test]
fn verifications_keep_their_interval_across_leaders() {
    let settings = Settings { verify_every_ms: 60 * MINUTE_MS, ..Settings::default() };
    let mut old = Bench::new(settings.clone());
    old.commit(5);
    old.run(9 * MINUTE_MS);
    assert_eq!(old.shipper.status().restored_ms, 0);
    old.run(21 * MINUTE_MS);
    let minute = |bench: &Bench| (bench.shipper.status().restored_ms - CLOCK_MS) / MINUTE_MS;
    let mut new = old.another(settings);
    new.run(30 * MINUTE_MS);
    assert_eq!((minute(&old), minute(&new)), (10, 10));
    new.run(30 * MINUTE_MS);
    assert_eq!(minute(&new), 70);
}

#[test]
fn a_failed_verification_is_reported_and_followed_by_a_full_backup() {
    let mut bench = Bench::new(Settings::default());
    bench.refuses = |work| matches!(work, Work::Verify(_));
    bench.commit(5);
    bench.run(15 * MINUTE_MS);
    let status = bench.shipper.status();
    assert_eq!(
        (&status.verify_error[..], status.full_backups, status.restored_ms),
        ("not today", 2, 0)
    );
    bench.refuses = |_| false;
    bench.run(10 * MINUTE_MS);
    let status = bench.shipper.status();
    assert!(status.verify_error.is_empty() && status.restored_ms > 0, "{status:?}");
}

#[test]
fn retention_keeps_the_last_verified_state() {
    let mut bench = Bench::new(Settings {
        keep: crate::retention::Keep { moments_ms: MINUTE_MS, days: 1 },
        full_backup_every_ms: MINUTE_MS,
        audit_ms: MINUTE_MS,
        verify_first_ms: 90_000,
        ..eager()
    });
    bench.load(10 * MINUTE_MS);
    let plan = |ms| bench.catalog().plan(Target::Time(CLOCK_MS + ms), None);
    let verified = plan(90_000).unwrap();
    let later = plan(4 * MINUTE_MS).unwrap();
    assert!(verified.is_reached && later.is_reached && later.full_backup == verified.full_backup);
    assert!(plan(30_000).is_err());
    assert_eq!(bench.shipper.status().lost, 0);
}

#[test]
fn a_segment_that_outlives_its_expired_neighbours_is_not_followed_by_a_loss() {
    let mut bench = Bench::new(Settings {
        keep: crate::retention::Keep { moments_ms: MINUTE_MS, days: 0 },
        full_backup_every_ms: MINUTE_MS,
        audit_ms: MINUTE_MS,
        verify_every_ms: 0,
        ..eager()
    });
    bench.load(20_000);
    let (name, bytes) = bench.bucket.iter().find(|(name, _)| name.contains("/log/")).unwrap();
    let name = name.clone();
    let bytes = bytes.clone();
    bench.load(5 * MINUTE_MS);
    assert!(bench.bucket.insert(name.clone(), bytes).is_none());
    bench.load(2 * MINUTE_MS);
    assert_eq!((bench.shipper.status().lost, bench.problems()), (0, vec![]));
    assert!(!bench.bucket.contains_key(&name));
}

#[test]
fn a_corrupt_merge_that_cannot_be_deleted_does_not_block_later_ones() {
    let mut bench = Bench::new(eager());
    bench.refuses = |work| matches!(work, Work::Delete { .. });
    bench.lies = |work| matches!(work, Work::Copy { .. });
    bench.load(90_000);
    assert_eq!(bench.shipper.cx.listing.corrupt.len(), 1);
    bench.lies = |_| false;
    bench.load(5 * MINUTE_MS);
    let outer = bench.shipper.cx.listing.layers(bench.shipper.status().timeline.unwrap()).outer;
    let merged = outer.iter().filter(|(it, _)| it.last.0 - it.first.0 >= 100);
    assert!(merged.count() >= 3, "{outer:?}");
}

#[test]
fn a_late_deletion_of_a_corrupt_merge_loses_nothing_after_the_merge_was_repeated() {
    let mut bench = Bench::new(eager());
    bench.lies = |work| matches!(work, Work::Copy { .. });
    bench.stalls = |work| matches!(work, Work::Delete { .. });
    bench.load(90_000);
    let (timeline, corrupt) = *bench.shipper.cx.listing.corrupt.keys().next().unwrap();
    let name = Object::Segment(timeline, corrupt).to_string();
    let corrupt_bytes = bench.bucket[&name].clone();
    bench.lies = |_| false;
    bench.stalls = |_| false;
    bench.load(5 * MINUTE_MS);
    // One of the deletions that got no response takes effect now.
    assert_ne!(bench.bucket.remove(&name).expect("the merge was repeated"), corrupt_bytes);
    assert_eq!(bench.catalog().timelines[&timeline].ends().len(), 1, "the timeline has a gap");
}

#[test]
fn a_corrupt_merge_of_an_earlier_leader_is_deleted() {
    let mut old = Bench::new(Settings::default());
    old.load(MINUTE_MS);
    // The next leader relies on this one for the segments before the last full backup.
    old.send(Event::TakeFullBackup { accept: false });
    old.load(15_000);
    let timeline = old.shipper.status().timeline.unwrap();
    let outer = old.shipper.cx.listing.layers(timeline).outer;
    let merged = crate::merge::name(&[outer[1].0, outer[2].0]).unwrap();
    let name = Object::Segment(timeline, merged).to_string();
    let mut new = old.another(Settings::default());
    new.bucket.insert(name.clone(), Bytes::new());
    new.load(MINUTE_MS);
    assert!(new.shipper.status().lost > 0 && !new.bucket.contains_key(&name));
}

#[test]
fn verifying_an_older_timeline_does_not_clear_a_failed_verification() {
    let mut bench = Bench::new(Settings { audit_ms: MINUTE_MS, ..Settings::default() });
    bench.refuses = |work| matches!(work, Work::Verify(_));
    bench.load(15_000);
    let old = bench.catalog().plan(Target::Latest, None).unwrap();
    bench.send(Event::Key(Ok(5)));
    bench.load(15_000);
    bench.run(12 * MINUTE_MS);
    let verification =
        Verification { time_ms: bench.wall_ms(), full_backup: old.full_backup, is_restored: true };
    bench.store(Object::Verification(old.timeline, verification).to_string(), Bytes::new());
    bench.run(3 * MINUTE_MS);
    let status = bench.shipper.status();
    assert_ne!(status.timeline, Some(old.timeline));
    assert_eq!((&status.verify_error[..], status.restored_ms), ("not today", 0));
}
