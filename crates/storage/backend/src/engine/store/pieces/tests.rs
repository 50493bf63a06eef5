//! Tests values that are stored in pieces: equivalence with the in-memory backend, corruption and
//! space use.

use std::{fs, ops::ControlFlow, path::Path, sync::Arc};

use bytes::Bytes as Buf;

use super::*;
use crate::{
    Backend, Op,
    engine::{
        LmdbOptions,
        tests::{entries, revision},
    },
    hash_all,
    mem::MemBackend,
};

fn open(dir: &Path) -> Arc<DataFile> {
    DataFile::open(
        dir,
        LmdbOptions {
            map_size: 64 << 20,
            max_readers: 16,
            compress: false,
            cache_bytes: Some(0),
            ..LmdbOptions::default()
        },
    )
    .unwrap()
}

fn value(bytes: usize, seed: u8) -> Buf {
    (0..bytes).map(|at| (at / 7) as u8 ^ seed).collect::<Vec<u8>>().into()
}

fn put(bucket: Bucket, key: &Buf, value: Buf) -> Op {
    Op::Put { bucket, key: key.clone(), value }
}

/// Counts the pieces in both generations.
fn pieces(backend: &DataFile) -> u64 {
    let txn = backend.env.read_txn().unwrap();
    backend.pieces.iter().map(|pieces| pieces.len(&txn).unwrap()).sum()
}

/// Returns value lengths around each threshold.
fn lengths(page: usize) -> Vec<usize> {
    let around = |bytes: usize| [bytes - 1, bytes, bytes + 1];
    let mut lengths = vec![0, 1, 12, 16, 2000, 300_000];
    lengths.extend(around(WHOLE_BYTES_MAX));
    lengths.extend((4..8).flat_map(|pages| around(pages * page)));
    lengths
}

#[test]
fn values_of_all_lengths_are_put_replaced_and_deleted_as_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let lmdb = open(dir.path());
    let mem = MemBackend::new();
    let backends: [&dyn Backend; 2] = [&lmdb, &mem];
    let lengths = lengths(super::PIECE_BYTES);
    let agree = || {
        let [a, b] = backends.map(|backend| backend.read().unwrap());
        for bucket in [Bucket::Key, Bucket::AuthRoles, Bucket::V2] {
            assert_eq!(entries(&*a, bucket, b""), entries(&*b, bucket, b""));
            for number in 1..=lengths.len() as i64 {
                let key = revision(number);
                assert_eq!(a.get(bucket, &key).unwrap(), b.get(bucket, &key).unwrap());
            }
        }
        assert_eq!(hash_all(&*a).unwrap(), hash_all(&*b).unwrap());
    };
    let buckets = [Bucket::Key, Bucket::V2, Bucket::AuthRoles];
    // Overwrites each length with every other, within a transaction and across transactions.
    for round in 0..lengths.len() {
        let mut ops = Vec::new();
        for (at, key) in (0..lengths.len()).zip(1..) {
            let bytes = lengths[(at + round) % lengths.len()];
            let op = |bucket| put(bucket, &revision(key), value(bytes, round as u8));
            ops.extend(buckets.map(op));
        }
        if round == 3 {
            ops.extend_from_within(..);
        }
        backends.iter().for_each(|backend| backend.commit(&ops).unwrap());
        if round % 5 == 3 {
            agree();
        }
    }
    agree();
    assert!(pieces(&lmdb) > 100);
    let key = |number| revision(number);
    let delete =
        |bucket| (1..=lengths.len() as i64).map(move |n| Op::Delete { bucket, key: key(n) });
    let ops: Vec<Op> = buckets.into_iter().flat_map(delete).collect();
    backends.iter().for_each(|backend| backend.commit(&ops).unwrap());
    agree();
    assert_eq!(pieces(&lmdb), 0);
}

