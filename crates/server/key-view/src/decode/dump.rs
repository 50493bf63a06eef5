//! Decodes protobuf messages of unknown type. Fields are shown by number, and their types are
//! guessed.
//!
//! The wire format does not distinguish strings from nested messages. Printable bytes are treated
//! as a string, unless they begin like a message and parse as one. Other bytes are treated as a
//! message if they parse completely.

use super::{
    node::Node,
    text::{base64, is_text},
    wire::{Malformed, Wire, fields, is_message},
};

/// The maximum nesting depth that is decoded.
pub(super) const MAX_DEPTH: usize = 48;

/// Returns the name for an unknown field.
pub(super) fn name(number: u32) -> String {
    format!("field{number}")
}

pub(super) fn message(bytes: &[u8], depth: usize) -> Node {
    let mut members = Vec::new();
    for field in fields(bytes) {
        if is_full(&mut members) {
            break;
        }
        match field {
            Ok((number, wire)) => add(&mut members, name(number), value(wire, depth)),
            Err(malformed) => members.push(rest(malformed)),
        }
    }
    Node::Map(members)
}

/// Returns whether a message has reached the limit of distinct fields, and then appends a note. The
/// limit bounds the cost of the linear search in [`add`].
pub(super) fn is_full(members: &mut Vec<(String, Node)>) -> bool {
    const FIELDS_MAX: usize = 256;
    let is_full = members.len() >= FIELDS_MAX;
    if is_full {
        members.push(("omitted".to_owned(), Node::text("the remaining fields")));
    }
    is_full
}

/// Returns the placeholder for trailing bytes that do not parse.
pub(super) fn rest(malformed: Malformed) -> (String, Node) {
    ("malformed".to_owned(), Node::text(format!("the last {} bytes", malformed.left)))
}

/// Adds a field. A repeated name turns its values into a list.
pub(super) fn add(members: &mut Vec<(String, Node)>, name: String, value: Node) {
    match members.iter_mut().find(|(member, _)| *member == name) {
        None => members.push((name, value)),
        Some((_, Node::List(list))) => list.push(value),
        Some((_, first)) => {
            let before = std::mem::replace(first, Node::Null);
            *first = Node::List(vec![before, value]);
        }
    }
}

pub(super) fn value(wire: Wire<'_>, depth: usize) -> Node {
    match wire {
        Wire::Varint(value) => integer(value),
        Wire::Fixed32(value) => Node::text(format!("0x{value:08x}")),
        Wire::Fixed64(value) => Node::text(format!("0x{value:016x}")),
        Wire::Bytes(bytes) => guess(bytes, depth),
    }
}

/// Negative numbers are encoded as huge unsigned ones, so values near `u64::MAX` are shown as
/// negative.
fn integer(value: u64) -> Node {
    match i64::try_from(value) {
        Ok(value) => Node::Int(value),
        Err(_) if value > u64::MAX - (1 << 32) => Node::Int(value.cast_signed()),
        Err(_) => Node::Uint(value),
    }
}

fn guess(bytes: &[u8], depth: usize) -> Node {
    // The tag of a length-delimited field 1 is a line feed, so such bytes are probably a message.
    let like_text = is_text(bytes) && bytes.first() != Some(&b'\n');
    if !like_text && is_message(bytes) {
        return match depth < MAX_DEPTH {
            true => message(bytes, depth + 1),
            false => too_deep(bytes),
        };
    }
    match std::str::from_utf8(bytes) {
        Ok(text) if is_text(bytes) => Node::text(text),
        _ => Node::text(base64(bytes)),
    }
}

pub(super) fn too_deep(bytes: &[u8]) -> Node {
    Node::text(format!("{} bytes, nested too deeply to show", bytes.len()))
}
