//! LMDB as the backend: a memory-mapped, copy-on-write B+tree. Only this module names heed.
//!
//! Invariants:
//! - Every commit is synced: neither `NO_SYNC` nor `NO_META_SYNC` is ever set. Without, two commits
//!   can leave both meta pages of LMDB pointing at pages that are not on the disk.
//! - One backend per directory, among all processes: an exclusive `flock` on `LOCK` says so, and the
//!   kernel drops it when a process dies. So LMDB's own lock file never meets a stale owner.
//! - The map is a reservation of address space and takes no memory; it grows when it is full, which
//!   no transaction may overlap: readers hold `gate` shared, growing takes it alone.
//! - Revision buckets are filled by appending, so that pages are full and not half full.
//! - Every row has a checksum, which each read compares (`seal`). What does not match is an error for
//!   its reader and is noted for whoever asks.
//! - Keys that LMDB does not take, longer than 511 bytes, have a database beside the buckets (`long`),
//!   and so have the pieces of large values (`pieces`).
//! - Values of keys may be compressed (`compressed`); views answer them as they were written.
//! - Every commit also updates the logical size, which the quota counts (`logical`).
//! - Each bucket is there twice, as two generations. One is the store, which a record of its own
//!   says; the other is empty, or being filled by [`Backend::replace`].
//! - A defragmentation puts another file in the place of the store's (`defragment`). A view stays with
//!   the file that it was opened on.

mod adopt;
mod backend;
mod compact;
mod copy;
mod db_file;
mod defragment;
mod error;
mod free_space;
mod freed;
mod layout;
mod limits;
pub(crate) mod lz4;
mod pages;
mod seal;
mod signals;
mod store;

pub use adopt::{ADOPTED_NAME, Adopted, Adoption, DB_NAME, EXPORTED_NAME, STORE_NAME, adopt};
pub use backend::{LmdbBackend, hold};
pub use compact::compact;
pub use db_file::{DbFile, Share, open_db, read_cluster_buckets};
pub use free_space::disk_room;
pub use pages::check_pages;
pub use signals::explain_signals;
pub use store::file::{DATA_NAME, LmdbOptions};

#[cfg(test)]
mod tests;