#[test]
fn pieces_fill_their_pages_and_are_replaced_with_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let lmdb = open(dir.path());
    let large = value(1 << 20, 5);
    let ops = |count: i64| (1..=count).map(|n| Ok(put(Bucket::Key, &revision(n), large.clone())));
    lmdb.commit(&ops(4).collect::<Result<Vec<_>, _>>().unwrap()).unwrap();
    let in_use = lmdb.size().unwrap().in_use;
    assert!((4 << 20..(4 << 20) + 150_000).contains(&in_use), "{in_use}");
    lmdb.replace(&mut ops(2)).unwrap();
    assert_eq!(entries(&*lmdb.read().unwrap(), Bucket::Key, b"").len(), 2);
    drop(lmdb);
    let lmdb = open(dir.path());
    assert_eq!(lmdb.read().unwrap().get(Bucket::Key, &revision(2)).unwrap().unwrap(), &large[..]);
    assert_eq!(pieces(&lmdb), 2 * large.len().div_ceil(super::PIECE_BYTES) as u64);
}

#[test]
fn corruption_in_a_piece_or_a_head_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let lmdb = open(dir.path());
    let key = revision(7);
    let commit = || lmdb.commit(&[put(Bucket::Key, &key, value(100_000, 1))]).unwrap();
    let is_corrupt = || {
        let view = lmdb.read().unwrap();
        let got = view.get(Bucket::Key, &key);
        let mut scanned = view.scan(Bucket::Key, b"", &mut |_, _| ControlFlow::Continue(()));
        scanned = scanned.and(hash_all(&*view).map(drop));
        assert_eq!(got.is_err(), scanned.is_err());
        got.is_err_and(|error| error.is_corruption())
    };
    commit();
    assert!(!is_corrupt());
    let middle = lmdb_key(Bucket::Key, &key, 3);
    let write = |change: &dyn Fn(&mut RwTxn<'_>)| {
        lmdb.write(|txn| {
            change(txn);
            Ok(())
        })
        .unwrap();
    };
    let pieces = lmdb.pieces[0];
    let changes: [&dyn Fn(&mut RwTxn<'_>); 5] = [
        &|txn| assert!(pieces.delete(txn, &middle).unwrap()),
        &|txn| {
            let mut piece = pieces.get(txn, &middle).unwrap().unwrap().to_vec();
            piece[77] ^= 1;
            pieces.put(txn, &middle, &piece).unwrap();
        },
        &|txn| pieces.put(txn, &lmdb_key(Bucket::Key, &key, 90), b"one too many").unwrap(),
        &|txn| pieces.clear(txn).unwrap(),
        &|txn| {
            let bucket = lmdb.generations[0][Bucket::Key as usize];
            let mut head = bucket.get(txn, &key).unwrap().unwrap().to_vec();
            head[2] ^= 1;
            bucket.put(txn, &key, &head).unwrap();
        },
    ];
    for change in changes {
        write(change);
        assert!(is_corrupt());
        // Rewriting the value repairs it.
        write(&|txn| pieces.clear(txn).unwrap());
        commit();
        assert!(!is_corrupt());
    }
}

#[test]
fn a_head_cannot_be_confused_with_an_ordinary_row() {
    let seals = Seals::new();
    let key = revision(9);
    let value = value(20_000, 0);
    let head = Head::of(&seals, Bucket::Key, &key, (&value, Encoding::Plain));
    let row = head.seal(&seals, Bucket::Key, &key);
    assert_eq!(Head::open(&seals, Bucket::Key, &key, &row), Some(head));
    assert_eq!(seals.open(Bucket::Key, &key, &row), None);
    // A value that has the same bytes as a head is still an ordinary row.
    let mut whole = Vec::new();
    seals.seal(Bucket::Key, &key, &row[..12], &mut whole);
    assert_eq!(Head::open(&seals, Bucket::Key, &key, &whole), None);
    assert_eq!(seals.open(Bucket::Key, &key, &whole), Some(&row[..12]));
}

