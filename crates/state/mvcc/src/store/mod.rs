//! The state of the store, and the methods that read no keys.

mod checkpointer;
mod compact;
mod hash;
mod history;
mod invariants;
mod loading;
mod pins;
mod read;
mod replace;
mod restore;
mod sizes;
#[cfg(test)]
mod tests;
mod write;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering},
    },
};

use api::ids::{LeaseId, Revision};
use backend::{Backend, schema::revision::RowBuilder};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::{
    ReadError,
    checkpoint::{Origin, seal::Seal},
    deletions::Listing,
    index::Index,
    recent::{Recent, RecentLimits},
    sizes::Sizes,
};

pub use checkpointer::{CheckpointStep, Checkpointer};
pub use compact::{Compaction, CompactionStep};
pub use hash::{HashKv, Hasher};
pub use pins::Pin;
pub use read::{Cursor, ListSize, Value};
pub use replace::Replaced;
pub use restore::revision_of;
pub use write::WriteTxn;

/// The approximate number of keys that a reader takes from the index at a time.
const PIECE_KEYS: usize = thresholds::RANGE_PIECE_KEYS;

/// A member's key space, which the writer and all readers share.
pub struct Store {
    backend: Arc<dyn Backend>,
    index: Arc<RwLock<Index>>,
    /// The memory up to which the deletions of one transaction are listed as events.
    listed_bytes: AtomicUsize,
    recent: RwLock<Recent>,
    /// The last published main revision. It is updated after the ring.
    current: AtomicI64,
    /// The compact revision, or -1 before the first compaction. It is raised before anything is
    /// removed.
    compacted: AtomicI64,
    compaction: compact::State,
    hash_compactions: AtomicBool,
    hashes: Mutex<hash::Hashes>,
    /// Held during a write. There is only one writer.
    writer: Mutex<RowBuilder>,
    generations: replace::Generations,
    pins: Arc<pins::Pins>,
    /// Returns how the index was built when the store was opened.
    pub origin: Origin,
    /// The checkpoint from which the store was opened, and the index's change count that it covers.
    opened_from: Option<(Seal, i64)>,
    /// Whether compactions record their removals, because a checkpoint exists or is being written.
    records_removals: AtomicBool,
    /// The revision of the last compaction that has started to remove versions from the index, or
    /// -1.
    pruned: AtomicI64,
    sizes: Mutex<Sizes>,
    /// The versions of a compaction's current round whose rows it has yet to delete, in ascending
    /// order. It is held while versions are counted for `sizes`, deleted, or replaced.
    removing: Mutex<VecDeque<compact::Removed>>,
}

pub struct Opened {
    pub store: Store,
    /// The live keys that have a lease, in key order.
    pub attachments: Vec<(LeaseId, Bytes)>,
    /// The revision of an unfinished compaction, which [`Store::compaction_step`] resumes.
    pub unfinished_compaction: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of live keys (`etcd_debugging_mvcc_keys_total`).
    pub keys: usize,
}

impl Store {
    /// Returns the current main revision, which is 1 for an empty store.
    pub fn revision(&self) -> i64 {
        self.current.load(Ordering::Acquire)
    }

    /// Returns the lowest main revision that can be read, or -1 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compacted.load(Ordering::Acquire)
    }

    /// Records that the backend has every revision up to this one.
    pub fn committed(&self, revision: i64) {
        let removed = self.recent.write().committed(revision);
        // The evicted revisions are freed after the lock is released.
        drop(removed);
    }

    /// Replaces the limits of the ring of recent revisions. The next commit evicts the excess.
    pub fn limit_recent(&self, limits: RecentLimits) {
        self.listed_bytes.store(limits.listed_bytes(), Ordering::Relaxed);
        self.recent.write().limits = limits;
    }

    fn listing(&self) -> Listing {
        Listing::new(self.listed_bytes.load(Ordering::Relaxed))
    }

    /// Returns whether the value that was put at `revision` can be read without the backend.
    pub fn is_in_memory(&self, revision: Revision) -> bool {
        self.recent.read().first().is_some_and(|first| first <= revision.main)
    }

    pub fn stats(&self) -> Stats {
        Stats { keys: self.index.read().keys }
    }

    /// Whether another store has the same revision and index. It blocks writers, so it is only for
    /// checks.
    pub fn has_index_of(&self, other: &Store) -> bool {
        self.revision() == other.revision()
            && self.index.read().has_same_contents(&other.index.read())
    }

    /// Validates a requested revision, and resolves 0 or less to `current`.
    fn resolve(&self, revision: i64, current: i64) -> Result<i64, ReadError> {
        if revision > current {
            return Err(ReadError::Future);
        }
        let at = if revision <= 0 { current } else { revision };
        self.check_readable(at)?;
        Ok(at)
    }

    /// Fails if `at` is compacted. A compaction raises the compact revision before it removes
    /// anything, so calling this again after a read shows whether the read was complete.
    fn check_readable(&self, at: i64) -> Result<(), ReadError> {
        let is_compacted = at < self.compact_revision();
        let is_compacted = is_compacted && !mutants::is_on(mutants::Mutant::CompactedReadable);
        if is_compacted { Err(ReadError::Compacted) } else { Ok(()) }
    }
}
