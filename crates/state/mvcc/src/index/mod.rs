//! The key index: every key with its surviving versions, ordered by key, all of it in memory.
//!
//! A sorted array cut into chunks, found by their first keys. Beside each chunk stands how many of
//! its keys exist now and the last revision at which that number changed, so that a range is counted
//! by adding up chunks; a chunk is walked only if keys were created or deleted in it after the
//! revision that is asked for.
//!
//! Whoever walks many keys does so without a lock (`piece`): it shares the chunks, and a change of a
//! chunk that is shared is made in a copy.
//!
//! Invariants:
//! - No chunk is empty; keys ascend within and across chunks.
//! - Versions in the index may be newer than the current revision: the entry under way.

mod batch;
mod bounds;
mod chunk;
mod count;
mod entry;
mod first;
mod piece;
mod restore;
mod table;
#[cfg(test)]
mod tests;
mod version;

use api::ids::Revision;
use bytes::Bytes;
use std::sync::Arc;

pub(crate) use bounds::Bounds;
use chunk::Chunk;
pub(crate) use chunk::Entry;
use first::First;
pub(crate) use restore::{Loader, Run};
pub use version::KeyMeta;
pub(crate) use version::Version;

/// How many chunks one step of a compaction looks at under one lock.
const COMPACT_CHUNKS: usize = 32;

/// The summary of a chunk, which saves walking it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Info {
    /// Keys that exist now.
    live: u32,
    /// Keys with something for a compaction to look at.
    stale: u32,
    /// The last main revision, or a later one, at which `live` changed.
    changed: i64,
}

/// A place in the index: `slot` may be one past the last of its chunk only at the very end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    chunk: usize,
    slot: usize,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Index {
    chunks: Vec<Arc<Chunk>>,
    /// Parallel to `chunks`, as is the next.
    firsts: Vec<First>,
    info: Vec<Info>,
    /// Keys that exist now: the sum of `live`.
    keys: usize,
    /// Versions that it has ever had.
    added: u64,
    /// Versions that compactions took of those.
    removed: u64,
}

impl Index {
    /// Counts the versions of all keys.
    pub(crate) fn versions(&self) -> u64 {
        self.added - self.removed
    }

    /// Counts the versions that were ever loaded, added or removed.
    pub(crate) fn changes(&self) -> i64 {
        (self.added + self.removed) as i64
    }

    /// The highest main revision in an index that was just loaded; 1 in an empty one.
    pub(crate) fn newest_loaded(&self) -> i64 {
        self.info.iter().map(|info| info.changed).fold(1, i64::max)
    }

    /// Whether both have the same keys, versions and leases.
    pub(crate) fn is_like(&self, other: &Index) -> bool {
        let [own, others] = [self, other].map(|index| {
            let entries = index.chunks.iter().flat_map(|chunk| chunk.entries());
            entries.map(|entry| (entry.key(), entry.head(), entry.lease(), entry.older()))
        });
        (self.keys, self.versions()) == (other.keys, other.versions()) && own.eq(others)
    }

    /// How many keys exist now.
    pub(crate) fn keys(&self) -> usize {
        self.keys
    }

