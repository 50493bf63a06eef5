//! Values as the backend stores them, for readers that need only their length, or unpack them
//! later.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};

use crate::{Bucket, Error, ReadTx, engine::lz4, schema::key::RevisionKey, to_bytes};

const UNDECODABLE: Error =
    Error::Corrupt { bucket: "key", what: "a value with a valid checksum cannot be decompressed" };

/// A row of the `key` bucket whose checksum has been verified.
pub enum Stored<'a> {
    Plain(Cow<'a, [u8]>),
    Compressed(Compressed<&'a [u8]>, Place<'a>),
    /// The length of a long value, whose pieces have not been read or verified.
    InPieces(usize, Place<'a>),
}

/// Where a value can be read again.
pub struct Place<'a> {
    pub(crate) tx: &'a dyn ReadTx,
    pub(crate) key: RevisionKey,
}

impl Stored<'_> {
    /// Returns the length of the value when it is not compressed.
    pub fn length(&self) -> usize {
        match self {
            Stored::Plain(value) => value.len(),
            Stored::Compressed(value, _) => value.length,
            Stored::InPieces(length, _) => *length,
        }
    }

    /// Returns the value, decompressed and reassembled if necessary.
    pub fn unpack(self) -> Result<Bytes, Error> {
        let Place { tx, key } = match self {
            Stored::Plain(value) => return Ok(to_bytes(value)),
            Stored::Compressed(value, place) => match lz4::decompress(value.bytes) {
                Some(value) => return Ok(value.into()),
                // Reading it again records the corruption.
                None => place,
            },
            Stored::InPieces(_, place) => place,
        };
        tx.get(Bucket::Key, &key)?.map(to_bytes).ok_or(UNDECODABLE)
    }
}

/// A compressed value of the `key` bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compressed<B = Box<[u8]>> {
    bytes: B,
    length: usize,
}

impl<'a> Compressed<&'a [u8]> {
    /// Returns `None` if the bytes do not begin with a possible length.
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        Some(Compressed { bytes, length: lz4::length(bytes)? })
    }

    /// Returns a copy that can outlive the read transaction.
    pub fn copy(&self) -> Compressed {
        Compressed { bytes: self.bytes.into(), length: self.length }
    }
}

impl Compressed {
    /// Returns the length of the decompressed value.
    pub fn length(&self) -> usize {
        self.length
    }

    /// Decompresses the value to the end of `out`. It appends exactly [`Compressed::length`] bytes,
    /// or fails and appends nothing. Recording that corruption is left to the next scrub.
    pub fn append_to(&self, out: &mut BytesMut) -> Result<(), Error> {
        out.reserve(self.length);
        lz4::append_decompressed(&self.bytes, out).ok_or(UNDECODABLE)
    }
}
