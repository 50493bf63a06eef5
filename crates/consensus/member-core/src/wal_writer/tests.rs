//! Tests of the WAL writer's steps, with a power loss after each of them.

use std::path::Path;

use api::raftpb::{ConfState, SnapshotMetadata};
use vfs::{
    fault::{Fault, FaultFs, Operation},
    mem::MemFs,
};

use super::*;

const WAL: &str = "/member/wal";
const SNAP: &str = "/member/snap";

fn log(fs: &MemFs, keep: Keep) -> WalWriter<&'static str> {
    fs.create_dir_all(Path::new(SNAP)).unwrap();
    for dir in ["/", "/member"] {
        fs.sync_dir(Path::new(dir)).unwrap();
    }
    let options = wal::Options { segment_bytes: 1 << 10, sync: true, zero_fill: false };
    let metadata = walpb::Metadata { node_id: 1, cluster_id: 7 };
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    let wal = Wal::create(fs.clone(), Path::new(WAL), &metadata, options).unwrap();
    WalWriter::new(wal, fs, SNAP.into(), keep)
}

fn request(ready: u64, commit: Option<u64>, entries: Vec<Entry>) -> PersistRequest {
    let hard_state = commit.map(|commit| HardState { term: 1, vote: 1, commit });
    PersistRequest { ready, hard_state, entries, bytes: 0, must_sync: false, can_wait: false }
}

fn save(ready: u64, indexes: std::ops::RangeInclusive<u64>) -> WalJob<&'static str> {
    let commit = Some(*indexes.end());
    let entry = |index| Entry { index, term: 1, data: vec![7; 100].into(), ..Entry::default() };
    let entries = indexes.map(entry).collect();
    WalJob::Persist(PersistRequest { bytes: 1, ..request(ready, commit, entries) })
}

fn snapshot(index: u64) -> Box<Snapshot> {
    let conf_state = Some(ConfState { voters: vec![1], ..ConfState::default() });
    let metadata = Some(SnapshotMetadata { conf_state, index, term: 1 });
    Box::new(Snapshot { data: "members".into(), metadata })
}

/// Returns the index of the snapshot at which a restart would open the WAL.
fn opened_at(fs: &MemFs) -> u64 {
    Wal::newest_snapshots(fs, Path::new(WAL)).unwrap().last().unwrap().index
}

fn name<T>(done: &WalStep<T>) -> &'static str {
    match done {
        WalStep::Persisted { .. } => "saved",
        WalStep::SnapshotFileWritten => "written",
        WalStep::SnapshotSkipped => "skipped",
        WalStep::SnapshotRefused => "refused",
        WalStep::SnapshotSuperseded => "superseded",
        WalStep::Purged(_) => "purged",
        WalStep::SnapshotRecorded => "recorded",
        WalStep::Released(..) => "released",
        WalStep::Restored(..) => "restored",
    }
}

/// Runs all steps. Returns each with the snapshot index at which the WAL would open after a power
/// loss.
fn run(
    log: &mut WalWriter<&'static str>,
    fs: &MemFs,
    jobs: Vec<WalJob<&'static str>>,
) -> Vec<(&'static str, u64)> {
    let mut jobs = jobs.into_iter();
    let mut steps = Vec::new();
    while let Some(done) = log.step(&mut jobs).unwrap() {
        let left: Vec<u64> = (0..20).map(|seed| opened_at(&fs.crash_clone(seed))).collect();
        assert!(left.iter().all(|index| *index == left[0]), "after {}: {left:?}", name(&done));
        steps.push((name(&done), left[0]));
    }
    steps
}

/// Runs the chores that are due, and returns the steps that their results lead to.
fn run_chores(log: &mut WalWriter<&'static str>, fs: &MemFs) -> Vec<(&'static str, u64)> {
    let mut steps = Vec::new();
    while let Some(chore) = log.chore() {
        steps.extend(run(log, fs, vec![WalJob::Done(chore.run())]));
    }
    steps
}

