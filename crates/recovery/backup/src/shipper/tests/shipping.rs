//! Tests that committed entries are uploaded despite storage failures and leader changes.

use super::*;

#[test]
fn committed_entries_are_uploaded_within_a_second() {
    let merge = Policy { count: 100, ..Policy::default() };
    let mut bench = Bench::new(Settings { merge, ..Settings::default() });
    bench.commit(3);
    bench.run(100);
    assert_eq!(bench.end(), (3, 1100));
    for _ in 0..20 {
        bench.commit(1);
        bench.run(600);
        assert_eq!(bench.end(), (bench.log.len() as u64, 1100));
        let status = bench.shipper.status();
        assert_eq!((status.doing, status.behind_ms), (Doing::Shipping, 0));
    }
    bench.run(10_000);
    assert_eq!(bench.shipper.status().entries_behind, 0);
    // Without writes, the only requests are listings.
    bench.asked.clear();
    bench.run(60_000);
    assert_eq!(bench.asked, "ll");
}

#[test]
fn an_idle_period_has_an_exact_timestamp() {
    let mut bench = Bench::new(Settings::default());
    bench.commit(1);
    bench.run(1000);
    bench.commit(5);
    bench.run(60_000);
    bench.commit(1);
    bench.run(2000);
    bench.commit(1);
    bench.run(2000);
    let catalog = bench.catalog();
    // A time during the idle minute restores the state before it.
    let plan = catalog.plan(Target::Time(CLOCK_MS + 30_000), None).unwrap();
    let segment = bench.segments(&plan).pop().unwrap();
    let mut at = segment.before.index.0;
    for frame in segment.frames() {
        match frame {
            crate::segment::Frame::Entry(entry) => at = entry.index,
            crate::segment::Frame::Mark(mark) if mark.time_ms >= CLOCK_MS + 30_000 => {
                assert!(mark.exact);
                return assert_eq!(at, 6);
            }
            _ => {}
        }
    }
    panic!("there is a mark after the moment");
}

#[test]
fn the_log_is_held_until_a_listing_shows_its_entries() {
    let mut bench = Bench::new(quick());
    assert_eq!(bench.shipper.hold(), Some(RaftIndex(0)));
    bench.commit(5);
    bench.run(1500);
    // The storage acknowledges the next segments, but drops them.
    bench.lies = |work| matches!(work, Work::Put { .. });
    bench.commit(5);
    bench.run(2500);
    assert_eq!(bench.shipper.status().index, RaftIndex(5));
    assert_eq!((bench.shipper.hold(), bench.end().0), (Some(RaftIndex(5)), 5));
    bench.lies = |_| false;
    bench.run(6000);
    assert_eq!((bench.shipper.hold(), bench.end().0), (Some(RaftIndex(10)), 10));
    assert_eq!(bench.shipper.status().lost, 1);
}

#[test]
fn the_next_leader_continues_the_timeline() {
    let mut old = Bench::new(quick());
    old.commit(5);
    old.run(1000);
    old.commit(5);
    old.run(1000);
    old.commit(5);
    let mut new = old.another(quick());
    new.commit(1);
    new.run(2000);
    assert_eq!(new.end(), (16, 1100));
    assert_eq!(new.shipper.status().timelines, 0);

    // A leader with a different Raft log starts a new timeline, and so does one whose WAL begins
    // too late.
    let mut restored = Bench::new(quick());
    restored.bucket = new.bucket.clone();
    restored.commit(12);
    restored.log.iter_mut().for_each(|entry| entry.data = "other".into());
    // The backup has a later term, so at first this leader may just have been replaced.
    restored.run(9000);
    assert_eq!(restored.shipper.status().timelines, 0);
    restored.run(3000);
    assert_eq!((restored.end().0, restored.problems()), (13, vec!["conflict"]));
    let mut late = new.another(quick());
    late.shipper =
        Shipper::new(quick(), CLUSTER).with_past(new.shipper.status().timeline, Vec::new());
    late.commit(20);
    late.first = 20;
    late.run(5000);
    assert_eq!(late.end().0, 36);
    assert_eq!(late.shipper.status().timelines, 1);
}

#[test]
fn a_follower_uploads_nothing_and_retains_its_wal() {
    let mut leader = Bench::new(quick());
    leader.commit(5);
    leader.run(1000);
    leader.commit(5);
    leader.run(1000);
    let mut follower = leader.another(quick());
    follower.leads = false;
    assert_eq!(follower.shipper.hold(), Some(RaftIndex(0)));
    follower.run(3000);
    assert_eq!(follower.shipper.hold(), Some(RaftIndex(10)));
    assert_eq!(follower.shipper.status().doing, Doing::Following);
    assert_eq!(follower.asked, "lr");
    // It becomes the leader.
    follower.leads = true;
    follower.term = 4;
    follower.commit(1);
    follower.run(1000);
    assert_eq!(follower.end(), (11, 1100));
}

