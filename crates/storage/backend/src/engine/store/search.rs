//! Finds the rows of many revisions at once.
//!
//! The values of a list lie anywhere in the file. A single search mostly waits for the CPU's
//! memory, because each page and entry that it reads depends on the one before. These searches take
//! each step together, so that their waits overlap.
//!
//! They verify no page. A row that they find has its key in its checksum, and one that they miss is
//! looked for again by `LmdbRead::find`.

use std::hint::select_unpredictable;

use api::ids::Revision;

use super::{
    LmdbRead,
    ahead::prefetch,
    tree::{Node, Tree},
};
use crate::{Bucket, schema::key::RevisionKey};

/// For fewer revisions, finding the tree costs more than it saves.
const REVISIONS_MIN: usize = 3;
/// The CPU reads the rest of a longer row ahead by itself.
const PREFETCHED_BYTES: usize = 1 << 10;

/// A binary search in one page, for the last entry whose key is at most `key`.
#[derive(Default)]
struct Search<'t> {
    key: u128,
    /// The page to enter next, unless the search has met a corrupt one.
    page: Option<&'t [u8]>,
    node: Node<'t>,
    /// The position and the number of the entries that are left.
    first: usize,
    count: usize,
}

impl LmdbRead {
    /// Returns the rows that were put at these revisions, as far as intact pages lead to them.
    pub(super) fn search(&self, revisions: &[Revision]) -> Vec<Option<&[u8]>> {
        let tree = (revisions.len() >= REVISIONS_MIN).then(|| self.tree(Bucket::Key as usize));
        let Some(tree) = tree.flatten() else { return vec![None; revisions.len()] };

        let keys = revisions.iter().map(|revision| RevisionKey::new(*revision, false));
        let root = tree.page(tree.root);
        let begin = |key: RevisionKey| Search {
            key: number(&key).unwrap_or(0),
            page: root,
            ..Search::default()
        };
        let mut searches = Vec::from_iter(keys.clone().map(begin));
        for level in (1..=tree.depth).rev() {
            searches.iter_mut().for_each(|search| search.enter(level));
            let most = searches.iter().map(|search| search.count).max().unwrap_or(0);
            for _ in 0..most.next_power_of_two().ilog2() {
                // There are few enough branches to stay in the CPU's cache.
                if level == 1 {
                    searches.iter().for_each(|search| search.node.prefetch(search.middle()));
                }
                searches.iter_mut().for_each(Search::halve);
            }
            if level > 1 {
                searches.iter_mut().for_each(|search| search.choose_child(tree));
            }
        }

        let rows = searches.iter().zip(keys).map(|(search, key)| {
            let entry = search.node.get(search.first).filter(|entry| *entry.key == *key)?;
            tree.value(entry).inspect(|row| prefetch(row.as_ptr(), row.len().min(PREFETCHED_BYTES)))
        });
        rows.collect()
    }
}

impl<'t> Search<'t> {
    #[inline]
    fn enter(&mut self, level: usize) {
        self.node = self.page.and_then(|page| Node::of(page, level)).unwrap_or_default();
        self.first = 0;
        self.count = self.node.entries();
    }

    #[inline]
    fn middle(&self) -> usize {
        self.first + self.count / 2
    }

    /// Rules out half of the entries, without a branch that depends on them. The first key of a
    /// branch, which has no meaning, decides nothing.
    #[inline]
    fn halve(&mut self) {
        let middle = self.middle();
        let Some(key) = self.node.get(middle).and_then(|entry| number(entry.key)) else { return };
        self.first = select_unpredictable(key <= self.key, middle, self.first);
        self.count -= self.count / 2;
    }

    #[inline]
    fn choose_child(&mut self, tree: Tree<'t>) {
        let page = self.node.get(self.first).and_then(|entry| tree.page(entry.child()));
        self.page = page.inspect(|page| prefetch(page.as_ptr(), 0));
    }
}

/// Converts a revision's key to a number that sorts in the same way.
#[inline]
fn number(key: &[u8]) -> Option<u128> {
    let (main, rest) = key.split_first_chunk()?;
    let sub = rest.get(1..)?.first_chunk()?;
    Some(u128::from(u64::from_be_bytes(*main)) << 64 | u128::from(u64::from_be_bytes(*sub)))
}

#[cfg(test)]
mod tests;
