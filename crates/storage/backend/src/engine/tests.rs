//! Tests of the engine as a whole, and their helpers.

mod guard;
mod missing;
mod model;
mod sample;
mod sweep;

use std::{fs, ops::ControlFlow, os::unix::fs::FileExt};

use api::ids::{RaftIndex, Revision, Term};
use bytes::Bytes;

use super::*;
use crate::{
    Backend, Bucket, Error, KEY_BYTES_MAX, Op, ReadTx, hash_all,
    mem::MemBackend,
    schema::key::RevisionKey,
    snapshot::{DbSnapshot, tests::to_vec},
};

pub(super) fn options() -> LmdbOptions {
    LmdbOptions {
        map_size: 1 << 20,
        max_readers: 16,
        compress: false,
        cache_bytes: None,
        ..LmdbOptions::default()
    }
}

fn empty() -> (tempfile::TempDir, LmdbBackend) {
    let dir = tempfile::tempdir().unwrap();
    let backend = LmdbBackend::open(dir.path(), options()).unwrap();
    (dir, backend)
}

#[test]
fn a_file_that_was_overwritten_in_place_is_neither_read_nor_changed() {
    let put = |backend: &LmdbBackend, index| {
        backend.commit(&crate::schema::meta::put_consistent(RaftIndex(index), Term(2)))
    };
    let (other_dir, other) = empty();
    (1..9).for_each(|index| put(&other, index).unwrap());

    for is_older in [true, false] {
        let (dir, backend) = empty();
        let file = dir.path().join(crate::home::DATA_NAME);
        put(&backend, 1).unwrap();
        let source = if is_older { &dir } else { &other_dir };
        let copy = fs::read(source.path().join(crate::home::DATA_NAME)).unwrap();
        put(&backend, 2).unwrap();

        fs::write(&file, &copy).unwrap();
        assert!(matches!(put(&backend, 3), Err(Error::Overwritten(_))));
        assert!(!is_older || matches!(backend.read().err(), Some(Error::Overwritten(_))));
        drop(backend);
        assert!(fs::read(&file).unwrap() == copy);
    }
}

#[test]
fn garbage_in_the_older_meta_page_stops_no_commit() {
    let (_dir, backend) = empty();
    let file = backend.file();
    let older = (file.env.info().last_txn_id + 1) % 2;
    let data = fs::File::options().write(true).open(file.place.file()).unwrap();
    data.write_all_at(
        &[0x5a; 512],
        (older * file.env.unnamed_database_stat().page_size as usize) as u64,
    )
    .unwrap();
    backend.commit(&crate::schema::meta::put_consistent(RaftIndex(1), Term(2))).unwrap();
}

pub(super) fn revision(main: i64) -> Bytes {
    RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes()
}

pub(super) fn delete(bucket: Bucket, key: &[u8]) -> Op {
    Op::Delete { bucket, key: Bytes::copy_from_slice(key) }
}

pub(super) fn put(bucket: Bucket, key: &[u8], value: &[u8]) -> Op {
    let key = Bytes::copy_from_slice(key);
    let value = Bytes::copy_from_slice(value);
    Op::Put { bucket, key, value }
}

pub(super) fn entries(tx: &dyn ReadTx, bucket: Bucket, from: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    tx.scan(bucket, from, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })
    .unwrap();
    found
}

#[test]
fn survives_reopening_and_is_exclusive() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("oxetcd");
    let backend = LmdbBackend::open(&path, options()).unwrap();
    backend.commit(&[put(Bucket::Lease, b"a", b"1")]).unwrap();
    let second = LmdbBackend::open(&path, options());
    assert!(matches!(second, Err(Error::Locked(dir)) if dir == path));
    drop(backend);
    let backend = LmdbBackend::open(&path, options()).unwrap();
    assert_eq!(*backend.read().unwrap().get(Bucket::Lease, b"a").unwrap().unwrap(), *b"1");
}

