//! Counts writes to a disk, so that another thread sees one that does not return.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The writes to the log, or those to the store.
#[derive(Default)]
pub(crate) struct Pulse {
    under_way: AtomicU64,
    ended: AtomicU64,
}

impl Pulse {
    /// Does a write.
    pub(crate) fn during<T>(&self, write: impl FnOnce() -> T) -> T {
        self.under_way.fetch_add(1, Relaxed);
        let done = write();
        self.beat();
        self.under_way.fetch_sub(1, Relaxed);
        done
    }

    /// Notes progress of long work that writes wait for.
    pub(crate) fn beat(&self) {
        self.ended.fetch_add(1, Relaxed);
    }

    /// The count of writes that have ended, if one is under way.
    pub(super) fn waits_at(&self) -> Option<u64> {
        (self.under_way.load(Relaxed) > 0).then(|| self.ended.load(Relaxed))
    }
}
