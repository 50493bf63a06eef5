//! Values as Go's standard library writes and reads them. Scripts parse what etcd's tools print, so the
//! exact forms belong to their interface.

#![forbid(unsafe_code)]

pub mod duration;
pub mod encoding;
pub mod error;
pub mod escape;
pub mod hex;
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
