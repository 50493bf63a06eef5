//! Converts protobuf messages to and from JSON like etcd's gateway. Output uses the proto field
//! names, and input may also use camel case. 64-bit numbers are strings, bytes are base64, default
//! values are omitted, and unknown fields and enum names are ignored.
//!
//! The conversion works on encoded messages and on schema tables ([`METHODS`], generated from the
//! `.proto` files), so it needs no message types. It does no I/O. `serde_json` parses the input.
//!
//! `prost-reflect` has such a mapping, but it accepts a field twice, which etcd refuses, and has no
//! place for the forms of etcd 3.5. It also builds every message as a tree, which takes many times
//! the memory that the budget counts, and cannot convert a list that arrives in pages.
//!
//! Invariants: [`decode`] returns a well-formed message, and [`encode`] returns a single line.

mod decode;
mod elements;
mod encode;
mod scalar;
mod schema;
mod splitter;
mod text;

pub use decode::{decode, decode_leniently};
pub use elements::Elements;
pub use encode::{Encoder, encode};
pub use schema::{Enum, Field, Kind, Message, Method};
pub use splitter::Splitter;
pub use tables::METHODS;
pub use text::text;

/// The maximum nesting of messages, which is also the limit of prost's decoders.
const DEPTH_MAX: u32 = 100;

/// The schemas of the services and their messages.
#[rustfmt::skip]
mod tables {
    use super::{Enum, Field, Kind, Message, Method};

    include!("generated/tables.rs");
}

/// Looks up a method by its path, `/package.Service/Method`.
pub fn method(path: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.path == path)
}

/// A conversion error, with the text for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

#[cfg(test)]
mod tests;