#[test]
fn a_view_does_not_see_later_commits() {
    let (_dir, backend) = empty();
    let before = backend.read().unwrap();
    backend.commit(&[put(Bucket::Lease, b"a", b"1")]).unwrap();
    assert_eq!(before.get(Bucket::Lease, b"a").unwrap(), None);
    assert_eq!(*backend.read().unwrap().get(Bucket::Lease, b"a").unwrap().unwrap(), *b"1");
}

#[test]
fn the_map_grows_when_it_is_full() {
    let (dir, backend) = empty();
    let value = vec![1; 1000];
    for round in 0..8_u64 {
        let ops: Vec<Op> = (0..500_u64)
            .map(|number| put(Bucket::Key, &(round * 1000 + number).to_be_bytes(), &value))
            .collect();
        backend.commit(&ops).unwrap();
    }
    assert_eq!(entries(&*backend.read().unwrap(), Bucket::Key, b"").len(), 4000);
    assert!(backend.map_bytes() >= 4 << 20);
    drop(backend);
    LmdbBackend::open(dir.path(), options()).unwrap();
}

#[test]
fn space_of_deleted_entries_is_not_in_use() {
    let (_dir, backend) = empty();
    let key = |number: u64| number.to_be_bytes();
    let value = vec![1; 1000];
    let ops: Vec<Op> = (0..900).map(|number| put(Bucket::Key, &key(number), &value)).collect();
    backend.commit(&ops).unwrap();
    let full = backend.size().unwrap();
    assert!(full.in_use >= 900_000 && full.allocated >= full.in_use, "{full:?}");
    // Even in the worst case, appended rows of about a quarter page fill three quarters of each
    // page.
    assert!(full.in_use < 1_300_000, "pages are not full: {full:?}");

    let delete = |number| delete(Bucket::Key, &key(number));
    backend.commit(&(0..890).map(delete).collect::<Vec<_>>()).unwrap();
    let less = backend.size().unwrap();
    assert!(less.in_use < 100_000, "{less:?}");
    assert!(less.allocated >= full.in_use);
}

#[test]
fn an_invalid_key_size_fails_the_whole_commit() {
    let (_dir, lmdb) = empty();
    let backends: [&dyn Backend; 2] = [&lmdb, &MemBackend::new()];
    for backend in backends {
        for bytes in [0, KEY_BYTES_MAX + 1] {
            let ops =
                [put(Bucket::AuthUsers, b"u", b""), put(Bucket::AuthUsers, &vec![1; bytes], b"")];
            let result = backend.commit(&ops);
            assert!(matches!(result, Err(Error::KeySize { bytes: b, .. }) if b == bytes));
            assert!(entries(&*backend.read().unwrap(), Bucket::AuthUsers, b"").is_empty());
        }
        assert!(backend.commit(&[put(Bucket::AuthUsers, &[1; KEY_BYTES_MAX], b"")]).is_ok());
    }
}

