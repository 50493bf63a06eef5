//! The LMDB backend, a memory-mapped copy-on-write B+tree. Only this module uses heed.
//!
//! Invariants:
//! - Every commit is synced, so `NO_SYNC` and `NO_META_SYNC` are never set. With either, two
//!   commits could leave both meta pages pointing to pages that are not on disk.
//! - Only one process opens a directory. It holds an exclusive `flock` on `LOCK`, which the kernel
//!   releases when the process dies. LMDB's reader table is therefore private (`readers`).
//! - The map reserves address space but no memory. It grows when it is full, and no transaction may
//!   be open then: transactions hold `gate` shared, and growing holds it exclusively. The map's
//!   address is kept inside that lock.
//! - Buckets of revisions are appended to, which keeps their pages full.
//! - Every read verifies the row's checksum (`seal`). A mismatch fails the read and is recorded.
//! - Every scan verifies that its keys ascend, and treats a row that is out of order as corrupt.
//! - Every scan verifies its pages, and a whole scan its number of rows (`cursor`, `complete`).
//! - Every commit first verifies the pages that LMDB can enter for it (`guard`).
//! - Keys longer than LMDB's limit of 511 bytes (`long`) and the pieces of large values (`pieces`)
//!   have their own databases.
//! - Values in the `key` bucket may be compressed (`compressed`), which is transparent to readers.
//! - Every commit also updates the logical size, which the quota counts (`logical`), and the sum of
//!   the rows, which proves that a copy of the file is not torn (`sum`).
//! - Each bucket exists in two generations, and a record names the active one. The other is empty,
//!   or is being filled by [`Backend::replace`].
//! - A defragmentation replaces the file with a copy (`defragment`). A read transaction keeps using
//!   the file on which it was opened. The copy may have pages of another size (`page_size`).

mod adopt;
mod backend;
mod copy;
mod db_file;
mod defragment;
mod error;
mod free_space;
mod layout;
mod limits;
pub(crate) mod lz4;
mod page_size;
mod pages;
mod place;
mod raw;
mod readers;
mod seal;
mod signals;
mod store;

pub use crate::home::{DATA_NAME, DB_NAME, STORE_NAME};
pub use adopt::{ADOPTED_NAME, Adopted, Adoption, EXPORTED_NAME, adopt};
pub use backend::{LmdbBackend, compact};
pub use db_file::{DbFile, Share, open_db, read_cluster_buckets};
pub use free_space::free_disk_space;
pub(crate) use layout::MAGIC;
pub use pages::{LostMeta, can_salvage, check_pages, has_intact_outline, salvage};
pub use place::hold;
pub(crate) use readers::DB_TABLE_NAME;
pub use signals::explain_signals;
pub use store::{file::LmdbOptions, readable::copy_readable, reader::BackendFile};

#[cfg(test)]
mod tests;
