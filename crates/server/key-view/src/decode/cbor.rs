//! Objects that kube-apiserver stores in CBOR (RFC 8949).
//!
//! Kubernetes writes text, including the names of fields, as byte strings. It marks binary data
//! with the tag for base 64, and never uses indefinite lengths.

use ciborium_ll::{Decoder, Header, simple};

use super::{
    node::{Node, sorted},
    object::text,
    text::base64,
};

/// The tag "self-described CBOR", with which every stored object begins.
pub(super) const MAGIC: &[u8] = b"\xd9\xd9\xf7";
/// The tag of a byte string that JSON shows in base 64.
const BASE64: u64 = 22;
/// The deepest nesting that is read, as for JSON.
const DEPTH_MAX: usize = 128;

/// Returns the value of a document, unless it is malformed.
pub(super) fn read(mut bytes: &[u8]) -> Option<Node> {
    item(&mut bytes, None, 0).filter(|_| bytes.is_empty())
}

/// Reads the next item, which follows `tag`. Every item takes at least one byte, so a declared
/// length cannot cause more work than the size of the input allows.
fn item(rest: &mut &[u8], tag: Option<u64>, depth: usize) -> Option<Node> {
    let mut decoder = Decoder::from(*rest);
    let header = decoder.pull().ok().filter(|_| depth < DEPTH_MAX)?;
    *rest = &rest[decoder.offset()..];
    Some(match header {
        Header::Positive(number) => i64::try_from(number).map_or(Node::Uint(number), Node::Int),
        Header::Negative(number) => Node::Int(!i64::try_from(number).ok()?),
        Header::Float(number) => Node::Float(number),
        Header::Simple(simple::FALSE) => Node::Bool(false),
        Header::Simple(simple::TRUE) => Node::Bool(true),
        Header::Simple(simple::NULL) => Node::Null,
        Header::Tag(tag) => item(rest, Some(tag), depth + 1)?,
        Header::Bytes(length) | Header::Text(length) => {
            let bytes = rest.split_off(..length?)?;
            Node::Text(if tag == Some(BASE64) { base64(bytes) } else { text(bytes) })
        }
        Header::Array(length) => {
            Node::List((0..length?).map(|_| item(rest, None, depth + 1)).collect::<Option<_>>()?)
        }
        Header::Map(length) => {
            let member = |_| match item(rest, None, depth + 1)? {
                Node::Text(name) => Some((name, item(rest, None, depth + 1)?)),
                _ => None,
            };
            sorted((0..length?).map(member).collect::<Option<_>>()?)
        }
        Header::Simple(_) | Header::Break => return None,
    })
}
