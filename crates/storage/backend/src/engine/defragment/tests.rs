//! Tests the effects of defragmentation on files, read transactions and concurrent commits. The
//! model test in `engine/tests/model.rs` interleaves its steps with all other operations.

use std::{
    fs,
    io::Read,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use tempfile::TempDir;

use super::*;
use crate::{
    Bucket,
    engine::{
        DATA_NAME, LmdbBackend, check_pages,
        tests::{entries, options, put},
    },
    mem::MemBackend,
};

const STEP: usize = 32 << 10;

fn names(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

fn run_until(backend: &LmdbBackend, last: Defragmented) -> Vec<Defragmented> {
    let steps = std::iter::repeat_with(|| backend.defragment(STEP).unwrap());
    let steps: Vec<_> = steps.take(100_000).take_while(|step| *step != last).collect();
    assert!(steps.len() < 100_000, "never {last:?}");
    steps
}

/// Returns a backend that had 5,000 rows, of which every fifth remains.
fn thinned() -> (TempDir, LmdbBackend) {
    thinned_in(tempfile::tempdir().unwrap())
}

fn thinned_in(dir: TempDir) -> (TempDir, LmdbBackend) {
    let options = LmdbOptions { map_size: 256 << 20, ..options() };
    let backend = LmdbBackend::open(dir.path(), options).unwrap();
    let rows = (0..5000_u32).map(|n| put(Bucket::Key, &n.to_be_bytes(), &[n as u8; 900]));
    backend.commit(&rows.collect::<Vec<_>>()).unwrap();
    let gone = (0..5000_u32).filter(|n| n % 5 != 0);
    let gone =
        gone.map(|n| Op::Delete { bucket: Bucket::Key, key: n.to_be_bytes().to_vec().into() });
    backend.commit(&gone.collect::<Vec<_>>()).unwrap();
    (dir, backend)
}

fn rows(backend: &LmdbBackend) -> usize {
    entries(&*backend.read().unwrap(), Bucket::Key, b"").len()
}

#[test]
fn the_file_shrinks_and_the_old_file_stays_readable() {
    let (dir, backend) = thinned();
    let before = backend.size().unwrap().allocated;
    let content = fs::read(dir.path().join(DATA_NAME)).unwrap();
    let mut old = File::open(dir.path().join(DATA_NAME)).unwrap();
    let mut copied = Vec::new();
    run_until(&backend, Defragmented::Done);
    old.read_to_end(&mut copied).unwrap();
    assert!(copied == content, "{} of {} bytes are left", copied.len(), content.len());
    let after = fs::metadata(dir.path().join(DATA_NAME)).unwrap().len();
    assert!(after < before / 4, "{before} to {after}");
    assert_eq!((backend.size().unwrap().allocated, rows(&backend)), (after, 1000));
    assert_eq!(names(dir.path()), ["LOCK", "data.mdb", "lock.mdb"]);
    assert!(matches!(LmdbBackend::open(dir.path(), options()), Err(Error::Locked(_))));
    drop(backend);
    check_pages(dir.path(), &mut |fault| panic!("{fault}")).unwrap();
}

#[test]
fn an_old_file_that_nothing_else_has_open_is_freed_in_parts() {
    let is_freed_in_parts = |_| {
        let (_dir, backend) = thinned_in(tempfile::tempdir_in("/dev/shm").unwrap());
        let steps = run_until(&backend, Defragmented::Done);
        assert_eq!(rows(&backend), 1000);
        steps.ends_with(&[Defragmented::Released, Defragmented::Released])
    };
    // A process that another test starts meanwhile inherits LMDB's handle of the file.
    assert!((0..20).any(is_freed_in_parts));
}

#[test]
fn a_read_transaction_keeps_the_old_file_and_its_pinned_bytes_grow() {
    let (_dir, backend) = thinned();
    let view = backend.read().unwrap();
    assert!(run_until(&backend, Defragmented::Held).contains(&Defragmented::Swapped));
    assert_eq!(view.pinned_bytes(), 0);
    backend.commit(&[put(Bucket::Key, b"new", b"row")]).unwrap();
    assert!(view.pinned_bytes() > 0);
    assert_eq!(backend.defragment(STEP).unwrap(), Defragmented::Held);
    assert_eq!((entries(&*view, Bucket::Key, b"").len(), rows(&backend)), (1000, 1001));
    drop(view);
    run_until(&backend, Defragmented::Done);
}

#[test]
fn a_corrupt_row_is_still_detected_afterwards() {
    let (_dir, backend) = thinned();
    let file = backend.file();
    let bucket = file.buckets(0)[Bucket::Lease as usize];
    file.write(|txn| bucket.put(txn, b"a", b"without its checksum")).unwrap();
    drop(file);
    run_until(&backend, Defragmented::Done);
    assert!(backend.read().unwrap().get(Bucket::Lease, b"a").unwrap_err().is_corruption());
    assert_eq!(backend.take_corrupt_rows().len(), 1);
}

#[test]
fn a_swap_that_fails_leaves_the_store_in_use() {
    let (dir, backend) = thinned();
    backend.defragment(STEP).unwrap();
    fs::remove_file(dir.path().join("data.mdb.tmp1")).unwrap();
    let error = (0..100).find_map(|_| backend.defragment(STEP).err()).unwrap();
    assert!(error.to_string().contains("rename"), "{error}");
    backend.commit(&[put(Bucket::Key, b"new", b"row")]).unwrap();
    assert!(!run_until(&backend, Defragmented::Done).contains(&Defragmented::Swapped));
    assert!(run_until(&backend, Defragmented::Done).contains(&Defragmented::Swapped));
    assert_eq!(rows(&backend), 1001);
}

#[test]
fn a_copy_that_differs_from_the_store_never_replaces_it() {
    let (_dir, backend) = thinned();
    // The first step creates the copy, and the second copies the first rows.
    for _ in 0..2 {
        backend.defragment(STEP).unwrap();
    }
    let unnoticed = Op::Delete { bucket: Bucket::Key, key: vec![0; 4].into() };
    backend.file().store(&[unnoticed], None).unwrap();
    let error = (0..100).find_map(|_| backend.defragment(STEP).err()).unwrap();
    assert!(error.to_string().contains("copied 1000 of 999 rows"), "{error}");
    assert!(!run_until(&backend, Defragmented::Done).contains(&Defragmented::Swapped));
    assert_eq!(rows(&backend), 999);
}

#[test]
fn a_copy_that_falls_too_far_behind_is_abandoned() {
    let (dir, backend) = thinned();
    drop(backend);
    let current = Current::new(DataFile::open(dir.path(), options()).unwrap());
    let place = current.file().unwrap().place.clone();
    let mut defragmenter = Defragmenter::new(place, options()).unwrap();
    for _ in 0..2 {
        defragmenter.step(&current, STEP).unwrap();
    }
    let backlog = vec![(Bucket::Key, Vec::new()); CHANGED_ROWS_MAX];
    *current.changes.lock() = Changes::Tracked { rows: backlog, bytes: 0 };
    current.commit(&[put(Bucket::Key, b"new", b"row")], None).unwrap();
    let error = defragmenter.step(&current, STEP).unwrap_err();
    assert!(error.to_string().contains("changing faster"), "{error}");
    assert_eq!(names(dir.path()), ["LOCK", "data.mdb", "lock.mdb"]);
    drop((defragmenter, current));
    assert_eq!(rows(&LmdbBackend::open(dir.path(), options()).unwrap()), 1001);
}

#[test]
fn the_copy_overtakes_commits_larger_than_its_steps() {
    let (_dir, backend) = thinned();
    let swapped = (5000..5100_u32).any(|n| {
        backend.commit(&[put(Bucket::Key, &n.to_be_bytes(), &vec![1; 4 * STEP])]).unwrap();
        backend.defragment(STEP).unwrap() == Defragmented::Swapped
    });
    assert!(swapped);
}

#[test]
fn another_thread_reads_each_of_its_commits_across_swaps() {
    let (_dir, backend) = thinned();
    let ended = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let twin = MemBackend::new();
            for n in (0_u32..).take_while(|_| !ended.load(Ordering::Relaxed)) {
                let ops = [put(Bucket::Lease, &[n as u8 % 16], &n.to_be_bytes())];
                let [found, expected] = [&backend as &dyn Backend, &twin].map(|store| {
                    store.commit(&ops).unwrap();
                    entries(&*store.read().unwrap(), Bucket::Lease, b"")
                });
                assert_eq!(found, expected);
            }
        });
        let steps = std::iter::repeat_with(|| backend.defragment(8 * STEP));
        let ends = steps.filter(|step| matches!(step, Ok(Defragmented::Done) | Err(_)));
        let ends: Result<Vec<_>, _> = ends.take(10).collect();
        ended.store(true, Ordering::Relaxed);
        ends.unwrap();
    });
}

