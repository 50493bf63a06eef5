//! Decides which values are stored compressed, and counts the bytes that this saves.
//!
//! The count lets the quota go by the size without compression. Snapshots have that size, and a store
//! within its quota must fit into that of a member which does not compress, such as etcd.
//!
//! Invariant: the count of a generation is the sum of [`DataFile::saving`] over its compressed rows.
//! A row that is damaged when it goes stays counted until the store is replaced. A count that fails its
//! checksum stands at 0 until the next start makes it anew: a commit must not wait for a walk of all rows.

use heed::{RoTxn, RwTxn, WithoutTls};

use super::{DataFile, pieces::Head};
use crate::{
    Bucket, Error,
    engine::{
        error::engine,
        limits::{COMPRESSED_BYTES_MIN, COMPRESSED_PERCENT_MAX, WHOLE_BYTES_MAX},
        lz4,
        seal::Encoding,
    },
};

/// For each generation, the key of its count among the engine's records.
const SAVED_KEYS: [&[u8]; 2] = [b"saved", b"saved'"];
/// Bytes of a row by revision beside its value: key, checksum and LMDB's own.
const ROW_BYTES: usize = 32;

impl DataFile {
    /// Compresses a value into `out`, and tells whether it is to be stored so.
    pub(super) fn compress(&self, bucket: Bucket, value: &[u8], out: &mut Vec<u8>) -> bool {
        let Some(compressor) = &self.compressor else { return false };
        bucket == Bucket::Key
            && value.len() >= COMPRESSED_BYTES_MIN
            && compressor.lock().compress(value, out).is_some()
            && out.len() < value.len()
            && self.footprint(out.len()) * 100
                <= self.footprint(value.len()) * COMPRESSED_PERCENT_MAX
    }

    /// The bytes of the file that a value takes among others of its length.
    fn footprint(&self, bytes: usize) -> u64 {
        match self.piece_bytes / (bytes + ROW_BYTES) {
            0 | 1 => bytes.next_multiple_of(self.piece_bytes) as u64,
            in_a_page => (self.piece_bytes / in_a_page) as u64,
        }
    }

    /// The bytes of the file that compression spares a value of `length`. The formula is part of format 4:
    /// a delete takes from the count what the put has added.
    pub(super) fn saving(&self, length: usize, stored: usize) -> u64 {
        self.footprint(length).saturating_sub(self.footprint(stored))
    }

    /// The [`DataFile::saving`] of a stored row; `None` unless it is compressed.
    pub(super) fn saving_of_row(&self, bucket: Bucket, key: &[u8], row: &[u8]) -> Option<u64> {
        // A compressed value of this length is in pieces. So a delete reads neither the megabytes of a
        // value of format 2, nor as far as a damaged length says.
        if row.len() > WHOLE_BYTES_MAX + ROW_BYTES {
            return None;
        }
        let (length, stored) = match self.seals.open_encoded(bucket, key, row) {
            Some((_, Encoding::Plain)) => return None,
            Some((stored, Encoding::Compressed)) => (lz4::length(stored)?, stored.len()),
            None => Head::open(&self.seals, bucket, key, row)?.compression()?,
        };
        Some(self.saving(length, stored))
    }

    /// Reads the count of a generation; `None` if it is damaged.
    pub(super) fn saved(
        &self,
        txn: &RoTxn<'_, WithoutTls>,
        generation: usize,
    ) -> Result<Option<u64>, heed::Error> {
        let Some(row) = self.state.get(txn, SAVED_KEYS[generation])? else { return Ok(Some(0)) };
        let count = self.seals.open(Bucket::Key, SAVED_KEYS[generation], row);
        Ok(count.and_then(|count| count.try_into().ok()).map(u64::from_le_bytes))
    }

    /// Adds up the count from the rows, if it is damaged. The file is not shared yet.
    pub(super) fn mend_saved(&self) -> Result<(), Error> {
        let txn = self.env.read_txn().map_err(engine)?;
        let active = self.active(&txn).map_err(engine)?;
        if self.saved(&txn, active).map_err(engine)?.is_some() {
            return Ok(());
        }
        let rows = self.generations[active][Bucket::Key as usize].iter(&txn).map_err(engine)?;
        // A page that cannot be read is for readers and the scrub to report.
        let rows = rows.map_while(Result::ok);
        let saved = rows.filter_map(|(key, row)| self.saving_of_row(Bucket::Key, key, row)).sum();
        drop(txn);
        self.write(|txn| self.set_saved(txn, active, saved))
    }

    /// Writes the count of a generation, if it has changed.
    pub(super) fn set_saved(
        &self,
        txn: &mut RwTxn<'_>,
        generation: usize,
        bytes: u64,
    ) -> Result<(), heed::Error> {
        if self.saved(txn, generation)? == Some(bytes) {
            return Ok(());
        }
        let (key, mut row) = (SAVED_KEYS[generation], Vec::new());
        self.seals.seal(Bucket::Key, key, &bytes.to_le_bytes(), &mut row);
        self.state.put(txn, key, &row)
    }
}

#[cfg(test)]
mod tests;
