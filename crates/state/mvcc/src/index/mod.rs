//! The in-memory key index, which holds every key and its uncompacted versions in key order.
//!
//! It is a sorted array that is split into chunks. Each chunk has a summary with its number of live
//! keys and the last revision at which that number changed. A range is counted by adding up
//! summaries, and a chunk is walked only if keys were created or deleted in it after the requested
//! revision.
//!
//! Long reads hold no lock (`piece`). They share the chunks, and a writer copies a shared chunk
//! before changing it. The copy shares the older versions of its keys (`older`), so its cost does
//! not depend on the length of the history.
//!
//! Invariants:
//! - No chunk is empty, and keys ascend within and across chunks.
//! - The index can have versions above the current revision, from the entry that is being applied.

mod batch;
mod bounds;
mod chunk;
mod count;
mod entry;
mod first;
mod invariants;
mod older;
mod piece;
mod prune;
mod restore;
mod table;
#[cfg(test)]
mod tests;
mod version;

use api::ids::Revision;
use std::sync::Arc;

pub(crate) use bounds::Bounds;
use chunk::Chunk;
pub(crate) use chunk::{Encoder, Entry};
use first::FirstKey;
pub(crate) use piece::Wanted;
pub(crate) use restore::{Loader, Run};
pub use version::KeyMeta;
pub(crate) use version::Version;

/// The most summaries that are examined while the lock is held once.
const CHUNKS_PER_LOCK: usize = 512;

/// The summary of a chunk, which saves walking it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Summary {
    /// The number of keys that are not deleted.
    live: u32,
    /// The number of keys with older versions or a tombstone, which a compaction must examine.
    stale: u32,
    /// An upper bound of the last main revision at which `live` changed.
    changed: i64,
}

/// A position in the index. `slot` can equal the chunk's length only in the last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    chunk: usize,
    slot: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    chunks: Vec<Arc<Chunk>>,
    /// `firsts` and `info` are parallel to `chunks`.
    firsts: Vec<FirstKey>,
    info: Vec<Summary>,
    /// The number of keys that are not deleted, which is the sum of `live`.
    pub(crate) keys: usize,
    /// The number of versions that were ever added.
    added: u64,
    /// The number of versions that compactions have removed.
    removed: u64,
}

impl Index {
    pub(crate) fn versions(&self) -> u64 {
        self.added - self.removed
    }

    /// Counts the entries that pieces of [`Wanted::Stale`] keys have together.
    pub(crate) fn entries_of_stale_chunks(&self) -> usize {
        let stale = self.chunks.iter().zip(&self.info).filter(|(_, info)| info.stale > 0);
        stale.map(|(chunk, _)| chunk.len()).sum()
    }

    /// Counts the versions that were ever loaded, added or removed.
    pub(crate) fn changes(&self) -> i64 {
        (self.added + self.removed) as i64
    }

    /// Returns the highest main revision in an index that was just loaded, or 1 if it is empty.
    pub(crate) fn newest_loaded(&self) -> i64 {
        if mutants::is_on(mutants::Mutant::RevisionFalls) {
            let entries = self.all_entries();
            return entries.filter(|it| !it.is_deleted()).map(|it| it.main()).fold(1, i64::max);
        }
        self.info.iter().map(|info| info.changed).fold(1, i64::max)
    }

    /// Whether both have the same keys, versions and leases.
    pub(crate) fn has_same_contents(&self, other: &Index) -> bool {
        let [own, others] = [self, other].map(|index| {
            let entries = index.all_entries();
            entries.map(|entry| (entry.key(), entry.lease(), Vec::from_iter(entry.versions())))
        });
        (self.keys, self.versions()) == (other.keys, other.versions()) && own.eq(others)
    }

