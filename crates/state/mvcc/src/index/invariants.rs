//! The structural check of the key index.

use invariant::{Checked, ensure};

use super::{Chunk, Entry, FirstKey, Index, Summary, summarize};

impl Index {
    /// Iterates over all keys, including deleted ones.
    pub(crate) fn all_entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.chunks.iter().flat_map(|chunk| chunk.entries())
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        let lengths = [self.firsts.len(), self.info.len()];
        ensure!(lengths == [self.chunks.len(); 2], "each chunk is described once", lengths);

        let mut last_key = None;
        for (at, chunk) in self.chunks.iter().enumerate() {
            chunk.check_invariants()?;
            ensure!(last_key < Some(chunk.entry(0).key()), "keys ascend across chunks", at);
            ensure!(self.firsts[at] == FirstKey::of(chunk), "a chunk's first key is known", at);
            check_summary(chunk, self.info[at])?;
            last_key = Some(chunk.entry(chunk.len() - 1).key());
        }

        let keys: usize = self.info.iter().map(|info| info.live as usize).sum();
        let versions: u64 = self.chunks.iter().map(|chunk| chunk.versions()).sum();
        ensure!(self.keys == keys, "live keys are counted", self.keys, keys);
        ensure!(self.versions() == versions, "versions are counted", self.versions(), versions);
        Ok(())
    }
}

fn check_summary(chunk: &Chunk, info: Summary) -> Checked {
    ensure!(info == summarize(chunk, info.changed), "a summary counts its chunk", info);

    for head in chunk.entries().map(|entry| entry.head()) {
        // The create revision of an imported row can be anything.
        let changed = if head.deleted { head.main } else { head.create.min(head.main) };
        ensure!(changed <= info.changed, "a summary covers creations and deletions", info, head);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::ids::Revision;

    use super::*;
    use crate::index::chunk::CHUNK_KEYS_MAX;

    fn two_chunks() -> Index {
        let mut index = Index::default();
        for sub in 0..CHUNK_KEYS_MAX as i64 + 2 {
            index.put(&sub.to_be_bytes(), Revision { main: 2, sub }, 0);
        }
        index
    }

    #[test]
    fn a_damaged_index_fails_the_check() {
        invariant::assert_detects(
            two_chunks,
            Index::check_invariants,
            &[
                ("each chunk is described once", |it| it.info.truncate(1)),
                ("a chunk's size is bounded", |it| {
                    Arc::make_mut(&mut it.chunks[1]).prune(|_| Some(Revision { main: 3, sub: 0 }));
                }),
                ("keys and versions ascend within a chunk", |it| {
                    let head = it.chunks[1].entry(0).head();
                    Arc::make_mut(&mut it.chunks[1]).insert(1, b"z", head, 0);
                }),
                ("keys ascend across chunks", |it| it.chunks[1] = it.chunks[0].clone()),
                ("a chunk's first key is known", |it| it.firsts.swap(0, 1)),
                ("a summary counts its chunk", |it| it.info[0].stale += 1),
                ("a summary covers creations and deletions", |it| it.info[0].changed = 1),
                ("live keys are counted", |it| it.keys += 1),
                ("versions are counted", |it| it.removed += 1),
            ],
        );
    }
}
