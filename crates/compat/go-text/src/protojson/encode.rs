//! Converts an encoded protobuf message to JSON while it arrives, without holding all of it.
//!
//! A serde serializer cannot pause for the next page of a long list, so this is not one.

use std::fmt::NumBuffer;

use prost::encoding::{WireType, decode_key, decode_varint};

use super::{DEPTH_MAX, Error, Field, Kind, Message};
use crate::json;

/// The most bytes that the key and the number or length of a field take.
const HEAD_BYTES_MAX: usize = 20;

/// Writes a whole `message` with an [`Encoder`].
pub fn encode(schema: &'static Message, message: &[u8]) -> Result<String, Error> {
    let mut out = String::with_capacity(message.len() * 2);
    let mut encoder = Encoder::new(schema);
    encoder.push(message, &mut out)?;
    encoder.finish(&mut out)?;
    Ok(out)
}

/// Writes a message as one line of JSON, and holds at most one string at a time. The message must
/// have its fields in order and no packed numbers, as every response has.
#[derive(Debug)]
pub struct Encoder {
    /// The messages that are still open, outermost first.
    open: Vec<Open>,
    /// The beginning of a field that has not arrived completely.
    pending: Vec<u8>,
    /// The number of bytes before `pending`.
    position: u64,
}

#[derive(Debug)]
struct Open {
    schema: &'static Message,
    /// The position at which it ends.
    end: u64,
    last: Option<&'static Field>,
}

impl Open {
    /// Writes what precedes a value of `field`.
    fn begin(&mut self, field: &'static Field, out: &mut String) -> Result<(), Error> {
        match self.last.replace(field) {
            Some(last) if last.repeated && last.number == field.number => {
                out.push(',');
                return Ok(());
            }
            Some(last) if last.number >= field.number || last.excludes(field) => {
                return Err(malformed());
            }
            Some(last) => out.push_str(if last.repeated { "]," } else { "," }),
            None => out.push('{'),
        }
        out.extend(["\"", field.name, if field.repeated { "\":[" } else { "\":" }]);
        Ok(())
    }

    fn close(self, out: &mut String) {
        out.push_str(self.last.map_or("{}", |last| if last.repeated { "]}" } else { "}" }));
    }
}

fn malformed() -> Error {
    Error("a message is not well-formed".to_owned())
}

impl Encoder {
    pub fn new(schema: &'static Message) -> Encoder {
        let open = vec![Open { schema, end: u64::MAX, last: None }];
        Encoder { open, pending: Vec::new(), position: 0 }
    }

    /// Takes the next bytes of the message, and appends their JSON to `out`.
    pub fn push(&mut self, data: &[u8], out: &mut String) -> Result<(), Error> {
        let mut joined = std::mem::take(&mut self.pending);
        let mut rest = data;
        if !joined.is_empty() {
            joined.extend_from_slice(data);
            rest = &joined;
        }
        while let Some(taken) = self.field(rest, out)? {
            rest = &rest[taken..];
            self.position += taken as u64;
            while let Some(ended) = self.open.pop_if(|open| open.end == self.position) {
                ended.close(out);
            }
        }
        self.pending = rest.to_vec();
        Ok(())
    }

    /// Ends the message. The JSON is not valid without this, so a truncated message never looks
    /// complete.
    pub fn finish(mut self, out: &mut String) -> Result<(), Error> {
        let outermost = self.open.pop().filter(|_| self.open.is_empty() && self.pending.is_empty());
        outermost.ok_or_else(malformed)?.close(out);
        Ok(())
    }

    /// Writes the first field of `bytes`, or only enters it if it is a message. Returns how many
    /// bytes that took, or `None` if more are needed.
    fn field(&mut self, bytes: &[u8], out: &mut String) -> Result<Option<usize>, Error> {
        let is_deep = self.open.len() >= DEPTH_MAX as usize;
        let open = self.open.last_mut().expect("the outermost message has no end");
        let mut rest = bytes;
        let Some(head) = Head::read(open.schema, &mut rest) else {
            return if bytes.len() < HEAD_BYTES_MAX { Ok(None) } else { Err(malformed()) };
        };
        let taken = bytes.len() - rest.len();
        let end = self.position + (taken + head.length) as u64;
        if end > open.end {
            return Err(malformed());
        }

        if let Some(field @ Field { kind: Kind::Message(schema), .. }) = head.field {
            if is_deep {
                return Err(Error("a message is too deep".to_owned()));
            }
            open.begin(field, out)?;
            self.open.push(Open { schema, end, last: None });
            return Ok(Some(taken));
        }

        let Some(content) = rest.get(..head.length) else { return Ok(None) };
        if let Some(field) = head.field.filter(|field| head.number != 0 || field.keeps_default()) {
            open.begin(field, out)?;
            write_scalar(field, head.number, content, out)?;
        }
        Ok(Some(taken + head.length))
    }
}