#[test]
fn retries_back_off_while_the_storage_fails() {
    let mut bench = Bench::new(Settings::default());
    bench.commit(5);
    bench.run(1000);
    bench.refuses = |_| true;
    bench.commit(5);
    bench.asked.clear();
    bench.run(300_000);
    assert!(bench.asked.len() < 60, "{}", bench.asked);
    let status = bench.shipper.status();
    assert_eq!(status.last_error, "not today");
    assert_eq!((status.entries_behind, status.behind_ms / 1000), (5, 299));
    bench.refuses = |_| false;
    bench.run(31_000);
    assert_eq!((bench.end().0, bench.shipper.status().failures_in_a_row), (10, 0));
}

#[test]
fn small_segments_are_merged() {
    let merge = Policy { count: 4, ..Policy::default() };
    let mut bench = Bench::new(Settings { merge, ..quick() });
    bench.commit(1);
    for _ in 0..100 {
        bench.commit(2);
        bench.run(600);
    }
    bench.run(5000);
    let segments =
        |bench: &Bench| bench.catalog().timelines.values().next().unwrap().segments.len();
    assert!(segments(&bench) <= 5, "{:?}", bench.catalog());
    assert_eq!(bench.end().0, 201);
    assert_eq!(bench.shipper.status().failures, 0);
    // Object lock prevents all deletions, which does not count as a failure.
    bench.lies = |work| matches!(work, Work::Delete { .. });
    for _ in 0..20 {
        bench.commit(2);
        bench.run(600);
    }
    let status = bench.shipper.status();
    assert!(status.refused > 0 && status.failures == 0 && segments(&bench) > 5, "{status:?}");
    assert_eq!(bench.end().0, 241);
}

#[test]
fn purged_entries_start_a_new_timeline() {
    let mut bench = Bench::new(quick());
    bench.commit(5);
    bench.run(1000);
    bench.refuses = |work| matches!(work, Work::Put { .. });
    bench.commit(50);
    bench.run(1000);
    let mut state = bench.state();
    state.log_bytes = u64::MAX;
    bench.send(Event::Log(state));
    assert_eq!(bench.shipper.hold(), None);
    assert_eq!(bench.shipper.status().doing, Doing::Overflowing);
    bench.first = 40;
    bench.refuses = |_| false;
    bench.commit(5);
    bench.run(5000);
    assert_eq!(bench.end().0, 60);
}

#[test]
fn late_responses_are_ignored() {
    let settings = Settings { full_backup_limit_ms: 2000, ..quick() };
    let mut shipper = Shipper::new(settings, CLUSTER);
    let bench = Bench::new(quick());
    let mut requests = Vec::new();
    let state = LogState { leads: true, ..bench.state() };
    shipper.handle(Event::Log(state), 1000, &mut requests);
    let [request] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!((request.deadline_ms, &request.work), (3000, &Work::List { scope: Scope::all() }));
    let number = request.number;
    shipper.handle(Event::Log(state), 3000, &mut Vec::new());
    assert_eq!(shipper.status().last_error, "the request timed out");
    let mut none = Vec::new();
    let response = Response::Listing(Vec::new());
    shipper.handle(Event::Done { number, response }, 3100, &mut none);
    assert!(none.is_empty(), "{none:?}");
}

#[test]
fn a_large_backend_gets_more_time_for_its_full_backup() {
    let attempts = |backend_bytes| {
        let settings = Settings { full_backup_limit_ms: 2000, ..quick() };
        let stalls = |work: &Work| matches!(work, Work::FullBackup { .. });
        let mut bench = Bench { backend_bytes, stalls, ..Bench::new(settings) };
        bench.load(30_000);
        bench.asked.matches('b').count()
    };
    assert!(attempts(0) > 1);
    assert_eq!(attempts(10_000_000), 1);
}

#[test]
fn a_stopping_leader_uploads_the_remaining_entries_immediately() {
    let mut bench = Bench::new(Settings::default());
    bench.commit(5);
    bench.run(2000);
    bench.commit(1);
    bench.run(600);
    bench.commit(1);
    let state = bench.state();
    bench.send(Event::Stop);
    bench.send(Event::Log(state));
    assert_eq!((bench.end().0, bench.shipper.is_drained()), (7, true));
}

