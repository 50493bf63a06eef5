//! Parses and formats values like Go's standard library. Scripts parse the output of etcd's tools,
//! so the exact formats are part of their interface.

#![forbid(unsafe_code)]

pub mod duration;
pub mod encoding;
pub mod error;
pub mod escape;
pub mod json;
pub mod moment;
pub mod number;
pub mod path;
pub mod protojson;
pub mod quote;
pub mod scan;
pub mod secret;
pub mod size;
pub mod time;
pub mod url;
pub mod words;

pub use hex;
