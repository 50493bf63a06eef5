//! Converts the JSON that the gateway of etcd 3.5 accepts and that of later releases rejects:
//!
//! - A field may be repeated. Its last value counts, and its name in camel case takes precedence.
//! - Several fields of a oneof may be set. The one that is declared last counts.
//! - `null` is an empty message, also in a list and as the whole request.
//! - Bytes may be a list of numbers.
//! - A quoted number may have blanks around it, or be `"null"`.

use std::borrow::Cow;

use prost::encoding::{self, WireType};

use super::{
    Error, Field, Kind, Message,
    decode::{Scalar, decode, put_bytes, scalar, skip},
    encode::DEPTH_MAX,
    token::{Token, Tokens, Value},
};

/// Works like [`decode`], and has its errors, but also accepts these forms.
pub fn decode_leniently(schema: &Message, json: &[u8]) -> Result<Vec<u8>, Error> {
    decode(schema, json).or_else(|error| read_whole(schema, json).ok_or(error))
}

fn read_whole(schema: &Message, json: &[u8]) -> Option<Vec<u8>> {
    let mut tokens = Tokens::new(json);
    let message = read_message(schema, &mut tokens, DEPTH_MAX)?;
    take(&mut tokens, &Value::End).then_some(message)
}

/// Consumes the next token if it is `expected`, and returns whether it was.
fn take(tokens: &mut Tokens<'_>, expected: &Value<'_>) -> bool {
    tokens.peek().is_ok_and(|token| token.value == *expected) && tokens.next().is_ok()
}

/// Reads a list or an object, which `marks` enclose, with a call to `item` for each of its items.
fn read_items(
    tokens: &mut Tokens<'_>,
    marks: &[u8; 2],
    mut item: impl FnMut(&mut Tokens<'_>) -> Option<()>,
) -> Option<()> {
    let [open, close] = marks.map(Value::Mark);
    take(tokens, &open).then_some(())?;
    if take(tokens, &close) {
        return Some(());
    }
    loop {
        item(tokens)?;
        if !take(tokens, &Value::Mark(b',')) {
            return take(tokens, &close).then_some(());
        }
    }
}

/// The value that counts for a field.
#[derive(Clone, Default)]
struct Given {
    /// The encoded field, or `None` if it is absent or `null`.
    encoded: Option<Vec<u8>>,
    is_camel_case: bool,
}

fn read_message(schema: &Message, tokens: &mut Tokens<'_>, depth: u32) -> Option<Vec<u8>> {
    let depth = depth.checked_sub(1)?;
    if take(tokens, &Value::Null) {
        return Some(Vec::new());
    }
    let mut given = vec![Given::default(); schema.fields.len()];
    read_items(tokens, b"{}", |tokens| {
        let Value::String(name) = tokens.next().ok()?.value else { return None };
        take(tokens, &Value::Mark(b':')).then_some(())?;
        let is_named = |field: &Field| field.json_name == name || field.name == name;
        let Some(at) = schema.fields.iter().position(is_named) else { return skip(tokens).ok() };
        let field = &schema.fields[at];
        let encoded = match take(tokens, &Value::Null) {
            true => None,
            false => Some(read_field(field, tokens, depth)?),
        };
        let is_camel_case = field.json_name == name;
        if is_camel_case || !given[at].is_camel_case {
            given[at] = Given { encoded, is_camel_case };
        }
        Some(())
    })?;
    let set = schema.fields.iter().zip(given);
    let set: Vec<_> = set.filter_map(|(field, given)| Some((field, given.encoded?))).collect();
    let mut out = Vec::new();
    for (at, (field, encoded)) in set.iter().enumerate() {
        let mut later = set[at + 1..].iter().map(|(later, _)| later.oneof);
        if field.oneof.is_none() || later.all(|oneof| oneof != field.oneof) {
            out.extend_from_slice(encoded);
        }
    }
    Some(out)
}

fn read_field(field: &Field, tokens: &mut Tokens<'_>, depth: u32) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    match field.repeated {
        true => read_items(tokens, b"[]", |tokens| read_value(field, tokens, &mut out, depth))?,
        false => read_value(field, tokens, &mut out, depth)?,
    }
    Some(out)
}

