//! The count of damaged rows; health checks read it.

use std::sync::atomic::{AtomicU64, Ordering};

/// How many damaged rows this process has met.
#[derive(Default)]
pub struct Damaged(AtomicU64);

impl Damaged {
    /// Adds rows. True if they are the first ones.
    pub fn add(&self, rows: usize) -> bool {
        self.0.fetch_add(rows as u64, Ordering::Relaxed) == 0
    }

    /// Subtracts rows that no longer exist.
    pub fn remove(&self, rows: usize) {
        let subtract = |count: u64| Some(count.saturating_sub(rows as u64));
        let _always = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
    }

    /// Whether there are any, in words.
    pub fn reason(&self) -> Option<String> {
        let rows = self.0.load(Ordering::Relaxed);
        (rows > 0).then(|| format!("{rows} backend rows are corrupt"))
    }

    /// The store was replaced.
    pub(crate) fn forget(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}