#[test]
fn keys_longer_than_lmdbs_limit_are_scanned_in_order() {
    let (_dir, lmdb) = empty();
    let memory = MemBackend::new();
    let backends: [&dyn Backend; 2] = [&lmdb, &memory];
    let key = |bytes: usize, last: u8| [&vec![b'n'; bytes - 1][..], &[last]].concat();
    let keys = [
        key(511, b'n'),
        key(512, b'a'),
        key(512, b'n'),
        key(600, b'a'),
        key(600, b'z'),
        key(512, b'z'),
        b"ooo".to_vec(),
        key(3, b'a'),
    ];
    for backend in backends {
        let ops: Vec<Op> = keys.iter().map(|key| put(Bucket::AuthUsers, key, &key[..3])).collect();
        backend.commit(&ops).unwrap();
        // The same key in another bucket is a different row.
        backend.commit(&[put(Bucket::AuthRoles, &keys[1], b"role")]).unwrap();
        backend.commit(&[delete(Bucket::AuthUsers, &keys[3])]).unwrap();
        let view = backend.read().unwrap();
        assert_eq!(view.get(Bucket::AuthUsers, &keys[4]).unwrap().as_deref(), Some(&b"nnn"[..]));
        assert_eq!(view.get(Bucket::AuthUsers, &keys[3]).unwrap(), None);
        assert_eq!(view.get(Bucket::AuthRoles, &keys[1]).unwrap().as_deref(), Some(&b"role"[..]));
    }
    let mut froms: Vec<Vec<u8>> = vec![Vec::new(), key(600, b'y'), key(700, b'n')];
    froms.extend(keys);
    for from in froms {
        let [ours, expected] =
            backends.map(|backend| entries(&*backend.read().unwrap(), Bucket::AuthUsers, &from));
        assert_eq!(ours, expected);
    }
    let hash = |backend: &dyn Backend| hash_all(&*backend.read().unwrap()).unwrap();
    assert_eq!(hash(&lmdb), hash(&memory));
    lmdb.replace(&mut numbered(1, 0)).unwrap();
    assert!(entries(&*lmdb.read().unwrap(), Bucket::AuthUsers, b"").is_empty());
}

fn numbered(count: u64, bytes: usize) -> impl Iterator<Item = Result<Op, Error>> {
    (0..count).map(move |number| Ok(put(Bucket::Key, &number.to_be_bytes(), &vec![9; bytes])))
}

#[test]
fn a_replacement_is_atomic() {
    let dir = tempfile::tempdir().unwrap();
    // The map cannot grow while a read transaction is open.
    let options = LmdbOptions {
        map_size: 256 << 20,
        max_readers: 16,
        compress: false,
        cache_bytes: None,
        ..LmdbOptions::default()
    };
    let lmdb = LmdbBackend::open(dir.path(), options).unwrap();
    let backends: [&dyn Backend; 2] = [&lmdb, &MemBackend::new()];
    for backend in backends {
        backend.commit(&[put(Bucket::Lease, b"old", b"1")]).unwrap();
        let before = backend.read().unwrap();
        // This needs more than one transaction.
        backend.replace(&mut numbered(20_000, 1000)).unwrap();
        assert_eq!(before.get(Bucket::Lease, b"old").unwrap().as_deref(), Some(&b"1"[..]));
        drop(before);
        let after = backend.read().unwrap();
        assert_eq!(after.get(Bucket::Lease, b"old").unwrap(), None);
        assert_eq!(entries(&*after, Bucket::Key, b"").len(), 20_000);
        drop(after);

        let broken = Err(Error::Engine("broken".into()));
        let mut failing = numbered(20_000, 1000).chain([broken]);
        let error = backend.replace(&mut failing).unwrap_err();
        assert!(matches!(error, Error::Engine(_)));
        let mut bad_key = [Ok(put(Bucket::Key, b"", b""))].into_iter();
        let error = backend.replace(&mut bad_key).unwrap_err();
        assert!(matches!(error, Error::KeySize { bytes: 0, .. }));
        assert_eq!(entries(&*backend.read().unwrap(), Bucket::Key, b"").len(), 20_000);

        // Switches back to the first generation. Commits and reads must both use it.
        backend.replace(&mut numbered(1, 0)).unwrap();
        backend.commit(&[put(Bucket::Lease, b"new", b"2")]).unwrap();
        let view = backend.read().unwrap();
        assert_eq!(entries(&*view, Bucket::Key, b"").len(), 1);
        assert_eq!(view.get(Bucket::Lease, b"new").unwrap().as_deref(), Some(&b"2"[..]));
    }
    assert!(lmdb.size().unwrap().in_use < 100_000);
    drop(lmdb);
    let reopened = LmdbBackend::open(dir.path(), options).unwrap();
    let view = reopened.read().unwrap();
    assert_eq!(view.get(Bucket::Lease, b"new").unwrap().as_deref(), Some(&b"2"[..]));
}