    /// Returns the entry of a key, even if the key is deleted.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let position = self.find(key).ok()?;
        Some(self.chunks[position.chunk].entry(position.slot))
    }

    /// Returns whether the index has the version of `key` at `revision`.
    pub(crate) fn has(&self, key: &[u8], revision: Revision) -> bool {
        // Compactions remove the oldest versions of a key.
        let next = Revision { sub: revision.sub + 1, ..revision };
        self.get(key).is_some_and(|entry| entry.last_before(next).is_some())
    }

    /// Records a put. Returns the key's previous and new version.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        revision: Revision,
        lease: i64,
    ) -> (Option<KeyMeta>, Version) {
        let main = revision.main;
        self.added += 1;
        let Position { chunk, slot } = match self.find(key) {
            Ok(position) => position,
            Err(position) => {
                let version = Version::put(revision, main, 1);
                self.insert(position, key, version, lease);
                return (None, version);
            }
        };

        let entry = self.chunks[chunk].entry(slot);
        let before = entry.current();
        let version = match &before {
            Some(meta) => {
                Version::put(revision, meta.create_revision, meta.version.saturating_add(1))
            }
            None => Version::put(revision, main, 1),
        };

        let info = &mut self.info[chunk];
        info.stale += u32::from(!entry.is_stale());
        if before.is_none() {
            self.keys += 1;
            info.live += 1;
            info.changed = main;
        }

        Arc::make_mut(&mut self.chunks[chunk]).push(slot, version, lease);
        (before, version)
    }

    /// Records a delete. Returns `None` and changes nothing if the key does not exist.
    pub(crate) fn delete(&mut self, key: &[u8], revision: Revision) -> Option<KeyMeta> {
        let Position { chunk, slot } = self.find(key).ok()?;
        let entry = self.chunks[chunk].entry(slot);
        let before = entry.current()?;
        self.added += 1;
        let info = &mut self.info[chunk];
        info.stale += u32::from(!entry.is_stale());
        self.keys -= 1;
        info.live -= 1;
        info.changed = revision.main;
        Arc::make_mut(&mut self.chunks[chunk]).push(slot, Version::delete(revision), 0);
        Some(before)
    }

    /// Returns the position of a key, or as an error the position at which to insert it.
    fn find(&self, key: &[u8]) -> Result<Position, Position> {
        let mut low = 0;
        let mut high = self.firsts.len();
        while low < high {
            let middle = low.midpoint(high);
            if self.firsts[middle].is_at_or_before(key, &self.chunks[middle]) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let Some(chunk) = low.checked_sub(1) else { return Err(Position { chunk: 0, slot: 0 }) };
        let slot = self.chunks[chunk].find(key);
        slot.map(|slot| Position { chunk, slot }).map_err(|slot| Position { chunk, slot })
    }

    /// Returns the position of the first entry at or after `key`, which is past the last chunk if
    /// there is none.
    fn seek(&self, key: &[u8]) -> Position {
        let (Ok(position) | Err(position)) = self.find(key);
        match self.chunks.get(position.chunk) {
            Some(chunk) if position.slot == chunk.len() => {
                Position { chunk: position.chunk + 1, slot: 0 }
            }
            _ => position,
        }
    }

    /// The first entry after the bounds.
    fn seek_end(&self, bounds: &Bounds) -> Position {
        match &bounds.end {
            Some(end) => self.seek(end),
            None => Position { chunk: self.chunks.len(), slot: 0 },
        }
    }

    /// Inserts a key that is not in the index.
    fn insert(&mut self, at: Position, key: &[u8], head: Version, lease: i64) {
        self.keys += 1;
        let created = Summary { live: 1, stale: 0, changed: head.main };

        let Position { mut chunk, mut slot } = at;
        match self.chunks.get(chunk).map(|chunk| (chunk.is_full(), chunk.len())) {
            None => return self.insert_chunk(chunk, Chunk::of(key, head, lease), created),
            // Ascending inserts leave full chunks. This applies only to the last chunk, because
            // elsewhere descending inserts would create one chunk per key.
            Some((true, keys)) if slot == keys && chunk + 1 == self.chunks.len() => {
                return self.insert_chunk(chunk + 1, Chunk::of(key, head, lease), created);
            }
            Some((true, keys)) => {
                self.split(chunk);
                if slot > keys / 2 {
                    chunk += 1;
                    slot -= keys / 2;
                }
            }
            Some(_) => {}
        }

        Arc::make_mut(&mut self.chunks[chunk]).insert(slot, key, head, lease);
        if slot == 0 {
            self.firsts[chunk] = FirstKey::of(&self.chunks[chunk]);
        }

        let info = &mut self.info[chunk];
        info.live += 1;
        info.changed = created.changed;
    }

    fn split(&mut self, at: usize) {
        let lower = Arc::make_mut(&mut self.chunks[at]);
        let upper = lower.split();
        let changed = self.info[at].changed;
        self.info[at] = summarize(lower, changed);
        let info = summarize(&upper, changed);
        debug_assert!(lower.len() > 0 && upper.len() > 0, "no chunk is empty");
        self.insert_chunk(at + 1, upper, info);
    }

    fn insert_chunk(&mut self, at: usize, chunk: Chunk, info: Summary) {
        self.firsts.insert(at, FirstKey::of(&chunk));
        self.chunks.insert(at, Arc::new(chunk));
        self.info.insert(at, info);
    }
}

fn summarize(chunk: &Chunk, changed: i64) -> Summary {
    let mut info = Summary { changed, ..Summary::default() };
    for entry in chunk.entries() {
        info.live += u32::from(!entry.is_deleted());
        info.stale += u32::from(entry.is_stale());
    }
    info
}
