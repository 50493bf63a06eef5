//! Compares the logical size with that of a bbolt file, and tests recounting it.

use std::path::Path;

use api::{
    ids::{RaftIndex, Revision, Term},
    kv::KeyValue,
};
use bytes::Bytes;
use prost::Message;

use super::{KEYS, Totals};
use crate::{
    Backend, Bucket, Defragmented, Op, Size,
    engine::{LmdbBackend, LmdbOptions},
    schema::{
        key::{self, RevisionKey},
        meta,
        revision::{self, Record},
    },
    snapshot::DbSnapshot,
};

const WRONG: Totals = Totals { size: 77, sum: None };

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound as u64) as usize
    }

    /// Returns `length` bytes, of which the first `percent` cannot be compressed.
    fn bytes(&mut self, length: usize, percent: usize) -> Bytes {
        let mut bytes: Vec<u8> =
            (0..length * percent / 100).map(|_| self.below(256) as u8).collect();
        bytes.resize(length, 7);
        bytes.into()
    }
}

fn open(dir: &Path, compress: bool) -> LmdbBackend {
    LmdbBackend::open(
        dir,
        LmdbOptions {
            map_size: 64 << 20,
            max_readers: 16,
            compress,
            cache_bytes: None,
            ..LmdbOptions::default()
        },
    )
    .unwrap()
}

fn revision_key(main: i64, tombstone: bool) -> Bytes {
    RevisionKey::new(Revision { main, sub: 0 }, tombstone).to_bytes()
}

/// Returns the operations of a put, as `mvcc` writes them.
fn put(main: i64, key: Bytes, value: Bytes) -> [Op; 2] {
    let stored = revision_key(main, false);
    let record =
        revision::put(&stored, &Record { key: &key, create_revision: main, version: 1, lease: 0 });
    let kv =
        KeyValue { key, create_revision: main, mod_revision: main, version: 1, value, lease: 0 };
    [key::put(&stored, kv.encode_to_vec().into()), record]
}

/// Fills a backend with about 1 MB of keys and values of one shape.
fn filled(dir: &Path, (key, value): (usize, usize), percent: usize) -> (LmdbBackend, i64) {
    let backend = open(dir, true);
    let mut random = Random(1);
    let count = (1_000_000 / (key + value + 50)) as i64;
    let ops = (1..=count)
        .flat_map(|main| put(main, random.bytes(key, 100), random.bytes(value, percent)));
    backend.commit(&ops.collect::<Vec<_>>()).unwrap();
    (backend, count)
}

#[test]
fn the_quota_counts_no_more_than_a_packed_bbolt_file() {
    let values =
        [0, 20, 1000, 1950, 2100, 4000, 4200, 8300, 16_400, 100_000].map(|value| (60, value));
    // Long keys are stored twice, and these lengths waste most of a page both times.
    let keys = [1, 100, 1340, 2000, 2012, 2040, 4080, 8170, 16_400].map(|key| (key, 20));
    for shape in values.into_iter().chain(keys) {
        let counts = [100, 30].map(|percent| {
            let dir = tempfile::tempdir().unwrap();
            let (backend, _) = filled(dir.path(), shape, percent);
            let size = backend.size().unwrap();
            let snapshot = DbSnapshot::plan(&*backend.read().unwrap()).unwrap().bytes();
            assert!(size.counted() <= snapshot, "{shape:?}: {size:?}, {snapshot}");
            assert!(size.counted() * 100 <= size.logical * 105, "{shape:?}: {size:?}");
            size.logical
        });
        assert_eq!(counts[0], counts[1], "compression changes the size of {shape:?}");
    }
}

