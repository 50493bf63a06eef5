//! Tests the WAL under injected I/O errors.

use super::*;
use vfs::fault::{Fault, FaultFs, Operation};

fn every_call_fails(wal: &mut Wal, fs: &FaultFs) {
    let before = (fs.count(Operation::Write), fs.count(Operation::Sync));
    let text = |result: Result<(), Error>| match result {
        Err(Error::Poisoned(first)) => first,
        other => panic!("{other:?}"),
    };
    let first = text(wal.save(None, &[]));
    assert!(first.starts_with("wal: failed to "), "{first}");
    assert_eq!(text(wal.save(Some(&state(9, 0)), &[])), first);
    assert_eq!(text(wal.save(None, &[entry(1, 9, 1)])), first);
    assert_eq!(text(wal.save_snapshot(&snapshot(1, 1))), first);
    assert_eq!(text(wal.sync()), first);
    assert_eq!(text(wal.purge(1).and_then(Purge::run).map(drop)), first);
    assert!(wal.preparation().is_none());
    assert_eq!((fs.count(Operation::Write), fs.count(Operation::Sync)), before);
}

/// Fails each file system operation of a segment cut in turn.
#[test]
fn after_a_failed_write_every_call_fails() {
    use Operation::*;
    let mut failed = 0;
    for operation in [Open, Lock, Write, Preallocate, Truncate, Sync, SyncDir, Rename] {
        for nth in 1..10 {
            for fault in [Fault::Error(libc::EIO), Fault::ShortWrite(100)] {
                let disk = disk();
                let fs = FaultFs::new(Arc::new(disk.clone()));
                let shared: Arc<dyn Fs> = Arc::new(fs.clone());
                let mut wal = Wal::create(shared, dir(), &METADATA, options(2048)).unwrap();
                wal.save(Some(&state(1, 0)), &[entry(1, 1, 1000)]).unwrap();
                fs.fail(operation, nth, fault);
                let mut saved = 1;
                while saved < 4 {
                    match wal.save(None, &[entry(saved + 1, 1, 1000)]) {
                        Ok(()) => saved += 1,
                        Err(error) => {
                            assert!(matches!(error, Error::Io { .. }), "{error}");
                            assert!(fs.exhausted());
                            failed += 1;
                            every_call_fails(&mut wal, &fs);
                            break;
                        }
                    }
                }
                assert!(saved == 4 || fs.exhausted());
                // Acknowledged entries survive every crash.
                for seed in 0..6 {
                    let crashed = disk.crash_clone(seed);
                    let (_, recovered) = open(&crashed, &snapshot(0, 0)).unwrap();
                    assert!(recovered.entries.len() as u64 >= saved);
                }
            }
        }
    }
    assert!(failed > 30, "only {failed} failures");
}

#[test]
fn a_failed_creation_leaves_no_log() {
    use Operation::*;
    for operation in [Open, Lock, Write, Preallocate, Truncate, Sync, SyncDir, Rename, Remove] {
        let disk = disk();
        let fs = FaultFs::new(Arc::new(disk.clone()));
        fs.fail(operation, 1, Fault::Error(libc::ENOSPC));
        let made = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(2048));
        let error = made.map(drop).unwrap_err().to_string();
        assert!(error.contains("No space left on device"), "{error}");
        assert!(!Wal::exists(&fs, dir()).unwrap());
        Wal::create(Arc::new(fs), dir(), &METADATA, options(2048)).unwrap();
    }
}

#[test]
fn creation_keeps_lost_and_found_and_is_atomic() {
    use Operation::*;
    let recovered_file = dir().join("lost+found/#12");
    for operation in [Open, Lock, Write, Preallocate, Truncate, Sync, Rename] {
        let disk = disk();
        disk.create_dir_all(&dir().join("lost+found")).unwrap();
        disk.open(&recovered_file, OpenMode::CreateNew).unwrap();
        let fs = FaultFs::new(Arc::new(disk.clone()));
        fs.fail(operation, 1, Fault::Error(libc::ENOSPC));
        assert!(Wal::create(Arc::new(fs), dir(), &METADATA, options(2048)).is_err());
        assert!(!Wal::exists(&disk, dir()).unwrap());

        let _wal = create(&disk, 2048);
        assert_eq!(names(&disk), ["0000000000000000-0000000000000000.wal", "lost+found"]);
        assert!(disk.exists(&recovered_file).unwrap());
        for seed in 0..20 {
            let (_, recovered) = open(&disk.crash_clone(seed), &snapshot(0, 0)).unwrap();
            assert_eq!(recovered.metadata, METADATA);
        }
    }
}

