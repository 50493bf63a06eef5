//! The backend of a state that is only read, which leaves the values of the full backup in the
//! downloaded snapshot.
//!
//! Nearly all data is in the `key` bucket, whose rows are only ever added and deleted. An LMDB
//! backend holds the other buckets, the replayed rows, and a placeholder for each row of the
//! snapshot that still exists. A placeholder has the digest of the value, so hashes read no value
//! again. Any other read checks the value against the digest.

use std::{borrow::Cow, ops::ControlFlow};

use backend::bbolt::{Db, Finder};
use backend::{
    Backend, Bucket, Digest, Error, Op, ReadTx, Size, ValueOrDigest, Visit, VisitWithDigests,
    engine::{DbFile, LmdbBackend},
    snapshot,
};
use bytes::Bytes;
use parking_lot::Mutex;

/// The first byte of a placeholder. No protobuf message begins with a zero byte.
const IN_SNAPSHOT: u8 = 0;
const MISSING: Error = Error::Corrupt { bucket: "key", what: "a row of the snapshot is missing" };
const CHANGED: Error =
    Error::Corrupt { bucket: "key", what: "the downloaded snapshot has changed on the disk" };

/// A snapshot file, and the changes to it.
pub(crate) struct Layered {
    snapshot: Db<DbFile>,
    finder: Mutex<Finder>,
    changes: LmdbBackend,
}

impl Layered {
    /// Validates every row of a snapshot, and fills the backend for the changes. `advance` receives
    /// the bytes that were read, and can end the work with an error, which becomes the inner
    /// result.
    pub(crate) fn open(
        snapshot: DbFile,
        changes: LmdbBackend,
        advance: &mut dyn FnMut(u64) -> Result<(), crate::Error>,
    ) -> Result<Result<Layered, crate::Error>, Error> {
        let snapshot = Db::open(snapshot)?;
        let mut ended = Ok(());
        let v2 = snapshot::import_v2(&snapshot)?.into_iter().flatten();
        changes.replace(&mut snapshot::import(&snapshot).chain(v2).map_while(|op| {
            ended = advance(op.as_ref().map_or(0, Op::bytes) as u64);
            ended.is_ok().then(|| op.map(without_value))
        }))?;
        Ok(ended.map(|()| Layered { snapshot, finder: Mutex::default(), changes }))
    }
}

fn without_value(op: Op) -> Op {
    match op {
        Op::Put { bucket: bucket @ Bucket::Key, key, value } => {
            let Digest { bytes, crc } = Digest::of(&value);
            let parts: [&[u8]; 3] = [&[IN_SNAPSHOT], &bytes.to_le_bytes(), &crc.to_le_bytes()];
            Op::Put { bucket, key, value: Bytes::from(parts.concat()) }
        }
        op => op,
    }
}

/// Decodes a placeholder. Returns `None` for any other value.
fn digest_in(value: &[u8]) -> Option<Digest> {
    let &[IN_SNAPSHOT, a, b, c, d, e, f, g, h] = value else { return None };
    Some(Digest { bytes: u32::from_le_bytes([a, b, c, d]), crc: u32::from_le_bytes([e, f, g, h]) })
}

fn check(value: &[u8], digest: Digest) -> Result<(), Error> {
    if Digest::of(value) == digest { Ok(()) } else { Err(CHANGED) }
}

impl Backend for Layered {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        let rows = self.snapshot.bucket(Bucket::Key.name().as_bytes())?;
        let changes = self.changes.read()?;
        let Some(rows) = rows else { return Ok(changes) };
        Ok(Box::new(LayeredRead { rows, finder: &self.finder, changes }))
    }

    fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.changes.commit(ops)
    }

    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        self.changes.replace(ops)
    }

    fn size(&self) -> Result<Size, Error> {
        self.changes.size()
    }
}

struct LayeredRead<'a> {
    /// The `key` bucket of the snapshot.
    rows: backend::bbolt::Bucket<'a>,
    finder: &'a Mutex<Finder>,
    changes: Box<dyn ReadTx + 'a>,
}

