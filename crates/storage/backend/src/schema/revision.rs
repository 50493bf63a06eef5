//! Bucket `revision`, which etcd does not have. It holds what the key index needs of each revision,
//! so that the index can be rebuilt without reading values.
//!
//! Keys are those of the `key` bucket. A value has `create_revision`, `version` and `lease` as
//! protobuf varints, followed by the user key. The three numbers are 0 for a tombstone.

use bytes::{Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint};

use super::key::{self, RevisionKey};
use crate::{Bucket, Op};

/// The most bytes that the three numbers of a record take.
const NUMBERS_BYTES_MAX: usize = 30;
/// The size of a buffer that the rows of consecutive revisions share.
const SHARED_BYTES: usize = 8 << 10;

/// The fields of a revision that the key index needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// The user key.
    pub key: &'a [u8],
    /// The revision that created the key, or 0 for a tombstone.
    pub create_revision: i64,
    /// The number of puts since the key was created, or 0 for a tombstone.
    pub version: i64,
    /// The key's lease, or 0 for none.
    pub lease: i64,
}

impl Record<'_> {
    pub fn encode(&self) -> Bytes {
        [self.numbers(&mut [0; NUMBERS_BYTES_MAX]), self.key].concat().into()
    }

    /// Encodes the part that precedes the key.
    fn numbers<'b>(&self, buffer: &'b mut [u8; NUMBERS_BYTES_MAX]) -> &'b [u8] {
        let mut unused = &mut buffer[..];
        for number in [self.create_revision, self.version, self.lease] {
            encode_varint(number as u64, &mut unused);
        }
        let length = NUMBERS_BYTES_MAX - unused.len();
        &buffer[..length]
    }
}

/// Builds the two rows of each new revision. Their revision keys and records share buffers, so that
/// a write allocates nothing for them. Rows are dropped in order once they are committed, so none
/// keeps a buffer alive for long.
#[derive(Debug, Default)]
pub struct RowBuilder(BytesMut);

impl RowBuilder {
    /// Returns the operations that store the encoded key-value `kv` and its record at `revision`.
    pub fn rows(&mut self, revision: RevisionKey, kv: Bytes, record: &Record<'_>) -> [Op; 2] {
        let mut numbers = [0; NUMBERS_BYTES_MAX];
        let parts = [&revision[..], record.numbers(&mut numbers), record.key];
        let length: usize = parts.iter().map(|part| part.len()).sum();
        if self.0.capacity() < length {
            self.0 = BytesMut::with_capacity(length.max(SHARED_BYTES));
        }
        for part in parts {
            self.0.extend_from_slice(part);
        }
        let mut value = self.0.split().freeze();
        let key = value.split_to(revision.len());
        [key::put(&key, kv), Op::Put { bucket: Bucket::Revision, key, value }]
    }
}

pub fn decode(mut value: &[u8]) -> Option<Record<'_>> {
    let create_revision = decode_varint(&mut value).ok()? as i64;
    let version = decode_varint(&mut value).ok()? as i64;
    let lease = decode_varint(&mut value).ok()? as i64;
    Some(Record { key: value, create_revision, version, lease })
}

pub fn put(revision: &Bytes, record: &Record<'_>) -> Op {
    Op::Put { bucket: Bucket::Revision, key: revision.clone(), value: record.encode() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn short_records_are_refused() {
        let bytes: [&[u8]; 3] = [b"", b"\x01\x01", b"\xff\xff"];
        for bytes in bytes {
            assert_eq!(decode(bytes), None);
        }
    }

    #[test]
    fn rows_in_shared_buffers_equal_those_built_separately() {
        let mut builder = RowBuilder::default();
        let mut shared = vec![];
        let mut separate = vec![];
        for (main, bytes) in (1..).zip([0, 5, 3000, 3000, 3000, 3 * SHARED_BYTES, 1]) {
            let key = vec![main as u8; bytes];
            let record = Record { key: &key, create_revision: -1, version: -main, lease: i64::MIN };
            let revision = RevisionKey::new(api::ids::Revision { main, sub: 7 }, main % 2 == 0);
            shared.extend(builder.rows(revision, "kv".into(), &record));
            let stored = revision.to_bytes();
            separate.extend([key::put(&stored, "kv".into()), put(&stored, &record)]);
        }
        assert_eq!(shared, separate);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn round_trip(
            key in prop::collection::vec(any::<u8>(), 0..40),
            create_revision: i64, version: i64, lease: i64,
        ) {
            let record = Record { key: &key, create_revision, version, lease };
            let bytes = record.encode();
            prop_assert_eq!(decode(&bytes), Some(record));
        }
    }
}
