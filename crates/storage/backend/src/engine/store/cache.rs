//! Decides what the kernel reads into the page cache, and what stays there.
//!
//! While the file fits into memory, the kernel reads around each page fault, which is the quickest
//! way to load it. In a larger file those pages would be evicted before anyone used them. Readahead
//! is then off, and readers request exactly their pages (`rows.rs`, `ahead.rs`). What a scan has
//! loaded is dropped again soon, so that it does not displace what clients read.

use std::{
    cell::Cell,
    collections::VecDeque,
    num::NonZero,
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use rustix::fs::Advice;
use vfs::os::fadvise;

use super::{DataFile, map::Map, tree::Extent};
use crate::Access;

/// The bytes that a reader requests at a time. A sync of the WAL may have to wait for twice as
/// many.
pub(super) const BATCH_BYTES: usize = 256 << 10;
/// The kernel may shorten a longer request to the device's readahead.
const REQUEST_BYTES: usize = 128 << 10;
/// A scan reads over a gap of this size, because cloud disks limit the number of requests too.
const GAP_BYTES: usize = 8 << 10;
/// The memory that the pages of all scans take together.
const SCANNED_BYTES: usize = 16 << 20;
/// The file is compared with the memory after this much growth, or this many commits and misses.
const REVIEW_BYTES: usize = 8 << 20;
const REVIEW_EVENTS: usize = 64;
/// Asking the kernel about a row takes longer than reading it. So once this many rows in succession
/// of a file that fits were in memory, a thread asks only at every [`SAMPLE`]th read, and when its
/// last answer is older than [`ANSWER_LIFETIME`].
const HITS_TRUSTED: usize = 50_000;
const SAMPLE: u8 = 64;
const ANSWER_LIFETIME: Duration = Duration::from_millis(250);
/// A file up to this size is also trusted if all of it is in memory, which one call finds out.
const WHOLE_BYTES_MAX: usize = 1 << 30;

#[derive(Default)]
pub(super) struct Cache {
    /// See `LmdbOptions::cache_bytes`.
    assumed_bytes: Option<u64>,
    /// The length of the file's part that is mapped.
    file_bytes: AtomicUsize,
    /// The memory for the page cache at the last review.
    memory_bytes: AtomicU64,
    is_exceeded: AtomicBool,
    /// Whether the file is locked in memory, which then no longer counts as available.
    pub(super) is_locked: AtomicBool,
    /// Held while the advice for the whole map changes.
    advising: Mutex<()>,
    events: AtomicUsize,
    hits: AtomicUsize,
    /// The pages that scans have loaded, oldest first, and their size.
    scanned: Mutex<(VecDeque<Extent>, usize)>,
}

impl Cache {
    pub(super) fn new(assumed_bytes: Option<u64>) -> Cache {
        Cache { assumed_bytes, ..Cache::default() }
    }

    pub(super) fn file_bytes(&self) -> usize {
        self.file_bytes.load(Relaxed)
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.memory_bytes.load(Relaxed)
    }

    /// Whether the file is too large to stay in memory.
    pub(super) fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Relaxed)
    }

    /// Whether a read should find out if its rows are in memory.
    pub(super) fn is_in_doubt(&self, now: impl FnOnce() -> Instant) -> bool {
        // The reads since this thread last asked, and when that was.
        thread_local!(static ASKED: Cell<Option<(u8, Instant)>> = const { Cell::new(None) });
        if self.is_exceeded() || self.assumed_bytes.is_some() {
            return self.is_exceeded();
        }
        if self.hits.load(Relaxed) < HITS_TRUSTED {
            return true;
        }

        let now = now();
        let valid =
            ASKED.get().filter(|(reads, at)| *reads < SAMPLE && now < *at + ANSWER_LIFETIME);
        ASKED.set(Some(valid.map_or((1, now), |(reads, at)| (reads + 1, at))));
        valid.is_none()
    }

    pub(super) fn count_hits(&self, rows: usize) {
        self.hits.fetch_add(rows, Relaxed);
    }

    fn is_review_due(&self) -> bool {
        self.events.fetch_add(1, Relaxed).is_multiple_of(REVIEW_EVENTS)
    }
}

impl DataFile {
    /// Updates and returns [`Cache::file_bytes`].
    pub(super) fn measure(&self, map: &Map) -> usize {
        let bytes = self.data.metadata().map_or(0, |file| file.len() as usize).min(map.bytes());
        self.cache.file_bytes.fetch_max(bytes, Relaxed).max(bytes)
    }

