//! Counts the elements of the lists in an encoded message, without decoding it. An element of two
//! bytes can take a hundred times as much memory once it is decoded.

use prost::{
    DecodeError,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};

use super::{Kind, Message};

/// Deeper than this, the decoder fails before it allocates anything.
const DEPTH_MAX: u32 = 101;

/// The contents of all lists of a message, at any depth.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Elements {
    pub messages: usize,
    /// The strings and byte strings.
    pub strings: usize,
    /// An upper bound, because every byte of a packed list counts as a number.
    pub numbers: usize,
    /// The largest sum of the longest lists of messages that are nested in each other. It is what
    /// `--max-txn-ops` limits in a transaction.
    pub width: usize,
}

impl Elements {
    /// Counts the elements. Of a malformed message, it counts at least those that the decoder would
    /// allocate before it fails, and its width is 0.
    pub fn of(schema: &Message, mut encoded: &[u8]) -> Elements {
        let mut elements = Elements::default();
        elements.width = elements.walk(schema, &mut encoded, 0, DEPTH_MAX).unwrap_or(0);
        elements
    }

    /// Reads a message until `rest` has `end` bytes left, and returns its width. Like the decoder,
    /// it follows a field that extends beyond that end.
    fn walk(
        &mut self,
        schema: &Message,
        rest: &mut &[u8],
        end: usize,
        depth: u32,
    ) -> Option<usize> {
        let depth = depth.checked_sub(1)?;
        let mut lengths = Vec::new();
        let mut inner_width = 0;

        while rest.len() > end {
            let (number, wire_type) = decode_key(rest).ok()?;
            let found = schema.fields.iter().enumerate().find(|(_, it)| it.number == number);
            let Some((at, field)) = found else {
                skip(number, wire_type, rest).ok()?;
                continue;
            };

            if let (Kind::Message(inner), WireType::LengthDelimited) = (field.kind, wire_type) {
                let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
                let inner_end = rest.len().checked_sub(length)?;
                if field.repeated {
                    self.messages += 1;
                    lengths.resize(schema.fields.len(), 0);
                    lengths[at] += 1;
                }
                inner_width = inner_width.max(self.walk(inner, rest, inner_end, depth)?);
                continue;
            }

            let bytes = skip(number, wire_type, rest).ok()?;
            match (field.repeated, field.kind.is_delimited()) {
                (true, true) => self.strings += 1,
                (true, false) => self.numbers += bytes,
                (false, _) => {}
            }
        }

        (rest.len() == end).then(|| lengths.into_iter().max().unwrap_or(0) + inner_width)
    }
}

/// Skips the value of a field, and returns its size.
fn skip(number: u32, wire_type: WireType, rest: &mut &[u8]) -> Result<usize, DecodeError> {
    let before = rest.len();
    skip_field(wire_type, number, rest, DecodeContext::default())?;
    Ok(before - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(method: &str, encoded: &[u8]) -> Elements {
        let method = crate::protojson::method(&format!("/etcdserverpb.{method}")).unwrap();
        Elements::of(method.input, encoded)
    }

    fn field(number: u8, value: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, u8::try_from(value.len()).unwrap()], value].concat()
    }

    #[test]
    fn the_width_adds_the_longest_lists_of_nested_transactions() {
        let nested = |operations| field(2, &field(4, &field(3, &[]).repeat(operations)));
        let txn = [field(1, &[]).repeat(3), nested(5), nested(2), field(3, &[])].concat();
        let expected = Elements { messages: 13, width: 8, ..Elements::default() };
        assert_eq!(count("KV/Txn", &txn), expected);
    }

    #[test]
    fn strings_and_numbers_are_counted_only_in_lists() {
        assert_eq!(count("KV/Put", &field(1, b"key")), Elements::default());
        assert_eq!(count("Cluster/MemberAdd", &field(1, b"url").repeat(4)).strings, 4);
        let filters = [field(5, &[0; 9]), vec![5 << 3, 1]].concat();
        assert_eq!(count("Watch/Watch", &field(1, &filters)).numbers, 11);
    }

    #[test]
    fn elements_beyond_the_end_of_their_message_are_counted() {
        let operation = field(4, &field(2, &[]).repeat(20));
        let txn = [&[2 << 3 | 2, 2][..], &operation].concat();
        assert_eq!(count("KV/Txn", &txn), Elements { messages: 21, ..Elements::default() });
    }
}
