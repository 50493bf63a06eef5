//! Records of revisions that wait to be merged into chunks: sorted by key, then placed in one walk.

use std::ops::Range;

use super::{
    chunk::{CHUNK_KEYS_FILL, Chunk, HINT_BYTES, hint},
    version::Version,
};

/// Records that are fetched together, so that their misses of the processor's cache overlap.
const FETCHED: usize = 64;
/// Keys that are alike for so many bytes are compared whole: eight bytes at a time, a long one would
/// have all records beside it visited again and again.
const DEPTH_MAX: usize = 256;

/// Records by ascending revision. Each is named by its place.
#[derive(Default)]
pub(super) struct Batch {
    records: Vec<Waiting>,
    /// Their keys.
    keys: Vec<u8>,
}

struct Waiting {
    key: Range<usize>,
    version: Version,
    lease: i64,
}

impl Batch {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn push(&mut self, key: &[u8], version: Version, lease: i64) {
        let place = self.keys.len()..self.keys.len() + key.len();
        self.keys.extend_from_slice(key);
        self.records.push(Waiting { key: place, version, lease });
    }

    /// Removes all records, and keeps their memory.
    pub(super) fn clear(&mut self) {
        self.records.clear();
        self.keys.clear();
    }

    /// The keys of the records, by place.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().map(|record| &self.keys[record.key.clone()])
    }

    /// Merges the records at `places` into a run of chunks.
    pub(super) fn merge(&self, places: Vec<usize>, mut ahead: Vec<Chunk>) -> Vec<Chunk> {
        if places.is_empty() {
            return ahead;
        }
        let mut done = Vec::with_capacity(ahead.len());
        ahead.reverse();
        done.extend(ahead.pop());
        let (mut few, mut keys) = (Vec::new(), Vec::new());
        for places in self.sorted(places).chunks(FETCHED) {
            let records = places.iter().map(|(_, at)| &self.records[*at]);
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
        done
    }

    /// Sorts places by key and then by revision: by the first eight bytes in which keys
    /// differ, as a number, and in the same way again where these are equal.
    fn sorted(&self, places: Vec<usize>) -> Vec<(u64, usize)> {
        let key = |at: usize| &self.keys[self.records[at].key.clone()];
        let mut order: Vec<(u64, usize)> = places.into_iter().map(|at| (0, at)).collect();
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
