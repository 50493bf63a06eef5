//! Counts the corrupt backend rows that have been found. Health checks read the count.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use api::status::CORRUPT_ROWS;
use backend::{Backend, Bucket, Op};
use bytes::Bytes;

/// More than the rows of a deletion add to its key.
const DELETION_OVERHEAD_BYTES: usize = 64;

#[derive(Default)]
pub struct CorruptRows {
    count: AtomicU64,
    /// Whether the start has found corrupt rows that `count` may still lack.
    has_uncounted: AtomicBool,
    blocks_revisions: AtomicBool,
    blocks_large_rows: AtomicBool,
}

impl CorruptRows {
    /// Adds rows, and returns whether they are the first.
    pub fn add(&self, rows: usize) -> bool {
        self.count.fetch_add(rows as u64, Ordering::Relaxed) == 0 && !self.has_uncounted()
    }

    pub fn has_uncounted(&self) -> bool {
        self.has_uncounted.load(Ordering::Relaxed)
    }

    pub fn set_uncounted(&self, has_uncounted: bool) {
        self.has_uncounted.store(has_uncounted, Ordering::Relaxed);
    }

    /// Subtracts rows that no longer exist.
    pub fn remove(&self, rows: usize) {
        let subtract = |count: u64| Some(count.saturating_sub(rows as u64));
        let _always = self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
    }

    /// Returns a message if any rows are corrupt.
    pub fn reason(&self) -> Option<String> {
        let rows = self.count.load(Ordering::Relaxed).max(self.has_uncounted().into());
        (rows > 0).then(|| format!("{rows} {CORRUPT_ROWS}"))
    }

    /// Checks the pages to which new revisions are appended. This may wait for the disk.
    pub fn check_last_pages(&self, backend: &dyn Backend, store: &mvcc::Store) {
        let append = |bucket, bytes| Op::Put {
            bucket,
            key: Bytes::from_static(&[0xff]),
            value: vec![0; bytes].into(),
        };
        let is_blocked = |bytes| {
            let ops = [append(Bucket::Key, bytes), append(Bucket::Revision, bytes)];
            backend.check_commit(&ops).is_err_and(|it| it.is_corruption())
        };

        // A large row also needs the last page of the pieces.
        let blocks_large_rows = is_blocked(thresholds::WHOLE_BYTES_MAX + 1);

        // The row of a deletion holds its key. While large rows are refused, no large key can be
        // added, so keys that were all small are not visited again.
        let has_only_small_keys = self.blocks_large_rows() && !self.blocks_revisions();
        let blocks_deletions = || {
            !has_only_small_keys && is_blocked(store.longest_key_bytes() + DELETION_OVERHEAD_BYTES)
        };
        let blocks_revisions = blocks_large_rows && (is_blocked(0) || blocks_deletions());

        self.blocks_revisions.store(blocks_revisions, Ordering::Relaxed);
        self.blocks_large_rows.store(blocks_large_rows, Ordering::Relaxed);
    }

    /// Returns whether a small write, such as a deletion, could end the member.
    pub fn blocks_revisions(&self) -> bool {
        self.blocks_revisions.load(Ordering::Relaxed)
    }

    /// Returns whether the next row that is stored in pieces would end the member. This is also
    /// the case whenever all revisions are blocked.
    pub fn blocks_large_rows(&self) -> bool {
        self.blocks_large_rows.load(Ordering::Relaxed)
    }

    /// Resets everything after the backend was replaced.
    pub(crate) fn forget(&self) {
        self.blocks_revisions.store(false, Ordering::Relaxed);
        self.blocks_large_rows.store(false, Ordering::Relaxed);
        self.count.store(0, Ordering::Relaxed);
        self.set_uncounted(false);
    }
}
