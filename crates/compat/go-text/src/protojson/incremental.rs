//! Converts an encoded message to JSON while it arrives, without holding all of it.

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::protojson::{
    Error, Field, Kind, Message,
    encode::{DEPTH_MAX, Raw, is_default, write_string, write_value},
};

/// The most bytes that the key and the number or length of a field take.
const HEAD_BYTES_MAX: usize = 20;

/// Writes the same JSON as [`encode`](crate::protojson::encode), for a message that has its fields
/// in the order of their declaration and no packed numbers. It holds at most one string at a time.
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
    fn begin(&mut self, field: &'static Field, out: &mut String) {
        match self.last.replace(field) {
            Some(last) if last.repeated && last.number == field.number => return out.push(','),
            Some(last) => out.push_str(if last.repeated { "]," } else { "," }),
            None => out.push('{'),
        }
        write_string(field.name, out);
        out.push_str(if field.repeated { ":[" } else { ":" });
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
        let mut rest = bytes;
        let head = decode_key(&mut rest).and_then(|key| Ok((key, decode_varint(&mut rest)?)));
        let Ok(((number, wire), value)) = head else {
            return if bytes.len() < HEAD_BYTES_MAX { Ok(None) } else { Err(malformed()) };
        };
        let head = bytes.len() - rest.len();
        let is_deep = self.open.len() >= DEPTH_MAX as usize;
        let length = match wire {
            WireType::Varint => 0,
            WireType::LengthDelimited => u32::try_from(value).map_err(|_| malformed())? as usize,
            _ => return Err(malformed()),
        };
        let end = self.position + (head + length) as u64;
        let open = self.open.last_mut().filter(|open| end <= open.end).ok_or_else(malformed)?;
        let is_delimited = wire == WireType::LengthDelimited;
        let mut fields = open.schema.fields.iter();
        let field = fields.find(|it| it.number == number && it.kind.is_delimited() == is_delimited);
        if let Some(field @ Field { kind: Kind::Message(schema), .. }) = field {
            if is_deep {
                return Err(Error("a message is too deep".to_owned()));
            }
            open.begin(field, out);
            self.open.push(Open { schema, end, last: None });
            return Ok(Some(head));
        }
        let Some(content) = rest.get(..length) else { return Ok(None) };
        let value = if is_delimited { Raw::Bytes(content) } else { Raw::Number(value) };
        let shows = |it: &&Field| it.repeated || it.oneof.is_some() || !is_default(it.kind, value);
        if let Some(field) = field.filter(shows) {
            open.begin(field, out);
            write_value(field, value, out, DEPTH_MAX)?;
        }
        Ok(Some(head + length))
    }
}

#[cfg(test)]
mod tests {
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
            assert_eq!(
                json,
                crate::protojson::encode(schema, &message).unwrap(),
                "pieces of {size}"
            );
        }
    }

    #[test]
    fn a_message_that_ends_within_a_field_is_an_error() {
        let (schema, message) = response();
        for length in 0..message.len() {
            let mut encoder = Encoder::new(schema);
            let mut json = String::new();
            encoder.push(&message[..length], &mut json).unwrap();
            let whole = crate::protojson::encode(schema, &message[..length]);
            assert_eq!(encoder.finish(&mut json).is_ok(), whole.is_ok(), "{length} bytes");
        }
    }
}
