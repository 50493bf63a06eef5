//! Large values, cut into pieces that fill a page each.
//!
//! A value of several pages needs adjacent ones, and LMDB looks for them through its whole list of free
//! pages, again for each record of that list: with gigabytes of scattered free pages a commit with one
//! value of 1 MB takes a second. For a piece any free page will do.
//!
//! The row in the bucket is a head: length and checksum of the value, and a checksum of its own, which
//! is the complement of what a whole row would have; so no row is both. The pieces are in a database
//! beside the buckets, under number of the bucket, key and number of the piece. The first large value
//! makes the store one of format 3, which earlier releases refuse to open.
//!
//! The key of a piece does not contain the length of the row key. A range from the first to the last
//! piece of `team1` therefore also contains the pieces of `team10`. Use [`pieces_of`] to find the pieces
//! of one row.

use std::{borrow::Cow, ops::Bound};

use heed::{Database, Env, MdbError, PutFlags, RoTxn, RwTxn, WithoutTls, types::Bytes};
use mutants::{Mutant, is_on};

use super::{DataFile, LmdbRead, format, long::SHORT_BYTES_MAX};
use crate::{
    Bucket, Error,
    engine::{
        limits::WHOLE_BYTES_MAX,
        lz4,
        seal::{Encoding, Seals},
    },
};

/// The names of the databases, one a generation.
pub(super) const NAMES: [&str; 2] = ["pieces", "pieces'"];
/// Bytes that LMDB itself puts in front of a value on pages of its own.
const PAGE_HEADER_BYTES: usize = 16;
/// Length of a head: the three numbers of [`Head`] and its own checksum.
const HEAD_BYTES: usize = 16;
/// Length of what a piece's key has beside the key of the row.
const PLACE_BYTES: usize = 5;
const _: () = assert!(thresholds::PIECES_KEY_BYTES_MAX + PLACE_BYTES == SHORT_BYTES_MAX);

/// The longest piece that takes one page.
pub(super) fn piece_bytes(env: &Env<WithoutTls>) -> usize {
    env.stat().page_size as usize - PAGE_HEADER_BYTES
}

/// Whether a value is cut. Of rows with the longest keys, which are names of users and roles, it is not.
pub(super) fn is_large(key: &[u8], value: &[u8]) -> bool {
    value.len() > WHOLE_BYTES_MAX && key.len() + PLACE_BYTES <= SHORT_BYTES_MAX
}

/// The row that describes a value in pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// Of all pieces. No request can carry 4 GiB.
    bytes: u32,
    /// Of the value, if the pieces are its compressed form; else 0.
    uncompressed: u32,
    checksum: u32,
}

impl Head {
    /// The head of a value as it is stored.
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

    /// The row.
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

    /// The head that a row is; `None` for a whole row, or damage.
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

/// The key of a piece.
pub(in crate::engine) fn place(bucket: Bucket, key: &[u8], number: u32) -> Vec<u8> {
    let mut place = Vec::with_capacity(key.len() + PLACE_BYTES);
    place.push(bucket as u8);
    place.extend_from_slice(key);
    place.extend_from_slice(&number.to_be_bytes());
    place
}

pub(in crate::engine) fn between<'k>(
    first: &'k [u8],
    last: &'k [u8],
) -> (Bound<&'k [u8]>, Bound<&'k [u8]>) {
    (Bound::Included(first), Bound::Included(last))
}

/// The key and the contents of a piece.
type Piece<'t> = (&'t [u8], &'t [u8]);

/// Iterates over the pieces of one row, in order.
fn pieces_of<'t>(
    pieces: Database<Bytes, Bytes>,
    txn: &'t RoTxn<'_, WithoutTls>,
    (bucket, key): (Bucket, &[u8]),
) -> Result<impl Iterator<Item = heed::Result<Piece<'t>>> + use<'t>, heed::Error> {
    let (first, last) = (place(bucket, key, 0), place(bucket, key, u32::MAX));
    let range = pieces.range(txn, &between(&first, &last))?;
    let length = first.len();
    let is_foreign =
        move |place: &[u8]| place.len() != length && !is_on(Mutant::PiecesOfLongerKeys);
    Ok(range.filter(move |entry| !matches!(entry, Ok((place, _)) if is_foreign(place))))
}

/// Puts a row behind the last one; `false` when its key is not above that.
pub(super) fn append(
    database: Database<Bytes, Bytes>,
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
    /// Writes the pieces of a value, of which there are none yet.
    pub(super) fn put_pieces(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        (bucket, key, value): (Bucket, &[u8], &[u8]),
    ) -> Result<(), heed::Error> {
        format::raise(self.state, txn, format::FORMAT_WITH_PIECES)?;
        for (number, piece) in (0..).zip(value.chunks(self.piece_bytes)) {
            let place = place(bucket, key, number);
            if !append(self.pieces[to], txn, &place, piece)? {
                self.pieces[to].put(txn, &place, piece)?;
            }
        }
        Ok(())
    }

    /// Removes the pieces of a row.
    pub(super) fn delete_pieces(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        (bucket, key): (Bucket, &[u8]),
    ) -> Result<(), heed::Error> {
        let places = pieces_of(self.pieces[to], txn, (bucket, key))?
            .map(|entry| entry.map(|(place, _)| place.to_vec()))
            .collect::<Result<Vec<_>, _>>()?;
        places.iter().try_for_each(|place| self.pieces[to].delete(txn, place).map(drop))
    }
}

impl LmdbRead<'_> {
    /// The value of a row, if the row is what was written: as it lies in the file, or put together.
    pub(in crate::engine) fn open<'v>(
        &self,
        bucket: Bucket,
        key: &[u8],
        row: &'v [u8],
    ) -> Result<Cow<'v, [u8]>, Error> {
        if self.plain.has(bucket, key) {
            return Ok(Cow::Borrowed(row));
        }
        let seals = &self.backend.seals;
        let value = match seals.open_encoded(bucket, key, row) {
            Some((value, Encoding::Plain)) => return Ok(Cow::Borrowed(value)),
            Some((value, Encoding::Compressed)) => lz4::decompress(value),
            None => match Head::open(seals, bucket, key, row) {
                Some(head) => self.assemble(bucket, key, head)?,
                None => None,
            },
        };
        value.map(Cow::Owned).ok_or_else(|| self.backend.damage.add(bucket, key))
    }

    /// The value of a head; `None` when its pieces are not what was written.
    fn assemble(&self, bucket: Bucket, key: &[u8], head: Head) -> Result<Option<Vec<u8>>, Error> {
        let failed = |error| self.backend.read_error(bucket, key, error);
        let bytes = head.bytes as usize;
        let mut value = Vec::with_capacity(bytes);
        for entry in pieces_of(self.pieces, &self.txn, (bucket, key)).map_err(failed)? {
            let (_, piece) = entry.map_err(failed)?;
            self.note_scanned(piece);
            if value.len() + piece.len() > bytes {
                return Ok(None);
            }
            value.extend_from_slice(piece);
        }
        let is_right = self.backend.seals.checksum(bucket, key, &value) == head.checksum;
        if value.len() != bytes || !is_right {
            return Ok(None);
        }
        Ok(if head.uncompressed > 0 { lz4::decompress(&value) } else { Some(value) })
    }
}

#[cfg(test)]
mod tests;