#[test]
fn a_replacement_makes_the_map_grow() {
    let (_dir, backend) = empty();
    backend.replace(&mut numbered(20_000, 1000)).unwrap();
    assert_eq!(entries(&*backend.read().unwrap(), Bucket::Key, b"").len(), 20_000);
}

#[test]
fn a_start_removes_an_unfinished_replacement() {
    let (dir, backend) = empty();
    backend.commit(&[put(Bucket::Lease, b"a", b"1")]).unwrap();
    let spare = backend.file().buckets(1)[Bucket::Key as usize];
    backend.file().write(|txn| spare.put(txn, b"half", b"way")).unwrap();
    drop(backend);
    let backend = LmdbBackend::open(dir.path(), options()).unwrap();
    let file = backend.file();
    let txn = file.env.read_txn().unwrap();
    assert!(file.buckets(1)[Bucket::Key as usize].is_empty(&txn).unwrap());
    assert_eq!(*backend.read().unwrap().get(Bucket::Lease, b"a").unwrap().unwrap(), *b"1");
}

const ETCD_3_5: &[u8] = include_bytes!("../bbolt/testdata/etcd-3.5.snap");

#[test]
fn etcds_database_is_adopted_once() {
    let dir = tempfile::tempdir().unwrap();
    let snap = dir.path();
    let options = options();
    let mut quiet = |_, _| {};
    assert_eq!(adopt(snap, options, &mut quiet).unwrap(), None);

    // Simulates a running etcd, and the leftovers of an interrupted start.
    fs::write(snap.join(DB_NAME), ETCD_3_5).unwrap();
    fs::create_dir(snap.join("oxetcd.adopting")).unwrap();
    fs::write(snap.join("oxetcd.adopting/data.mdb"), b"half").unwrap();
    let etcd = DbFile::open(&snap.join(DB_NAME)).unwrap();
    assert!(etcd.try_lock(Share::Nobody).unwrap());
    assert!(matches!(adopt(snap, options, &mut quiet), Err(Error::Locked(_))));
    drop(etcd);

    let adopted = adopt(snap, options, &mut quiet).unwrap().unwrap();
    assert_eq!(adopted.bytes, ETCD_3_5.len() as u64);
    assert!(adopted.consistent.is_some_and(|(index, term)| index.0 > 60 && term.0 == 2));
    let mut names: Vec<_> = fs::read_dir(snap).unwrap().map(|e| e.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["LOCK", DB_NAME, ADOPTED_NAME]);
    assert_eq!(fs::read(snap.join(ADOPTED_NAME)).unwrap(), ETCD_3_5);
    let backend = LmdbBackend::open(snap, options).unwrap();
    let view = backend.read().unwrap();
    assert_eq!(entries(&*view, Bucket::Key, b"").len(), 67);
    assert_eq!(entries(&*view, Bucket::Revision, b"").len(), 67);
    assert_eq!(entries(&*view, Bucket::AuthUsers, b"").len(), 1);
    assert_eq!(adopt(snap, options, &mut quiet).unwrap(), None);
}

#[test]
fn a_takeover_whose_last_rename_fails_gives_etcd_its_db_back() {
    let dir = tempfile::tempdir().unwrap();
    let snap = dir.path();
    fs::write(snap.join(DB_NAME), ETCD_3_5).unwrap();
    let adoption = Adoption::begin(snap).unwrap().unwrap();
    drop(adoption.import(options(), &mut |_, _| {}).unwrap());
    fs::remove_dir_all(snap.join("oxetcd.adopting")).unwrap();
    adoption.commit(false).unwrap_err();
    assert_eq!(fs::read_dir(snap).unwrap().count(), 1);
    assert_eq!(fs::read(snap.join(DB_NAME)).unwrap(), ETCD_3_5);
}

