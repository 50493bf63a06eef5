//! Building the index from records in the order of revisions, on top of stored chunks or of nothing.
//!
//! Records are collected in batches. Each is sorted and merged into the chunks in one walk, so that
//! building takes little more memory than the index.

use std::{mem, ops::Range};

use api::ids::Revision;
use bytes::Bytes;
use storage::schema::revision::Record;

use super::{
    Index,
    chunk::{CHUNK_KEYS_FILL, Chunk, HINT_BYTES, hint},
    describe,
    version::Version,
};

/// The fewest records in a batch, some 100 bytes each.
const BATCH_MIN: usize = if cfg!(test) { 1000 } else { 1 << 18 };
/// Records in a batch for each chunk, which a merge has to fetch.
const BATCH_PER_CHUNK: usize = 24;
/// Records that are fetched together, so that their misses of the processor's cache overlap.
const FETCHED: usize = 64;
/// Keys that are alike for so many bytes are compared whole: eight bytes at a time, a long one would
/// have all records beside it visited again and again.
const DEPTH_MAX: usize = 256;

/// An index under construction.
#[derive(Default)]
pub(crate) struct Loader {
    chunks: Vec<Chunk>,
    /// Records that are not merged yet, by ascending revision.
    batch: Vec<Waiting>,
    /// Their keys.
    keys: Vec<u8>,
}

struct Waiting {
    key: Range<usize>,
    version: Version,
    lease: i64,
}

impl Loader {
    /// Adds stored chunks behind the others, before any record. `None` for bytes that are no chunks.
    pub(crate) fn add_stored(&mut self, mut stored: &[u8]) -> Option<()> {
        while !stored.is_empty() {
            self.chunks.push(Chunk::decode(&mut stored)?);
        }
        Some(())
    }

    /// Drops the oldest versions of each key, as long as `is_removed` says so.
    pub(crate) fn remove(&mut self, is_removed: impl Fn(Revision) -> bool) {
        self.chunks.retain_mut(|chunk| {
            chunk.prune(|entry| {
                if !is_removed(entry.oldest()) {
                    return 0;
                }
                1 + entry.versions().skip(1).take_while(|next| is_removed(next.revision())).count()
            });
            chunk.len() > 0
        });
    }

    /// Adds the record of a revision, unless a stored chunk has it. Revisions come in ascending order.
    pub(crate) fn add(&mut self, revision: Revision, deleted: bool, record: &Record<'_>) {
        let version = if deleted {
            Version::delete(revision)
        } else {
            Version::put(revision, record.create_revision, record.version)
        };
        let key = self.keys.len()..self.keys.len() + record.key.len();
        self.keys.extend_from_slice(record.key);
        self.batch.push(Waiting { key, version, lease: record.lease });
        if self.batch.len() >= BATCH_MIN.max(BATCH_PER_CHUNK * self.chunks.len()) {
            self.merge();
        }
    }

    /// Counts the versions that are merged.
    pub(crate) fn versions(&self) -> u64 {
        self.chunks.iter().map(Chunk::versions).sum()
    }

    /// Merges the records that wait into the chunks.
    pub(crate) fn merge(&mut self) {
        if self.batch.is_empty() {
            return;
        }
        let mut done = Vec::with_capacity(self.chunks.len());
        let mut ahead = mem::take(&mut self.chunks);
        ahead.reverse();
        done.extend(ahead.pop());
        let (mut few, mut keys) = (Vec::new(), Vec::new());
        for places in self.sorted().chunks(FETCHED) {
            let records = places.iter().map(|(_, at)| &self.batch[*at]);
            few.extend(records.map(|one| (&self.keys[one.key.clone()], one.version, one.lease)));
            keys.clear();
            few.iter().for_each(|(key, ..)| keys.extend_from_slice(key));
            let mut from = 0;
            for (key, version, lease) in few.drain(..) {
                place(&mut done, &mut ahead, &keys[from..][..key.len()], version, lease);
                from += key.len();
            }
        }
        done.extend(ahead.into_iter().rev());
        self.chunks = done;
        self.batch.clear();
        self.keys.clear();
    }

