//! Tests compressed values: equivalence with the in-memory backend, sizes, the format number and
//! corruption.

use std::path::Path;

use api::ids::Revision;
use sha2::{Digest as _, Sha256};

use crate::{
    Backend, Bucket, Defragmented, Op, Stored,
    engine::{
        LmdbBackend, LmdbOptions, limits::WHOLE_BYTES_MAX, seal::Encoding,
        store::format::FORMAT_KEY, tests::revision as key,
    },
    hash_all,
    mem::MemBackend,
    snapshot::{DbSnapshot, tests::to_vec},
};

fn open(dir: &Path, compress: bool) -> LmdbBackend {
    LmdbBackend::open(
        dir,
        LmdbOptions {
            map_size: 1 << 20,
            max_readers: 16,
            compress,
            cache_bytes: None,
            ..LmdbOptions::default()
        },
    )
    .unwrap()
}

/// Puts a value of which `percent` is incompressible.
fn put(main: i64, bytes: usize, percent: usize) -> Op {
    let noise = (0_u32..).flat_map(|n| Sha256::digest(n.to_le_bytes()));
    let mut value: Vec<u8> = noise.take(bytes * percent / 100).collect();
    value.resize(bytes, main as u8);
    Op::Put { bucket: Bucket::Key, key: key(main), value: value.into() }
}

fn format(backend: &LmdbBackend) -> u8 {
    let file = backend.file();
    file.state.get(&file.env.read_txn().unwrap(), FORMAT_KEY).unwrap().unwrap()[0]
}

fn hash_and_snapshot(backend: &dyn Backend) -> (u32, Vec<u8>) {
    let view = backend.read().unwrap();
    (hash_all(&*view).unwrap(), to_vec(&DbSnapshot::plan(&*view).unwrap()))
}

#[test]
fn compression_does_not_change_hashes_snapshots_or_the_logical_size() {
    let dir = tempfile::tempdir().unwrap();
    let memory = MemBackend::new();
    let lengths = [0, 383, 384, 2100, 9000, 17_000, 90_000];
    let mut kinds: Vec<_> = lengths.into_iter().flat_map(|n| [(n, 0), (n, 30), (n, 100)]).collect();
    let mut counts = Vec::new();
    for compress in [true, true, false, true] {
        let store = open(dir.path(), compress);
        assert!(hash_and_snapshot(&store) == hash_and_snapshot(&memory));
        kinds.rotate_left(4);
        let ops: Vec<_> = (1..).zip(&kinds).map(|(main, kind)| put(main, kind.0, kind.1)).collect();
        store.commit(&ops).and_then(|()| memory.commit(&ops)).unwrap();
        counts.push(store.size().unwrap().logical);
        while store.defragment(50_000).unwrap() != Defragmented::Done {}
        counts.push(store.size().unwrap().logical);
        assert!(hash_and_snapshot(&store) == hash_and_snapshot(&memory));
        store.replace(&mut ops.into_iter().map(Ok)).unwrap();
        counts.push(store.size().unwrap().logical);
    }
    assert!(counts[0] > 150_000, "{counts:?}");
    assert_eq!(counts, [counts[0]; 12]);
    let store = open(dir.path(), false);
    let delete = |main| Op::Delete { bucket: Bucket::Key, key: key(main) };
    store.commit(&(1..30).map(delete).collect::<Vec<_>>()).unwrap();
    let size = store.size().unwrap();
    assert!(size.logical == 0 && size.in_use < 20_000, "{size:?}");
}

#[test]
fn values_that_are_left_compressed_decompress_to_what_was_stored() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), true);
    let ops = [put(1, 2100, 30), put(2, 2100, 100), put(3, 90_000, 30), put(4, 90_000, 0)];
    store.commit(&ops).unwrap();
    let view = store.read().unwrap();
    let revisions = [1, 2, 3, 4, 5].map(|main| Revision { main, sub: 0 });
    let mut values = view.values(&revisions).map(Result::unwrap);
    for (op, is_compressed) in ops.iter().zip([true, false, false, true]) {
        let value = op.value().unwrap();
        let stored = values.next().unwrap().unwrap();
        assert_eq!(stored.length(), value.len());
        assert_eq!(matches!(stored, Stored::Compressed(..)), is_compressed);
        if let Stored::Compressed(compressed, _) = &stored {
            let mut out = bytes::BytesMut::from("before");
            compressed.copy().append_to(&mut out).unwrap();
            assert!(out == [&b"before"[..], value].concat());
        }
        assert!(stored.unpack().unwrap() == value);
    }
    assert!(values.next().unwrap().is_none());
}

#[test]
fn compression_shrinks_the_file_but_not_the_quota_usage() {
    for (bytes, percent) in [(1000, 0), (2100, 30), (4000, 35), (8100, 26), (100_000, 30)] {
        let ops: Vec<_> = (1..=1_000_000 / bytes).map(|n| put(n as i64, bytes, percent)).collect();
        let [plain, small] = [false, true].map(|compress| {
            let dir = tempfile::tempdir().unwrap();
            let store = open(dir.path(), compress);
            store.commit(&ops).and_then(|()| store.size()).unwrap()
        });
        assert!(small.in_use < plain.in_use * 55 / 100, "{bytes}: {small:?} {plain:?}");
        assert_eq!(small.counted(), plain.counted(), "{bytes}");
    }
}

