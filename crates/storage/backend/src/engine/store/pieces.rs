//! Splits large values into pieces of about 4 KiB.
//!
//! An unsplit value needs contiguous pages, and LMDB searches its whole free list for them once per
//! free list record. With gigabytes of scattered free pages, committing one value of 1 MB takes a
//! second. A piece can use any free page.
//!
//! The bucket holds a *head* row with the value's length and checksum. The head's own checksum is
//! the complement of an ordinary row's, so the two cannot be confused. The pieces have a separate
//! database, keyed by bucket number, row key and piece number. The first large value raises the
//! backend to format 3.
//!
//! The key of a piece does not contain the length of the row key. A range from the first to the
//! last piece of `team1` therefore also contains the pieces of `team10`. Use [`is_foreign`] to
//! tell them apart.

use std::{borrow::Cow, ops::Bound};

use heed::{Database, MdbError, PutFlags, RoTxn, RwTxn, WithoutTls, types::Bytes};
use mutants::{Mutant, is_on};

use super::{DataFile, LmdbRead, PIECES, format, long::SHORT_BYTES_MAX};
use crate::{
    Bucket, Error,
    engine::{
        limits::WHOLE_BYTES_MAX,
        lz4,
        seal::{Encoding, Seals},
    },
};

/// The database name for each generation.
pub(super) const NAMES: [&str; 2] = ["pieces", "pieces'"];
/// The length of a new piece. One fits into a small page, and several fill a large one together
/// with their keys. Readers accept any length: a stored piece may fill a whole page.
pub(super) const PIECE_BYTES: usize = thresholds::PAGE_BYTES - 40;
/// The size of a head: the three fields of [`Head`] and its own checksum.
pub(super) const HEAD_BYTES: usize = 16;
/// The bytes that a piece's key adds to the row key.
const KEY_OVERHEAD_BYTES: usize = 5;
const _: () = assert!(thresholds::PIECES_KEY_BYTES_MAX + KEY_OVERHEAD_BYTES == SHORT_BYTES_MAX);

/// Whether a value is split. It is not if the keys of its pieces would be too long for LMDB, which
/// happens only with user and role names.
pub(super) fn is_large(key: &[u8], value: &[u8]) -> bool {
    value.len() > WHOLE_BYTES_MAX && key.len() + KEY_OVERHEAD_BYTES <= SHORT_BYTES_MAX
}

/// The row that describes a value in pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// The total length of the pieces. No request can carry 4 GiB.
    pub(super) bytes: u32,
    /// The uncompressed length if the value is compressed, and otherwise 0.
    pub(super) uncompressed: u32,
    checksum: u32,
}

impl Head {
    pub(super) fn of(
        seals: &Seals,
        bucket: Bucket,
        key: &[u8],
        (value, encoding): (&[u8], Encoding),
    ) -> Head {
        let uncompressed = lz4::length(value).filter(|_| encoding == Encoding::Compressed);
        Head {
            bytes: value.len() as u32,
            uncompressed: uncompressed.unwrap_or(0) as u32,
            checksum: seals.checksum(bucket, key, value),
        }
    }

    /// Returns the length of the uncompressed value.
    pub(super) fn value_bytes(self) -> usize {
        (if self.uncompressed > 0 { self.uncompressed } else { self.bytes }) as usize
    }

    /// Returns the value that the `joined` pieces hold, unless they are corrupt.
    pub(super) fn unpack(
        self,
        seals: &Seals,
        bucket: Bucket,
        key: &[u8],
        joined: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let is_intact = seals.checksum(bucket, key, &joined) == self.checksum;
        if joined.len() != self.bytes as usize || !is_intact {
            return None;
        }
        if self.uncompressed > 0 { lz4::decompress(&joined) } else { Some(joined) }
    }

    /// Encodes the head as a row.
    pub(in crate::engine) fn seal(
        self,
        seals: &Seals,
        bucket: Bucket,
        key: &[u8],
    ) -> [u8; HEAD_BYTES] {
        let mut row = [0; HEAD_BYTES];
        row[..4].copy_from_slice(&self.bytes.to_le_bytes());
        row[4..8].copy_from_slice(&self.uncompressed.to_le_bytes());
        row[8..12].copy_from_slice(&self.checksum.to_le_bytes());
        let own = !seals.checksum(bucket, key, &row[..12]);
        row[12..].copy_from_slice(&own.to_le_bytes());
        row
    }

    /// Decodes a head. Returns `None` for an ordinary or corrupt row.
    pub(in crate::engine) fn open(
        seals: &Seals,
        bucket: Bucket,
        key: &[u8],
        row: &[u8],
    ) -> Option<Head> {
        let row: &[u8; HEAD_BYTES] = row.try_into().ok()?;
        let [bytes, uncompressed, checksum] =
            [0, 1, 2].map(|at| u32::from_le_bytes(row.as_chunks().0[at]));
        let head = Head { bytes, uncompressed, checksum };
        (head.seal(seals, bucket, key) == *row).then_some(head)
    }
}

pub(in crate::engine) fn lmdb_key(bucket: Bucket, key: &[u8], number: u32) -> Vec<u8> {
    let mut lmdb_key = Vec::with_capacity(key.len() + KEY_OVERHEAD_BYTES);
    lmdb_key.push(bucket as u8);
    lmdb_key.extend_from_slice(key);
    lmdb_key.extend_from_slice(&number.to_be_bytes());
    lmdb_key
}

