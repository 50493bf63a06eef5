//! Keeps writes out of corrupt pages, which LMDB would follow unchecked or copy into intact ones.
//!
//! A put enters the pages that lead to its row. A deletion can enter more. A leaf that is less than
//! a quarter full takes rows from a neighbour or merges with it, and so does a branch with a single
//! child. The rows that a commit leaves alone limit that reach, because a leaf that has gathered a
//! quarter page of them takes no more.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    DataFile, LONG, LmdbRead, PIECES, STATE,
    cursor::Keys,
    long::{self, SHORT_BYTES_MAX},
    pieces::{self, Head},
    tree::{Entry, Node, Tree},
};
use crate::{Bucket, Error, Op, engine::error::engine};

/// A key that sorts after those of all rows.
const LAST: &[u8] = &[0xff; SHORT_BYTES_MAX + 1];
/// A branch is taken to lose at most this many children for each thin leaf below it.
const MERGES_MAX: usize = 4;

impl DataFile {
    /// Implements `Backend::check_commit` for sorted changes. The overflow pages of revisions are
    /// checked only `with_values`.
    pub(super) fn check_changes<'o>(
        self: &Arc<Self>,
        ordered: impl Iterator<Item = &'o Op>,
        with_values: bool,
    ) -> Result<(), Error> {
        let view = self.view()?;
        if !view.map.is_located() {
            return Ok(());
        }
        view.cursor(STATE, Bucket::Meta, &[])?;

        let mut commit = Commit { view: &view, with_values, trees: BTreeMap::new() };
        for op in ordered {
            let bucket = op.bucket();
            let added = match op {
                // These rows are appended, so the first shows where all of them go.
                Op::Generated(rows) if bucket.is_append_only() => {
                    commit.add_row(bucket, &rows.first_key, Some(&[]))
                }
                _ => op.rows().try_for_each(|row| {
                    commit.add_row(bucket, row.key(), row.value().map(|value| &value[..]))
                }),
            };
            if added.is_none() {
                // A revision that is named stops counting as corrupt once it has been compacted.
                let is_value = commit.trees.values().any(|it| it.has_corrupt_value);
                let key = if is_value && bucket.is_append_only() { &op.key()[..] } else { &[] };
                return Err(view.corrupt_row(bucket, key));
            }
        }

        for changes in commit.trees.values_mut() {
            changes.check_neighbours().ok_or_else(|| view.incomplete(changes.bucket))?;
        }
        Ok(())
    }

    /// Whether the pages are intact that LMDB visits in order to empty a generation.
    pub(super) fn can_empty(self: &Arc<Self>, generation: usize) -> Result<bool, Error> {
        let view = LmdbRead { generation, ..self.view()? };
        if !view.map.is_located() {
            return Ok(true);
        }

        for (position, database) in self.databases(generation).enumerate() {
            let Some(tree) = view.recorded_tree(position) else { return Ok(false) };
            let has_overflow = database.stat(&view.txn).map_err(engine)?.overflow_pages > 0;
            let walk = || can_free(tree, tree.root, tree.depth, has_overflow, true);
            if !tree.is_empty() && !self.with_readahead(walk) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Checks a page and its descendants. Without overflow pages, LMDB needs only the first leaf.
fn can_free(tree: Tree<'_>, page: u64, level: usize, has_overflow: bool, is_first: bool) -> bool {
    if level == 1 && !has_overflow && !is_first {
        return true;
    }
    let Some(node) = tree.checked_node(page, level) else { return false };
    node.enumerate().all(|(at, entry)| match level {
        1 => tree.can_free(entry),
        _ => can_free(tree, entry.child(), level - 1, has_overflow, is_first && at == 0),
    })
}

/// The changes of a commit. Its methods, and those of [`Changes`], return `None` at a corrupt page.
struct Commit<'t> {
    view: &'t LmdbRead,
    with_values: bool,
    /// The changes by their position in `DataFile::databases`.
    trees: BTreeMap<usize, Changes<'t>>,
}

impl<'t> Commit<'t> {
    /// Adds a put, or a deletion if there is no `value`.
    fn add_row(&mut self, bucket: Bucket, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        if long::is_long(key) {
            let lmdb_key = long::lmdb_key(bucket, key);
            return self.tree(LONG, bucket)?.add(&lmdb_key, value.is_none()).map(drop);
        }

        let view = self.view;
        let rows = self.tree(bucket as usize, bucket)?;
        if value.is_some() && bucket.is_append_only() {
            rows.add(LAST, false)?;
        }
        let old = rows.add(key, value.is_none())?.and_then(|entry| rows.tree.value(entry));

        if old.is_some_and(|row| Head::open(&view.file.seals, bucket, key, row).is_some()) {
            let [first, last] = [0, u32::MAX].map(|number| pieces::lmdb_key(bucket, key, number));
            let mut cursor = view.cursor(PIECES, bucket, &first).ok()?;
            while let Some((piece, _)) = cursor.next_row().ok()?.filter(|(at, _)| **at <= *last) {
                self.tree(PIECES, bucket)?.add(piece, true)?;
            }
        }
        if value.is_some_and(|value| pieces::is_large(key, value)) {
            let pieces = self.tree(PIECES, bucket)?;
            pieces.add(LAST, false)?;
            pieces.add(&pieces::lmdb_key(bucket, key, 0), false)?;
        }
        Some(())
    }

    fn tree(&mut self, position: usize, bucket: Bucket) -> Option<&mut Changes<'t>> {
        use std::collections::btree_map::Entry::{Occupied, Vacant};
        let changes = match self.trees.entry(position) {
            Occupied(known) => known.into_mut(),
            Vacant(new) => {
                let tree = self.view.recorded_tree(position)?;
                let (verified, shrinking, current) = Default::default();
                new.insert(Changes {
                    tree,
                    bucket,
                    with_values: true,
                    has_corrupt_value: false,
                    verified,
                    shrinking,
                    current,
                })
            }
        };
        changes.with_values = self.with_values || !bucket.is_append_only();
        Some(changes)
    }
}