#[test]
fn a_swap_of_closed_files_waits_for_readers_and_survives_a_failed_rename() {
    for fails in [false, true] {
        let (dir, backend) = thinned();
        drop(backend);
        let current = Current::new(DataFile::open(dir.path(), options()).unwrap());
        let place = current.file().unwrap().place.clone();
        let mut defragmenter = Defragmenter::new(place, options()).unwrap();
        defragmenter.step(&current, STEP).unwrap();
        defragmenter.renames_open_files = false;
        let mut steps = std::iter::repeat_with(|| defragmenter.step(&current, 64 * STEP).ok())
            .filter(|step| !matches!(step, Some(Defragmented::Copied(_))));
        let view = current.file().unwrap().view().unwrap();
        assert_eq!(steps.next().unwrap(), Some(Defragmented::Held));
        drop(view);
        current.commit(&[put(Bucket::Key, b"before", b"row")], None).unwrap();
        if fails {
            fs::remove_file(dir.path().join("data.mdb.tmp1")).unwrap();
        }
        assert_eq!(steps.next().unwrap(), (!fails).then_some(Defragmented::Swapped));
        current.commit(&[put(Bucket::Key, b"later", b"row")], None).unwrap();
        assert_eq!(names(dir.path()), ["LOCK", "data.mdb", "lock.mdb"]);
        assert!(defragmenter.close(&current));
        drop(defragmenter);
        assert_eq!(rows(&LmdbBackend::open(dir.path(), options()).unwrap()), 1002);
    }
}

