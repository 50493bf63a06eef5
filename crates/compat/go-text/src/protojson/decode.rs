//! Converts JSON to an encoded protobuf message, with `serde_json` and the schema tables.

use std::fmt;

use prost::encoding::{self, WireType};
use serde::de::{self, DeserializeSeed, Error as _, MapAccess, SeqAccess, Unexpected, Visitor};
use serde_json::{Deserializer, value::RawValue};

use super::{DEPTH_MAX, Error, Field, Kind, Message, scalar::scalar};

/// The most characters of a request that an error repeats.
const SHOWN_MAX: usize = 100;

/// Converts one JSON value to an encoded message of the given type.
pub fn decode(schema: &'static Message, json: &[u8]) -> Result<Vec<u8>, Error> {
    read(schema, json, false).map_err(|error| Error(error.to_string()))
}

/// Works like [`decode`], but also accepts what only the gateway of etcd 3.5 does:
///
/// - A field may be repeated. Its last value counts, and its name in camel case takes precedence.
/// - Several fields of a oneof may be set. The one that is declared last counts.
/// - `null` is an empty message, also in a list and as the whole request.
/// - Bytes may be a list of numbers.
/// - A quoted number may have blanks around it, or be `"null"`.
pub fn decode_leniently(schema: &'static Message, json: &[u8]) -> Result<Vec<u8>, Error> {
    read(schema, json, true).map_err(|error| Error(error.to_string()))
}

fn read(schema: &'static Message, json: &[u8], is_lenient: bool) -> serde_json::Result<Vec<u8>> {
    let kind = Kind::Message(schema);
    let field = &Field { number: 1, name: "", json_name: "", repeated: false, oneof: None, kind };
    let reader = Reader { field, place: Place::Request, is_lenient, depth: DEPTH_MAX };

    let mut input = Deserializer::from_slice(json);
    // The library's limit would refuse 43 nested transactions, which etcd accepts.
    input.disable_recursion_limit();
    let Some(Value::Bytes(message)) = reader.deserialize(&mut input)? else {
        unreachable!("a request is read as a message");
    };
    input.end()?;
    Ok(message)
}

/// The value of a field.
pub(super) enum Value {
    Number(u64),
    /// A string, a byte string or a message.
    Bytes(Vec<u8>),
    /// The elements of a list, each with its key. An unknown enum name is an empty list.
    Encoded(Vec<u8>),
}

impl Value {
    fn write(&self, field: &Field, out: &mut Vec<u8>) {
        match self {
            Value::Number(0) if !field.keeps_default() => {}
            // Repeated numbers are not packed. Protobuf decoders accept both forms.
            Value::Number(number) => encoding::uint64::encode(field.number, number, out),
            Value::Bytes(bytes) => {
                encoding::encode_key(field.number, WireType::LengthDelimited, out);
                encoding::encode_varint(bytes.len() as u64, out);
                out.extend_from_slice(bytes);
            }
            Value::Encoded(elements) => out.extend_from_slice(elements),
        }
    }
}

/// Reads one JSON value for a field. Its result is `None` if the value leaves the field unset.
#[derive(Clone, Copy)]
struct Reader<'a> {
    field: &'a Field,
    place: Place,
    is_lenient: bool,
    /// How many more messages may be nested.
    depth: u32,
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Request,
    /// A member of an object.
    Member,
    /// An element of a list.
    Element,
}

/// A field that an object names.
struct Given {
    field: &'static Field,
    value: Option<Value>,
    is_camel_case: bool,
}