#[test]
fn a_failed_preparation_is_tried_again_only_in_the_next_segment() {
    let fs = FaultFs::new(Arc::new(disk()));
    let mut wal = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(2048)).unwrap();
    fs.fail(Operation::Preallocate, 1, Fault::Error(libc::ENOSPC));
    assert!(wal.preparation().unwrap().run().is_err());
    assert!(wal.preparation().is_none());
    wal.save(None, &[entry(1, 1, 3000)]).unwrap();
    assert_eq!(wal.stats.segments_cut, 1);
    // A preparation in progress does not block a cut.
    let pending = wal.preparation().unwrap();
    wal.save(None, &[entry(2, 1, 3000)]).unwrap();
    wal.save(None, &[entry(3, 1, 3000)]).unwrap();
    let prepared = pending.run().unwrap();
    wal.prepared(prepared);
    wal.save(None, &[entry(4, 1, 3000)]).unwrap();
    assert_eq!(wal.stats.segments_cut, 4);
}

/// A process can be killed between a write and its sync, and the next one relies on what it reads.
#[test]
fn opening_makes_the_found_entries_durable() {
    let disk = disk();
    let fs = FaultFs::new(Arc::new(disk.clone()));
    let mut wal = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(1 << 20)).unwrap();
    wal.save(Some(&state(1, 0)), &[entry(1, 1, 1000)]).unwrap();
    fs.fail(Operation::Sync, 1, Fault::Error(libc::EIO));
    assert!(wal.save(None, &[entry(2, 1, 3000)]).is_err());
    drop(wal);
    let mut found = 0;
    for _ in 0..2 {
        let (_, recovered) = open(&disk, &snapshot(0, 0)).unwrap();
        found = recovered.entries.len();
        for seed in 0..20 {
            let (_, after) = open(&disk.crash_clone(seed), &snapshot(0, 0)).unwrap();
            assert_eq!(after.entries, recovered.entries);
        }
    }
    assert_eq!(found, 2);
}

#[test]
fn a_full_disk_or_quota_stops_only_reserving_and_zero_filling() {
    for full in [libc::ENOSPC, libc::EDQUOT].map(Fault::Error) {
        let fs = FaultFs::new(Arc::new(disk()));
        let mut wal = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(2048)).unwrap();
        // The second write is that of the zeros.
        fs.fail(Operation::Write, 2, full);
        wal.save(None, &[entry(1, 1, 100)]).unwrap();
        fs.fail(Operation::Preallocate, 1, full);
        wal.save(None, &[entry(2, 1, 3000)]).unwrap();
        drop(wal);
        fs.fail(Operation::Preallocate, 1, full);
        let (_, recovered) =
            Wal::open(Arc::new(fs.clone()), dir(), &snapshot(0, 0), options(2048)).unwrap();
        assert_eq!(recovered.entries.len(), 2);
        assert!(fs.exhausted());
    }
}

#[test]
fn opening_frees_a_partial_reservation() {
    let disk = disk();
    drop(create(&disk, 2048));
    let fs = FaultFs::new(Arc::new(disk));
    fs.fail(Operation::Preallocate, 1, Fault::ShortWrite(10_000));
    let (wal, _) = Wal::open(Arc::new(fs), dir(), &snapshot(0, 0), options(1 << 20)).unwrap();
    assert_eq!(wal.file().len().unwrap(), 2048);
}

#[test]
fn a_nearly_filled_segment_opens_on_a_full_disk_that_copies_on_write() {
    let disk = disk();
    let mut wal = create(&disk, 440_000);
    for index in 1..=100 {
        wal.save(Some(&state(1, index - 1)), &[entry(index, 1, 3500)]).unwrap();
    }
    assert_eq!(wal.stats.segments_cut, 0);
    drop(wal);
    disk.set_free_bytes(Some(0));
    let (mut wal, recovered) =
        Wal::open(Arc::new(disk), dir(), &snapshot(0, 0), options(440_000)).unwrap();
    assert_eq!(recovered.entries.len(), 100);
    wal.save(None, &[entry(101, 1, 100)]).unwrap();
}

