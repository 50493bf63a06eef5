//! Reads consecutive DER elements (X.690) with the `der` crate, without copying them.

use x509_cert::der::{
    self, Decode, Reader as _, SliceReader, Tagged as _,
    asn1::{AnyRef, BitStringRef},
};

pub use x509_cert::der::{Tag, TagNumber};

/// The bytes are not valid DER, or do not have the expected structure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

impl From<der::Error> for Malformed {
    fn from(_: der::Error) -> Malformed {
        Malformed
    }
}

pub const fn context(number: TagNumber, constructed: bool) -> Tag {
    Tag::ContextSpecific { constructed, number }
}

#[derive(Clone, Debug)]
pub struct Reader<'a>(SliceReader<'a>);

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Result<Reader<'a>, Malformed> {
        Ok(Reader(SliceReader::new(bytes)?))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_finished()
    }

    /// Fails if any bytes remain.
    pub fn end(self) -> Result<(), Malformed> {
        Ok(self.0.finish()?)
    }

    pub fn next_tag(&self) -> Option<Tag> {
        Tag::peek(&self.0).ok()
    }

    /// Decodes the next element as one of the library's types.
    pub(crate) fn decode<T: Decode<'a, Error = der::Error>>(&mut self) -> Result<T, Malformed> {
        Ok(T::decode(&mut self.0)?)
    }

    /// Reads the next element, and returns its tag and contents.
    pub fn element(&mut self) -> Result<(Tag, &'a [u8]), Malformed> {
        let element = AnyRef::decode(&mut self.0)?;
        Ok((element.tag(), element.value()))
    }

    /// Reads the contents of the next element, which must have this tag.
    pub fn expect(&mut self, tag: Tag) -> Result<&'a [u8], Malformed> {
        match self.element()? {
            (found, contents) if found == tag => Ok(contents),
            _ => Err(Malformed),
        }
    }

    /// Reads the contents of the next element if it has this tag.
    pub fn optional(&mut self, tag: Tag) -> Result<Option<&'a [u8]>, Malformed> {
        (self.next_tag() == Some(tag)).then(|| self.expect(tag)).transpose()
    }

    /// Like [`Reader::expect`], but returns a reader of the contents.
    pub fn inside(&mut self, tag: Tag) -> Result<Reader<'a>, Malformed> {
        Reader::new(self.expect(tag)?)
    }

    /// Reads the next element, including its tag and length.
    pub fn whole(&mut self) -> Result<&'a [u8], Malformed> {
        Ok(self.0.tlv_bytes()?)
    }

    /// Reads a BIT STRING without unused bits.
    pub fn bits(&mut self) -> Result<&'a [u8], Malformed> {
        BitStringRef::decode(&mut self.0)?.as_bytes().ok_or(Malformed)
    }

    /// Reads a BOOLEAN that defaults to `false`.
    pub fn optional_bool(&mut self) -> Result<bool, Malformed> {
        Ok(self.decode::<Option<bool>>()?.unwrap_or(false))
    }
}