#[test]
fn the_db_of_a_later_release_is_not_adopted() {
    for (version, refused) in [("3.9.0", true), ("4.0.0", true), ("3.8.0", false)] {
        let dir = tempfile::tempdir().unwrap();
        let snap = dir.path();
        let written = {
            let made = tempfile::tempdir().unwrap();
            let backend = LmdbBackend::open(made.path(), options()).unwrap();
            let ops = vec![crate::schema::meta::put_storage_version(version)];
            backend.commit(&ops).unwrap();
            to_vec(&DbSnapshot::plan(&*backend.read().unwrap()).unwrap())
        };
        fs::write(snap.join(DB_NAME), &written).unwrap();
        let adopted = adopt(snap, options(), &mut |_, _| {});
        if refused {
            let error = adopted.unwrap_err();
            assert_eq!(error.to_string(), format!("version {version:?} is not supported"));
            assert!(!snap.join(STORE_NAME).exists());
            assert_eq!(fs::read(snap.join(DB_NAME)).unwrap(), written);
        } else {
            assert!(adopted.unwrap().is_some());
        }
    }
}

#[test]
fn a_broken_db_is_not_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let snap = dir.path();
    for broken in [&b""[..], &ETCD_3_5[..40_000], &[0; 10_000]] {
        fs::write(snap.join(DB_NAME), broken).unwrap();
        assert!(matches!(adopt(snap, options(), &mut |_, _| {}), Err(Error::Bbolt(_))));
        assert!(!snap.join(STORE_NAME).exists());
        assert_eq!(fs::read(snap.join(DB_NAME)).unwrap(), broken);
    }
}

#[test]
fn rows_stay_readable_when_a_scan_unmaps_their_pages() {
    let (_dir, backend) = empty();
    backend.replace(&mut numbered(2000, 1000)).unwrap();
    let view = backend.read().unwrap();
    let first = view.get(Bucket::Key, &0_u64.to_be_bytes()).unwrap().unwrap();
    assert!(backend.file().map_start().is_some());
    let mut count = 0;
    view.scan(Bucket::Key, b"", &mut |_, value| {
        view.forget();
        assert_eq!(value, [9; 1000]);
        count += 1;
        ControlFlow::Continue(())
    })
    .unwrap();
    assert_eq!((count, &*first), (2000, &[9; 1000][..]));
}

/// Returns the bytes that this process has locked in memory.
fn locked_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmLck:")).unwrap();
    line.split_ascii_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
}

#[test]
fn locked_memory_grows_with_the_file() {
    let (dir, lmdb) = empty();
    let file = dir.path().join("data.mdb");
    assert_eq!(locked_bytes(), 0, "nothing is locked unasked");
    lmdb.lock_memory().unwrap();
    let before = std::fs::metadata(&file).unwrap().len();
    assert_eq!(locked_bytes(), before);
    // This outgrows the initial map of 1 MiB, so the map moves.
    for number in 0..40_u64 {
        lmdb.commit(&[put(Bucket::Key, &number.to_be_bytes(), &[7; 60_000])]).unwrap();
        assert_eq!(locked_bytes(), std::fs::metadata(&file).unwrap().len());
    }
    assert!(locked_bytes() > 2 << 20);
    // Unmapping scanned pages does not affect locked ones.
    crate::scrub::step(&lmdb, &Default::default(), u64::MAX).unwrap();
    assert_eq!(entries(&*lmdb.read().unwrap(), Bucket::Key, b"").len(), 40);
    drop(lmdb);
    assert_eq!(locked_bytes(), 0);
}

