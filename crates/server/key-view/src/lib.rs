//! Presents keys and values to people, for etcdctl's key browser and the web console: the key space
//! as a tree that is read in pages, decoded values, and the differences between two values.
//!
//! Unlike those, this crate is optimized for speed, because its code runs for each key.

#![forbid(unsafe_code)]

pub mod changes;
pub mod children;
pub mod decode;
pub mod diff;
pub mod keyspace;
pub mod lines;
pub mod usage;
pub mod values;