fn snapshot_files(fs: &MemFs) -> Vec<String> {
    fs.list(Path::new(SNAP)).unwrap()
}

fn file_name(index: u64) -> String {
    wal::snap::name(Term(1), RaftIndex(index))
}

fn segments(fs: &MemFs) -> usize {
    fs.list(Path::new(WAL)).unwrap().len()
}

#[test]
fn queued_readies_share_one_sync() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 0, snapshots: 0 });
    let syncs = log.stats().syncs;
    let mut jobs = vec![save(1, 1..=1), save(2, 2..=2), save(3, 3..=3)].into_iter();
    let done = log.step(&mut jobs).unwrap();
    assert!(matches!(done, Some(WalStep::Persisted { ready: 3, bytes: 3 })));
    assert_eq!(log.stats().syncs, syncs + 1);
    assert!(log.step(&mut jobs).unwrap().is_none());
}

#[test]
fn readies_wait_neither_for_the_file_of_a_snapshot_nor_for_the_purge() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    run(&mut log, &fs, vec![save(1, 1..=9), WalJob::RecordSnapshot(snapshot(5))]);
    assert_eq!(run_chores(&mut log, &fs), [("released", 5), ("purged", 5)]);

    let jobs = vec![save(2, 10..=20), WalJob::RecordSnapshot(snapshot(20)), save(3, 21..=21)];
    assert_eq!(run(&mut log, &fs, jobs), [("saved", 5)]);
    assert_eq!(snapshot_files(&fs), [file_name(5)]);
    let file = log.chore().unwrap();
    assert_eq!(run(&mut log, &fs, vec![save(4, 22..=22)]), [("saved", 5)]);
    assert_eq!(run(&mut log, &fs, vec![WalJob::Done(file.run())]), [("released", 20)]);

    let purge = log.chore().unwrap();
    assert_eq!(run(&mut log, &fs, vec![save(5, 23..=23)]), [("saved", 20)]);
    assert_eq!((snapshot_files(&fs).len(), segments(&fs)), (2, 3));
    purge.run();
    assert_eq!((snapshot_files(&fs), segments(&fs)), (vec![file_name(20)], 2));
}

#[test]
fn only_the_newest_snapshot_waits_for_a_running_chore() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 0, snapshots: 0 });
    run(&mut log, &fs, vec![save(1, 1..=9), WalJob::RecordSnapshot(snapshot(3))]);
    let slow = log.chore().unwrap();
    run(&mut log, &fs, [6, 9].map(|index| WalJob::RecordSnapshot(snapshot(index))).into());
    assert!(log.chore().is_none());

    assert_eq!(run(&mut log, &fs, vec![WalJob::Done(slow.run())]), [("released", 3)]);
    assert_eq!(run_chores(&mut log, &fs), [("purged", 3), ("released", 9), ("purged", 9)]);
    assert_eq!(snapshot_files(&fs), [3, 9].map(file_name));
}

#[test]
fn a_snapshot_is_not_recorded_after_one_from_the_leader_has_overtaken_it() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    run(&mut log, &fs, vec![save(1, 1..=3), WalJob::RecordSnapshot(snapshot(3))]);
    let slow = log.chore().unwrap();
    let ready = WalJob::Persist(request(2, Some(50), Vec::new()));
    for job in [WalJob::Restore(snapshot(50), "store"), ready] {
        let mut jobs = std::iter::once(job);
        while log.step(&mut jobs).unwrap().is_some() {}
    }

    assert_eq!(run(&mut log, &fs, vec![WalJob::Done(slow.run())]), [("superseded", 50)]);
    assert_eq!(run_chores(&mut log, &fs), [("purged", 50)]);
    assert_eq!(snapshot_files(&fs), [file_name(50)]);
}