/// The changes of one tree.
struct Changes<'t> {
    tree: Tree<'t>,
    /// The bucket under which corruption is reported.
    bucket: Bucket,
    /// Whether the overflow pages of the next row are checked.
    with_values: bool,
    /// Whether those of the last row were rejected.
    has_corrupt_value: bool,
    /// The pages that have been verified.
    verified: BTreeSet<u64>,
    /// The leaves in which rows are deleted or overwritten.
    shrinking: BTreeMap<u64, Shrinking<'t>>,
    /// The leaf of the last row, which usually has the next one too.
    current: Option<Leaf<'t>>,
}

struct Leaf<'t> {
    page: u64,
    /// The branch above it, or its own page if it is the root.
    parent: u64,
    node: Node<'t>,
    /// The rows after the last one that was looked up.
    rest: Node<'t>,
    keys: Keys<'t>,
}

#[derive(Clone, Copy)]
struct Shrinking<'t> {
    parent: u64,
    /// A key that leads to the leaf. In a corrupt branch, the start of its range may not.
    key: &'t [u8],
    keys: Keys<'t>,
    /// The space of the rows that stay as they are.
    kept_bytes: usize,
    has_deletion: bool,
}

impl<'t> Changes<'t> {
    /// Verifies the pages that lead to a row, and returns the row if it exists.
    fn add(&mut self, key: &[u8], is_deletion: bool) -> Option<Option<Entry<'t>>> {
        if self.tree.is_empty() {
            return Some(None);
        }
        if self.current.as_ref().is_none_or(|leaf| !leaf.keys.has(key)) {
            self.current = Some(self.descend(key, &mut |_, _, _| {})?);
        }

