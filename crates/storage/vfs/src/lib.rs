//! A file system trait with three implementations: the real one, an in-memory one that simulates
//! power loss, and a wrapper that injects faults.
//!
//! This crate depends on no other crate of the workspace. The deterministic crates never use
//! `std::fs`, and take an [`Fs`] instead.
//!
//! After a power loss, only the following is guaranteed. A file has the contents and length that it
//! had at its last `sync_data` or `sync_all`, and a directory has the entries that it had at its
//! last `sync_dir`. Any later change may be present, absent or partly present.
//!
//! Callers must not assume that an open file can be renamed (see [`Fs::rename`]), or that a write
//! to existing or reserved blocks needs no space. btrfs and ZFS copy a block to overwrite it.

pub mod fault;
mod fs;
pub mod mem;
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the files of the kernel")]
pub mod memory;
#[allow(clippy::disallowed_methods, reason = "the files of the kernel")]
pub mod mounts;
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the real file system")]
pub mod os;
mod replacement;

pub use fs::{File, Fs, OpenMode};
pub use memory::cache_bytes;
pub use replacement::Replacement;
