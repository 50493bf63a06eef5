//! Finds out whether single rows are in memory, and loads many of them at once.

use std::{collections::BTreeMap, ops::Deref, sync::Arc, time::Instant};

use api::ids::Revision;

use super::{
    DataFile, LmdbRead, PIECES,
    cache::BATCH_BYTES,
    pieces::{HEAD_BYTES, lmdb_key},
    tree::{Extent, Tree},
};
use crate::{Access, Bucket, LOAD_BYTES, Op, schema::key::RevisionKey};

/// The most rows that are loaded together.
const BATCH_ROWS: usize = 64;

impl DataFile {
    /// Implements `Backend::first_uncached`.
    pub(super) fn find_uncached(
        self: &Arc<Self>,
        revisions: &mut dyn Iterator<Item = Revision>,
    ) -> Option<Revision> {
        // A read without rows must not use up the doubt.
        let first = revisions.next().filter(|_| self.cache.is_in_doubt(Instant::now))?;
        let view = self.view().ok()?;
        let mut probe = Probe::new(&view, Bucket::Key)?;
        let mut hits = 0;
        for revision in std::iter::once(first).chain(revisions) {
            probe.row(&RevisionKey::new(revision, false));
            if !probe.missing.is_empty() {
                self.count_miss(&view.map);
                return Some(revision);
            }
            hits += 1;
        }
        self.cache.count_hits(hits);
        None
    }

    /// Implements `Backend::load`.
    pub(super) fn load_values(
        self: &Arc<Self>,
        revisions: &[Revision],
        access: Access,
    ) -> Option<usize> {
        let view = self.view().ok()?;
        let mut probe = Probe::new(&view, Bucket::Key)?;
        let mut done = 0;
        while done < revisions.len() && probe.bytes < LOAD_BYTES {
            done +=
                probe.load(revisions[done..].iter().map(|it| RevisionKey::new(*it, false)), access);
        }
        Some(done)
    }

    /// Loads the rows that the first operations delete, because LMDB would read them page by page.
    /// Returns the number of those operations.
    pub(super) fn load_deleted(self: &Arc<Self>, ops: &[&Op]) -> Option<usize> {
        let first = ops.first()?.bucket();
        let keys = ops.iter().map_while(|op| match op {
            Op::Delete { bucket, key } if *bucket == first => Some(&key[..]),
            _ => None,
        });
        keys.clone().next().filter(|_| self.cache.is_exceeded())?;
        Some(Probe::new(&self.view().ok()?, first)?.load(keys, Access::Scan))
    }
}

/// Follows the paths to rows for as long as their pages are in memory.
struct Probe<'t> {
    bucket: Bucket,
    tree: Tree<'t>,
    /// Whether the pages at an offset can be read without waiting.
    known: BTreeMap<usize, bool>,
    /// The pages at which paths have stopped.
    missing: Vec<Extent>,
    /// The size of all pages that have been missing.
    bytes: usize,
}

impl<'t> Probe<'t> {
    fn new(view: &'t LmdbRead, bucket: Bucket) -> Option<Probe<'t>> {
        let tree = view.tree(bucket as usize)?;
        Some(Probe { bucket, tree, known: BTreeMap::new(), missing: Vec::new(), bytes: 0 })
    }

    /// Loads the first rows, one level of all their paths at a time, and returns their number.
    fn load(
        &mut self,
        keys: impl Iterator<Item: Deref<Target = [u8]>> + Clone,
        access: Access,
    ) -> usize {
        let view = self.tree.view;
        let mut rows = BATCH_ROWS;
        loop {
            let enough = self.bytes + BATCH_BYTES;
            let keys = keys.clone().take(rows);
            rows = keys.map_while(|key| (self.bytes < enough).then(|| self.row(&key))).count();
            if self.missing.is_empty() {
                return rows;
            }

            if view.file.cache.is_exceeded() {
                view.file.request(&view.map, &mut self.missing, access);
            }
            for extent in self.missing.drain(..) {
                view.wait_for(&extent);
                self.known.insert(extent.start, true);
            }
        }
    }

    fn row(&mut self, key: &[u8]) {
        let tree = self.tree;
        if self.descend(tree, (tree.root, tree.depth), [key, key]) == Some(HEAD_BYTES)
            && let Some(tree) = tree.view.tree(PIECES)
        {
            let [first, last] = [0, u32::MAX].map(|number| lmdb_key(self.bucket, key, number));
            self.descend(tree, (tree.root, tree.depth), [&first, &last]);
        }
    }

    /// Visits the rows from `first` to `last` below a page. Returns the length of the last value,
    /// if it has reached that.
    fn descend(
        &mut self,
        tree: Tree<'t>,
        (page, level): (u64, usize),
        [first, last]: [&[u8]; 2],
    ) -> Option<usize> {
        let node = self.has(tree.extent(page)?).then(|| tree.node(page, level))??;
        let mut length = None;
        for (position, entry) in node.seek(first).enumerate() {
            if entry.key > last && (level == 1 || position > 0) {
                break;
            }
            length = match level {
                1 => tree
                    .overflow(entry)
                    .is_none_or(|pages| self.has(pages))
                    .then(|| entry.value_bytes()),
                _ => self.descend(tree, (entry.child(), level - 1), [first, last]),
            };
        }
        length
    }

    fn has(&mut self, extent: Extent) -> bool {
        *self.known.entry(extent.start).or_insert_with(|| {
            let is_cached = self.tree.view.map.missing(&extent).is_empty();
            if !is_cached {
                self.bytes += extent.len();
                self.missing.push(extent);
            }
            is_cached
        })
    }
}