#[test]
fn a_prefetching_scan_returns_the_same_rows() {
    let (_dir, backend) = empty();
    let key = |main: i64| RevisionKey::new(Revision { main, sub: 0 }, main % 7 == 0);
    let rows = |main| [Bucket::Key, Bucket::Revision].map(|it| put(it, &key(main), b"record"));
    let ops = (2..25_000).flat_map(rows);
    backend.commit(&ops.collect::<Vec<_>>()).unwrap();
    let tx = backend.read().unwrap();
    let mut found = Vec::new();
    tx.scan_revisions(Bucket::Revision, 0, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })
    .unwrap();
    assert_eq!(found.len(), 24_998);
    assert!(found == entries(&*tx, Bucket::Revision, b""));
    let mut seen = 0;
    let visit = &mut |_: &[u8], _: &[u8]| {
        seen += 1;
        if seen == 3 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    tx.scan_revisions(Bucket::Revision, 0, visit).unwrap();
    assert_eq!(seen, 3);
}

#[test]
fn a_commit_keeps_the_order_within_a_bucket() {
    let (_dir, backend) = empty();
    let ops = [
        put(Bucket::Meta, b"a", b"1"),
        put(Bucket::Key, b"k", b"1"),
        delete(Bucket::Meta, b"a"),
        put(Bucket::Key, b"k", b"2"),
        put(Bucket::Meta, b"b", b"1"),
        put(Bucket::Meta, b"b", b"2"),
    ];
    backend.commit(&ops).unwrap();
    let tx = backend.read().unwrap();
    assert_eq!(tx.get(Bucket::Meta, b"a").unwrap(), None);
    assert_eq!(tx.get(Bucket::Meta, b"b").unwrap().as_deref(), Some(&b"2"[..]));
    assert_eq!(tx.get(Bucket::Key, b"k").unwrap().as_deref(), Some(&b"2"[..]));
}

#[test]
fn a_commit_with_more_dirty_pages_than_stay_in_memory_is_atomic() {
    let (dir, backend) = empty();
    let row = |at: u32, byte| put(Bucket::Lease, &at.reverse_bits().to_be_bytes(), &[byte; 1000]);
    let rows = |byte| (0..30_000).map(|at| row(at, byte)).collect::<Vec<_>>();
    backend.commit(&rows(1)).unwrap();
    backend.commit(&rows(2)).unwrap();
    let generate = Box::new(|| panic!("the commit is interrupted"));
    let last = crate::Generated {
        bucket: Bucket::Lease,
        first_key: "k".into(),
        count: 1,
        bytes: 1,
        generate,
    };
    let interrupted = [rows(3), vec![Op::Generated(last.into())]].concat();
    std::thread::spawn(move || backend.commit(&interrupted)).join().unwrap_err();
    let backend = LmdbBackend::open(dir.path(), options()).unwrap();
    let found = entries(&*backend.read().unwrap(), Bucket::Lease, b"");
    assert!(found.len() == 30_000 && found.iter().all(|(_, value)| *value == [2; 1000]));
}

#[test]
fn a_commit_can_empty_more_of_its_own_pages_than_stay_in_memory() {
    for key_bytes in [4, 600] {
        let (_dir, backend) = empty();
        let key = |at: u32| at.reverse_bits().to_be_bytes().repeat(key_bytes / 4);
        let puts = Vec::from_iter((0..12_000).map(|at| put(Bucket::V2, &key(at), &[1; 500])));
        let delete = |at| Op::Delete { bucket: Bucket::V2, key: key(at).into() };
        let deletes = Vec::from_iter((0..12_000).map(delete));

        backend.commit(&[&puts[..], &deletes].concat()).unwrap();
        assert_eq!(entries(&*backend.read().unwrap(), Bucket::V2, b""), []);

        // The copy of a defragmentation repeats these deletions.
        backend.commit(&puts).unwrap();
        backend.defragment(1).unwrap();
        backend.defragment(6 << 20).unwrap();
        backend.commit(&deletes).unwrap();
        while backend.defragment(1 << 20).unwrap() != crate::Defragmented::Done {}
        assert_eq!(entries(&*backend.read().unwrap(), Bucket::V2, b""), []);
    }
}
