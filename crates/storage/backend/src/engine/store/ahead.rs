//! Requests the pages of a scan before it needs them.
//!
//! A database's pages lie between those of others, and after some compactions in no order at all.
//! So this follows the tree instead of the file. When the scan enters a batch of rows, the next
//! batch is requested.

use std::collections::VecDeque;

use super::{
    LmdbRead,
    cache::BATCH_BYTES,
    tree::{Node, Tree},
};
use crate::Access;

/// Batches double from this size, so that a short scan reads little.
const FIRST_BATCH_BYTES: usize = 8 << 10;

/// Asks the CPU for the part of the next page that a row takes in its own leaf.
///
/// LMDB fills a leaf from its end, so a scan moves backwards from row to row but forwards within
/// each, which the CPU does not predict. Leaves that were written together are mostly adjacent.
#[inline]
pub(super) fn prefetch_next_leaf(key: &[u8], row: &[u8], page_bytes: usize) {
    // A longer row has pages of its own.
    if row.len() <= page_bytes / 2 {
        prefetch(key.as_ptr().wrapping_add(page_bytes), key.len() + row.len());
    }
}

/// Asks the CPU for some bytes at any address, without waiting for them.
#[inline]
pub(super) fn prefetch(start: *const u8, bytes: usize) {
    const LINE_BYTES: usize = 64;
    for offset in (0..bytes + LINE_BYTES).step_by(LINE_BYTES) {
        let _line = start.wrapping_add(offset);
        #[cfg(target_arch = "x86_64")]
        // SAFETY: every x86-64 CPU has this instruction, and it ignores an invalid address.
        unsafe {
            std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T1 }>(_line.cast());
        }
    }
}

/// The readahead of one scan.
pub(in crate::engine) struct Ahead<'t> {
    /// It is `None` if nothing more is to be requested.
    tree: Option<Tree<'t>>,
    /// The first key of the newest batch.
    mark: Option<&'t [u8]>,
    /// The rows after that batch: the rest of a leaf, the leaves that have been requested, and the
    /// rest of one branch for each level.
    leaf: Node<'t>,
    leaves: VecDeque<u64>,
    path: Vec<Node<'t>>,
    /// The size of the next batch, and the number of leaves in the last one.
    batch_bytes: usize,
    batch_leaves: usize,
}

impl LmdbRead {
    /// Returns the readahead for a position of `DataFile::databases`. It does nothing if the
    /// kernel's is on.
    pub(in crate::engine) fn ahead(&self, database: usize) -> Ahead<'_> {
        Ahead::new(self.file.cache.is_exceeded().then(|| self.tree(database)).flatten())
    }
}

impl<'t> Ahead<'t> {
    pub(super) fn new(tree: Option<Tree<'t>>) -> Ahead<'t> {
        let (mark, leaf, leaves, path, batch_leaves) = Default::default();
        Ahead { tree, mark, leaf, leaves, path, batch_bytes: FIRST_BATCH_BYTES, batch_leaves }
    }

    /// Reports that the scan is about to read the value of `key`.
    #[inline]
    pub(in crate::engine) fn reach(&mut self, key: &[u8]) {
        if self.tree.is_some() {
            self.request_past(key);
        }
    }

    fn request_past(&mut self, key: &[u8]) {
        while let Some(tree) = self.tree.filter(|_| self.mark <= Some(key)) {
            let is_placed = self.mark.is_some() || self.seek(tree, key).is_some();
            let mark = is_placed.then(|| self.request_batch(tree)).flatten();
            // Keys ascend until the tree ends, unless it is corrupt.
            self.tree.take_if(|_| mark <= self.mark);
            self.mark = mark;
        }
    }

    fn seek(&mut self, tree: Tree<'t>, key: &[u8]) -> Option<()> {
        let mut page = tree.root;
        for level in (2..=tree.depth).rev() {
            self.path.push(tree.node(page, level)?.seek(key));
            page = self.path.last_mut()?.next()?.child();
        }
        self.leaf = tree.node(page, 1)?.seek(key);
        Some(())
    }

    /// Requests the values of the next rows, and returns the first of their keys.
    fn request_batch(&mut self, tree: Tree<'t>) -> Option<&'t [u8]> {
        let file = &tree.view.file;
        // Leaves are a batch further ahead, because they say where the values are.
        let leaves = 4 * std::mem::take(&mut self.batch_leaves);
        self.request_leaves(tree, leaves.min(2 * BATCH_BYTES / file.page_bytes));

        let mut first = None;
        let mut values = Vec::new();
        let mut bytes = 0;
        while bytes < self.batch_bytes.max(2 * file.page_bytes) {
            if let Some(entry) = self.leaf.next() {
                first.get_or_insert(entry.key);
                values.extend(tree.overflow(entry).inspect(|pages| bytes += pages.len()));
                continue;
            }

            self.request_leaves(tree, 1);
            let Some(leaf) = self.leaves.pop_front().and_then(|page| tree.node(page, 1)) else {
                break;
            };
            self.leaf = leaf;
            self.batch_leaves += 1;
            bytes += file.page_bytes;
        }

        file.request(&tree.view.map, &mut values, Access::Scan);
        self.batch_bytes = BATCH_BYTES.min(2 * self.batch_bytes);
        first
    }

    /// Makes sure that the next `count` leaves have been requested.
    fn request_leaves(&mut self, tree: Tree<'t>, count: usize) {
        let mut extents = Vec::new();
        while self.leaves.len() < count
            && let Some(page) = self.next_leaf(tree)
        {
            self.leaves.push_back(page);
            extents.extend(tree.extent(page));
        }
        tree.view.file.request(&tree.view.map, &mut extents, Access::Scan);
    }

    fn next_leaf(&mut self, tree: Tree<'t>) -> Option<u64> {
        loop {
            let level = tree.depth - self.path.len();
            match self.path.last_mut()?.next().map(|entry| entry.child()) {
                None => drop(self.path.pop()),
                Some(page) if level == 1 => return Some(page),
                Some(page) => {
                    let view = tree.view;
                    view.file.request(&view.map, &mut [tree.extent(page)?], Access::Lookup);
                    self.path.push(tree.node(page, level)?);
                }
            }
        }
    }
}
