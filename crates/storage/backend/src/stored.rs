//! Values as the backend stores them, for readers that decompress them later.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};

use crate::{Bucket, Error, engine::lz4};

/// A value whose checksum has been verified.
#[derive(Debug)]
pub enum Stored<'a> {
    Plain(Cow<'a, [u8]>),
    /// A copy of its compressed form.
    Compressed(Compressed),
}

impl Stored<'_> {
    /// Returns the length of the value when it is not compressed.
    pub fn length(&self) -> usize {
        match self {
            Stored::Plain(value) => value.len(),
            Stored::Compressed(value) => value.length,
        }
    }
}

/// A compressed value of the `key` bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compressed {
    bytes: Bytes,
    length: usize,
}

impl Compressed {
    /// Copies a compressed value, or returns `None` if it does not begin with a possible length.
    pub fn copy_of(compressed: &[u8]) -> Option<Compressed> {
        let length = lz4::length(compressed)?;
        Some(Compressed { bytes: Bytes::copy_from_slice(compressed), length })
    }

    /// Returns the length of the decompressed value.
    pub fn length(&self) -> usize {
        self.length
    }

    /// Decompresses the value to the end of `out`. It appends exactly [`Compressed::length`] bytes,
    /// or fails and appends nothing.
    pub fn append_to(&self, out: &mut BytesMut) -> Result<(), Error> {
        out.reserve(self.length);
        let what = "a value with a valid checksum cannot be decompressed";
        lz4::append_decompressed(&self.bytes, out)
            .ok_or(Error::Corrupt { bucket: Bucket::Key.name(), what })
    }
}
