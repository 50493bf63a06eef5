//! Reads consecutive DER elements (X.690) with the `der` crate, without copying them.

use x509_cert::der::{
    self, Decode, Length, Reader as _, SliceReader, Tagged as _,
    asn1::{AnyRef, BitStringRef, IntRef},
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

    /// Returns a reader of the SEQUENCE that `bytes` start with.
    pub(crate) fn sequence(bytes: &'a [u8]) -> Result<Reader<'a>, Malformed> {
        Reader::new(bytes)?.inside(Tag::Sequence)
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
        if self.next_tag() == Some(Tag::Boolean) { self.decode() } else { Ok(false) }
    }

    /// Reads an element with any one-byte tag, including those that the library has no name for.
    pub(crate) fn opaque(&mut self) -> Result<(u8, &'a [u8]), Malformed> {
        const MORE_TAG_BYTES: u8 = 0x1f;
        let tag = self.0.read_byte()?;
        if tag & MORE_TAG_BYTES == MORE_TAG_BYTES {
            return Err(Malformed);
        }
        let length: Length = self.decode()?;
        Ok((tag, self.0.read_slice(length)?))
    }

    /// Reads a BIT STRING whose unused bits are zero.
    pub(crate) fn padded_bits(&mut self) -> Result<BitStringRef<'a>, Malformed> {
        let bits: BitStringRef<'a> = self.decode()?;
        let zeros = bits.raw_bytes().last().map_or(0, |last| last.trailing_zeros());
        if zeros >= u32::from(bits.unused_bits()) { Ok(bits) } else { Err(Malformed) }
    }

    /// Reads an INTEGER of any size. Returns `None` if it is negative.
    pub(crate) fn natural(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        self.clone().decode::<IntRef<'a>>()?;
        let bytes = self.expect(Tag::Integer)?;
        Ok(matches!(bytes, [0..=0x7f, ..]).then_some(bytes))
    }

    /// Reads an OBJECT IDENTIFIER of any size. The library's type holds only 39 bytes.
    pub(crate) fn unbounded_oid(&mut self) -> Result<&'a [u8], Malformed> {
        let oid = self.expect(Tag::ObjectIdentifier)?;
        let is_valid = matches!(oid, [.., 0..=0x7f]) && arcs(oid).all(|arc| arc[0] != 0x80);
        if is_valid { Ok(oid) } else { Err(Malformed) }
    }

    /// Reads an OBJECT IDENTIFIER whose numbers have at most 31 bits, which is Go's limit.
    pub(crate) fn oid(&mut self) -> Result<&'a [u8], Malformed> {
        let oid = self.unbounded_oid()?;
        if arcs(oid).all(|arc| (arc.len(), arc[0]) < (5, 0x88)) { Ok(oid) } else { Err(Malformed) }
    }
}

/// Splits an OBJECT IDENTIFIER into its numbers, which have seven bits in each byte.
fn arcs(oid: &[u8]) -> impl Iterator<Item = &[u8]> {
    oid.split_inclusive(|byte| *byte < 0x80)
}