/// The format number rises only when a reader of format 2 could no longer read the file.
#[test]
fn the_first_large_value_changes_the_format() {
    let dir = tempfile::tempdir().unwrap();
    let format = |lmdb: &DataFile| {
        let txn = lmdb.env.read_txn().unwrap();
        lmdb.state.get(&txn, b"format").unwrap().unwrap().to_vec()
    };
    let lmdb = open(dir.path());
    lmdb.commit(&[put(Bucket::Key, &revision(2), value(WHOLE_BYTES_MAX, 0))]).unwrap();
    assert_eq!(format(&lmdb), [2]);
    lmdb.commit(&[put(Bucket::Key, &revision(3), value(WHOLE_BYTES_MAX + 1, 0))]).unwrap();
    assert_eq!(format(&lmdb), [3]);
    drop(lmdb);
    assert_eq!(entries(&*open(dir.path()).read().unwrap(), Bucket::Key, b"").len(), 2);
}

/// Format 2 stores large values unsplit.
#[test]
fn unsplit_large_values_can_be_read_replaced_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let lmdb = open(dir.path());
    let key = revision(5);
    let large = value(90_000, 3);
    let bucket = lmdb.generations[0][Bucket::Key as usize];
    let mut row = Vec::new();
    lmdb.seals.seal(Bucket::Key, &key, &large, &mut row);
    lmdb.write(|txn| bucket.put(txn, &key, &row)).unwrap();
    let read = || lmdb.read().unwrap().get(Bucket::Key, &key).unwrap().map(Cow::into_owned);
    assert_eq!(read().unwrap(), large);
    lmdb.commit(&[put(Bucket::Key, &key, value(80_000, 4))]).unwrap();
    assert_eq!(read().unwrap(), value(80_000, 4));
    lmdb.commit(&[Op::Delete { bucket: Bucket::Key, key: key.clone() }]).unwrap();
    assert_eq!((read(), pieces(&lmdb)), (None, 0));
}

#[test]
fn a_large_value_fits_into_scattered_free_pages() {
    let dir = tempfile::tempdir().unwrap();
    let lmdb = open(dir.path());
    let rows = 4000;
    let small = |n| put(Bucket::Key, &revision(n), value(3500, n as u8));
    lmdb.commit(&(1..=rows).map(small).collect::<Vec<_>>()).unwrap();
    let delete = |n| Op::Delete { bucket: Bucket::Key, key: revision(n) };
    lmdb.commit(&(1..=rows).step_by(2).map(delete).collect::<Vec<_>>()).unwrap();
    // Freed pages become reusable two commits later.
    lmdb.commit(&[small(rows + 1)]).unwrap();
    lmdb.commit(&[small(rows + 2)]).unwrap();
    let before = fs::metadata(lmdb.place.file()).unwrap().len();
    lmdb.commit(&[put(Bucket::Key, &revision(rows + 3), value(1 << 20, 0))]).unwrap();
    lmdb.commit(&[put(Bucket::Key, &revision(rows + 4), value(1 << 20, 0))]).unwrap();
    assert_eq!(fs::metadata(lmdb.place.file()).unwrap().len(), before);
}

#[test]
fn large_rows_whose_names_share_a_prefix_stay_separate() {
    let dir = tempfile::tempdir().unwrap();
    let [short, long] = ["team1", "team10"].map(Buf::from);
    let ops = [(&short, 1), (&long, 2)]
        .map(|(name, seed)| put(Bucket::AuthRoles, name, value(20_000, seed)));
    open(dir.path()).commit(&ops).unwrap();
    let lmdb = open(dir.path());
    let role = |name: &Buf, seed| (name.to_vec(), value(20_000, seed).to_vec());
    assert!(
        entries(&*lmdb.read().unwrap(), Bucket::AuthRoles, b"")
            == [role(&short, 1), role(&long, 2)]
    );
    lmdb.commit(&[Op::Delete { bucket: Bucket::AuthRoles, key: short }]).unwrap();
    assert!(entries(&*lmdb.read().unwrap(), Bucket::AuthRoles, b"") == [role(&long, 2)]);
}
