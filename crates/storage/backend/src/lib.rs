//! The durable store below mvcc, lease, auth and membership: named buckets of ordered keys.
//!
//! Invariants:
//! - One commit is one fully synced transaction: after a crash it is there as a whole or not at all.
//! - The bucket names and contents are etcd's (`server/storage/schema`), but for
//!   [`Bucket::Revision`], which is ours and holds nothing that the `key` bucket does not say.
//! - Apply never commits. It appends [`Op`]s to a [`Window`], and the storage thread flushes that
//!   together with the consistent index of the last entry in it.
//! - Only [`engine`] names the engine; all else sees [`Backend`] and [`ReadTx`].

mod backend;
pub mod bbolt;
mod bucket;
mod damage;
mod db_sum;
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "LMDB maps a real file")]
pub mod engine;
mod error;
mod hash;
pub mod image;
pub mod mem;
pub mod schema;
pub mod scrub;
mod stored;
mod window;

pub use backend::{Backend, Defragmented, ReadTx, Size, Visit, to_bytes};
pub use bucket::{Bucket, Op};
pub use damage::Damage;
pub use db_sum::{DbSum, SUM_SUFFIX};
pub use error::Error;
pub use hash::hash_all;
pub use stored::{Compressed, Stored};
pub use window::{Flushed, Queued, Window};

/// The longest key that a backend takes, which is the longest of etcd's file. Revision keys have 18
/// bytes; only names of users and roles come near, and apply refuses longer ones.
pub const KEY_BYTES_MAX: usize = thresholds::ROW_KEY_BYTES_MAX;
