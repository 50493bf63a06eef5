//! Removes the versions that a compaction drops, and joins the chunks that become small.

use std::sync::Arc;

use api::ids::Revision;
use bytes::Bytes;

use super::{CHUNKS_PER_LOCK, Chunk, FirstKey, Index, Summary, summarize};

/// About the most keys that are examined while the lock is held once.
const KEYS_PER_LOCK: usize = 2048;

impl Index {
    /// Removes the versions below `end` that a compaction at `main` drops, from a few chunks that
    /// start with the one for `from`. Returns the key at which to continue. The caller bounds the
    /// number of versions with `end`.
    pub(crate) fn prune(&mut self, from: &[u8], main: i64, end: Revision) -> Option<Bytes> {
        let first = self.seek(from).chunk;
        let last = self.chunks.len().min(first + CHUNKS_PER_LOCK);
        let mut at = first;
        let mut examined = 0;
        let mut has_shrunk = false;
        while at < last && examined < KEYS_PER_LOCK {
            if self.info[at].stale > 0 {
                let chunk = Arc::make_mut(&mut self.chunks[at]);
                let keys = chunk.len();
                let removed = chunk.prune(|entry| Some(entry.kept_from(main)?.min(end)));
                if removed > 0 {
                    self.removed += removed as u64;
                    let info = summarize(chunk, self.info[at].changed);
                    debug_assert_eq!(info.live, self.info[at].live, "a compaction keeps live keys");
                    self.info[at] = info;
                }
                examined += keys;
                has_shrunk |= chunk.len() < keys;
            }
            at += 1;
        }

        let next = self.chunks.get(at).map(|chunk| chunk.entry(0).key().into());
        if has_shrunk {
            // The previous call may have left its last chunk small.
            self.merge(first.saturating_sub(1), at);
        }
        next
    }

    /// Drops empty chunks of `begin..end` and joins small ones with their neighbours.
    fn merge(&mut self, begin: usize, end: usize) {
        let mut merged: Vec<(Arc<Chunk>, Summary)> = Vec::with_capacity(end - begin);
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

        let (chunks, info): (Vec<Arc<Chunk>>, Vec<Summary>) = merged.into_iter().unzip();
        self.firsts.splice(begin..end, chunks.iter().map(|chunk| FirstKey::of(chunk)));
        self.chunks.splice(begin..begin, chunks);
        self.info.splice(begin..begin, info);
        debug_assert_eq!(self.firsts.len(), self.chunks.len(), "each chunk has a first key");
    }
}
