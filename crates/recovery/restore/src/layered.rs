//! The backend of a restore, which leaves the values of the full backup in the downloaded snapshot.
//!
//! Nearly all data is in the `key` bucket, whose rows are only ever added and deleted. An LMDB backend holds
//! the other buckets, the replayed rows, and a placeholder for each row of the snapshot that still exists.

use std::{borrow::Cow, ops::ControlFlow, path::Path};

use backend::bbolt::Db;
use backend::{
    Backend, Bucket, Error, Op, ReadTx, Size, Visit,
    engine::{DbFile, LmdbBackend, LmdbOptions, open_db},
    image,
};
use bytes::Bytes;
use go_flags::exit::Failure;

/// Stands for the value that the snapshot has. No protobuf message begins with a zero byte.
const IN_SNAPSHOT: &[u8] = &[0];
const MISSING: Error = Error::Corrupt { bucket: "key", what: "a row of the snapshot is missing" };

/// A snapshot file, and the changes to it.
pub(crate) struct Layered {
    snapshot: Db<DbFile>,
    changes: LmdbBackend,
}

impl Layered {
    /// Validates every row of a snapshot, and creates the backend for the changes in `directory`. `advance`
    /// receives the bytes that were read, and can end the work with an error, which becomes the inner result.
    pub(crate) fn open(
        snapshot: &Path,
        directory: &Path,
        advance: &mut dyn FnMut(u64) -> Result<(), Failure>,
    ) -> Result<Result<Layered, Failure>, Error> {
        let snapshot = open_db(snapshot)?;
        let changes = LmdbBackend::open(directory, LmdbOptions::default())?;
        let mut ended = Ok(());
        let v2 = image::import_v2(&snapshot)?.into_iter().flatten();
        changes.replace(&mut image::import(&snapshot).chain(v2).map_while(|op| {
            ended = advance(op.as_ref().map_or(0, Op::bytes) as u64);
            ended.is_ok().then(|| op.map(without_value))
        }))?;
        Ok(ended.map(|()| Layered { snapshot, changes }))
    }
}

fn without_value(op: Op) -> Op {
    match op {
        Op::Put { bucket: bucket @ Bucket::Key, key, .. } => {
            Op::Put { bucket, key, value: Bytes::from_static(IN_SNAPSHOT) }
        }
        op => op,
    }
}

impl Backend for Layered {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        let rows = self.snapshot.bucket(Bucket::Key.name().as_bytes())?;
        let changes = self.changes.read()?;
        let Some(rows) = rows else { return Ok(changes) };
        Ok(Box::new(LayeredRead { rows, changes }))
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
    rows: backend::bbolt::Bucket<'a, DbFile>,
    changes: Box<dyn ReadTx + 'a>,
}

impl ReadTx for LayeredRead<'_> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        let value = self.changes.get(bucket, key)?;
        if bucket != Bucket::Key || value.as_deref() != Some(IN_SNAPSHOT) {
            return Ok(value);
        }
        Ok(Some(self.rows.get(key)?.ok_or(MISSING)?.into()))
    }

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        if bucket != Bucket::Key {
            return self.changes.scan(bucket, from, visit);
        }
        let mut cursor = self.rows.cursor();
        cursor.seek(from)?;
        let mut visit_row = |key: &[u8], value: &[u8]| {
            if value != IN_SNAPSHOT {
                return Ok(visit(key, value));
            }
            // Skips the rows that a compaction has deleted.
            while let Some(row) = cursor.next()? {
                if row.key == key {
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
    use std::{fs, io::Write};

    use api::{ids::Revision, kv::KeyValue};
    use backend::{image::Image, mem::MemBackend, schema::key::RevisionKey};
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
        let (model, directory) = (MemBackend::new(), tempfile::tempdir().unwrap());
        model.commit(&Vec::from_iter((1..=ROWS).map(put))).unwrap();
        let path = directory.path().join("db");
        let (view, mut file) = (model.read().unwrap(), fs::File::create(&path).unwrap());
        Image::plan(&*view).unwrap().write(&mut |chunk| file.write_all(&chunk)).unwrap();
        drop(view);
        let store = directory.path().join("store");
        let cancelled = Layered::open(&path, &store, &mut |_| Err(Failure::error("cancelled")));
        assert_eq!(cancelled.unwrap().err(), Some(Failure::error("cancelled")));
        let layered = Layered::open(&path, &store, &mut |_| Ok(())).unwrap().unwrap();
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
}