    /// Records the length of the file after a commit.
    pub(super) fn note_length(&self, map: &Map) {
        let before = self.cache.file_bytes();
        let bytes = self.measure(map);
        let is_due = self.cache.is_review_due();
        if is_due || before / REVIEW_BYTES != bytes / REVIEW_BYTES {
            self.review_cache(map);
        }

        let may_ask = is_due && bytes <= WHOLE_BYTES_MAX && !self.cache.is_exceeded();
        let is_trusted = self.cache.hits.load(Relaxed) >= HITS_TRUSTED;
        if may_ask && !is_trusted && map.missing(&(0..bytes)).is_empty() {
            self.cache.count_hits(HITS_TRUSTED);
        }
    }

    pub(super) fn count_miss(&self, map: &Map) {
        self.cache.hits.store(0, Relaxed);
        if !self.cache.is_exceeded() || self.cache.is_review_due() {
            self.review_cache(map);
        }
    }

    /// Compares the file with the memory, of which a quarter is left for the WAL and other files.
    pub(super) fn review_cache(&self, map: &Map) {
        let Some(_advising) = self.cache.advising.try_lock() else { return };
        let memory = self.cache.assumed_bytes.unwrap_or_else(vfs::cache_bytes);
        let is_exceeded =
            self.cache.file_bytes() as u64 > memory / 4 * 3 && !self.cache.is_locked.load(Relaxed);
        self.cache.memory_bytes.store(memory, Relaxed);
        self.cache.is_exceeded.store(is_exceeded, Relaxed);
        map.set_readahead(!is_exceeded);
    }

    /// Runs `work`, in which LMDB itself visits most of the file, with the kernel's readahead.
    pub(super) fn with_readahead<T>(&self, work: impl FnOnce() -> T) -> T {
        let map = self.gate.read();
        let _advising = self.cache.advising.lock();
        map.set_readahead(true);
        let done = work();
        map.set_readahead(!self.cache.is_exceeded());
        done
    }

    /// Starts to read the pages that are not in memory, without waiting for them.
    pub(super) fn request(&self, map: &Map, extents: &mut [Extent], access: Access) {
        let gap = if access == Access::Scan { GAP_BYTES } else { 0 };
        extents.sort_unstable_by_key(|extent| extent.start);
        for run in extents.chunk_by(|one, next| next.start <= one.end + gap) {
            for missing in map.missing(&(run[0].start..run[run.len() - 1].end)) {
                for start in missing.clone().step_by(REQUEST_BYTES) {
                    self.advise_file(
                        start..missing.end.min(start + REQUEST_BYTES),
                        Advice::WillNeed,
                    );
                }
                if access == Access::Scan && self.cache.is_exceeded() {
                    self.drop_later(map, missing);
                }
            }
        }
    }

    /// Runs `work`, which appends rows of `source` to this file. If the source is too large for the
    /// memory, the new pages are dropped like those of a scan.
    pub(in crate::engine) fn copying<T>(&self, source: &DataFile, work: impl FnOnce() -> T) -> T {
        let before = self.cache.file_bytes();
        let done = work();
        if source.cache.is_exceeded()
            && let Ok(map) = self.map()
        {
            self.drop_later(&map, before..self.cache.file_bytes());
        }
        done
    }

    fn drop_later(&self, map: &Map, extent: Extent) {
        self.cache.hits.store(0, Relaxed);
        let mut scanned = self.cache.scanned.lock();
        let (extents, bytes) = &mut *scanned;
        let mut oldest = Vec::new();
        *bytes += extent.len();
        extents.push_back(extent);
        while let Some(extent) = extents.pop_front_if(|_| *bytes > SCANNED_BYTES) {
            *bytes -= extent.len();
            oldest.push(extent);
        }
        drop(scanned);
        for extent in oldest {
            // The kernel keeps pages that are mapped.
            map.unmap(&extent);
            self.advise_file(extent, Advice::DontNeed);
        }
    }

    fn advise_file(&self, extent: Extent, advice: Advice) {
        // Without a length, the advice would reach to the end of the file.
        if let bytes @ Some(_) = NonZero::new(extent.len() as u64) {
            let _only_slower = fadvise(&self.data, extent.start as u64, bytes, advice);
        }
    }
}

#[cfg(test)]
mod tests;
