//! Stores rows whose keys exceed LMDB's limit of 511 bytes, as user and role names can.
//!
//! They have a separate database, keyed by the bucket number and the SHA-256 of the key. The value
//! starts with the full key. Such rows are rare, so a scan loads those of its bucket into memory
//! and merges them in.

use std::borrow::Cow;

use heed::RwTxn;
use sha2::{Digest, Sha256};

use super::{
    DataFile, LONG, LmdbRead,
    logical::{self, Totals},
};
use crate::{
    Bucket, Error, Op,
    engine::{limits::WHOLE_BYTES_MAX, seal::SEAL_BYTES},
};

/// The longest key that LMDB accepts.
pub(super) const SHORT_BYTES_MAX: usize = thresholds::LMDB_KEY_BYTES_MAX;
/// The database name for each generation.
pub(super) const NAMES: [&str; 2] = ["long", "long'"];
/// The size of the length prefix of a stored key.
const LENGTH_BYTES: usize = 4;

type Row<'v> = (&'v [u8], &'v [u8]);

pub(in crate::engine) fn is_long(key: &[u8]) -> bool {
    key.len() > SHORT_BYTES_MAX
}

/// Returns the short key under which a row with a long key is stored.
pub(in crate::engine) fn lmdb_key(bucket: Bucket, key: &[u8]) -> Vec<u8> {
    let mut lmdb_key = vec![bucket as u8];
    lmdb_key.extend_from_slice(&Sha256::digest(key));
    lmdb_key
}

/// Returns a value that sorts rows as their databases do, whether their keys are long or short.
///
/// A transaction changes its rows in this order, so that it does not return to a page. LMDB cannot
/// spill a dirty page that has become empty, and fails with `MDB_TXN_FULL` if too many have.
pub(in crate::engine) fn position(bucket: Bucket, key: &[u8]) -> (usize, Cow<'_, [u8]>) {
    match is_long(key) {
        true => (LONG, lmdb_key(bucket, key).into()),
        false => (bucket as usize, key.into()),
    }
}

/// Splits a stored row into the full key and the sealed value.
pub(super) fn split(row: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = row.split_first_chunk::<LENGTH_BYTES>()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}

/// Returns the logical size of a stored row, which contains both the key and the value.
pub(super) fn logical_size_of(bucket: Bucket, row: &[u8]) -> u64 {
    logical::of_row(bucket, 0, row.len().saturating_sub(LENGTH_BYTES + SEAL_BYTES))
}

impl DataFile {
    /// Applies a change to a row with a long key. Returns the totals of the new and the previous
    /// row.
    pub(super) fn apply_long(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        op: &Op,
    ) -> Result<[Totals; 2], heed::Error> {
        let bucket = op.bucket();
        let key = op.key();
        debug_assert!(is_long(key), "a short key is stored in its bucket");
        let lmdb_key = lmdb_key(bucket, key);
        let totals_of = |row: &[u8], is_readable: bool| Totals {
            size: logical_size_of(bucket, row),
            sum: is_readable.then(|| self.term_of_long(bucket, row)).flatten(),
        };
        // A much longer row may have a corrupt length, which reaches beyond the file.
        let previous = self.long[to].get(txn, &lmdb_key)?.map_or(Totals::default(), |row| {
            totals_of(row, row.len() <= key.len() + WHOLE_BYTES_MAX)
        });
        let Op::Put { value, .. } = op else {
            return self.long[to].delete(txn, &lmdb_key).map(|_| [Totals::default(), previous]);
        };
        let mut sealed = Vec::new();
        self.seals.seal(bucket, key, value, &mut sealed);
        let length = u32::try_from(key.len()).expect("the length of a key was checked");
        let row = [&length.to_be_bytes()[..], key, &sealed].concat();
        self.long[to].put(txn, &lmdb_key, &row).map(|()| [totals_of(&row, true), previous])
    }
}

impl LmdbRead {
    pub(super) fn get_long(&self, bucket: Bucket, key: &[u8]) -> Result<Option<&[u8]>, Error> {
        debug_assert!(is_long(key), "a short key is read from its bucket");
        let row = self.find(LONG, bucket, &lmdb_key(bucket, key))?;
        row.map(|row| self.open_long(bucket, key, row).map(|(_, value)| value)).transpose()
    }

    /// Returns the rows with long keys from `from` on, sorted by key.
    pub(super) fn scan_long(&self, bucket: Bucket, from: &[u8]) -> Result<Vec<Row<'_>>, Error> {
        // A whole scan passes the rows of all buckets, because only their total is recorded.
        let is_whole = from.is_empty();
        let own = [bucket as u8];
        let mut cursor = self.cursor(LONG, bucket, if is_whole { &[] } else { &own })?;

        let mut rows = Vec::new();
        while let Some((lmdb_key, row)) = cursor.next_row()? {
            match lmdb_key.first().and_then(|number| Bucket::ALL.get(usize::from(*number))) {
                Some(other) if *other != bucket && is_whole => continue,
                Some(other) if *other != bucket => break,
                _ => {}
            }
            let (key, value) = self.open_long(bucket, lmdb_key, row)?;
            if key >= from {
                rows.push((key, value));
            }
        }
        rows.sort_unstable();
        Ok(rows)
    }

    /// Verifies a row, and returns its key and value. A corrupt row is reported under the key
    /// `shown`.
    fn open_long<'v>(&self, bucket: Bucket, shown: &[u8], row: &'v [u8]) -> Result<Row<'v>, Error> {
        let opened = split(row)
            .and_then(|(key, sealed)| Some((key, self.file.seals.open(bucket, key, sealed)?)));
        opened.ok_or_else(|| self.file.corruption.add(bucket, shown))
    }
}
