//! Decodes protobuf messages of known types, with the field names and value formats of Kubernetes'
//! JSON.
//!
//! A field that is not in the schema, or that has an unexpected wire type, is shown by its number.

use go_text::{duration::GoDuration, quote::quote};

use super::{
    dump::{self, MAX_DEPTH, too_deep},
    json,
    kubernetes::extension,
    node::{Node, sorted},
    schema::{Alternative, Field, Kind, Message, SCHEMA, Shape},
    text::{base64, time},
    wire::{Wire, fields, packed},
};

/// Decodes the members of a message in wire order.
pub(super) fn members(message: &Message, bytes: &[u8], depth: usize) -> Vec<(String, Node)> {
    let mut members = Vec::new();
    for field in fields(bytes) {
        if dump::is_full(&mut members) {
            break;
        }
        let (number, wire) = match field {
            Ok(field) => field,
            Err(malformed) => {
                members.push(dump::rest(malformed));
                break;
            }
        };
        let known = message.field(number).and_then(|field| {
            let value = value(field, wire, depth)?;
            Some((field, value))
        });
        match known {
            Some((field, value)) => insert(&mut members, field, value),
            None => dump::add(&mut members, dump::name(number), dump::value(wire, depth)),
        }
    }
    for (_, node) in &mut members {
        sort_map(node);
    }
    members
}

/// Sorts a map, whose entries can be in any order on the wire.
fn sort_map(node: &mut Node) {
    if let Node::Map(entries) = node
        && !entries.is_sorted_by(|(one, _), (other, _)| one < other)
    {
        *node = sorted(std::mem::take(entries));
    }
}

/// Adds the value of a field to `members`, merging it into an existing list or map.
fn insert(members: &mut Vec<(String, Node)>, field: &Field, value: Node) {
    let found = members.iter_mut().find(|(name, _)| name == field.name).map(|(_, node)| node);
    match (field.shape, value) {
        (Shape::Inline, Node::Map(inner)) => members.extend(inner),
        (Shape::One, value) if field.optional && value.is_zero() => {}
        // A time that is not set is an empty message.
        (Shape::One, Node::Null) => {}
        (Shape::List, Node::List(values)) => match found {
            Some(Node::List(list)) => list.extend(values),
            _ => members.push((field.name.to_owned(), Node::List(values))),
        },
        (Shape::Map, Node::Map(entry)) => match found {
            Some(Node::Map(map)) => map.extend(entry),
            _ => members.push((field.name.to_owned(), Node::Map(entry))),
        },
        (_, value) => match found {
            Some(old) => *old = value,
            None => members.push((field.name.to_owned(), value)),
        },
    }
}

/// Decodes one occurrence of a field. For a list or a map, the result has only the elements of that
/// occurrence. Returns `None` if the wire type is wrong.
fn value(field: &Field, wire: Wire<'_>, depth: usize) -> Option<Node> {
    match (field.shape, wire) {
        (Shape::List, Wire::Bytes(bytes)) if matches!(field.kind, Kind::Int | Kind::Bool) => {
            let numbers = packed(bytes)?.into_iter();
            let values: Option<_> =
                numbers.map(|number| single(&field.kind, Wire::Varint(number), depth)).collect();
            Some(Node::List(values?))
        }
        (Shape::List, wire) => Some(Node::List(vec![single(&field.kind, wire, depth)?])),
        (Shape::Map, Wire::Bytes(entry)) => {
            let mut key = String::new();
            let mut value = None;
            for part in fields(entry) {
                match part.ok()? {
                    (1, Wire::Bytes(bytes)) => key = text(bytes),
                    (2, wire) => value = Some(single(&field.kind, wire, depth)?),
                    _ => {}
                }
            }
            // An encoder may omit a zero value.
            let value = match value {
                Some(value) => value,
                None => single(&field.kind, zero(&field.kind), depth)?,
            };
            Some(Node::Map(vec![(key, value)]))
        }
        (Shape::Map, _) => None,
        (Shape::One | Shape::Inline, wire) => single(&field.kind, wire, depth),
    }
}

/// Returns the wire form of a type's zero value.
fn zero(kind: &Kind) -> Wire<'static> {
    match kind {
        Kind::Bool | Kind::Int => Wire::Varint(0),
        Kind::Double => Wire::Fixed64(0),
        _ => Wire::Bytes(&[]),
    }
}

