//! Reads a bbolt file as a sequence of backend operations.

use crate::bbolt::{Cursor, Db, Source};
use api::{ids::Revision, kv::KeyValue};
use bytes::Bytes;
use prost::Message;

use crate::{
    Bucket, Error, Op,
    schema::{key, revision},
};

/// Returns the operations that fill an empty backend from `db`: etcd's ten buckets, and the
/// `revision` bucket, which is derived from `key`. Other buckets are ignored.
pub fn import<S: Source>(db: &Db<S>) -> Import<'_, S> {
    let mut left = Bucket::ALL.to_vec();
    left.retain(|bucket| bucket.is_of_etcd());
    import_buckets(db, left)
}

pub(super) fn import_buckets<S: Source>(db: &Db<S>, mut left: Vec<Bucket>) -> Import<'_, S> {
    left.reverse();
    Import { db, left, open: None, pending: None, newest: None }
}

/// Returns the operations that fill [`Bucket::V2`], if the file has that bucket.
pub fn import_v2<S: Source>(db: &Db<S>) -> Result<Option<Import<'_, S>>, Error> {
    if db.bucket(Bucket::V2.name().as_bytes())?.is_none() {
        return Ok(None);
    }
    Ok(Some(import_buckets(db, vec![Bucket::V2])))
}

/// The iterator that [`import`] returns. It stops after its first error.
pub struct Import<'d, S> {
    db: &'d Db<S>,
    /// The remaining buckets, in reverse order.
    left: Vec<Bucket>,
    open: Option<(Bucket, Cursor<'d, S>)>,
    /// The `revision` row for the `key` row that was just returned.
    pending: Option<Op>,
    /// The last revision of the `key` bucket.
    newest: Option<Revision>,
}

impl<S: Source> Iterator for Import<'_, S> {
    type Item = Result<Op, Error>;

    fn next(&mut self) -> Option<Result<Op, Error>> {
        if let Some(op) = self.pending.take() {
            return Some(Ok(op));
        }
        let next = self.step();
        if next.is_err() {
            self.left = Vec::new();
            self.open = None;
        }
        next.transpose()
    }
}

impl<S: Source> Import<'_, S> {
    fn step(&mut self) -> Result<Option<Op>, Error> {
        loop {
            let Some((bucket, cursor)) = &mut self.open else {
                let Some(bucket) = self.left.pop() else { return Ok(None) };
                let found = self.db.bucket(bucket.name().as_bytes())?;
                self.open = found.map(|found| (bucket, found.cursor()));
                continue;
            };
            let bucket = *bucket;
            let Some(entry) = cursor.next()? else {
                self.open = None;
                continue;
            };
            if entry.is_bucket {
                let what = "unexpected nested bucket";
                return Err(Error::Corrupt { bucket: bucket.name(), what });
            }
            let key = Bytes::copy_from_slice(entry.key);
            let value = Bytes::copy_from_slice(entry.value);
            if bucket == Bucket::Key {
                self.pending = Some(revision_row(&mut self.newest, &key, &value)?);
            }
            return Ok(Some(Op::Put { bucket, key, value }));
        }
    }
}

/// Validates a row of the `key` bucket that follows `newest`, and returns its row for the
/// `revision` bucket.
pub(super) fn revision_row(
    newest: &mut Option<Revision>,
    stored: &Bytes,
    value: &Bytes,
) -> Result<Op, Error> {
    let (revision, deleted, kv) = key_value(stored, value)?;
    // A revision is either a put or a delete, never both.
    if newest.is_some_and(|newest| newest >= revision) {
        return Err(corrupt("duplicate revision"));
    }
    *newest = Some(revision);
    Ok(revision::put(stored, &record_of(&kv, deleted)))
}

/// Derives the value of the `revision` bucket from a row of the `key` bucket.
pub fn revision_record(stored: &[u8], value: &Bytes) -> Result<Bytes, Error> {
    let (_, deleted, kv) = key_value(stored, value)?;
    Ok(record_of(&kv, deleted).encode())
}

fn record_of(kv: &KeyValue, deleted: bool) -> revision::Record<'_> {
    let number = |number: i64| if deleted { 0 } else { number };
    revision::Record {
        key: &kv.key,
        create_revision: number(kv.create_revision),
        version: number(kv.version),
        lease: number(kv.lease),
    }
}

/// Decodes a row of the `key` bucket into its revision, whether it is a tombstone, and the
/// key-value. An empty value is valid, because a restore that bumps the revision writes one.
pub fn key_value(stored: &[u8], value: &Bytes) -> Result<(Revision, bool, KeyValue), Error> {
    let (revision, deleted) =
        key::decode(stored).ok_or_else(|| corrupt("a key is not a revision"))?;
    let kv = KeyValue::decode(value.clone())
        .map_err(|_| corrupt("a value cannot be decoded as a key-value"))?;
    Ok((revision, deleted, kv))
}

fn corrupt(what: &'static str) -> Error {
    Error::Corrupt { bucket: Bucket::Key.name(), what }
}