#[test]
fn a_crash_after_either_rename_of_closed_files_loses_nothing() {
    let (dir, backend) = thinned();
    drop(backend);
    let [data, replaced] = [DATA_NAME, "data.mdb.replaced"].map(|name| dir.path().join(name));
    for is_swapped in [false, true] {
        match is_swapped {
            false => fs::rename(&data, &replaced).unwrap(),
            true => fs::write(&replaced, "outdated").unwrap(),
        }
        assert_eq!(rows(&LmdbBackend::open(dir.path(), options()).unwrap()), 1000);
        assert_eq!(names(dir.path()), ["LOCK", "data.mdb", "lock.mdb"]);
    }
}

/// Opens a backend in `oxetcd` below the returned directory, in the middle of a defragmentation.
fn copying_in_store() -> (TempDir, LmdbBackend) {
    let snap = tempfile::tempdir().unwrap();
    let (old, backend) = thinned();
    drop(backend);
    let store = snap.path().join(home::STORE_NAME);
    fs::rename(old.path(), &store).unwrap();
    let backend = LmdbBackend::open(&store, options()).unwrap();
    for _ in 0..2 {
        backend.defragment(STEP).unwrap();
    }
    (snap, backend)
}

#[test]
fn an_open_backend_takes_its_lock_and_its_defragmentation_along() {
    let (snap, backend) = copying_in_store();
    let snap = snap.path();
    let is_locked = |dir: &Path| matches!(crate::engine::hold(dir), Err(Error::Locked(_)));

    home::move_to_db(&OsFs, snap, Some(&backend)).unwrap();
    backend.commit(&[put(Bucket::Key, b"moved", b"row")]).unwrap();
    run_until(&backend, Defragmented::Swapped);
    assert_eq!(names(snap), ["LOCK", "db", "db-lock"]);
    assert!(is_locked(snap));

    home::move_to_store(&OsFs, snap, Some(&backend)).unwrap();
    assert_eq!(names(snap), [home::STORE_NAME]);
    assert!(is_locked(&home::dir(&OsFs, snap)));
    drop(backend);
    assert_eq!(rows(&LmdbBackend::open(&home::dir(&OsFs, snap), options()).unwrap()), 1001);
}

#[test]
fn a_file_that_has_replaced_the_backend_is_neither_overwritten_nor_moved() {
    let (snap, backend) = copying_in_store();
    home::move_to_db(&OsFs, snap.path(), Some(&backend)).unwrap();
    for _ in 0..4 {
        backend.defragment(STEP).unwrap();
    }
    let db = snap.path().join(home::DB_NAME);
    fs::remove_file(&db).unwrap();
    fs::write(&db, home::stand_in()).unwrap();

    let error = (0..1000).find_map(|_| backend.defragment(STEP).err()).unwrap();
    assert!(error.to_string().contains("moved, replaced or deleted"), "{error}");
    home::move_to_store(&OsFs, snap.path(), Some(&backend)).unwrap_err();
    assert_eq!(fs::read(&db).unwrap(), home::stand_in());
    assert_eq!(rows(&backend), 1000);
}

#[test]
fn either_meta_page_of_a_new_copy_has_all_rows() {
    let (dir, backend) = thinned();
    run_until(&backend, Defragmented::Done);
    let page_bytes = backend.size().unwrap().page_bytes;
    drop(backend);
    let path = dir.path().join(DATA_NAME);
    let intact = fs::read(&path).unwrap();

    for page in 0..2 {
        let mut corrupt = intact.clone();
        corrupt[page * page_bytes..][..page_bytes].fill(0);
        fs::write(&path, corrupt).unwrap();
        assert_eq!(crate::engine::salvage(&path).unwrap().len(), 1);
        assert_eq!(rows(&LmdbBackend::open(dir.path(), options()).unwrap()), 1000);
    }
}
