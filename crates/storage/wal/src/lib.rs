//! etcd's write-ahead log (WAL) and `.snap` files, in etcd's exact formats.
//!
//! A WAL is a directory of segments. Each is a file of framed records (see `record.rs`), and one
//! rolling checksum continues through all of them:
//!
//! ```text
//! 0000000000000000-0000000000000000.wal   crc 0, metadata, snapshot 0, then entries, states,
//!                                         snapshots as they come
//! 0000000000000001-0000000000000a01.wal   crc, metadata, state, then the same
//! 0000000000000002-0000000000001407.wal   the same, then zeros up to the size of a segment
//! 0.tmp                                   the next segment, being prepared
//! ```
//!
//! A segment's name has its sequence number and the index of its first entry. All segments except
//! the last are truncated after their last record.
//!
//! Invariants:
//! - Once [`Wal::save`] with entries or a new term or vote, or [`Wal::save_snapshot`], has
//!   returned, its records survive a power loss (unless syncing is turned off).
//! - After a failed write or sync, the [`Wal`] rejects all further calls. The state of the disk is
//!   then unknown, and a second sync may succeed without having written anything.
//! - While the file system refuses a new segment with [`vfs::os::Displaced`], the last one grows.
//! - Only the last segment is truncated, and only at a record that is incomplete or has a sector of
//!   zeros. The caller learns of every such [`TornTail`], and a copy is kept if there is space.
//!
//! This crate uses no clock or thread. The caller may run a [`Preparation`] or a [`Purge`] on
//! another thread. The crate corresponds to etcd's `server/storage/wal` and
//! `server/etcdserver/api/snap`.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may use threads and files"))]

mod entries;
mod error;
mod follow;
mod prepare;
mod purge;
mod reader;
mod record;
mod recover;
mod repair;
mod scrub;
mod segment;
pub mod snap;
mod torn;
mod torn_tail;
mod wal;

pub use entries::{Entries, Keep, LogOutline};
pub use error::Error;
pub use follow::{Followed, Follower};
pub use prepare::{Preparation, Prepared};
pub use purge::Purge;
pub use recover::Recovered;
pub use repair::Repaired;
pub use scrub::{CorruptSegment, Scrub, Scrubbed};
pub use torn_tail::TornTail;
pub use wal::{LockedWal, Options, Stats, Wal};
