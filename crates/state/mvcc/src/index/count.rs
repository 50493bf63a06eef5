//! Counts the keys of a range at a revision, mostly from the summaries of chunks.

use std::sync::Arc;

use super::{Bounds, CHUNKS_PER_LOCK, Chunk, Index, Position};

/// A partial count of keys, and the chunks that must still be walked to complete it.
#[derive(Default)]
pub(crate) struct Count {
    known: usize,
    /// The chunks to walk, each with its first and end slot.
    open: Vec<(Arc<Chunk>, usize, usize)>,
    /// The part of the bounds that is still to be counted.
    pub(crate) rest: Option<Bounds>,
}

impl Index {
    /// Counts keys within the bounds at main revision `main`. It stops once about `walk_max` keys
    /// would have to be walked.
    pub(crate) fn count(&self, bounds: &Bounds, main: i64, walk_max: usize) -> Count {
        let from = self.seek(&bounds.start);
        let to = self.seek_end(bounds);
        let mut count = Count::default();
        let mut to_walk = 0;
        let mut at = from;

        while at < to {
            if to_walk >= walk_max || at.chunk - from.chunk >= CHUNKS_PER_LOCK {
                let start = self.chunks[at.chunk].entry(at.slot).key().into();
                count.rest = Some(Bounds { start, end: bounds.end.clone() });
                break;
            }

            let chunk = &self.chunks[at.chunk];
            let info = self.info[at.chunk];
            // The summary suffices, which avoids a cache miss on the chunk.
            if at.slot == 0 && at.chunk < to.chunk && info.changed <= main {
                debug_assert!(info.live as usize <= chunk.len(), "a summary counts its own keys");
                count.known += info.live as usize;
            } else {
                let end = if at.chunk == to.chunk { to.slot } else { chunk.len() };
                count.open.push((chunk.clone(), at.slot, end));
                to_walk += end - at.slot;
            }
            at = Position { chunk: at.chunk + 1, slot: 0 };
        }
        count
    }
}

impl Count {
    /// Returns the work of [`Count::finish`], in keys that a range read visits in the same time.
    pub(crate) fn work(&self) -> usize {
        1 + self.open.iter().map(|(_, from, to)| to - from).sum::<usize>() / 8
    }

    /// Completes the count at main revision `main`. It needs no lock.
    pub(crate) fn finish(&self, main: i64) -> usize {
        let walked = self.open.iter().map(|(chunk, from, to)| {
            (*from..*to).filter(|slot| chunk.entry(*slot).exists_at(main)).count()
        });
        self.known + walked.sum::<usize>()
    }
}