#[test]
fn a_leader_that_hands_over_uploads_what_it_has_committed() {
    let mut bench = Bench::new(Settings::uploading_every(MINUTE_MS));
    bench.commit(5);
    bench.run(1000);
    bench.commit(3);
    bench.run(1000);
    assert_eq!(bench.end().0, 5);
    bench.leads = false;
    bench.term = 3;
    bench.run(100);
    assert_eq!(bench.end().0, 8);
    // The next leader uploads the rest, unless this member stops before it has uploaded anything.
    bench.commit(2);
    bench.run(2 * MINUTE_MS);
    assert_eq!(bench.end().0, 8);
    bench.send(Event::Stop);
    bench.run(3000);
    assert_eq!((bench.end().0, bench.shipper.is_drained()), (10, true));
}

#[test]
fn a_former_leader_that_stops_during_its_last_upload_also_uploads_later_entries() {
    let mut bench = Bench::new(Settings::uploading_every(MINUTE_MS));
    bench.commit(5);
    bench.run(1000);
    bench.commit(3);
    bench.run(100);
    bench.refuses = |work| matches!(work, Work::Put { .. });
    bench.leads = false;
    bench.term = 3;
    bench.commit(2);
    bench.run(100);

    bench.refuses = |_| false;
    bench.send(Event::Stop);
    assert_eq!((bench.end().0, bench.shipper.is_drained()), (8, false));
    bench.run(3000);
    assert_eq!((bench.end().0, bench.shipper.is_drained()), (10, true));
}

#[test]
fn a_member_that_stops_while_it_cannot_list_knows_that_it_leaves_entries_out() {
    let mut old = Bench::new(Settings::default());
    old.load(2000);
    let mut bench = Bench { refuses: |_| true, ..old.another(Settings::default()) };
    bench.load(500);
    bench.send(Event::Stop);
    assert!(bench.shipper.is_drained() && bench.shipper.owes_entries());
}

#[test]
fn a_full_backup_is_taken_on_demand_and_when_the_log_has_grown() {
    let settings =
        Settings { full_backup_after_bytes: 10_000, full_backup_every_ms: 600_000, ..quick() };
    let mut bench = Bench::new(settings);
    bench.commit(1);
    bench.run(2000);
    bench.send(Event::TakeFullBackup { accept: false });
    bench.run(1000);
    assert_eq!(bench.shipper.status().full_backups, 2);
    for _ in 0..10 {
        bench.commit(20);
        bench.run(2000);
    }
    assert_eq!(bench.shipper.status().full_backups, 4);
    bench.run(600_000);
    assert_eq!(bench.shipper.status().full_backups, 5);
}

#[test]
fn segments_after_a_filled_gap_are_not_uploaded_again() {
    // Each segment has three entries. The storage drops the two with entries 6 to 11.
    let mut bench = Bench::new(Settings { segment_bytes: 300, ..quick() });
    bench.commit(5);
    bench.run(3000);
    bench.lies = |work| matches!(work, Work::Put { .. } | Work::Store { .. });
    bench.commit(6);
    bench.run(600);
    bench.lies = |_| false;
    bench.commit(60);
    bench.run(300);
    // The gap is filled, and then reading the later entries fails for some time.
    bench.refuses = |work| matches!(work, Work::Read { from, .. } if from.0 == 12);
    bench.run(8000);
    assert_eq!((bench.end().0, bench.shipper.hold()), (71, Some(RaftIndex(71))));
    // The WAL is purged as far as the shipper allows.
    bench.first = 71;
    bench.refuses = |_| false;
    bench.commit(1);
    bench.run(60_000);
    let status = bench.shipper.status();
    assert_eq!((bench.end().0, status.timelines, status.entries_behind), (72, 1, 0));
    assert!(!status.last_error.contains("no longer in the WAL"), "{status:?}");
}