impl ReadTx for LayeredRead<'_> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        let value = self.changes.get(bucket, key)?;
        let digest = value.as_deref().filter(|_| bucket == Bucket::Key).and_then(digest_in);
        let Some(digest) = digest else { return Ok(value) };
        let value: Cow<'_, [u8]> = self.finder.lock().get(&self.rows, key)?.ok_or(MISSING)?.into();
        check(&value, digest)?;
        Ok(Some(value))
    }

    fn scan_with_digests(
        &self,
        from: &[u8],
        visit: &mut VisitWithDigests<'_>,
    ) -> Result<(), Error> {
        self.changes.scan(Bucket::Key, from, &mut |key, value| {
            visit(key, digest_in(value).map_or(ValueOrDigest::Value(value), ValueOrDigest::Digest))
        })
    }

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        if bucket != Bucket::Key {
            return self.changes.scan(bucket, from, visit);
        }

        let mut cursor = self.rows.cursor();
        cursor.seek(from)?;
        let mut visit_row = |key: &[u8], value: &[u8]| {
            let Some(digest) = digest_in(value) else { return Ok(visit(key, value)) };
            // Skips the rows that a compaction has deleted.
            while let Some(row) = cursor.next()? {
                if row.key == key {
                    check(row.value, digest)?;
                    return Ok(visit(key, row.value));
                }
            }
            Err(MISSING)
        };

        let mut result = Ok(());
        self.changes.scan(bucket, from, &mut |key, value| {
            visit_row(key, value).unwrap_or_else(|error| {
                result = Err(error);
                ControlFlow::Break(())
            })
        })?;
        result
    }

    fn count_revisions(&self) -> Result<u64, Error> {
        self.changes.count_revisions()
    }

    fn forget(&self) {
        self.changes.forget();
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write, os::unix::fs::FileExt, sync::Arc};

    use api::{ids::Revision, kv::KeyValue};
    use backend::{
        engine::{LmdbOptions, open_db},
        mem::MemBackend,
        schema::key::RevisionKey,
        snapshot::DbSnapshot,
    };
    use prost::Message;

    use super::*;

    const ROWS: i64 = 300;

    fn key(main: i64) -> Bytes {
        RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes()
    }

    fn put(main: i64) -> Op {
        let mut value = vec![0; 5000];
        aws_lc_rs::rand::fill(&mut value).unwrap();
        let kv = KeyValue { key: "k".into(), value: value.into(), ..KeyValue::default() };
        Op::Put { bucket: Bucket::Key, key: key(main), value: kv.encode_to_vec().into() }
    }

    fn rows(backend: &dyn Backend, from: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        let mut push = |key: &[u8], value: &[u8]| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        backend.read().unwrap().scan(Bucket::Key, from, &mut push).unwrap();
        rows
    }

    #[test]
    fn a_layered_backend_reads_like_a_copy_without_storing_the_values_again() {
        let model = MemBackend::new();
        let directory = tempfile::tempdir().unwrap();
        model.commit(&Vec::from_iter((1..=ROWS).map(put))).unwrap();
        let path = directory.path().join("db");
        let view = model.read().unwrap();
        let mut file = fs::File::create(&path).unwrap();
        DbSnapshot::plan(&*view).unwrap().write(&mut |chunk| file.write_all(&chunk)).unwrap();
        drop(view);
        let snapshot = || DbFile::open(&path).unwrap();
        let store = directory.path().join("store");
        let store = || LmdbBackend::open(&store, LmdbOptions::default()).unwrap();
        let cancelled =
            Layered::open(snapshot(), store(), &mut |_| Err(crate::Error::other("cancelled")));
        assert_eq!(cancelled.unwrap().err().unwrap().to_string(), "cancelled");
        let layered = Layered::open(snapshot(), store(), &mut |_| Ok(())).unwrap().unwrap();
        assert!(layered.size().unwrap().in_use < fs::metadata(&path).unwrap().len() / 4);

        let deleted = (1..=ROWS).filter(|main| main % 3 != 2);
        let deletes = deleted.map(|main| Op::Delete { bucket: Bucket::Key, key: key(main) });
        let changes = Vec::from_iter(deletes.chain((ROWS + 1..ROWS + 9).map(put)));
        model.commit(&changes).unwrap();
        layered.commit(&changes).unwrap();
        assert!(rows(&layered, b"") == rows(&model, b""));
        for main in [1, 2, 150, ROWS - 1, ROWS, ROWS + 1, ROWS + 9] {
            assert!(rows(&layered, &key(main)) == rows(&model, &key(main)), "{main}");
            let get = |backend: &dyn Backend| {
                backend.read().unwrap().get(Bucket::Key, &key(main)).unwrap().map(Cow::into_owned)
            };
            assert!(get(&layered) == get(&model), "{main}");
        }
    }

    #[test]
    fn a_hash_reads_no_value_again_and_other_reads_notice_a_changed_one() {
        let model = MemBackend::new();
        let directory = tempfile::tempdir().unwrap();
        model.commit(&Vec::from_iter((2..=ROWS).map(put))).unwrap();
        let path = directory.path().join("db");
        let view = model.read().unwrap();
        let mut file = fs::File::create(&path).unwrap();
        DbSnapshot::plan(&*view).unwrap().write(&mut |chunk| file.write_all(&chunk)).unwrap();
        drop(view);
        snapshot::restore(&model, &open_db(&path).unwrap()).unwrap();
        let snapshot = || DbFile::open(&path).unwrap();
        let store = directory.path().join("store");
        let store = || LmdbBackend::open(&store, LmdbOptions::default()).unwrap();
        let Layered { changes, .. } =
            Layered::open(snapshot(), store(), &mut |_| Ok(())).unwrap().unwrap();

        let value = rows(&model, &key(9)).remove(0).1;
        let at = fs::read(&path).unwrap().windows(value.len()).position(|it| it == &value[..]);
        file.write_all_at(&[!value[99]], at.unwrap() as u64 + 99).unwrap();
        let layered =
            Layered { snapshot: open_db(&path).unwrap(), finder: Mutex::default(), changes };
        let view = layered.read().unwrap();
        assert!(view.get(Bucket::Key, &key(9)).is_err());
        assert!(view.scan(Bucket::Key, b"", &mut |_, _| ControlFlow::Continue(())).is_err());
        drop(view);
        let backends: [Arc<dyn Backend>; 2] = [Arc::new(layered), Arc::new(model)];
        let hashes = backends.map(|it| mvcc::Store::open(it).unwrap().store.hash_kv(0).unwrap());
        assert_eq!(hashes[0], hashes[1]);
    }
}
