//! A batch of revision records to merge into the index. They are sorted by key and merged in one
//! pass.

use std::ops::Range;

use super::{
    chunk::{CHUNK_KEYS_FILL, Chunk, HINT_BYTES, hint},
    version::Version,
};

/// The number of records that are loaded together, so that their CPU cache misses overlap.
const FETCHED: usize = 64;
/// Keys with a longer common prefix are compared directly. Sorting them eight bytes at a time would
/// visit their records too often.
const DEPTH_MAX: usize = 256;

/// Records in revision order, which are identified by their position.
#[derive(Default)]
pub(super) struct Batch {
    records: Vec<Record>,
    /// The concatenated keys of the records.
    keys: Vec<u8>,
}

struct Record {
    key: Range<usize>,
    version: Version,
    lease: i64,
}

impl Batch {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns the memory that the records and their keys take.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.records[..]) + self.keys.len()
    }

    pub(super) fn push(&mut self, key: &[u8], version: Version, lease: i64) {
        let range = self.keys.len()..self.keys.len() + key.len();
        self.keys.extend_from_slice(key);
        self.records.push(Record { key: range, version, lease });
    }

    /// Removes all records, but keeps the allocations.
    pub(super) fn clear(&mut self) {
        self.records.clear();
        self.keys.clear();
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().map(|record| &self.keys[record.key.clone()])
    }

    /// Merges the records at `positions` into a run of chunks.
    pub(super) fn merge(&self, positions: Vec<usize>, mut ahead: Vec<Chunk>) -> Vec<Chunk> {
        if positions.is_empty() {
            return ahead;
        }
        let mut done = Vec::with_capacity(ahead.len());
        ahead.reverse();
        done.extend(ahead.pop());
        let mut group = Vec::new();
        let mut keys = Vec::new();
        for positions in self.sorted(positions).chunks(FETCHED) {
            let records = positions.iter().map(|(_, at)| &self.records[*at]);
            group.extend(records.map(|one| (&self.keys[one.key.clone()], one.version, one.lease)));
            keys.clear();
            group.iter().for_each(|(key, ..)| keys.extend_from_slice(key));
            let mut from = 0;
            for (key, version, lease) in group.drain(..) {
                add_version(&mut done, &mut ahead, &keys[from..][..key.len()], version, lease);
                from += key.len();
            }
        }
        done.extend(ahead.into_iter().rev());
        done
    }

    /// Sorts positions by key and then by revision. It sorts by the first eight bytes after the
    /// common prefix as a number, and repeats that for groups in which those are equal.
    fn sorted(&self, positions: Vec<usize>) -> Vec<(u64, usize)> {
        let mut order: Vec<(u64, usize)> = positions.into_iter().map(|at| (0, at)).collect();
        let mut open = vec![(0..order.len(), 0)];

        while let Some((range, depth)) = open.pop() {
            let mut from = range.start;
            let run = &mut order[range];
            if depth > DEPTH_MAX {
                run.sort_unstable_by_key(|(_, at)| (self.key(*at), *at));
                continue;
            }

            let depth = depth + self.common_bytes(run, depth);
            // If all keys end here, they differ only in the number of trailing zeros.
            let has_ended = run.iter().all(|(_, at)| self.key(*at).len() <= depth);
            for (number, at) in &mut *run {
                *number = match has_ended {
                    true => self.key(*at).len() as u64,
                    false => hint(self.key(*at).get(depth..).unwrap_or_default()),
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

    /// Returns the number of bytes from `depth` on that all keys of a run share.
    fn common_bytes(&self, run: &[(u64, usize)], depth: usize) -> usize {
        let first = self.key(run[0].1).get(depth..).unwrap_or_default();
        let common = run.iter().try_fold(first, |common, (_, at)| {
            let rest = self.key(*at).get(depth..).filter(|_| !common.is_empty())?;
            if rest.starts_with(common) {
                return Some(common);
            }
            Some(&common[..common.iter().zip(rest).take_while(|(a, b)| a == b).count()])
        });
        common.map_or(0, <[u8]>::len)
    }

    fn key(&self, position: usize) -> &[u8] {
        &self.keys[self.records[position].key.clone()]
    }
}

/// Adds a version to the last chunk of `done`, after moving chunks there from `ahead` up to the one
/// for `key`. `ahead` is in descending order.
fn add_version(
    done: &mut Vec<Chunk>,
    ahead: &mut Vec<Chunk>,
    key: &[u8],
    version: Version,
    lease: i64,
) {
    loop {
        while ahead.last().is_some_and(|next| next.starts_at_or_before(key)) {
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
