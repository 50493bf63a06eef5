//! The sum of the rows, with which a reader proves that a copy of the file has one commit's rows.
//!
//! LMDB's pages have no transaction number, so a copy that is made during commits can have valid
//! pages of several. Each row that the logical size counts therefore has a term, and every commit
//! records the wrapping sum of all terms together with that size (`logical`).
//!
//! A term depends on the row's checksum. That of a key-value depends only on its key, because a
//! revision always has the same value. A file without a sum can thus get one from the small
//! `revision` bucket.

use super::{DataFile, LONG, LmdbRead, ahead::Ahead, logical, long, pieces::Head};
use crate::{
    Bucket, Error,
    engine::{
        error::engine,
        seal::{SEAL_BYTES, Seals},
    },
};

/// Returns the term of a stored row, which ends with its checksum.
pub(super) fn term(seals: &Seals, bucket: Bucket, key: &[u8], row: &[u8]) -> u64 {
    let checksum = match bucket {
        _ if !logical::is_counted(bucket) => return 0,
        Bucket::Key => seals.checksum(bucket, key, &[]),
        _ => row.last_chunk::<SEAL_BYTES>().map_or(0, |seal| u32::from_le_bytes(*seal)),
    };

    // This is SplitMix64. Checksums are linear, so the changes of two rows could cancel out.
    let mut mixed = u64::from(checksum).wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

impl DataFile {
    /// Returns the term of a row with a long key, unless it is corrupt.
    pub(super) fn term_of_long(&self, bucket: Bucket, row: &[u8]) -> Option<u64> {
        let (key, sealed) = long::split(row)?;
        self.seals.open(bucket, key, sealed).map(|_| term(&self.seals, bucket, key, sealed))
    }
}

impl LmdbRead {
    /// Computes the sum, and takes the keys of the key-values from the bucket `listing`. Returns
    /// `None` if a row is corrupt, or if that bucket has another number of rows.
    pub(super) fn add_up_terms(&self, listing: Bucket) -> Result<Option<u64>, Error> {
        let count = |bucket| self.bucket(bucket).len(&self.txn).map_err(engine);
        if count(listing)? != count(Bucket::Key)? {
            return Ok(None);
        }

        let seals = &self.file.seals;
        let mut sum = 0_u64;
        for bucket in Bucket::ALL.into_iter().filter(|bucket| logical::is_counted(*bucket)) {
            let read = if bucket == Bucket::Key { listing } else { bucket };
            let mut ahead = Ahead::new(self.tree(read as usize));
            let mut cursor = self.cursor(read as usize, read, &[])?;
            while let Some((key, row)) = cursor.next_row()? {
                ahead.reach(key);
                self.note_scanned(row);
                let is_intact = self.plain.has(read, key)
                    || seals.open_encoded(read, key, row).is_some()
                    || Head::open(seals, read, key, row).is_some();
                if !is_intact {
                    return Ok(None);
                }
                sum = sum.wrapping_add(term(seals, bucket, key, row));
            }

            let own = [bucket as u8];
            let mut cursor = self.cursor(LONG, bucket, &own)?;
            while let Some((_, row)) = cursor.next_row()?.filter(|(key, _)| key.starts_with(&own)) {
                let Some(term) = self.file.term_of_long(bucket, row) else { return Ok(None) };
                sum = sum.wrapping_add(term);
            }
        }
        self.forget_pages();
        Ok(Some(sum))
    }
}