/// The beginning of an encoded field.
pub(super) struct Head {
    /// `None` if the schema lacks the field.
    pub(super) field: Option<&'static Field>,
    /// The field's value, or the length of its content.
    pub(super) number: u64,
    /// The length of the content that follows, which is 0 for a number.
    pub(super) length: usize,
}

impl Head {
    /// Returns `None` if the head is incomplete, or if its wire type is not that of the field.
    pub(super) fn read(schema: &Message, bytes: &mut &[u8]) -> Option<Head> {
        let (tag, wire) = decode_key(bytes).ok()?;
        let number = decode_varint(bytes).ok()?;
        let field = schema.fields.iter().find(|field| field.number == tag);
        let length = match (wire, field.map(|field| field.kind.is_delimited())) {
            (WireType::Varint, None | Some(false)) => 0,
            (WireType::LengthDelimited, None | Some(true)) => u32::try_from(number).ok()?,
            _ => return None,
        };
        Some(Head { field, number, length: length as usize })
    }
}

fn write_scalar(field: &Field, number: u64, content: &[u8], out: &mut String) -> Result<(), Error> {
    match field.kind {
        Kind::Bool => out.push_str(if number == 0 { "false" } else { "true" }),
        Kind::Enum(names) if let Some(name) = names.name(number as i32) => quote(name, out),
        Kind::Enum(_) | Kind::Int32 => out.push_str(&(number as i32).to_string()),
        Kind::Uint32 => out.push_str(&(number as u32).to_string()),
        Kind::Int64 => quote((number as i64).format_into(&mut NumBuffer::new()), out),
        Kind::Uint64 => quote(number.format_into(&mut NumBuffer::new()), out),
        Kind::String => {
            let invalid = |_| Error(format!("proto: field {} contains invalid UTF-8", field.name));
            let text = str::from_utf8(content).map_err(invalid)?;
            out.push_str(&serde_json::Value::from(text).to_string());
        }
        Kind::Bytes => json::bytes(out, content),
        Kind::Message(_) => unreachable!("a message is entered, and not written at once"),
    }
    Ok(())
}

/// Quotes a string that needs no escaping.
fn quote(text: &str, out: &mut String) {
    out.extend(["\"", text, "\""]);
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    const RESPONSE: &str = r#"{"header":{"revision":"9"},"succeeded":true,"responses":[
        {"response_range":{"header":{},"kvs":[{"key":"YQ==","value":"dmFsdWU="},{"key":"Yg==",
        "lease":"-1"}],"more":true,"count":"3"}},{},{"response_txn":{"responses":[{"response_put":
        {"prev_kv":{"key":"Yw=="}}},{"response_delete_range":{"prev_kvs":[{"version":"300"}]}}]}}]}"#;

    fn response() -> (&'static Message, Vec<u8>) {
        let schema = crate::protojson::method("/etcdserverpb.KV/Txn").unwrap().output;
        (schema, crate::protojson::decode(schema, RESPONSE.as_bytes()).unwrap())
    }

    #[test]
    fn pieces_of_any_size_give_the_json_of_the_whole_message() {
        let (schema, message) = response();
        for size in 1..=message.len() {
            let mut encoder = Encoder::new(schema);
            let mut json = String::new();
            message.chunks(size).for_each(|piece| encoder.push(piece, &mut json).unwrap());
            encoder.finish(&mut json).unwrap();
            assert_eq!(json, RESPONSE.replace(['\n', ' '], ""), "pieces of {size}");
        }
    }

    #[test]
    fn a_message_that_ends_within_a_field_is_an_error() {
        let (schema, message) = response();
        for length in 0..message.len() {
            let part = &message[..length];
            let is_whole = api::etcdserverpb::TxnResponse::decode(part).is_ok();
            assert_eq!(encode(schema, part).is_ok(), is_whole, "{length} bytes");
        }
    }

    #[test]
    fn fields_that_are_not_in_order_are_an_error() {
        let (schema, _) = response();
        let succeeded_twice = [0x10, 1, 0x10, 1];
        let header_last = [0x10, 1, 0x0a, 0];
        let two_of_a_oneof = [0x1a, 4, 0x0a, 0, 0x12, 0];
        for message in [&succeeded_twice[..], &header_last, &two_of_a_oneof] {
            assert_eq!(encode(schema, message), Err(malformed()), "{message:?}");
        }
    }
}
