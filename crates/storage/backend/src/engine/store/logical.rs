//! Tracks the logical size of the backend, which is what the quota counts, and the sum of its rows
//! (`sum`).
//!
//! The logical size is the sum, over all rows, of the key, the uncompressed value and bbolt's
//! header for an element. etcd cannot store the same rows in less. It does not depend on the page
//! size, on compression or on the order of writes, so all members at one index have the same size.
//!
//! Each commit updates both in the same transaction as the rows. If a writer that lacks them has
//! had the file, the next start notices that and recounts:
//! - One that knows format 4 keeps a record of another length under the same key. It finds ours
//!   invalid and overwrites it, so no outdated sum remains. The size in such a record is used if it
//!   has a stamp.
//! - One for formats up to 3 leaves the record alone, but changes the consistent index or the
//!   number of revisions, which the record's stamp covers.
//!
//! A row that is corrupt when it is deleted is subtracted with its uncompressed length if the rest
//! of it still shows that. Otherwise its stored length counts, unless that is longer than the file.
//! A size that would become negative is discarded. So is the sum if a row that cannot be verified
//! is deleted, because the term that it once added is unknown.

use std::{ops::AddAssign, sync::Arc};

use heed::{RoTxn, RwTxn, WithoutTls};

use super::{DataFile, LONG, LmdbRead, long, pieces::Head, sum};
use crate::{
    Bucket, Error,
    backend::ELEMENT_BYTES,
    engine::{
        limits::WHOLE_BYTES_MAX,
        lz4,
        seal::{Encoding, SEAL_BYTES},
    },
    schema::meta::CONSISTENT_INDEX,
};

/// The key of each generation's record in the engine's own database.
pub(super) const KEYS: [&[u8]; 2] = [b"saved", b"saved'"];
/// A recount unmaps the pages that it has read after this many bytes.
const FORGET_BYTES: u64 = 64 << 20;
/// The first byte of a key-value that is not compressed.
const KEY_TAG: u8 = 0x0a;

/// Whether a bucket counts. The others are indexes that are derived from [`Bucket::Key`].
pub(super) fn is_counted(bucket: Bucket) -> bool {
    !matches!(bucket, Bucket::Revision | Bucket::Checkpoint)
}

/// Returns the logical size of a row from the lengths of its key and its uncompressed value.
pub(super) fn of_row(bucket: Bucket, key_bytes: usize, value_bytes: usize) -> u64 {
    if is_counted(bucket) { ELEMENT_BYTES + key_bytes as u64 + value_bytes as u64 } else { 0 }
}

/// The logical size and the sum of some rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) size: u64,
    /// `None` if it is unknown.
    pub(super) sum: Option<u64>,
}

impl Default for Totals {
    fn default() -> Totals {
        Totals { size: 0, sum: Some(0) }
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Totals) {
        self.size = self.size.saturating_add(other.size);
        self.sum = self.sum.zip(other.sum).map(|(own, other)| own.wrapping_add(other));
    }
}

impl Totals {
    /// Returns `None` if the size would become negative.
    pub(super) fn changed(mut self, added: Totals, removed: Totals) -> Option<Totals> {
        self += added;
        let sum = self.sum.zip(removed.sum).map(|(own, removed)| own.wrapping_sub(removed));
        Some(Totals { size: self.size.checked_sub(removed.size)?, sum })
    }
}

/// The number of revisions and the consistent index. Every write changes at least one of them.
type Stamp = [[u8; 8]; 2];

/// The totals of a generation as they are stored: the size, the stamp, and the sum if it is known.
pub(super) struct Record {
    pub(super) totals: Totals,
    stamp: Stamp,
}

impl Record {
    pub(super) fn decode(record: &[u8]) -> Option<Record> {
        let ([size, revisions, index, sum @ ..], []) = record.as_chunks() else { return None };
        let sum = sum.first().map(|sum| u64::from_le_bytes(*sum));
        let totals = Totals { size: u64::from_le_bytes(*size), sum };
        Some(Record { totals, stamp: [*revisions, *index] })
    }

    fn encode(&self) -> Vec<u8> {
        let Totals { size, sum } = self.totals;
        let words = [size.to_le_bytes()].into_iter().chain(self.stamp);
        words.chain(sum.map(u64::to_le_bytes)).flatten().collect()
    }
}

impl DataFile {
    /// Returns the totals of a stored row. A row of format 1 is not `sealed` with a checksum.
    /// The transaction has added `unwritten` bytes, which the file may not contain yet.
    pub(super) fn totals_of(
        &self,
        bucket: Bucket,
        key: &[u8],
        row: &[u8],
        sealed: bool,
        unwritten: u64,
    ) -> Totals {
        let totals = |value_bytes, is_intact: bool| Totals {
            size: of_row(bucket, key.len(), value_bytes),
            sum: (is_intact || !is_counted(bucket))
                .then(|| sum::term(&self.seals, bucket, key, row)),
        };
        if !sealed {
            return totals(row.len(), true);
        }

        let stored = row.len().saturating_sub(SEAL_BYTES);
        // A longer row is a plain value of format 2 or under a key that is too long for pieces, or
        // has a corrupt length. None of them needs to be read.
        if stored > WHOLE_BYTES_MAX {
            let fits =
                self.data.metadata().is_ok_and(|file| stored as u64 <= file.len() + unwritten);
            return totals(if fits { stored } else { WHOLE_BYTES_MAX }, false);
        }

        let (length, is_intact) = match self.seals.open_encoded(bucket, key, row) {
            Some((_, Encoding::Plain)) => (None, true),
            Some((value, Encoding::Compressed)) => (lz4::length(value), true),
            None => match Head::open(&self.seals, bucket, key, row) {
                Some(head) => (Some(head.value_bytes()), true),
                None => (self.uncompressed_length_of_corrupt(bucket, key, row), false),
            },
        };
        totals(length.unwrap_or(stored), is_intact)
    }