        // A compaction usually deletes one row after another.
        let Leaf { page, parent, keys, ref node, ref mut rest } = *self.current.as_mut()?;
        let row = rest.next().filter(|entry| entry.key == key).or_else(|| {
            *rest = node.clone().seek(key);
            rest.next().filter(|entry| entry.key == key)
        });
        if row.is_some() || is_deletion {
            let kept_bytes = node.used_bytes();
            let whole = Shrinking { parent, key: keys.from, keys, kept_bytes, has_deletion: false };
            let leaf = self.shrinking.entry(page).or_insert(whole);
            leaf.key = row.map_or(leaf.key, |row| row.key);
            leaf.kept_bytes = leaf.kept_bytes.saturating_sub(row.map_or(0, Entry::used_bytes));
            leaf.has_deletion |= is_deletion;
        }
        self.has_corrupt_value = self.with_values && row.is_some_and(|it| !self.tree.can_free(it));
        (!self.has_corrupt_value).then_some(row)
    }

    /// Verifies the pages that LMDB can enter as it rebalances the tree.
    fn check_neighbours(&mut self) -> Option<()> {
        let mut thin =
            Vec::from_iter(self.shrinking.values().copied().filter(|it| self.is_thin(it)));
        thin.sort_by_key(|leaf| leaf.keys.from);
        for adjacent in thin.chunk_by(|one, next| are_adjacent(one.keys, next.keys)) {
            self.check_side(adjacent.first()?.keys, before)?;
            self.check_side(adjacent.last()?.keys, after)?;
        }

        let mut branches = BTreeMap::new();
        for siblings in thin.chunk_by(|one, next| one.parent == next.parent) {
            self.descend(siblings.first()?.key, &mut |page, children, keys| {
                let (left, _) = branches.entry(page).or_insert((children, keys));
                *left = left.saturating_sub(MERGES_MAX * siblings.len());
            })?;
        }

        // A branch that is rebalanced needs its neighbour, and the first key of a leaf of each.
        for (_, keys) in branches.into_values().filter(|(left, _)| *left < 2) {
            for key in [before(keys), Some(keys.from.to_vec()), after(keys)].into_iter().flatten() {
                self.descend(&key, &mut |_, _, _| {})?;
            }
        }
        Some(())
    }

    /// Whether a deletion may leave a leaf so empty that it is rebalanced.
    fn is_thin(&self, leaf: &Shrinking<'_>) -> bool {
        leaf.has_deletion && leaf.kept_bytes < self.quarter_bytes()
    }

    fn quarter_bytes(&self) -> usize {
        self.tree.view.file.page_bytes / 4
    }

    /// Verifies the leaves on one side of a thin one, until they keep a quarter page of rows, and
    /// then one more. Another thin leaf ends this early, because it has a check of its own.
    fn check_side(
        &mut self,
        mut keys: Keys<'t>,
        next: fn(Keys<'_>) -> Option<Vec<u8>>,
    ) -> Option<()> {
        let mut kept_bytes = 0;
        while let Some(key) = next(keys) {
            let leaf = self.descend(&key, &mut |_, _, _| {})?;
            let shrinking = self.shrinking.get(&leaf.page);
            if kept_bytes >= self.quarter_bytes() || shrinking.is_some_and(|it| self.is_thin(it)) {
                break;
            }
            kept_bytes += shrinking.map_or(leaf.node.used_bytes(), |it| it.kept_bytes);
            keys = leaf.keys;
        }
        Some(())
    }

    /// Returns the leaf for a key. `visit` gets the page, the number of children and the range of
    /// each branch on the way.
    fn descend(
        &mut self,
        key: &[u8],
        visit: &mut dyn FnMut(u64, usize, Keys<'t>),
    ) -> Option<Leaf<'t>> {
        let mut page = self.tree.root;
        let mut parent = page;
        let mut keys = Keys::default();
        for level in (2..=self.tree.depth).rev() {
            let branch = self.node(page, level)?;
            parent = page;
            visit(page, branch.entries(), keys);
            (page, keys) = keys.next_child(&mut branch.seek(key))?;
        }
        let node = self.node(page, self.tree.depth.min(1))?;
        let is_valid = keys.has(key) && keys.suit(&node);
        is_valid.then_some(Leaf { page, parent, node, rest: Node::default(), keys })
    }

    fn node(&mut self, page: u64, level: usize) -> Option<Node<'t>> {
        match self.verified.insert(page) {
            true => self.tree.checked_node(page, level),
            false => self.tree.node(page, level),
        }
    }
}

/// Whether one entry of a branch separates two ranges. Equal keys would not prove that, because one
/// may be corrupt.
fn are_adjacent(one: Keys<'_>, next: Keys<'_>) -> bool {
    one.below.is_some_and(|below| std::ptr::eq(below, next.from))
}

/// Returns a key that leads to the leaf before a range, if there is one.
fn before(keys: Keys<'_>) -> Option<Vec<u8>> {
    Some(match keys.from.split_last()? {
        (0, start) => start.to_vec(),
        (last, start) => [start, &[last - 1], LAST].concat(),
    })
}

/// Returns a key that leads to the leaf after a range, if there is one.
fn after(keys: Keys<'_>) -> Option<Vec<u8>> {
    keys.below.map(<[u8]>::to_vec)
}