#[test]
fn a_purge_keeps_the_recorded_file_beside_a_newer_one_without_a_record() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    run(&mut log, &fs, vec![save(1, 1..=3), WalJob::RecordSnapshot(snapshot(3))]);
    let file = log.chore().unwrap();
    run(&mut log, &fs, vec![WalJob::Done(file.run())]);
    run(&mut log, &fs, vec![WalJob::Restore(snapshot(50), "store")]);

    assert_eq!(run_chores(&mut log, &fs), [("purged", 3)]);
    assert_eq!(snapshot_files(&fs), [3, 50].map(file_name));
}

#[test]
fn a_purged_snapshot_file_does_not_return_after_a_power_loss() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    for (ready, index) in [(1, 1), (2, 2)] {
        run(
            &mut log,
            &fs,
            vec![save(ready, index..=index), WalJob::RecordSnapshot(snapshot(index))],
        );
        run_chores(&mut log, &fs);
    }
    for seed in 0..20 {
        assert_eq!(snapshot_files(&fs.crash_clone(seed)), [file_name(2)]);
    }
}

#[test]
fn a_shrunk_wal_is_purged_before_its_next_write_but_not_beside_a_running_chore() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 5, snapshots: 5 });
    run(&mut log, &fs, vec![save(1, 1..=9), WalJob::RecordSnapshot(snapshot(5))]);
    let running = log.chore().unwrap();
    log.shrink(true, 1 << 10).unwrap();
    assert_eq!(run(&mut log, &fs, vec![save(2, 10..=20)]), [("saved", 0)]);
    let steps = run(&mut log, &fs, vec![WalJob::Done(running.run())]);
    assert_eq!(steps, [("released", 5), ("purged", 5)]);

    let steps = run(&mut log, &fs, vec![WalJob::RecordSnapshot(snapshot(20)), save(3, 21..=21)]);
    assert_eq!(steps, [("written", 5), ("released", 20), ("purged", 20), ("saved", 20)]);
    assert_eq!(segments(&fs), 2);
    assert!(log.chore().is_none());
}

#[test]
fn a_snapshot_whose_result_is_lost_in_a_shutdown_is_still_recorded() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    run(&mut log, &fs, vec![save(1, 1..=9), WalJob::RecordSnapshot(snapshot(5))]);
    log.chore().unwrap().run();

    log.take_back_chores();
    let steps = run(&mut log, &fs, Vec::new());
    assert_eq!(steps, [("purged", 0), ("written", 0), ("released", 5), ("purged", 5)]);
}

#[test]
fn a_snapshot_file_that_fails_to_sync_stops_the_member_without_a_record() {
    const EIO: i32 = 5;
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    let faults = FaultFs::new(Arc::new(fs.clone()));
    faults.fail(Operation::SyncDir, 1, Fault::Error(EIO));
    log.fs = Arc::new(faults);
    run(&mut log, &fs, vec![save(1, 1..=9), WalJob::RecordSnapshot(snapshot(5))]);

    let done = WalJob::Done(log.chore().unwrap().run());
    let failed = log.step(&mut std::iter::once(done)).err().unwrap();
    assert_eq!((failed.what, opened_at(&fs)), (FILE_FAILED, 0));
}

#[test]
fn a_displaced_member_skips_its_snapshots_and_purges_until_it_is_back() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 0, snapshots: 1 });
    let faults = FaultFs::new(Arc::new(fs.clone()));
    log.fs = Arc::new(faults.clone());
    run(&mut log, &fs, vec![save(1, 1..=9), WalJob::RecordSnapshot(snapshot(3))]);
    run_chores(&mut log, &fs);
    run(&mut log, &fs, vec![WalJob::RecordSnapshot(snapshot(5))]);
    let written = WalJob::Done(log.chore().unwrap().run());

    faults.set_displaced(true);
    run(&mut log, &fs, vec![written, WalJob::RecordSnapshot(snapshot(7))]);
    assert_eq!(run_chores(&mut log, &fs), [("purged", 5), ("refused", 5)]);
    assert_eq!(snapshot_files(&fs), [file_name(3), file_name(5)]);

    faults.set_displaced(false);
    run(&mut log, &fs, vec![save(2, 10..=10), WalJob::RecordSnapshot(snapshot(10))]);
    assert_eq!(run_chores(&mut log, &fs), [("released", 10), ("purged", 10)]);
    assert_eq!(snapshot_files(&fs), [file_name(10)]);
}