impl Reader<'_> {
    fn is_list(&self) -> bool {
        self.field.repeated && self.place == Place::Member
    }

    /// Adds a field to the `earlier` ones of its object, or returns why it conflicts with them.
    fn add(&self, given: Given, earlier: &mut Vec<Given>) -> Result<(), String> {
        let name = given.field.name;
        let is_rival = |it: &Given| it.value.is_some() && it.field.excludes(given.field);
        let is_second = given.value.is_some() && earlier.iter().any(is_rival);
        match earlier.iter_mut().find(|it| it.field.number == given.field.number) {
            Some(_) if !self.is_lenient => return Err(format!("duplicate field {name}")),
            Some(same) if same.is_camel_case && !given.is_camel_case => {}
            Some(same) => *same = given,
            None if is_second && !self.is_lenient => {
                return Err(format!("field {name} is in a oneof that is already set"));
            }
            None => earlier.push(given),
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Option<Value>;

    fn deserialize<D: de::Deserializer<'de>>(self, input: D) -> Result<Option<Value>, D::Error> {
        let Field { kind, json_name, .. } = *self.field;
        if self.is_list() || matches!(kind, Kind::Message(_)) {
            return input.deserialize_any(self);
        }

        let json = <&RawValue as de::Deserialize>::deserialize(input)?.get();
        if json == "null" && self.place == Place::Member {
            return Ok(None);
        }
        scalar(kind, json, self.is_lenient).map(Some).ok_or_else(|| {
            let kind = kind.name();
            let text = format!("invalid value for {kind} field {json_name}: {json:.SHOWN_MAX$}");
            D::Error::custom(text)
        })
    }
}

/// Reads a list or a message.
impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Option<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place {
            Place::Request => f.write_str("an object"),
            _ if self.is_list() => write!(f, "an array for field {}", self.field.json_name),
            _ => write!(f, "an object for field {}", self.field.json_name),
        }
    }

    fn visit_unit<E: de::Error>(self) -> Result<Option<Value>, E> {
        match self.place {
            Place::Member => Ok(None),
            _ if self.is_lenient => Ok(Some(Value::Bytes(Vec::new()))),
            _ => Err(E::invalid_type(Unexpected::Unit, &self)),
        }
    }

    /// The default would repeat the whole string.
    fn visit_str<E: de::Error>(self, _: &str) -> Result<Option<Value>, E> {
        Err(E::invalid_type(Unexpected::Other("string"), &self))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Option<Value>, A::Error> {
        if !self.is_list() {
            return Err(A::Error::invalid_type(Unexpected::Other("array"), &self));
        }
        let element = Reader { place: Place::Element, ..self };
        let mut out = Vec::new();
        while let Some(value) = list.next_element_seed(element)?.flatten() {
            value.write(self.field, &mut out);
        }
        Ok(Some(Value::Encoded(out)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Option<Value>, A::Error> {
        let (Kind::Message(schema), false) = (self.field.kind, self.is_list()) else {
            return Err(A::Error::invalid_type(Unexpected::Other("object"), &self));
        };
        let too_deep = || A::Error::custom("exceeded max recursion depth");
        let depth = self.depth.checked_sub(1).ok_or_else(too_deep)?;

        let mut given = Vec::new();
        while let Some(name) = object.next_key::<String>()? {
            let Some(field) = schema.by_name(&name) else {
                check_strings(object.next_value()?).map_err(A::Error::custom)?;
                continue;
            };
            let member = Reader { field, place: Place::Member, depth, ..self };
            let value = object.next_value_seed(member)?;
            let is_camel_case = field.json_name == name;
            self.add(Given { field, value, is_camel_case }, &mut given)
                .map_err(A::Error::custom)?;
        }

        given.retain(|it| it.value.is_some());
        given.sort_by_key(|it| it.field.number);
        let mut out = Vec::new();
        for rivals in given.chunk_by(|a, b| a.field.excludes(b.field)) {
            if let [.., Given { field, value: Some(value), .. }] = rivals {
                value.write(field, &mut out);
            }
        }
        Ok(Some(Value::Bytes(out)))
    }
}

/// Refuses half a surrogate pair in the value of an unknown field, as etcd does. `serde_json` only
/// notices one in a string that it decodes.
fn check_strings(ignored: &RawValue) -> Result<(), &'static str> {
    let mut rest = ignored.get();
    while let Some(start) = rest.find('"') {
        let mut strings = Deserializer::from_str(&rest[start..]).into_iter::<String>();
        strings.next().transpose().map_err(|_| "a string has half a surrogate pair")?;
        rest = &rest[start + strings.byte_offset()..];
    }
    Ok(())
}
