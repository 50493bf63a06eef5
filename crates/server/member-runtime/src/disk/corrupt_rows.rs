//! Counts the corrupt backend rows that have been found. Health checks read the count.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub struct CorruptRows(AtomicU64);

impl CorruptRows {
    /// Adds rows, and returns whether they are the first.
    pub fn add(&self, rows: usize) -> bool {
        self.0.fetch_add(rows as u64, Ordering::Relaxed) == 0
    }

    /// Subtracts rows that no longer exist.
    pub fn remove(&self, rows: usize) {
        let subtract = |count: u64| Some(count.saturating_sub(rows as u64));
        let _always = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
    }

    /// Returns a message if any rows are corrupt.
    pub fn reason(&self) -> Option<String> {
        let rows = self.0.load(Ordering::Relaxed);
        (rows > 0).then(|| format!("{rows} backend rows are corrupt"))
    }

    /// Resets the count after the backend was replaced.
    pub(crate) fn forget(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}
