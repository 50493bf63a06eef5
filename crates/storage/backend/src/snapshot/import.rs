//! Reads a bbolt file as a sequence of backend operations.

use crate::bbolt::{self, Cursor, Db, Source};
use api::{ids::Revision, kv::KeyValue};
use bytes::Bytes;
use prost::{
    Message,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};

use crate::{
    Bucket, Error, Op,
    schema::{
        key::{self, RevisionKey},
        revision::{Record, RowBuilder},
    },
};

const NO_REVISION: &str = "a key is not a revision";
const NO_KEY_VALUE: &str = "a value cannot be decoded as a key-value";

/// Returns the operations that fill an empty backend from `db`: etcd's ten buckets, and the
/// `revision` bucket, which is derived from `key`. Other buckets are ignored.
pub fn import<S: Source>(db: &Db<S>) -> Import<'_> {
    let mut left = Bucket::ALL.to_vec();
    left.retain(|bucket| bucket.is_of_etcd());
    import_buckets(db, left)
}

pub(super) fn import_buckets<S: Source>(db: &Db<S>, mut left: Vec<Bucket>) -> Import<'_> {
    left.reverse();
    Import { root: db.root(), left, open: None, pending: None, revisions: Revisions::default() }
}

/// Returns the operations that fill [`Bucket::V2`], if the file has that bucket.
pub fn import_v2<S: Source>(db: &Db<S>) -> Result<Option<Import<'_>>, Error> {
    if db.bucket(Bucket::V2.name().as_bytes())?.is_none() {
        return Ok(None);
    }
    Ok(Some(import_buckets(db, vec![Bucket::V2])))
}

/// The iterator that [`import`] returns. It stops after its first error.
pub struct Import<'d> {
    root: bbolt::Bucket<'d>,
    /// The remaining buckets, in reverse order.
    left: Vec<Bucket>,
    open: Option<(Bucket, Cursor<'d>)>,
    /// The `revision` row for the `key` row that was just returned.
    pending: Option<Op>,
    revisions: Revisions,
}

impl Iterator for Import<'_> {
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

impl Import<'_> {
    fn step(&mut self) -> Result<Option<Op>, Error> {
        loop {
            let Some((bucket, cursor)) = &mut self.open else {
                let Some(bucket) = self.left.pop() else { return Ok(None) };
                let found = self.root.bucket(bucket.name().as_bytes())?;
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
            if bucket == Bucket::Key {
                let [row, revision] = self.revisions.rows(entry.key, entry.value)?;
                self.pending = Some(revision);
                return Ok(Some(row));
            }
            let key = Bytes::copy_from_slice(entry.key);
            let value = Bytes::copy_from_slice(entry.value);
            return Ok(Some(Op::Put { bucket, key, value }));
        }
    }
}

/// Follows the rows of the `key` bucket in their order.
#[derive(Default)]
pub(super) struct Revisions {
    pub(super) newest: Option<Revision>,
    builder: RowBuilder,
}

impl Revisions {
    /// Validates the next row, and returns it together with its row for the `revision` bucket.
    pub(super) fn rows(&mut self, stored: &[u8], value: &[u8]) -> Result<[Op; 2], Error> {
        let (revision, deleted, record) = record(stored, value)?;
        // A revision is either a put or a delete, never both.
        if self.newest.is_some_and(|newest| newest >= revision) {
            return Err(corrupt("duplicate revision"));
        }
        self.newest = Some(revision);
        let key = RevisionKey::new(revision, deleted);
        Ok(self.builder.rows(key, Bytes::copy_from_slice(value), &record))
    }
}

/// Derives the value of the `revision` bucket from a row of the `key` bucket.
pub fn revision_record(stored: &[u8], value: &[u8]) -> Result<Bytes, Error> {
    Ok(record(stored, value)?.2.encode())
}

/// Accepts the same rows as [`key_value`], but copies nothing, and returns only the record for the
/// `revision` bucket.
pub fn record<'v>(stored: &[u8], value: &'v [u8]) -> Result<(Revision, bool, Record<'v>), Error> {
    let (revision, deleted) = key::decode(stored).ok_or_else(|| corrupt(NO_REVISION))?;
    let mut record = decode_record(value).ok_or_else(|| corrupt(NO_KEY_VALUE))?;
    if deleted {
        record = Record { key: record.key, ..Record::default() };
    }
    Ok((revision, deleted, record))
}

/// Validates an encoded [`KeyValue`], of which prost cannot borrow the fields.
fn decode_record(mut rest: &[u8]) -> Option<Record<'_>> {
    let mut record = Record::default();
    while !rest.is_empty() {
        let (tag, kind) = decode_key(&mut rest).ok()?;
        if tag > 6 {
            skip_field(kind, tag, &mut rest, DecodeContext::default()).ok()?;
            continue;
        }

        let number = decode_varint(&mut rest).ok()?;
        match (tag, kind) {
            (1, WireType::LengthDelimited) => {
                record.key = rest.split_off(..number.try_into().ok()?)?
            }
            (2, WireType::Varint) => record.create_revision = number as i64,
            (3, WireType::Varint) => {}
            (4, WireType::Varint) => record.version = number as i64,
            (5, WireType::LengthDelimited) => rest = rest.get(number.try_into().ok()?..)?,
            (6, WireType::Varint) => record.lease = number as i64,
            _ => return None,
        }
    }
    Some(record)
}

/// Decodes a row of the `key` bucket into its revision, whether it is a tombstone, and the
/// key-value. An empty value is valid, because a restore that bumps the revision writes one.
pub fn key_value(stored: &[u8], value: &Bytes) -> Result<(Revision, bool, KeyValue), Error> {
    let (revision, deleted) = key::decode(stored).ok_or_else(|| corrupt(NO_REVISION))?;
    let kv = KeyValue::decode(value.clone()).map_err(|_| corrupt(NO_KEY_VALUE))?;
    Ok((revision, deleted, kv))
}

fn corrupt(what: &'static str) -> Error {
    Error::Corrupt { bucket: Bucket::Key.name(), what }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Generates fields with any tag and type, most of them valid, and some stray bytes.
    fn field() -> impl Strategy<Value = Vec<u8>> {
        let kv = |(key, value, numbers): (Vec<u8>, Vec<u8>, [i64; 4])| {
            let [create_revision, mod_revision, version, lease] = numbers;
            let [key, value] = [key, value].map(Bytes::from);
            KeyValue { key, create_revision, mod_revision, version, value, lease }.encode_to_vec()
        };
        prop_oneof![
            3 => any::<(Vec<u8>, Vec<u8>, [i64; 4])>().prop_map(kv),
            3 => (0..80_u8).prop_map(|head| vec![head, 0]),
            1 => prop::collection::vec(any::<u8>(), 0..4),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]
        #[test]
        fn a_record_is_decoded_as_by_prost(fields in prop::collection::vec(field(), 0..4)) {
            let value = fields.concat();
            let kv = KeyValue::decode(&value[..]).ok();
            let expected = kv.as_ref().map(|kv| {
                let KeyValue { create_revision, version, lease, .. } = *kv;
                Record { key: &kv.key, create_revision, version, lease }
            });
            prop_assert_eq!(decode_record(&value), expected);
        }
    }
}