#[test]
fn an_outage_of_an_hour_leaves_no_gap() {
    let mut bench = Bench::new(Settings { segment_bytes: 10_000, ..Settings::default() });
    bench.commit(5);
    bench.run(20_000);
    bench.refuses = |work| !matches!(work, Work::Read { .. });
    let gone_ms = CLOCK_MS + bench.now_ms;
    for _ in 0..3600 {
        bench.commit(1);
        bench.run(1000);
        // The WAL is purged as far as the shipper allows.
        bench.first = bench.shipper.hold().unwrap().0;
    }
    let status = bench.shipper.status();
    assert_eq!((bench.first, status.entries_behind, status.behind_ms / 1000), (5, 3600, 3599));
    assert!(
        bench.shipper.active.as_ref().unwrap().puts.len() <= 2,
        "segments wait in the log, not in memory"
    );
    bench.refuses = |_| false;
    bench.run(60_000);
    let status = bench.shipper.status();
    assert_eq!((bench.end(), status.full_backups, status.behind_ms), ((3605, 1100), 1, 0));
    // A time in the middle of the outage has its timestamp.
    let wanted_ms = gone_ms + 1_800_000;
    let plan = bench.catalog().plan(Target::Time(wanted_ms), None).unwrap();
    let frames = bench.segments(&plan).into_iter().flat_map(|segment| segment.frames());
    let before =
        frames.take_while(|frame| !matches!(frame, Frame::Mark(mark) if mark.time_ms >= wanted_ms));
    assert_eq!(before.filter(|frame| matches!(frame, Frame::Entry(_))).count(), 1800);
}

#[test]
fn a_follower_of_a_quiet_cluster_sees_the_last_write_arrive() {
    let mut leader = Bench::new(quick());
    leader.commit(5);
    leader.run(1000);
    leader.commit(1);
    let mut follower = Bench { leads: false, term: leader.term, ..leader.another(quick()) };
    follower.run(500);
    assert_eq!(follower.shipper.status().entries_behind, 1);
    leader.run(1000);
    follower.bucket = leader.bucket;
    follower.run(90_000);
    assert_eq!((follower.shipper.status().behind_ms, follower.asked.matches('l').count()), (0, 2));
}

#[test]
fn the_loss_of_the_first_segments_is_repaired_while_the_wal_still_has_their_entries() {
    let mut bench = Bench::new(Settings::default());
    bench.load(30_000);
    let catalog = bench.catalog();
    let (timeline, contents) = catalog.timelines.first_key_value().unwrap();
    let full_backup = contents.full_backups.keys().next_back().unwrap();
    for segment in contents.segments.keys().filter(|it| it.first <= full_backup.index.next()) {
        bench.bucket.remove(&Object::Segment(*timeline, *segment).to_string());
    }
    let mut next = bench.another(Settings::default());
    next.load(MINUTE_MS);
    next.run(MINUTE_MS);
    assert_eq!((next.end().0, next.problems()), (next.log.len() as u64, vec![]));
}

#[test]
fn a_deposed_leader_leaves_the_entries_of_its_successor_to_the_successor() {
    let mut bench = Bench::new(Settings::default());
    bench.load(3000);
    bench.commit(2);
    let own = bench.log.len() as u64;
    // It was paused, and learns of the election together with the new entries.
    bench.leads = false;
    bench.term += 1;
    bench.commit(5);
    bench.run(3000);
    assert_eq!(bench.end().0, own);
}

#[test]
fn the_revision_of_the_last_write_is_shown_although_it_was_applied_late() {
    let mut bench = Bench::new(quick());
    bench.commit(5);
    bench.run(3000);
    bench.commit(1);
    bench.unapplied = 1;
    bench.run(200);
    bench.unapplied = 0;
    bench.run(3000);
    let listed = bench.catalog().plan(Target::Latest, None).unwrap().end_revision();
    assert_eq!([listed, bench.shipper.status().revision], [6, 6]);

    // A stalled state machine does not stall the backup.
    bench.commit(1);
    bench.unapplied = 1;
    bench.run(1500);
    assert_eq!(bench.end().0, 7);
}

#[test]
fn segments_before_the_first_full_backup_may_be_listed_late_and_in_any_order() {
    // The first full backup fails until there are several segments, which are not merged.
    let merge = Policy { count: 100, ..Policy::default() };
    let mut first = Bench::new(Settings { merge, ..quick() });
    first.refuses = |work| matches!(work, Work::FullBackup { .. });
    for _ in 0..4 {
        first.commit(1);
        first.run(2000);
    }
    first.refuses = |_| false;
    first.run(MINUTE_MS);

    let mut bench = first.another(quick());
    let late =
        Vec::from_iter(bench.bucket.extract_if(.., |name, _| name.contains("/log/")).take(2));
    bench.run(2000);
    for (name, bytes) in late {
        assert_eq!(bench.shipper.hold(), Some(RaftIndex(4)));
        bench.bucket.insert(name, bytes);
        bench.run(5000);
    }
    let status = bench.shipper.status();
    assert_eq!((status.segments, status.lost, bench.problems()), (0, 0, vec![]));
}