/// The backend must not get ahead of every snapshot at which the WAL can be opened.
#[test]
fn a_snapshot_from_the_leader_is_installed_only_after_it_is_durable_in_the_wal() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    let jobs = vec![save(1, 1..=3), WalJob::Restore(snapshot(50), "store")];
    assert_eq!(run(&mut log, &fs, jobs), [("saved", 0), ("written", 0), ("recorded", 0)]);
    assert!(log.restoring.is_some());
    let mut jobs = vec![WalJob::Persist(request(2, Some(50), Vec::new()))].into_iter();
    assert!(matches!(log.step(&mut jobs).unwrap(), Some(WalStep::Persisted { ready: 2, .. })));
    let done = log.step(&mut jobs).unwrap();
    assert!(matches!(done, Some(WalStep::Restored(RaftIndex(50), "store"))));
    for seed in 0..20 {
        assert_eq!(opened_at(&fs.crash_clone(seed)), 50);
    }
}

#[test]
fn a_commit_index_becomes_durable_on_request() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 0, snapshots: 0 });
    run(&mut log, &fs, vec![save(1, 1..=1)]);
    let syncs = log.stats().syncs;
    let entry = |index| vec![Entry { index, term: 1, ..Entry::default() }];
    let synced = |request| WalJob::Persist(PersistRequest { must_sync: true, ..request });
    let buffered = |request| WalJob::Persist(PersistRequest { can_wait: true, ..request });
    run(&mut log, &fs, vec![synced(request(2, None, entry(2)))]);
    run(&mut log, &fs, vec![buffered(request(3, Some(2), Vec::new()))]);
    let on_file = || {
        let recovered =
            Wal::read_only(&fs.crash_clone(1), Path::new(WAL), &walpb::Snapshot::default());
        recovered.unwrap().hard_state.commit
    };
    assert_eq!(on_file(), 1);
    run(&mut log, &fs, vec![WalJob::SyncCommit]);
    assert_eq!((on_file(), log.stats().syncs), (2, syncs + 2));
    run(&mut log, &fs, vec![WalJob::SyncCommit, save(4, 3..=3)]);
    assert_eq!((on_file(), log.stats().syncs), (3, syncs + 3), "entries share the sync");
    run(&mut log, &fs, vec![synced(request(5, None, entry(4)))]);
    run(&mut log, &fs, vec![synced(request(6, Some(4), Vec::new()))]);
    assert_eq!((on_file(), log.stats().syncs), (4, syncs + 5), "a ready can require the sync");
}

#[test]
fn a_snapshot_of_a_backend_that_is_ahead_of_the_commit_index_is_valid_before_the_purge() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    let last = vec![Entry { index: 41, term: 1, ..Entry::default() }];
    run(&mut log, &fs, vec![save(1, 1..=40), WalJob::Persist(request(2, None, last))]);
    run(&mut log, &fs, vec![WalJob::RecordSnapshot(snapshot(41))]);
    assert_eq!(run_chores(&mut log, &fs), [("released", 41), ("purged", 41)]);
}

#[test]
fn a_full_disk_skips_a_local_snapshot_but_not_one_from_the_leader() {
    let fs = MemFs::new();
    let mut log = log(&fs, Keep { segments: 1, snapshots: 1 });
    run(&mut log, &fs, vec![save(1, 1..=9)]);
    fs.set_free_bytes(Some(0));
    run(&mut log, &fs, vec![WalJob::RecordSnapshot(snapshot(5))]);
    assert_eq!(run_chores(&mut log, &fs), [("skipped", 0)]);
    assert!(log.step(&mut std::iter::once(WalJob::Restore(snapshot(20), "token"))).is_err());
}