    /// Returns the length that the value of a corrupt row had, if it was compressed. Such a value
    /// states its length and its block implies it, so one of the two usually survives.
    fn uncompressed_length_of_corrupt(
        &self,
        bucket: Bucket,
        key: &[u8],
        row: &[u8],
    ) -> Option<usize> {
        let (value, _) = row.split_last_chunk::<SEAL_BYTES>().filter(|_| bucket == Bucket::Key)?;
        let implied = lz4::length_of_block(value);
        let corrected = implied.and_then(|length| lz4::with_length(row, length));
        if corrected.is_some_and(|row| self.seals.open_encoded(bucket, key, &row).is_some()) {
            return implied;
        }

        // The start of a plain key-value can look like a length, so the block must confirm that.
        let stated = lz4::length(value).filter(|length| *length > value.len())?;
        (value[0] != KEY_TAG || implied == Some(stated)).then_some(stated)
    }

    /// Reads the totals of a generation. Returns `None` if the record is missing, corrupt or stale.
    pub(super) fn totals(
        &self,
        txn: &RoTxn<'_, WithoutTls>,
        generation: usize,
    ) -> Result<Option<Totals>, heed::Error> {
        let key = KEYS[generation];
        let record =
            self.state.get(txn, key)?.and_then(|row| self.seals.open(Bucket::Key, key, row));
        let Some(Record { totals, stamp }) = record.and_then(Record::decode) else {
            return Ok(None);
        };
        Ok((stamp == self.stamp(txn, generation)?).then_some(totals))
    }

    pub(super) fn logical_size(
        &self,
        txn: &RoTxn<'_, WithoutTls>,
        generation: usize,
    ) -> Result<Option<u64>, heed::Error> {
        Ok(self.totals(txn, generation)?.map(|totals| totals.size))
    }

    /// Records the totals of a generation. Call it after the transaction's last change to a row.
    pub(super) fn set_totals(
        &self,
        txn: &mut RwTxn<'_>,
        generation: usize,
        totals: Totals,
    ) -> Result<(), heed::Error> {
        let record = Record { totals, stamp: self.stamp(txn, generation)? };
        let key = KEYS[generation];
        let mut row = Vec::new();
        self.seals.seal(Bucket::Key, key, &record.encode(), &mut row);
        self.state.put(txn, key, &row)
    }

    /// Deletes the record of a generation, so that the next start recounts.
    pub(super) fn forget_totals(
        &self,
        txn: &mut RwTxn<'_>,
        generation: usize,
    ) -> Result<(), heed::Error> {
        self.state.delete(txn, KEYS[generation]).map(drop)
    }

    fn stamp(&self, txn: &RoTxn<'_, WithoutTls>, generation: usize) -> Result<Stamp, heed::Error> {
        let buckets = &self.generations[generation];
        let revisions = buckets[Bucket::Key as usize].len(txn)?.to_le_bytes();
        let index = buckets[Bucket::Meta as usize].get(txn, CONSISTENT_INDEX.as_bytes())?;
        Ok([revisions, index.and_then(<[u8]>::first_chunk).copied().unwrap_or_default()])
    }

    /// Computes from the rows what the record lacks. The file is not shared yet.
    pub(super) fn recount_if_stale(self: &Arc<Self>) -> Result<(), Error> {
        let view = self.view()?;
        let active = view.generation;
        // The backend must open even if it has a corrupt page or the disk is full. Reads and
        // commits report those, and the next start tries again.
        if let Ok(recorded) = self.totals(&view.txn, active)
            && recorded.is_none_or(|recorded| recorded.sum.is_none())
            && let Ok(size) = recorded.map_or_else(|| view.add_up_rows(), |it| Ok(it.size))
        {
            let totals = Totals { size, sum: view.add_up_terms(Bucket::Revision).ok().flatten() };
            drop(view);
            if recorded != Some(totals) {
                let _retried_at_startup = self.write(|txn| self.set_totals(txn, active, totals));
            }
        }
        Ok(())
    }
}

impl LmdbRead {
    fn add_up_rows(&self) -> Result<u64, Error> {
        let mut size = 0;
        let mut forgotten = 0;
        for bucket in Bucket::ALL.into_iter().filter(|bucket| is_counted(*bucket)) {
            let mut ahead = self.ahead(bucket as usize);
            let mut cursor = self.cursor(bucket as usize, bucket, &[])?;
            while let Some((key, row)) = cursor.next_row()? {
                ahead.reach(key);
                self.note_scanned(key);
                self.note_scanned(row);
                size += self.file.totals_of(bucket, key, row, !self.plain.has(bucket, key), 0).size;
                if size - forgotten >= FORGET_BYTES {
                    forgotten = size;
                    self.forget_pages();
                }
            }

            let own = [bucket as u8];
            let mut cursor = self.cursor(LONG, bucket, &own)?;
            while let Some((_, row)) = cursor.next_row()?.filter(|(key, _)| key.starts_with(&own)) {
                size += long::logical_size_of(bucket, row);
            }
        }
        self.forget_pages();
        Ok(size)
    }
}

#[cfg(test)]
mod tests;
