//! The checksum of a stored row: the last four bytes of its value.
//!
//! CRC-32C over the name of the bucket, key and value, so a row that turns up under another key does
//! not pass either. It is computed when a row is written and compared each time one is read; nobody
//! above sees it, and it takes no part in hashes and images.

use heed::{Database, RoTxn, RwTxn, WithoutTls, types::Bytes};

use crate::Bucket;

/// Length of the checksum.
pub(super) const SEAL_BYTES: usize = 4;

/// The form of a stored value. Its number is added to the checksum by exclusive or, so a row says its
/// form without a further byte, and rows of format 2 are plain ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(super) enum Encoding {
    Plain = 0,
    Compressed = 0x6c7a_3401,
}

/// For each generation, the key of its last row without a checksum.
pub(super) const PLAIN_KEYS: [&[u8]; 2] = [b"plain", b"plain'"];

/// The checksum of each bucket's name: what those of its rows begin with.
pub(super) struct Seals([u32; Bucket::ALL.len()]);

impl Seals {
    pub(super) fn new() -> Seals {
        Seals(Bucket::ALL.map(|bucket| crc32c::crc32c(bucket.name().as_bytes())))
    }

    /// The checksum of a value under its key.
    pub(super) fn checksum(&self, bucket: Bucket, key: &[u8], value: &[u8]) -> u32 {
        let key = crc32c::crc32c_append(self.0[bucket as usize], key);
        crc32c::crc32c_append(key, value)
    }

    /// Puts a plain value and its checksum into `out`.
    pub(super) fn seal(&self, bucket: Bucket, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        self.seal_encoded(bucket, key, (value, Encoding::Plain), out);
    }

    /// Puts a value of any form and its checksum into `out`.
    pub(super) fn seal_encoded(
        &self,
        bucket: Bucket,
        key: &[u8],
        (value, encoding): (&[u8], Encoding),
        out: &mut Vec<u8>,
    ) {
        out.clear();
        out.extend_from_slice(value);
        out.extend_from_slice(&(self.checksum(bucket, key, value) ^ encoding as u32).to_le_bytes());
    }

    /// The plain value of a sealed row; `None` when the row is not what was written.
    pub(super) fn open<'v>(&self, bucket: Bucket, key: &[u8], row: &'v [u8]) -> Option<&'v [u8]> {
        let (value, encoding) = self.open_encoded(bucket, key, row)?;
        (encoding == Encoding::Plain).then_some(value)
    }

    /// The value of a sealed row with its form; `None` when the row is not what was written.
    pub(super) fn open_encoded<'v>(
        &self,
        bucket: Bucket,
        key: &[u8],
        row: &'v [u8],
    ) -> Option<(&'v [u8], Encoding)> {
        let (value, seal) = row.split_last_chunk::<SEAL_BYTES>()?;
        let added = u32::from_le_bytes(*seal) ^ self.checksum(bucket, key, value);
        let mut encodings = [Encoding::Plain, Encoding::Compressed].into_iter();
        Some((value, encodings.find(|encoding| *encoding as u32 == added)?))
    }
}

/// The rows of one generation that have no checksum: those by revision up to a key.
#[derive(Clone, Default)]
pub(super) struct UnsealedUpTo(Option<Vec<u8>>);

impl UnsealedUpTo {
    /// Reads the note for a generation.
    pub(super) fn read(
        state: Database<Bytes, Bytes>,
        txn: &RoTxn<'_, WithoutTls>,
        generation: usize,
    ) -> Result<UnsealedUpTo, heed::Error> {
        Ok(UnsealedUpTo(state.get(txn, PLAIN_KEYS[generation])?.map(<[u8]>::to_vec)))
    }

    /// Whether a row has no checksum.
    pub(super) fn has(&self, bucket: Bucket, key: &[u8]) -> bool {
        bucket.is_append_only() && self.0.as_deref().is_some_and(|last| key <= last)
    }

    /// Forgets the note: the generation is emptied.
    pub(super) fn forget(
        state: Database<Bytes, Bytes>,
        txn: &mut RwTxn<'_>,
        generation: usize,
    ) -> Result<(), heed::Error> {
        state.delete(txn, PLAIN_KEYS[generation]).map(drop)
    }
}

#[cfg(test)]
mod tests;