#[test]
fn the_format_rises_with_the_first_value_that_saves_pages() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path(), false).commit(&[put(1, 2000, 0)]).unwrap();
    let store = open(dir.path(), true);
    store.commit(&[put(2, 383, 0), put(3, 2000, 100), put(4, 3900, 60)]).unwrap();
    assert_eq!(format(&store), 2);
    store.commit(&[put(5, 2000, 0)]).unwrap();
    store.commit(&[put(6, 50_000, 100)]).unwrap();
    assert_eq!(format(&store), 4);
}

#[test]
fn a_changed_byte_of_a_compressed_row_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), true);
    store.commit(&[put(1, 1000, 1), put(2, 100_000, 30)]).unwrap();
    let file = store.file();
    let rows = file.buckets(0)[Bucket::Key as usize];
    for (key, main) in [(key(1), 1), (key(2), 2)] {
        let row = rows.get(&file.env.read_txn().unwrap(), &key).unwrap().unwrap().to_vec();
        assert!(row.len() < 50);
        for at in 0..row.len() {
            let mut changed = row.clone();
            changed[at] ^= 1;
            file.write(|txn| rows.put(txn, &key, &changed)).unwrap();
            assert!(store.read().unwrap().get(Bucket::Key, &key).unwrap_err().is_corruption());
            assert!(DbSnapshot::plan(&*store.read().unwrap()).is_err_and(|it| it.is_corruption()));
            let revisions = [Revision { main, sub: 0 }; 3];
            let is_corrupt =
                |value: Result<_, crate::Error>| value.is_err_and(|it| it.is_corruption());
            assert!(
                store.read().unwrap().values(&revisions).map(|it| it.map(drop)).all(is_corrupt)
            );
        }
    }
}

#[test]
fn deleting_the_longest_unsplit_row_subtracts_its_logical_size() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), true);
    let noise = |bytes| match put(0, bytes, 100) {
        Op::Put { value, .. } => [&value[..], &[0; 20_000]].concat(),
        _ => unreachable!(),
    };
    // The compressed lengths of these values cover the range around the limit for unsplit values.
    for (main, bytes) in (1..).zip(WHOLE_BYTES_MAX - 250..WHOLE_BYTES_MAX - 100) {
        let value = noise(bytes).into();
        store.commit(&[Op::Put { bucket: Bucket::Key, key: key(main), value }]).unwrap();
    }
    let file = store.file();
    let txn = file.env.read_txn().unwrap();
    let rows = file.buckets(0)[Bucket::Key as usize];
    let longest = rows.iter(&txn).unwrap().map(|row| row.unwrap().1.len()).max();
    assert_eq!(longest, Some(WHOLE_BYTES_MAX + 4));
    drop(txn);
    let delete = |main| Op::Delete { bucket: Bucket::Key, key: key(main) };
    store.commit(&(1..=150).map(delete).collect::<Vec<_>>()).unwrap();
    assert_eq!(store.size().unwrap().logical, 0);
}

#[test]
fn deleting_a_row_with_a_flipped_bit_subtracts_its_logical_size() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), true);
    let file = store.file();
    let rows = file.buckets(0)[Bucket::Key as usize];
    // The start of this key-value, whose key is two zeros, is also the length 522.
    let value = b"\x0a\x02\0\0\x10\x01\x18\x01"[..].into();
    let plain = Op::Put { bucket: Bucket::Key, key: key(1), value };

    for (op, first_byte) in [(put(1, 1000, 1), 0), (plain, 1)] {
        let ops = [op];
        store.commit(&ops).unwrap();
        let row = rows.get(&file.env.read_txn().unwrap(), &key(1)).unwrap().unwrap().to_vec();
        assert!(row.len() < 50);

        for at in first_byte..row.len() {
            let mut changed = row.clone();
            changed[at] ^= 1 << (at % 8);
            store.commit(&ops).unwrap();
            file.write(|txn| rows.put(txn, &key(1), &changed)).unwrap();
            store.commit(&[Op::Delete { bucket: Bucket::Key, key: key(1) }]).unwrap();
            assert_eq!(store.size().unwrap().logical, 0, "byte {at} of {row:?}");
        }
    }
}

#[test]
fn a_row_with_a_valid_checksum_that_does_not_decompress_is_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), true);
    store.commit(&[put(1, 1000, 1)]).unwrap();
    let file = store.file();
    let mut row = Vec::new();
    let wrong = (&[100, 0, 0, 0, 0xff][..], Encoding::Compressed);
    file.seals.seal_encoded(Bucket::Key, &key(1), wrong, &mut row);
    file.write(|txn| file.buckets(0)[Bucket::Key as usize].put(txn, &key(1), &row)).unwrap();

    let view = store.read().unwrap();
    let stored = view.values(&[Revision { main: 1, sub: 0 }]).next().unwrap().unwrap().unwrap();
    assert!(stored.unpack().unwrap_err().is_corruption());
    assert_eq!(store.take_corrupt_rows().len(), 1);
}
