//! The multi-version key-value store: every change has a revision, and reads name one.
//!
//! Shared by the apply thread, which is the only writer, and readers on any thread.
//!
//! Invariants:
//! - One entry that changes something is one main revision; its changes are the sub revisions
//!   0, 1, 2, ... in the order of execution. The empty store is at revision 1.
//! - The disk is never waited for: a write goes into the index and the ring of recent revisions, and
//!   comes out as [`backend::Op`]s for the storage thread.
//! - A reader at revision r never sees a change after r, nor the changes of an entry that has not
//!   ended: unpublished revisions are simply greater than the current one.
//! - What is not in the ring is in the backend: the ring lets go of nothing that is not committed.
//! - Revisions below the compact revision cannot be read; of each key the newest revision at or
//!   below it stays, without deletes, but for a delete at exactly the compact revision.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may use threads and files"))]

mod checkpoint;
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
pub use query::{RangeAnswer, RangeQuery, SortOrder, SortTarget};
pub use raw::key_and_value_bytes;
pub use recent::RecentLimits;
pub use sizes::{Listing, Size, SizeStep, Sizes};
pub use store::{
    CheckpointStep, Checkpointer, Compaction, CompactionStep, Cursor, Deleted, HashKv, ListSize,
    Opened, Pin, Replaced, Stats, Store, Value, WriteTxn, revision_of,
};
pub use threads::Threads;
