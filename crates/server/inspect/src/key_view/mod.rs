//! Presents keys and values to people, for etcdctl's key browser and the web console: the key space
//! as a tree that is read in pages, decoded values, and the differences between two values.

pub mod children;
pub mod decode;
pub mod diff;
pub mod keyspace;
