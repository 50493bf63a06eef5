//! Tests writing snapshots and importing them.

use bytes::Bytes;

use super::*;
use crate::{
    Op, hash_all,
    mem::MemBackend,
    schema::{key::RevisionKey, revision},
};
use api::{ids::Revision, kv::KeyValue};

/// Returns the rows that `mvcc` stores for a put.
fn entry(main: i64, name: &str, value: usize) -> [Op; 2] {
    let kv = KeyValue {
        key: Bytes::copy_from_slice(name.as_bytes()),
        create_revision: main,
        mod_revision: main,
        version: 1,
        value: vec![7; value].into(),
        lease: 3,
    };
    let stored = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
    let record =
        revision::Record { key: name.as_bytes(), create_revision: main, version: 1, lease: 3 };
    [crate::schema::key::put(&stored, kv.to_raw().0), revision::put(&stored, &record)]
}

fn store(entries: i64) -> MemBackend {
    let backend = MemBackend::new();
    let mut ops: Vec<Op> = (2..entries + 2)
        .flat_map(|main| entry(main, &format!("key{main}"), (main * 37 % 3000) as usize))
        .collect();
    ops.push(crate::schema::put(Bucket::Meta, "consistent_index", "\0\0\0\0\0\0\0\x09"));
    ops.push(crate::schema::put(Bucket::Members, "8e9e05c52164694d", "{}"));
    backend.commit(&ops).unwrap();
    backend
}

/// Writes a snapshot to memory, and checks its size and that of its chunks.
pub(crate) fn to_vec(snapshot: &DbSnapshot<'_>) -> Vec<u8> {
    let mut file = Vec::new();
    let mut last = CHUNK_BYTES;
    snapshot
        .write(&mut |chunk| {
            assert_eq!(last, CHUNK_BYTES, "only the last chunk is shorter");
            last = chunk.len();
            file.extend_from_slice(&chunk);
            Ok(())
        })
        .unwrap();
    assert_eq!(file.len() as u64, snapshot.bytes());
    file
}

fn all(backend: &dyn Backend) -> Vec<Op> {
    crate::mem::dump(backend, &Bucket::ALL).unwrap()
}

#[test]
fn a_snapshot_restores_every_bucket() {
    for entries in [0, 3, 2000] {
        let written = store(entries);
        let file = to_vec(&DbSnapshot::plan(&*written.read().unwrap()).unwrap());
        let db = crate::bbolt::Db::open(file).unwrap();
        db.check(&mut |fault| panic!("{fault}")).unwrap();
        let read = MemBackend::new();
        read.commit(&entry(99, "old", 3)).unwrap();
        restore(&read, &db).unwrap();
        assert_eq!(all(&read), all(&written));
        let a = written.read().unwrap();
        let b = read.read().unwrap();
        assert_eq!(hash_all(&*a).unwrap(), hash_all(&*b).unwrap());
    }
}

#[test]
fn an_error_from_the_sink_stops_writing() {
    let backend = store(2000);
    let view = backend.read().unwrap();
    let snapshot = DbSnapshot::plan(&*view).unwrap();
    let mut chunks = 0;
    let result = snapshot.write(&mut |_| {
        chunks += 1;
        Err(io::ErrorKind::BrokenPipe.into())
    });
    assert!(matches!(result, Err(Error::Bbolt(crate::bbolt::Error::Io(_)))));
    assert_eq!(chunks, 1);
}

/// Returns a bbolt file whose `key` bucket has one entry.
fn with_key(key: &[u8], value: &[u8]) -> Vec<u8> {
    let entries = [(key.to_vec(), value.to_vec())].into();
    crate::bbolt::tests::write(&[(b"key".to_vec(), entries)].into())
}

#[test]
fn an_invalid_key_bucket_is_rejected_and_nothing_changes() {
    let good = RevisionKey::new(Revision { main: 5, sub: 0 }, false).to_bytes();
    let cases: [(&[u8], &[u8]); 3] =
        [(b"not a revision", b""), (&good[..16], b""), (&good, b"\x0a\x05k")];
    for (key, value) in cases {
        let db = crate::bbolt::Db::open(with_key(key, value)).unwrap();
        let backend = store(3);
        let before = all(&backend);
        let error = restore(&backend, &db).unwrap_err();
        assert!(matches!(error, Error::Corrupt { bucket: "key", .. }), "{error}");
        assert_eq!(all(&backend), before);
    }
    // The row that `--bump-revision` leaves.
    let db = crate::bbolt::Db::open(with_key(&good, b"")).unwrap();
    let backend = MemBackend::new();
    restore(&backend, &db).unwrap();
    let view = backend.read().unwrap();
    let record = view.get(Bucket::Revision, &good).unwrap().unwrap();
    let empty = revision::Record { key: b"", create_revision: 0, version: 0, lease: 0 };
    assert_eq!(revision::decode(&record), Some(empty));
}

#[test]
fn the_v2_bucket_is_included_only_on_request() {
    let backend = store(3);
    let v2 = Op::Put { bucket: Bucket::V2, key: "s".into(), value: "state".into() };
    backend.commit(std::slice::from_ref(&v2)).unwrap();
    let view = backend.read().unwrap();
    let file = |snapshot: DbSnapshot<'_>| crate::bbolt::Db::open(to_vec(&snapshot)).unwrap();
    let plain = file(DbSnapshot::plan(&*view).unwrap());
    let whole = file(DbSnapshot::plan_with_v2(&*view).unwrap());
    assert!(import_v2(&plain).unwrap().is_none());
    let ops: Vec<Op> = import_v2(&whole).unwrap().unwrap().collect::<Result<_, _>>().unwrap();
    assert_eq!(ops, [v2]);
    // The other buckets are the same in both files.
    let all = |db| import(db).collect::<Result<Vec<_>, _>>().unwrap();
    assert_eq!(all(&whole), all(&plain));
}
