//! A full backup waits for a segment that reaches it, so that no other Raft log is added to it.

use super::*;

/// Returns a leader with ten entries, of which the last five wait for the next upload.
fn lagging() -> Bench {
    let mut bench = Bench::new(Settings { cut_ms: 10 * MINUTE_MS, ..quick() });
    for _ in 0..2 {
        bench.commit(5);
        bench.run(1000);
    }
    assert_eq!(bench.end().0, 5);
    bench
}

fn back_up_now(bench: &mut Bench) {
    bench.send(Event::TakeFullBackup { accept: false });
    bench.run(100);
}

fn full_backups(bench: &Bench) -> Vec<u64> {
    let timelines = bench.catalog().timelines.into_values();
    timelines.flat_map(|it| it.full_backups.into_keys()).map(|it| it.index.0).collect()
}

/// Runs a leader that has other entries after the fifth, in the same term.
fn fork(old: &Bench) -> Bench {
    let mut fork = Bench { term: old.term, data: "other".into(), ..old.another(quick()) };
    fork.log.truncate(5);
    fork.commit(20);
    fork.run(5000);
    fork
}

#[test]
fn a_rollback_just_after_a_full_backup_is_reported() {
    let mut old = lagging();
    back_up_now(&mut old);
    assert_eq!(full_backups(&old), [5, 10]);
    assert_eq!(fork(&old).problems(), ["conflict"]);
}

#[test]
fn a_full_backup_is_uploaded_once_and_published_when_its_segment_is_listed() {
    let mut bench = Bench { lies: |work| matches!(work, Work::Put { .. }), ..lagging() };
    back_up_now(&mut bench);
    bench.run(MINUTE_MS);
    assert_eq!(full_backups(&bench), [5]);

    bench.lies = |_| false;
    bench.run(10_000);
    assert_eq!((full_backups(&bench), bench.asked.matches('b').count()), (vec![5, 10], 2));
}

#[test]
fn a_timeline_that_ends_with_a_full_backup_is_continued_in_a_new_one() {
    let mut old = lagging();
    old.store_full_backup();
    let (timeline, contents) = old.catalog().timelines.pop_first().unwrap();

    let mut successor = old.another(quick());
    successor.load(5000);
    for next in [successor, fork(&old)] {
        assert_eq!(next.catalog().timelines[&timeline], contents);
        assert_eq!(next.catalog().heads(), [next.shipper.status().timeline.unwrap()]);
        assert_eq!((next.end().0, next.problems()), (next.log.len() as u64, vec![]));
    }
}

#[test]
fn a_full_backup_does_not_wait_for_a_gap_before_its_segment() {
    let mut bench = Bench::new(quick());
    bench.commit(5);
    bench.run(1000);
    bench.stalls = |work| matches!(work, Work::Put { .. });
    bench.commit(4);
    bench.run(1000);

    bench.stalls = |_| false;
    bench.commit(1);
    back_up_now(&mut bench);
    bench.run(1500);
    assert_eq!(full_backups(&bench), [5, 10]);
    assert_eq!(fork(&bench).problems(), ["conflict"]);
}

#[test]
fn a_full_backup_does_not_wait_for_an_unreadable_wal() {
    let mut bench = Bench { refuses: |work| matches!(work, Work::Read { .. }), ..lagging() };
    back_up_now(&mut bench);
    assert_eq!(full_backups(&bench), [5], "one failed read is no reason");

    bench.run(15_000);
    assert_eq!(full_backups(&bench), [5, 10]);
}

#[test]
fn a_former_leader_publishes_a_full_backup_only_if_a_segment_reaches_it() {
    for (is_reached, published) in [(true, &[5, 10][..]), (false, &[5])] {
        let mut bench = lagging();
        let response = Response::Snapshot(bench.store_snapshot());
        if !is_reached {
            bench.lies = |work| matches!(work, Work::Put { .. });
        }
        bench.leads = false;
        bench.term += 1;
        bench.run(5000);

        bench.send(Event::Done { number: 0, response });
        assert_eq!(full_backups(&bench), published);
    }
}

#[test]
fn full_backups_that_cannot_be_published_are_repeated_less_and_less_often() {
    let mut bench = Bench { refuses: |work| matches!(work, Work::Publish(_)), ..lagging() };
    back_up_now(&mut bench);
    bench.run(MINUTE_MS);
    assert_eq!(bench.problems(), ["full-backup"]);
    assert!(bench.asked.matches('b').count() < 10, "{}", bench.asked);
}