#[test]
fn a_write_to_a_full_disk_takes_the_space_of_the_next_segment() {
    let disk = disk();
    let mut wal = create(&disk, 2048);
    let prepared = wal.preparation().unwrap().run().unwrap();
    wal.prepared(prepared);
    disk.set_free_bytes(Some(0));
    wal.save(None, &[entry(1, 1, 3000)]).unwrap();
    assert_eq!(open(&disk.crash_clone(0), &snapshot(0, 0)).unwrap().1.entries.len(), 1);
}

#[test]
fn a_directory_may_be_named_with_a_trailing_slash() {
    Wal::create(Arc::new(disk()), &dir().join(""), &METADATA, options(2048)).unwrap();
}

#[test]
fn a_write_to_a_full_disk_takes_the_unused_space_of_its_own_segment() {
    let disk = disk();
    let mut wal = create(&disk, 1 << 20);
    disk.set_free_bytes(Some(0));
    wal.save(None, &[entry(1, 1, 3000)]).unwrap();
    assert_eq!(open(&disk.crash_clone(0), &snapshot(0, 0)).unwrap().1.entries.len(), 1);
}

#[test]
fn a_gradual_purge_truncates_no_segment_that_a_power_loss_can_bring_back() {
    for operation in [Operation::Remove, Operation::SyncDir] {
        let disk = disk();
        let fs = FaultFs::new(Arc::new(disk.clone()));
        let mut wal = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(2048)).unwrap();
        for index in 1..10 {
            wal.save(Some(&state(1, index)), &[entry(index, 1, 1000)]).unwrap();
        }
        wal.release_to(RaftIndex(9));

        fs.fail(operation, 2, Fault::Error(libc::EIO));
        wal.purge(1).unwrap().run_gradually(&|| true).unwrap_err();
        for seed in 0..50 {
            let after = disk.crash_clone(seed);
            let is_empty = |name: &String| after.len(&dir().join(name)).unwrap() == 0;
            assert_eq!(names(&after).into_iter().find(is_empty), None, "{operation:?}, {seed}");
        }
    }
}

#[test]
fn a_displaced_wal_grows_its_last_segment_and_cuts_it_once_it_is_back() {
    for is_prepared in [false, true] {
        let disk = disk();
        let fs = FaultFs::new(Arc::new(disk.clone()));
        let mut wal = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(16_000)).unwrap();
        if is_prepared {
            let prepared = wal.preparation().unwrap().run().unwrap();
            wal.prepared(prepared);
        }
        let save = |wal: &mut Wal, index| {
            wal.save(Some(&state(1, index)), &[entry(index, 1, 100)]).unwrap();
            wal.check_invariants().unwrap();
            let (_, recovered) = open(&disk.crash_clone(index), &snapshot(0, 0)).unwrap();
            assert_eq!(recovered.entries.len() as u64, index);
        };
        let before = names(&disk);
        let renames = fs.count(Operation::Rename);

        fs.set_displaced(true);
        (1..=200).for_each(|index| save(&mut wal, index));
        assert_eq!((names(&disk), wal.stats.segments_cut), (before, 0));
        assert_eq!(fs.count(Operation::Rename) - renames, u64::from(is_prepared));

        let opens = fs.count(Operation::Open);
        (201..=230).for_each(|index| save(&mut wal, index));
        assert!((1..10).contains(&(fs.count(Operation::Open) - opens)), "few writes try a cut");

        fs.set_displaced(false);
        (231..=250).for_each(|index| save(&mut wal, index));
        assert_eq!(wal.stats.segments_cut, 1);
    }
}

#[test]
fn a_move_at_any_step_of_a_cut_loses_no_entry() {
    for operation in [Operation::Open, Operation::Rename, Operation::SyncDir] {
        let disk = disk();
        let fs = FaultFs::new(Arc::new(disk.clone()));
        let mut wal = Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(2048)).unwrap();
        fs.fail(operation, 1, Fault::Displaced);
        for index in 1..=6 {
            wal.save(Some(&state(1, index)), &[entry(index, 1, 1000)]).unwrap();
        }
        assert!(fs.exhausted());

        let prepared = wal.preparation().unwrap().run().unwrap();
        wal.prepared(prepared);
        fs.set_displaced(true);
        wal.close().unwrap();
        assert_eq!(open(&disk, &snapshot(0, 0)).unwrap().1.entries.len(), 6);
    }
}