#[test]
fn the_quota_bounds_the_pages_that_a_compaction_leaves_partly_empty() {
    let dir = tempfile::tempdir().unwrap();
    let (backend, count) = filled(dir.path(), (1100, 0), 100);
    let gone = (1..=count).filter(|main| main % 3 != 0);
    let ops = gone.flat_map(|main| key::delete(Revision { main, sub: 0 }, false));
    backend.commit(&ops.collect::<Vec<_>>()).unwrap();
    let size = backend.size().unwrap();
    assert!(size.in_use <= Size::EXPANSION_MAX * size.counted(), "{size:?}");
    while backend.defragment(1 << 20).unwrap() != Defragmented::Done {}
    let packed = backend.size().unwrap();
    assert!(packed.counted() * 100 <= size.logical * 105, "{packed:?}");
}

#[test]
fn a_row_larger_than_the_file_is_subtracted_whole_by_the_commit_that_wrote_it() {
    let dir = tempfile::tempdir().unwrap();
    let backend = open(dir.path(), true);
    let bucket = Bucket::AuthRoles;
    // This key is too long for its value to be stored in pieces.
    let key = Bytes::from(vec![b'n'; thresholds::LMDB_KEY_BYTES_MAX]);
    let put = Op::Put { bucket, key: key.clone(), value: vec![7; 1 << 20].into() };
    backend.commit(&[put, Op::Delete { bucket, key }]).unwrap();
    assert_eq!(backend.size().unwrap().logical, 0);
}

#[test]
fn a_start_recounts_only_after_another_release_or_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let logical = || open(dir.path(), true).size().unwrap().logical;
    let (backend, _) = filled(dir.path(), (60, 3000), 30);
    backend.commit(&meta::put_consistent(RaftIndex(5), Term(1))).unwrap();
    let right = backend.size().unwrap().logical;
    drop(backend);
    // Plants a wrong but valid record, makes a change that bypasses it, and opens the backend
    // again.
    let after = |change: &dyn Fn(&super::DataFile, &mut heed::RwTxn<'_>) -> heed::Result<()>| {
        let backend = open(dir.path(), true);
        let file = backend.file();
        file.write(|txn| file.set_totals(txn, 0, WRONG).and_then(|()| change(&file, txn))).unwrap();
        drop((file, backend));
        logical()
    };
    let sealed = |file: &super::DataFile, bucket, key: &[u8], number: u64| {
        let mut row = Vec::new();
        file.seals.seal(bucket, key, &number.to_be_bytes(), &mut row);
        row
    };
    assert_eq!(after(&|_, _| Ok(())), 77);
    assert_eq!(after(&|file, txn| file.state.put(txn, KEYS[0], b"corrupt")), right);
    let of_format_4 =
        after(&|file, txn| file.state.put(txn, KEYS[0], &sealed(file, Bucket::Key, KEYS[0], 9)));
    assert_eq!(of_format_4, right);
    let applied = after(&|file, txn| {
        let key = meta::CONSISTENT_INDEX.as_bytes();
        file.buckets(0)[Bucket::Meta as usize].put(txn, key, &sealed(file, Bucket::Meta, key, 6))
    });
    assert_eq!(applied, right);
    let compacted = after(&|file, txn| {
        file.buckets(0)[Bucket::Key as usize].delete(txn, &revision_key(1, false)).map(drop)
    });
    assert!((3060..3200).contains(&(right - compacted)), "{right}, {compacted}");
}

#[test]
fn a_size_that_would_become_negative_is_replaced_by_the_pages_in_use_until_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let (backend, _) = filled(dir.path(), (60, 3000), 30);
    let file = backend.file();
    file.write(|txn| file.set_totals(txn, 0, WRONG)).unwrap();
    backend.commit(&[Op::Delete { bucket: Bucket::Key, key: revision_key(1, false) }]).unwrap();
    let size = backend.size().unwrap();
    assert_eq!(size.logical, size.in_use);
    drop((file, backend));
    let recounted = open(dir.path(), true).size().unwrap();
    // About a megabyte was written, and it compresses to half of that.
    assert!((900_000..1_100_000).contains(&recounted.logical), "{recounted:?}");
}