    /// The index, and the keys that exist with a lease, in the order of keys.
    pub(crate) fn finish(mut self) -> (Index, Vec<(i64, Bytes)>) {
        self.merge();
        let (mut index, mut attached, mut key) = (Index::default(), Vec::new(), Vec::new());
        for chunk in self.chunks {
            if chunk.may_have_leases() {
                for entry in chunk.entries().filter(|one| one.lease() != 0 && !one.is_deleted()) {
                    attached.push((entry.lease(), Bytes::copy_from_slice(entry.key_in(&mut key))));
                }
            }
            // No key was created or deleted after the newest version of any.
            let info = describe(&chunk, chunk.newest());
            index.keys += info.live as usize;
            index.added += chunk.versions();
            index.insert_chunk(index.chunks.len(), chunk, info);
        }
        (index, attached)
    }

    /// Sorts the places of the batch by key and then by revision: by the first eight bytes in which keys
    /// differ, as a number, and in the same way again where these are equal.
    fn sorted(&self) -> Vec<(u64, usize)> {
        let key = |at: usize| &self.keys[self.batch[at].key.clone()];
        let mut order: Vec<(u64, usize)> = (0..self.batch.len()).map(|at| (0, at)).collect();
        let mut open = vec![(0..order.len(), 0)];
        while let Some((range, depth)) = open.pop() {
            let (mut from, run) = (range.start, &mut order[range]);
            if depth > DEPTH_MAX {
                run.sort_unstable_by_key(|(_, at)| (key(*at), *at));
                continue;
            }
            let first = key(run[0].1).get(depth..).unwrap_or_default();
            let common = run.iter().try_fold(first, |common, (_, at)| {
                let rest = key(*at).get(depth..).filter(|_| !common.is_empty())?;
                if rest.starts_with(common) {
                    return Some(common);
                }
                Some(&common[..common.iter().zip(rest).take_while(|(a, b)| a == b).count()])
            });
            let depth = depth + common.map_or(0, <[u8]>::len);
            // Keys that have all ended differ only in how many zeros they end with.
            let has_ended = run.iter().all(|(_, at)| key(*at).len() <= depth);
            for (number, at) in &mut *run {
                *number = match has_ended {
                    true => key(*at).len() as u64,
                    false => hint(key(*at).get(depth..).unwrap_or_default()),
                };
            }
            run.sort_unstable_by_key(|(number, at)| u128::from(*number) << 64 | *at as u128);
            for equal in run.chunk_by(|a, b| a.0 == b.0) {
                if equal.len() > 1 && !has_ended {
                    open.push((from..from + equal.len(), depth + HINT_BYTES));
                }
                from += equal.len();
            }
        }
        order
    }
}

/// Adds a version to the last chunk of `done`, after moving there the chunks of `ahead`, which
/// descend, up to that of its key.
fn place(done: &mut Vec<Chunk>, ahead: &mut Vec<Chunk>, key: &[u8], version: Version, lease: i64) {
    loop {
        while ahead.last().is_some_and(|next| next.begins_by(key)) {
            done.extend(ahead.pop());
        }
        let Some(chunk) = done.last_mut() else { break };
        match chunk.find(key) {
            Ok(slot) if version.revision() <= chunk.entry(slot).head().revision() => return,
            Ok(slot) => return chunk.push(slot, version, lease),
            Err(slot) if ahead.is_empty() && slot == chunk.len() && slot >= CHUNK_KEYS_FILL => {
                break;
            }
            Err(_) if chunk.is_full() => ahead.push(chunk.split()),
            Err(slot) => return chunk.insert(slot, key, version, lease),
        }
    }
    done.push(Chunk::of(key, version, lease));
}
