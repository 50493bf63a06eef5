//! Counts the requests and bytes of the real shipper with the shipped settings.
//! `docs/reference/backup.md` quotes these counts; `--nocapture` prints them.

use super::*;

/// Runs a leader that commits an entry of `bytes` every `every_ms`, and returns its traffic after
/// the first minute. The verification falls just before the end, where it has the most to read.
fn traffic(cut_ms: u64, every_ms: u64, bytes: usize, duration_ms: u64) -> Traffic {
    let verify_first_ms = duration_ms - MINUTE_MS;
    let settings = Settings { verify_first_ms, ..Settings::uploading_every(cut_ms) };
    let data = vec![b'x'; bytes].into();
    let mut bench = Bench { data, tick_ms: every_ms.min(500), ..Bench::new(settings) };
    bench.commit(1);
    bench.run(MINUTE_MS);
    bench.traffic = Traffic::default();
    for _ in 0..duration_ms / every_ms {
        bench.commit(1);
        bench.run(every_ms);
    }
    let status = bench.shipper.status();
    let traffic = bench.traffic;
    assert_eq!((status.failures, bench.problems()), (0, vec![]));
    assert!(status.restored_ms > 0 && status.entries_behind * every_ms <= 2 * cut_ms + 30_000);
    let times = |bytes: u64| bytes as f64 / traffic.log as f64;
    let up = times(traffic.uploaded);
    let down = times(traffic.downloaded);
    let objects = bench.bucket.len();
    println!("every {cut_ms} ms: {traffic:?}, {up:.3}x up, {down:.3}x down, {objects} objects");
    assert!(up <= 4.0 && down <= 4.0 && objects < 300, "{up} {down} {objects}");
    traffic
}

#[test]
fn a_day_uploads_and_downloads_at_most_four_times_the_log() {
    let day = traffic(500, 500, 200, DAY_MS);
    assert!(day.puts < 183_000 && day.gets < 19_000 && day.lists < 18_000, "{day:?}");
}

#[test]
fn a_longer_upload_interval_makes_fewer_requests() {
    for (cut_ms, puts, lists) in [(10_000, 12_000, 6_200), (MINUTE_MS, 1_600, 6_200)] {
        let day = traffic(cut_ms, 10_000, 200, DAY_MS);
        assert!(day.puts < puts && day.lists < lists, "{day:?}");
    }
}

#[test]
fn a_log_that_is_too_large_to_combine_in_memory_is_copied_no_more_often() {
    traffic(500, 500, 300_000, 3 * MINUTE_MS);
}
