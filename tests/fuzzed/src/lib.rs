//! The bodies of the fuzz targets. Each is a function of the input's bytes that panics if a
//! property does not hold. libFuzzer calls them from `fuzz/`, and this package's tests call them
//! with the inputs in `fuzz/corpus` and with seeded random inputs.

#![forbid(unsafe_code)]

pub mod backup_listing;
pub mod backup_segment;
pub mod bbolt;
pub mod bbolt_write;
pub mod certificate;
pub mod checkpoint;
pub mod config;
pub mod gateway;
mod input;
pub mod peer_codec;
pub mod range;
mod requests;
pub mod txn;
pub mod wal;

pub type Target = fn(&[u8]);

/// The targets, by the names of their directories in the corpus.
pub const TARGETS: &[(&str, Target)] = &[
    ("backup_listing", backup_listing::run),
    ("backup_segment", backup_segment::run),
    ("bbolt", bbolt::run),
    ("bbolt_write", bbolt_write::run),
    ("certificate", certificate::run),
    ("checkpoint", checkpoint::run),
    ("config", config::run),
    ("gateway", gateway::run),
    ("peer_codec", peer_codec::run),
    ("range", range::run),
    ("txn", txn::run),
    ("wal", wal::run),
];