fn read_value(field: &Field, tokens: &mut Tokens<'_>, out: &mut Vec<u8>, depth: u32) -> Option<()> {
    let token;
    let value = match field.kind {
        Kind::Message(schema) => Scalar::Bytes(read_message(schema, tokens, depth)?.into()),
        Kind::Bytes if tokens.peek().ok()?.value == Value::Mark(b'[') => {
            Scalar::Bytes(read_byte_list(tokens)?.into())
        }
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 => {
            token = tidy_number(tokens.next().ok()?);
            scalar(field.kind, &token)?
        }
        Kind::Bool | Kind::String | Kind::Bytes | Kind::Enum(_) => {
            token = tokens.next().ok()?;
            scalar(field.kind, &token)?
        }
    };
    match value {
        Scalar::Number(0) if !field.repeated && field.oneof.is_none() => {}
        Scalar::Number(number) => {
            encoding::encode_key(field.number, WireType::Varint, out);
            encoding::encode_varint(number, out);
        }
        Scalar::Bytes(bytes) => put_bytes(field, &bytes, out),
        Scalar::Unknown => {}
    }
    Some(())
}

fn read_byte_list(tokens: &mut Tokens<'_>) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    read_items(tokens, b"[]", |tokens| {
        let digits = std::str::from_utf8(tokens.next().ok()?.raw).ok()?;
        bytes.push(digits.parse().ok()?);
        Some(())
    })?;
    Some(bytes)
}

/// Removes the blanks around a quoted number, and replaces `"null"` with 0.
fn tidy_number(token: Token<'_>) -> Token<'_> {
    let Value::String(text) = &token.value else { return token };
    let text = match text.trim_matches(' ') {
        "null" => "0",
        trimmed => trimmed,
    };
    Token { value: Value::String(Cow::Owned(text.to_owned())), ..token }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protojson::{encode, method};

    fn request_of(name: &str) -> &'static Message {
        method(&format!("/etcdserverpb.KV/{name}")).unwrap().input
    }

    #[test]
    fn each_form_has_the_meaning_that_etcd_3_5_gives_it() {
        for (name, given, meant) in [
            ("Range", r#"{"key":"YQ==","x":[{}],"key":"Yg=="}"#, r#"{"key":"Yg=="}"#),
            ("Range", r#"{"key":"YQ==","key":null}"#, "{}"),
            ("Range", r#"{"rangeEnd":"YQ==","range_end":"Yg=="}"#, r#"{"range_end":"YQ=="}"#),
            ("Range", r#"{"key":[97,255],"range_end":[]}"#, r#"{"key":"Yf8="}"#),
            ("Range", r#"{"limit":" 1 ","revision":"null"}"#, r#"{"limit":"1"}"#),
            ("Range", "null", "{}"),
            ("Txn", r#"{"compare":[null]}"#, r#"{"compare":[{}]}"#),
            (
                "Txn",
                r#"{"compare":[{"mod_revision":0,"version":7,"lease":null}]}"#,
                r#"{"compare":[{"mod_revision":"0"}]}"#,
            ),
            (
                "Txn",
                r#"{"success":[{"request_put":{},"request_range":{"key":"YQ=="}}]}"#,
                r#"{"success":[{"request_put":{}}]}"#,
            ),
        ] {
            let schema = request_of(name);
            assert!(decode(schema, given.as_bytes()).is_err(), "{given}");
            let message = decode_leniently(schema, given.as_bytes()).unwrap();
            assert_eq!(encode(schema, &message).unwrap(), meant, "{given}");
        }
    }

    #[test]
    fn other_invalid_requests_keep_their_errors() {
        let deep = r#"{"success":[{"request_txn":"#.repeat(10_000);
        for (name, given) in [
            ("Range", r#"{"key":[256]}"#),
            ("Range", r#"{"key":["1"]}"#),
            ("Range", r#"{"key":[1,]}"#),
            ("Range", r#"{"key":[1]} 1"#),
            ("Range", r#"{"key":[1],"limit":""}"#),
            ("Range", r#"{"key":[1]"#),
            ("Txn", r#"{"compare":{}}"#),
            ("Txn", deep.as_str()),
        ] {
            let error = decode(request_of(name), given.as_bytes()).unwrap_err();
            assert_eq!(decode_leniently(request_of(name), given.as_bytes()), Err(error));
        }
    }
}
