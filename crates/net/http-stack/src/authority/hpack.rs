//! Replaces invalid values of `:authority` in HPACK header blocks (RFC 7541), without decoding the
//! other fields.
//!
//! The replacement is a literal that is *not* added to the dynamic table. If the client added its
//! value, the library's table then lacks that entry, so later indexes are renumbered, and
//! references to the missing entry become the replacement again.
//!
//! Evictions need no tracking. The library's table has the same capacity as the client's and
//! receives a subset of its entries, so it keeps each of them at least as long as the client may
//! refer to it.

use http::uri::Authority;

use super::{INVALID_AUTHORITY, Malformed, huffman};

/// Index of `:authority` in the static table.
const AUTHORITY_INDEX: usize = 1;
/// Index of the newest entry of the dynamic table.
const DYNAMIC_START: usize = 62;
/// Length of the longest authority that is kept. A DNS name has at most 253 bytes.
const AUTHORITY_MAX_BYTES: usize = 512;

/// Records which entries of the client's dynamic table are authorities. Bit 0 is the newest entry.
/// The table has 4096 bytes and an entry takes at least 32, so 128 bits cover all that can be
/// referenced.
#[derive(Default)]
pub(super) struct Table {
    /// Entries whose name is `:authority`.
    authorities: u128,
    /// Those among them that the library's table lacks.
    omitted: u128,
}

/// A header block whose changed copy is made only at the first change.
struct Edits<'a> {
    block: &'a [u8],
    /// Bytes of `block` that `output` already covers.
    copied: usize,
    output: Vec<u8>,
}

impl Edits<'_> {
    /// Drops `block[from..to]` and returns the buffer to which its replacement is appended.
    fn replace(&mut self, from: usize, to: usize) -> &mut Vec<u8> {
        self.output.extend_from_slice(&self.block[self.copied..from]);
        self.copied = to;
        &mut self.output
    }

    fn finish(mut self) -> Option<Vec<u8>> {
        (self.copied > 0).then(|| {
            self.output.extend_from_slice(&self.block[self.copied..]);
            self.output
        })
    }
}

impl Table {
    /// Takes the next header block of the connection. Returns the block that the library must
    /// decode instead, or `None` if it can decode the original.
    pub(super) fn rewrite(&mut self, block: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let mut edits = Edits { block, copied: 0, output: Vec::new() };
        let mut input = Input { block, at: 0 };
        while let Some(&first) = block.get(input.at) {
            let start = input.at;
            let (prefix, is_literal, is_added) = match first {
                0x80.. => (0x7f, false, false),
                0x40.. => (0x3f, true, true),
                // A change of the table's capacity.
                0x20.. => {
                    input.integer(0x1f)?;
                    continue;
                }
                _ => (0x0f, true, false),
            };
            let index = input.integer(prefix)?;
            let after_index = input.at;
            let entry = entry_bit(index)?;
            let mut is_authority = index == AUTHORITY_INDEX || self.authorities & entry != 0;
            let is_invalid = if is_literal {
                if index == 0 {
                    is_authority = input.string()?.is_authority_name();
                }
                let value = input.string()?;
                is_authority && !value.is_valid_authority()
            } else {
                // The value of the static entry is empty.
                index == AUTHORITY_INDEX || self.omitted & entry != 0
            };
            if is_invalid {
                let output = edits.replace(start, input.at);
                output.extend([AUTHORITY_INDEX as u8, INVALID_AUTHORITY.len() as u8]);
                output.extend_from_slice(INVALID_AUTHORITY.as_bytes());
            } else if let Some(index) = self.renumbered(index, entry) {
                put_integer(edits.replace(start, after_index), first & !prefix, prefix, index);
            }
            if is_added {
                self.authorities = (self.authorities << 1) | u128::from(is_authority);
                self.omitted = (self.omitted << 1) | u128::from(is_invalid);
            }
        }
        Ok(edits.finish())
    }

    /// Returns the library's index for a client's index, if the two differ.
    fn renumbered(&self, index: usize, entry: u128) -> Option<usize> {
        if self.omitted & entry != 0 {
            // Only the name of the entry is used.
            return Some(AUTHORITY_INDEX);
        }
        let newer = self.omitted & entry.saturating_sub(1);
        (newer != 0).then(|| index - newer.count_ones() as usize)
    }
}

/// Returns the bit of a dynamic entry in a [`Table`], or 0 for a static index.
fn entry_bit(index: usize) -> Result<u128, Malformed> {
    match index.checked_sub(DYNAMIC_START) {
        None => Ok(0),
        Some(age @ 0..128) => Ok(1 << age),
        Some(_) => Err(Malformed),
    }
}

/// Appends an integer whose first byte has `flags` above the bits of `prefix` (section 5.1).
fn put_integer(output: &mut Vec<u8>, flags: u8, prefix: u8, value: usize) {
    let Some(mut rest) = value.checked_sub(usize::from(prefix)) else {
        return output.push(flags | value as u8);
    };
    output.push(flags | prefix);
    while rest >= 0x80 {
        output.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    output.push(rest as u8);
}

/// A position in a header block.
struct Input<'a> {
    block: &'a [u8],
    at: usize,
}

impl<'a> Input<'a> {
    fn byte(&mut self) -> Result<u8, Malformed> {
        let byte = *self.block.get(self.at).ok_or(Malformed)?;
        self.at += 1;
        Ok(byte)
    }

    /// Reads an integer of at most five bytes, which is the library's limit too.
    fn integer(&mut self, prefix: u8) -> Result<usize, Malformed> {
        let mut value = usize::from(self.byte()? & prefix);
        if value < usize::from(prefix) {
            return Ok(value);
        }
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed)
    }

    fn string(&mut self) -> Result<Literal<'a>, Malformed> {
        let is_huffman = self.block.get(self.at).is_some_and(|first| *first >= 0x80);
        let length = self.integer(0x7f)?;
        let bytes = self.block[self.at..].get(..length).ok_or(Malformed)?;
        self.at += length;
        Ok(Literal { bytes, is_huffman })
    }
}

/// A string as it is encoded (section 5.2).
struct Literal<'a> {
    bytes: &'a [u8],
    is_huffman: bool,
}

impl Literal<'_> {
    fn is_authority_name(&self) -> bool {
        // A string has exactly one Huffman encoding.
        const ENCODED: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];
        self.bytes == if self.is_huffman { ENCODED } else { b":authority" }
    }

    /// Applies the parser that the library will apply.
    fn is_valid_authority(&self) -> bool {
        let parses =
            |text: &[u8]| text.len() <= AUTHORITY_MAX_BYTES && Authority::try_from(text).is_ok();
        if self.is_huffman {
            huffman::decode_uri_text(self.bytes, &mut [0; AUTHORITY_MAX_BYTES]).is_some_and(parses)
        } else {
            parses(self.bytes)
        }
    }
}