fn single(kind: &Kind, wire: Wire<'_>, depth: usize) -> Option<Node> {
    let bytes = match (kind, wire) {
        (Kind::Bool, Wire::Varint(value)) => return Some(Node::Bool(value != 0)),
        (Kind::Int, Wire::Varint(value)) => return Some(Node::Int(value.cast_signed())),
        (Kind::Double, Wire::Fixed64(bits)) => return Some(Node::Float(f64::from_bits(bits))),
        (Kind::Bool | Kind::Int | Kind::Double, _) => return None,
        (_, Wire::Bytes(bytes)) => bytes,
        _ => return None,
    };
    match kind {
        Kind::Text => Some(Node::Text(text(bytes))),
        Kind::Bytes => Some(Node::text(base64(bytes))),
        Kind::Time | Kind::MicroTime => timestamp(bytes, *kind == Kind::MicroTime),
        Kind::Duration => Some(Node::text(GoDuration::from_nanos(integer(bytes, 1)).to_string())),
        Kind::Quantity => Some(Node::Text(part(bytes, 1).map(text).unwrap_or_default())),
        Kind::IntOrString => Some(match integer(bytes, 1) {
            0 => Node::Int(integer(bytes, 2)),
            _ => Node::Text(part(bytes, 3).map(text).unwrap_or_default()),
        }),
        Kind::Json => {
            let raw = part(bytes, 1).unwrap_or_default();
            Some(json::read(raw).unwrap_or_else(|| Node::Text(text(raw))))
        }
        Kind::Extension => Some(match depth < MAX_DEPTH {
            true => extension(part(bytes, 1).unwrap_or_default(), depth + 1),
            false => too_deep(bytes),
        }),
        Kind::Texts => Some(Node::List(texts(bytes, 1))),
        Kind::SchemaOr(alternative, name) => schema_or(*alternative, name, bytes, depth),
        Kind::Message(name) => nested(name, bytes, depth),
        Kind::Bool | Kind::Int | Kind::Double => None,
    }
}

pub(super) fn nested(name: &str, bytes: &[u8], depth: usize) -> Option<Node> {
    if depth >= MAX_DEPTH {
        return Some(too_deep(bytes));
    }
    let message = SCHEMA.message(name)?;
    Some(sorted(members(message, bytes, depth + 1)))
}

/// Decodes a union of a JSON schema and an alternative.
fn schema_or(alternative: Alternative, name: &str, bytes: &[u8], depth: usize) -> Option<Node> {
    let number = if alternative == Alternative::Bool { 2 } else { 1 };
    if let Some(schema) = part(bytes, number) {
        return nested(name, schema, depth);
    }
    let schema = |wire| match wire {
        Wire::Bytes(schema) => nested(name, schema, depth),
        _ => None,
    };
    Some(match alternative {
        Alternative::Bool => Node::Bool(integer(bytes, 1) != 0),
        Alternative::Schemas => Node::List(values(bytes, 2).map(schema).collect::<Option<_>>()?),
        Alternative::Texts => Node::List(texts(bytes, 2)),
    })
}

/// Decodes a time. It is null if it is not set, and a number of seconds if it is out of range.
fn timestamp(bytes: &[u8], micros: bool) -> Option<Node> {
    if bytes.is_empty() {
        return Some(Node::Null);
    }
    let seconds = integer(bytes, 1);
    let nanos = integer(bytes, 2);
    Some(time(seconds, nanos, micros).map_or(Node::Int(seconds), Node::Text))
}

/// Returns every occurrence of a field.
fn values(bytes: &[u8], number: u32) -> impl Iterator<Item = Wire<'_>> {
    fields(bytes).flatten().filter(move |(at, _)| *at == number).map(|(_, wire)| wire)
}

/// Returns the last value of an integer field, or 0.
fn integer(bytes: &[u8], number: u32) -> i64 {
    match values(bytes, number).last() {
        Some(Wire::Varint(value)) => value.cast_signed(),
        _ => 0,
    }
}

/// Returns the last value of a length-delimited field.
pub(super) fn part(bytes: &[u8], number: u32) -> Option<&[u8]> {
    match values(bytes, number).last() {
        Some(Wire::Bytes(bytes)) => Some(bytes),
        _ => None,
    }
}

fn texts(bytes: &[u8], number: u32) -> Vec<Node> {
    let texts = values(bytes, number).filter_map(|wire| match wire {
        Wire::Bytes(bytes) => Some(Node::Text(text(bytes))),
        _ => None,
    });
    texts.collect()
}

/// Converts a string field. Invalid UTF-8 is quoted with escapes.
pub(super) fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => quote(bytes),
    }
}
