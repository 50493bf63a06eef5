//! A member's on-disk database: named buckets of ordered keys, used by `mvcc`, `lease`, `auth` and
//! `membership`.
//!
//! Invariants:
//! - A commit is one synced transaction, and is atomic across crashes.
//! - Bucket names and contents are etcd's (`server/storage/schema`), except as noted on [`Bucket`].
//! - The apply thread never commits. It appends [`Op`]s to a [`Window`], which the storage thread
//!   flushes together with the consistent index of its last entry.
//! - Only [`engine`] uses LMDB. Everything else uses [`Backend`] and [`ReadTx`].

mod backend;
pub mod bbolt;
mod bucket;
mod corruption;
pub mod crc;
mod db_sum;
mod digest;
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "LMDB maps a real file")]
pub mod engine;
mod error;
mod hash;
pub mod home;
pub mod mem;
mod provenance;
pub mod schema;
pub mod scrub;
pub mod snapshot;
mod stored;
mod window;

pub use backend::{
    Access, Backend, CopySize, Defragmented, LOAD_BYTES, ReadTx, Size, StoredValues, Visit,
    VisitLengths, VisitWithDigests, to_bytes,
};
pub use bucket::{Bucket, Generated, Op};
pub use corruption::CorruptRow;
pub use db_sum::{DbSum, SUM_SUFFIX};
pub use digest::{Digest, ValueOrDigest};
pub use error::Error;
pub use hash::hash_all;
pub use provenance::{Fingerprint, Provenance};
pub use stored::{Compressed, Stored};
pub use window::{Flushed, Queued, Window};

/// The longest key that a backend accepts, which is bbolt's limit. Only user and role names can be
/// this long, and `apply` rejects longer ones.
pub const KEY_BYTES_MAX: usize = thresholds::ROW_KEY_BYTES_MAX;
