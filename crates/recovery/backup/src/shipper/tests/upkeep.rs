//! The bucket stays tidy, and what it has is proven.

use super::*;

const MINUTE_MS: u64 = 60_000;

/// Commits an entry for each segment that can be cut.
fn load(bench: &mut Bench, ms: u64) {
    for _ in 0..ms / 500 {
        bench.commit(1);
        bench.run(500);
    }
}

#[test]
fn a_restore_reads_twelve_segments_but_for_the_last_seconds() {
    let mut bench = Bench::new(Settings { base_every_ms: 7 * MINUTE_MS, ..Settings::default() });
    load(&mut bench, 20_000);
    for _ in 0..130 {
        load(&mut bench, 7_000);
        let catalog = bench.catalog();
        let reads = |target| catalog.plan(target, None).unwrap().segments.len();
        for ms in (5_000..bench.now_ms - 11_000).rev().step_by(3_000) {
            assert!(reads(Target::Time(CLOCK_MS + ms)) <= 12, "{ms} at {}", bench.now_ms);
        }
        assert!(reads(Target::Latest) <= 32);
    }
    assert_eq!((bench.end().0, bench.shipper.status().failures), (bench.log.len() as u64, 0));
    assert!(bench.bucket.len() < 90, "{} objects", bench.bucket.len());
}

#[test]
fn a_segment_that_is_cut_off_is_healed_by_a_base() {
    let mut bench = Bench::new(Settings::default());
    load(&mut bench, 5_000);
    bench.bucket.last_entry().unwrap().get_mut().clear();
    load(&mut bench, 10_000);
    let status = bench.shipper.status();
    assert!(status.last_error.ends_with("the object is truncated"), "{status:?}");
    assert_eq!((bench.end().0, status.bases, status.lost), (30, 2, 1));
}

#[test]
fn parts_stay_while_their_merge_is_damaged() {
    let mut bench = Bench::new(Settings::default());
    bench.lies = |work| matches!(work, Work::Copy { .. });
    load(&mut bench, MINUTE_MS);
    let status = bench.shipper.status();
    assert!(status.lost > 0 && status.deleted == 0, "{status:?}");
}

#[test]
fn proofs_keep_their_interval_across_leaders() {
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
fn a_failed_proof_is_shown_and_followed_by_a_base() {
    let mut bench = Bench::new(Settings::default());
    bench.refuses = |work| matches!(work, Work::Verify(_));
    bench.commit(5);
    bench.run(15 * MINUTE_MS);
    let status = bench.shipper.status();
    assert_eq!((&status.verify_error[..], status.bases, status.restored_ms), ("not today", 2, 0));
    bench.refuses = |_| false;
    bench.run(10 * MINUTE_MS);
    let status = bench.shipper.status();
    assert!(status.verify_error.is_empty() && status.restored_ms > 0, "{status:?}");
}

#[test]
fn retention_spares_the_last_proven_state() {
    let mut bench = Bench::new(Settings {
        keep: crate::retention::Keep { moments_ms: MINUTE_MS, days: 1 },
        base_every_ms: MINUTE_MS,
        audit_ms: MINUTE_MS,
        verify_first_ms: 90_000,
        ..Settings::default()
    });
    load(&mut bench, 10 * MINUTE_MS);
    let plan = |ms| bench.catalog().plan(Target::Time(CLOCK_MS + ms), None);
    let (proven, later) = (plan(90_000).unwrap(), plan(4 * MINUTE_MS).unwrap());
    assert!(proven.is_reached && later.is_reached && later.base == proven.base);
    assert!(plan(30_000).is_err());
    assert_eq!(bench.shipper.status().lost, 0);
}
