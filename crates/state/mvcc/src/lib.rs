//! The multi-version key-value store. Every change has a revision, and every read is at a revision.
//!
//! The apply thread is the only writer, and readers may run on any thread.
//!
//! Invariants:
//! - Each entry that changes something gets one main revision. Its changes have the sub revisions
//!   0, 1, 2, ... in execution order. The empty store is at revision 1.
//! - A write never waits for the disk. It updates the index and the ring of recent revisions, and
//!   returns [`backend::Op`]s for the storage thread.
//! - A reader at revision r never sees a later change. The changes of an unfinished entry are
//!   invisible because their revision is above the current one.
//! - Every revision is in the ring or in the backend, because the ring evicts only committed
//!   revisions.
//! - Revisions below the compact revision cannot be read. Each key keeps its newest version at or
//!   below the compact revision, unless that is a tombstone from before it.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may use threads and files"))]

mod checkpoint;
mod deletions;
mod error;
mod index;
mod meter;
mod query;
mod raw;
mod recent;
mod runs;
mod sizes;
mod store;
mod threads;

pub use backend::Error;
pub use checkpoint::{CheckpointDir, CheckpointError, Origin, rules::CheckpointRules};
pub use error::ReadError;
pub use index::KeyMeta;
pub use meter::{Meter, SELECTED_KEY_BYTES};
pub use query::{RangeQuery, RangeResult, SortOrder, SortTarget};
pub use raw::key_and_value_bytes;
pub use recent::RecentLimits;
pub use sizes::{Listing, Size, SizeStep, Sizes};
pub use store::{
    CheckpointStep, Checkpointer, Compaction, CompactionStep, Cursor, HashKv, Hasher, ListSize,
    Opened, Pin, Replaced, Stats, Store, Value, WriteTxn, revision_of,
};
pub use threads::Threads;