/// Returns the row to which a piece belongs, unless its key is invalid.
pub(super) fn owner(lmdb_key: &[u8]) -> Option<(Bucket, &[u8])> {
    let (bucket, rest) = lmdb_key.split_first()?;
    let (key, _number) = rest.split_last_chunk::<4>().filter(|(key, _)| !key.is_empty())?;
    Some((*Bucket::ALL.get(usize::from(*bucket))?, key))
}

pub(in crate::engine) fn between<'k>(
    first: &'k [u8],
    last: &'k [u8],
) -> (Bound<&'k [u8]>, Bound<&'k [u8]>) {
    (Bound::Included(first), Bound::Included(last))
}

type Piece<'t> = (&'t [u8], &'t [u8]);

fn pieces_of<'t>(
    pieces: Database<'_, Bytes, Bytes>,
    txn: &'t RoTxn<'_, WithoutTls>,
    (bucket, key): (Bucket, &[u8]),
) -> Result<impl Iterator<Item = heed::Result<Piece<'t>>> + use<'t>, heed::Error> {
    let first = lmdb_key(bucket, key, 0);
    let last = lmdb_key(bucket, key, u32::MAX);
    let range = pieces.range(txn, &between(&first, &last))?;
    Ok(range.filter(move |entry| !matches!(entry, Ok((found, _)) if is_foreign(found, &first))))
}

/// Whether a key in the range of a row's pieces, which begins at `first`, is that of another row.
pub(super) fn is_foreign(lmdb_key: &[u8], first: &[u8]) -> bool {
    lmdb_key.len() != first.len() && !is_on(Mutant::PiecesOfLongerKeys)
}

/// Appends a row. Returns false if its key does not sort after the last one.
pub(in crate::engine) fn append(
    database: Database<'_, Bytes, Bytes>,
    txn: &mut RwTxn<'_>,
    key: &[u8],
    row: &[u8],
) -> Result<bool, heed::Error> {
    match database.put_with_flags(txn, PutFlags::APPEND, key, row) {
        Err(heed::Error::Mdb(MdbError::KeyExist)) => Ok(false),
        result => result.map(|()| true),
    }
}

impl DataFile {
    /// Writes the pieces of a value. The row must have no pieces yet.
    pub(super) fn put_pieces(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        (bucket, key, value): (Bucket, &[u8], &[u8]),
    ) -> Result<(), heed::Error> {
        debug_assert!(is_large(key, value), "only a large value is split");
        format::raise(self.state, txn, format::FORMAT_WITH_PIECES)?;
        for (number, piece) in (0..).zip(value.chunks(PIECE_BYTES)) {
            let lmdb_key = lmdb_key(bucket, key, number);
            if !append(self.pieces[to], txn, &lmdb_key, piece)? {
                self.pieces[to].put(txn, &lmdb_key, piece)?;
            }
        }
        Ok(())
    }

    pub(super) fn delete_pieces(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        (bucket, key): (Bucket, &[u8]),
    ) -> Result<(), heed::Error> {
        let lmdb_keys = pieces_of(self.pieces[to], txn, (bucket, key))?
            .map(|entry| entry.map(|(lmdb_key, _)| lmdb_key.to_vec()))
            .collect::<Result<Vec<_>, _>>()?;
        lmdb_keys.iter().try_for_each(|lmdb_key| self.pieces[to].delete(txn, lmdb_key).map(drop))
    }
}

impl LmdbRead {
    /// Verifies a row and returns its value, decompressed and reassembled if necessary.
    #[inline(always)]
    pub(in crate::engine) fn open<'v>(
        &self,
        bucket: Bucket,
        key: &[u8],
        row: &'v [u8],
    ) -> Result<Cow<'v, [u8]>, Error> {
        if self.plain.has(bucket, key) {
            return Ok(Cow::Borrowed(row));
        }
        match self.file.seals.open_encoded(bucket, key, row) {
            Some((value, Encoding::Plain)) => Ok(Cow::Borrowed(value)),
            opened => self.unpack(bucket, key, row, opened.map(|it| it.0)).map(Cow::Owned),
        }
    }

    /// Returns the value of a row that is `compressed`, or else in pieces.
    fn unpack(
        &self,
        bucket: Bucket,
        key: &[u8],
        row: &[u8],
        compressed: Option<&[u8]>,
    ) -> Result<Vec<u8>, Error> {
        let value = match compressed {
            Some(value) => lz4::decompress(value),
            None => match Head::open(&self.file.seals, bucket, key, row) {
                Some(head) => self.assemble(bucket, key, head)?,
                None => None,
            },
        };
        value.ok_or_else(|| self.file.corruption.add(bucket, key))
    }

    /// Reassembles a value. Returns `None` if its pieces are corrupt.
    fn assemble(&self, bucket: Bucket, key: &[u8], head: Head) -> Result<Option<Vec<u8>>, Error> {
        let [first, last] = [0, u32::MAX].map(|number| lmdb_key(bucket, key, number));
        let mut cursor = self.cursor(PIECES, bucket, &first)?;
        let bytes = head.bytes as usize;
        let mut value = Vec::with_capacity(bytes);
        while let Some((found, piece)) = cursor.next_row()?.filter(|(found, _)| **found <= *last) {
            if is_foreign(found, &first) {
                continue;
            }
            self.note_scanned(piece);
            if value.len() + piece.len() > bytes {
                return Ok(None);
            }
            value.extend_from_slice(piece);
        }
        Ok(head.unpack(&self.file.seals, bucket, key, value))
    }
}

#[cfg(test)]
mod tests;
