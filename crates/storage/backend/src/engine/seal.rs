//! Row checksums. A *sealed* row is a value followed by its four-byte checksum.
//!
//! The checksum is the CRC-32C of the bucket name, the key and the value, so a row under the wrong
//! key fails too. Every read verifies it. It is internal to the engine, and is not part of hashes
//! or snapshots.

use heed::{Database, RoTxn, RwTxn, WithoutTls, types::Bytes};

use crate::{Bucket, crc};

pub(super) const SEAL_BYTES: usize = 4;

/// How a value is stored. The discriminant is XORed into the checksum, so it needs no extra byte
/// and rows of format 2 read as plain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(super) enum Encoding {
    Plain = 0,
    Compressed = 0x6c7a_3401,
}

/// The keys of the records that hold each generation's last row without a checksum.
pub(super) const PLAIN_KEYS: [&[u8]; 2] = [b"plain", b"plain'"];

/// The checksum of each bucket's name, which seeds the checksums of its rows.
pub(super) struct Seals([u32; Bucket::ALL.len()]);

impl Seals {
    pub(super) fn new() -> Seals {
        Seals(Bucket::ALL.map(|bucket| crc32c::crc32c(bucket.name().as_bytes())))
    }

    #[inline]
    pub(super) fn checksum(&self, bucket: Bucket, key: &[u8], value: &[u8]) -> u32 {
        crc::append_row(self.0[bucket as usize], key, value)
    }

    /// Writes a plain value and its checksum to `out`.
    pub(super) fn seal(&self, bucket: Bucket, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        self.seal_encoded(bucket, key, (value, Encoding::Plain), out);
    }

    /// Writes an encoded value and its checksum to `out`.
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

    /// Returns the value of a sealed row, or `None` if the row is corrupt or not plain.
    pub(super) fn open<'v>(&self, bucket: Bucket, key: &[u8], row: &'v [u8]) -> Option<&'v [u8]> {
        let (value, encoding) = self.open_encoded(bucket, key, row)?;
        (encoding == Encoding::Plain).then_some(value)
    }

    /// Returns the value and encoding of a sealed row, or `None` if the checksum does not match.
    #[inline]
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

/// The last revision key whose rows have no checksum, in a backend that was upgraded from format 1.
#[derive(Clone, Default)]
pub(super) struct UnsealedUpTo(pub(super) Option<Vec<u8>>);

impl UnsealedUpTo {
    pub(super) fn read(
        state: Database<'_, Bytes, Bytes>,
        txn: &RoTxn<'_, WithoutTls>,
        generation: usize,
    ) -> Result<UnsealedUpTo, heed::Error> {
        Ok(UnsealedUpTo(state.get(txn, PLAIN_KEYS[generation])?.map(<[u8]>::to_vec)))
    }

    /// Whether a row has no checksum.
    #[inline]
    pub(super) fn has(&self, bucket: Bucket, key: &[u8]) -> bool {
        bucket.is_append_only() && self.0.as_deref().is_some_and(|last| key <= last)
    }

    /// Deletes the record of a generation that is being emptied.
    pub(super) fn forget(
        state: Database<'_, Bytes, Bytes>,
        txn: &mut RwTxn<'_>,
        generation: usize,
    ) -> Result<(), heed::Error> {
        state.delete(txn, PLAIN_KEYS[generation]).map(drop)
    }
}

#[cfg(test)]
mod tests;