    /// The entry of a key, deleted or not.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let position = self.find(key).ok()?;
        Some(self.chunks[position.chunk].entry(position.slot))
    }

    /// Returns whether the index has the version of `key` at `revision`.
    pub(crate) fn has(&self, key: &[u8], revision: Revision) -> bool {
        let oldest = self.get(key).and_then(|entry| entry.versions().next());
        // Compactions remove the oldest versions of a key.
        oldest.is_some_and(|oldest| oldest.revision() <= revision)
    }

    /// Records a put. Returns what the key was before, and what it is now.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        revision: Revision,
        lease: i64,
    ) -> (Option<KeyMeta>, Version) {
        let main = revision.main;
        self.added += 1;
        match self.find(key) {
            Ok(Position { chunk, slot }) => {
                let entry = self.chunks[chunk].entry(slot);
                let info = &mut self.info[chunk];
                let before = entry.current();
                let version = match &before {
                    Some(meta) => {
                        Version::put(revision, meta.create_revision, meta.version.saturating_add(1))
                    }
                    None => Version::put(revision, main, 1),
                };
                info.stale += u32::from(!entry.is_stale());
                if before.is_none() {
                    self.keys += 1;
                    info.live += 1;
                    info.changed = main;
                }
                Arc::make_mut(&mut self.chunks[chunk]).push(slot, version, lease);
                (before, version)
            }
            Err(position) => {
                let version = Version::put(revision, main, 1);
                self.insert(position, key, version, lease);
                (None, version)
            }
        }
    }

    /// Records a delete. `None`, and no change, when the key does not exist.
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

    /// Compacts a few chunks, beginning with the one where `from` belongs, and calls `removed` for
    /// each version that goes. Returns where to go on.
    pub(crate) fn compact(
        &mut self,
        from: &[u8],
        main: i64,
        mut removed: impl FnMut(&Entry<'_>, Version),
    ) -> Option<Bytes> {
        let begin = self.seek(from).chunk;
        let end = (begin + COMPACT_CHUNKS).min(self.chunks.len());
        let mut shrunk = false;
        for at in begin..end {
            if self.info[at].stale == 0 {
                continue;
            }
            let chunk = Arc::make_mut(&mut self.chunks[at]);
            let before = chunk.len();
            chunk.prune(|entry| {
                if !entry.is_stale() {
                    return 0;
                }
                let count = entry.compacted_at(main);
                entry.versions().take(count).for_each(|version| removed(entry, version));
                self.removed += count as u64;
                count
            });
            shrunk |= chunk.len() < before;
            self.info[at] = describe(chunk, self.info[at].changed);
        }
        let next = self.chunks.get(end).map(|chunk| chunk.entry(0).key().into());
        if shrunk {
            self.merge(begin, end);
        }
        next
    }

    /// Drops empty chunks of `begin..end` and joins small ones with their neighbours.
    fn merge(&mut self, begin: usize, end: usize) {
        let mut merged: Vec<(Arc<Chunk>, Info)> = Vec::with_capacity(end - begin);
        let old = self.chunks.drain(begin..end).zip(self.info.drain(begin..end));
        for (chunk, info) in old.filter(|(chunk, _)| chunk.len() > 0) {
            match merged.last_mut() {
                Some((last, sum)) if last.can_join(&chunk) => {
                    Arc::make_mut(last).append(Arc::unwrap_or_clone(chunk));
                    sum.live += info.live;
                    sum.stale += info.stale;
                    sum.changed = sum.changed.max(info.changed);
                }
                _ => merged.push((chunk, info)),
            }
        }
        let (chunks, info): (Vec<Arc<Chunk>>, Vec<Info>) = merged.into_iter().unzip();
        self.firsts.splice(begin..end, chunks.iter().map(|chunk| First::of(chunk)));
        self.chunks.splice(begin..begin, chunks);
        self.info.splice(begin..begin, info);
    }

    /// Where a key is, or where it belongs.
    fn find(&self, key: &[u8]) -> Result<Position, Position> {
        let (mut low, mut high) = (0, self.firsts.len());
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

    /// The first entry at or after a key; past the last chunk when there is none.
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

    /// Adds a key that exists from now on.
    fn insert(&mut self, at: Position, key: &[u8], head: Version, lease: i64) {
        self.keys += 1;
        let created = Info { live: 1, stale: 0, changed: head.main };
        let Position { mut chunk, mut slot } = at;
        match self.chunks.get(chunk).map(|chunk| (chunk.is_full(), chunk.len())) {
            None => return self.insert_chunk(chunk, Chunk::of(key, head, lease), created),
            // Keys that come in ascending order leave full chunks behind. Only at the very end: keys
            // that descend towards a full chunk would get a chunk each.
            Some((true, keys)) if slot == keys && chunk + 1 == self.chunks.len() => {
                return self.insert_chunk(chunk + 1, Chunk::of(key, head, lease), created);
            }
            Some((true, keys)) => {
                self.split(chunk);
                if slot > keys / 2 {
                    (chunk, slot) = (chunk + 1, slot - keys / 2);
                }
            }
            Some(_) => {}
        }
        Arc::make_mut(&mut self.chunks[chunk]).insert(slot, key, head, lease);
        if slot == 0 {
            self.firsts[chunk] = First::of(&self.chunks[chunk]);
        }
        let info = &mut self.info[chunk];
        info.live += 1;
        info.changed = created.changed;
    }

    /// Cuts a full chunk into halves.
    fn split(&mut self, at: usize) {
        let lower = Arc::make_mut(&mut self.chunks[at]);
        let upper = lower.split();
        let changed = self.info[at].changed;
        self.info[at] = describe(lower, changed);
        let info = describe(&upper, changed);
        self.insert_chunk(at + 1, upper, info);
    }

    fn insert_chunk(&mut self, at: usize, chunk: Chunk, info: Info) {
        self.firsts.insert(at, First::of(&chunk));
        self.chunks.insert(at, Arc::new(chunk));
        self.info.insert(at, info);
    }
}

/// The information on a chunk, from its entries.
fn describe(chunk: &Chunk, changed: i64) -> Info {
    let mut info = Info { changed, ..Info::default() };
    for entry in chunk.entries() {
        info.live += u32::from(!entry.is_deleted());
        info.stale += u32::from(entry.is_stale());
    }
    info
}
