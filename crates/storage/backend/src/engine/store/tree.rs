//! Finds the pages of rows without touching them, which LMDB's API cannot do.
//!
//! For readahead, the results are only hints, and a page that does not look as expected ends a
//! walk. A scan (`cursor`) reports it when it gets there.

use std::ops::Range;

use super::{LONG, LmdbRead, PIECES, STATE, SUFFIXES, ahead::prefetch, long, names, pieces};
use crate::{
    Bucket,
    engine::{
        layout::{
            BRANCH, DEPTH, DEPTH_MAX, ENTRIES_START, ENTRY, HEADER, IS_OVERFLOW, KIND, LEAF,
            NO_PAGE, OFFSETS_END, OVERFLOW, OVERFLOW_PAGES, ROOT, ROWS, TREE, is_packed, u16_at,
            u32_at, u64_at,
        },
        limits::DATABASES_MAX,
    },
};

/// Consecutive pages, as offsets in the file.
pub(super) type Extent = Range<usize>;

/// The most bytes of one value that are reported, because its length may be corrupt.
const VALUE_BYTES_MAX: usize = 2 << 20;

// `LmdbRead::record` needs all records in one leaf of the smallest page. Each has an offset of two
// bytes, and no name is longer than 32.
const _: () = assert!(HEADER + DATABASES_MAX as usize * (2 + ENTRY + 32 + TREE) <= 4096);

/// The B+tree of one database, as a read transaction sees it.
#[derive(Clone, Copy)]
pub(super) struct Tree<'t> {
    pub(super) view: &'t LmdbRead,
    pub(super) root: u64,
    /// The number of levels, including the leaves.
    pub(super) depth: usize,
    pub(super) rows: u64,
}

impl LmdbRead {
    /// Returns the tree at a position of `DataFile::databases`, unless it is empty.
    pub(super) fn tree(&self, database: usize) -> Option<Tree<'_>> {
        self.recorded_tree(database).filter(|tree| tree.depth > 0 && self.map.is_located())
    }

    /// Returns a tree that may be empty, unless its record is corrupt.
    pub(super) fn recorded_tree(&self, database: usize) -> Option<Tree<'_>> {
        let name = match database {
            LONG => long::NAMES[self.generation],
            PIECES => pieces::NAMES[self.generation],
            STATE => names::STATE,
            bucket => &[Bucket::ALL[bucket].name(), SUFFIXES[self.generation]].concat(),
        };
        let record = self.record(name)?.get(..TREE)?;
        let depth = Some(u16_at(record, DEPTH)).filter(|depth| *depth <= DEPTH_MAX)?.into();
        Some(Tree { view: self, root: u64_at(record, ROOT), depth, rows: u64_at(record, ROWS) })
    }

    /// Returns the record of a tree, unless it lies outside of the one leaf that has all records.
    ///
    /// LMDB follows the offset of an entry even beyond its page. The same place in a neighbouring
    /// page often has an outdated record of the same tree, which leads to valid, outdated rows.
    fn record(&self, name: &str) -> Option<&[u8]> {
        let find = |name: &str| self.file.main.get(&self.txn, name.as_bytes()).ok().flatten();
        let record = find(name)?;

        let other = find(if name == names::STATE { Bucket::Key.name() } else { names::STATE });
        other.is_none_or(|other| self.page_of(other) == self.page_of(record)).then_some(record)
    }
}

impl<'t> Tree<'t> {
    pub(super) fn is_empty(&self) -> bool {
        (self.root, self.depth, self.rows) == (NO_PAGE, 0, 0)
    }

    /// Whether LMDB can free the value of a leaf's entry. It takes the pages to free from the
    /// header of the first overflow page.
    pub(super) fn can_free(&self, entry: Entry<'_>) -> bool {
        let overflow = || {
            let first = u64::from_le_bytes(*entry.rest.first_chunk()?);
            let page = self.page(first)?;
            let bytes = (u32_at(page, OVERFLOW_PAGES) as usize).checked_mul(page.len())?;
            let is_valid = u64_at(page, 0) == first && u16_at(page, KIND) == OVERFLOW && bytes > 0;
            self.pages(first, bytes).filter(|_| is_valid)
        };
        match u16_at(entry.header, 4) {
            0 => true,
            flags => flags == IS_OVERFLOW && overflow().is_some(),
        }
    }

    pub(super) fn extent(&self, page: u64) -> Option<Extent> {
        self.pages(page, 1)
    }

    /// Returns the pages of a value that does not fit into its leaf.
    pub(super) fn overflow(&self, entry: Entry<'_>) -> Option<Extent> {
        let first = entry.first_overflow_page()?;
        self.pages(first, HEADER + entry.value_bytes().min(VALUE_BYTES_MAX))
    }

    /// Returns the value of a leaf's entry without touching it, unless the entry is corrupt.
    #[inline]
    pub(super) fn value(&self, entry: Entry<'t>) -> Option<&'t [u8]> {
        let bytes = entry.value_bytes();
        match u16_at(entry.header, 4) {
            0 => entry.rest.get(..bytes),
            IS_OVERFLOW => {
                let first = u64::from_le_bytes(*entry.rest.first_chunk()?);
                self.view.page(&self.pages(first, HEADER + bytes)?)?.get(HEADER..HEADER + bytes)
            }
            _ => None,
        }
    }

    fn pages(&self, first: u64, bytes: usize) -> Option<Extent> {
        let file = &self.view.file;
        let start = usize::try_from(first).ok()?.checked_mul(file.page_bytes)?;
        let end = start.checked_add(bytes.next_multiple_of(file.page_bytes))?;
        // A commit is visible before it has recorded the new length.
        (end <= file.cache.file_bytes() || end <= file.measure(&self.view.map))
            .then_some(start..end)
    }

    /// Returns a page without touching it.
    #[inline]
    pub(super) fn page(&self, page: u64) -> Option<&'t [u8]> {
        self.view.page(&self.extent(page)?)
    }

    /// Reads a page of a level, where the leaves have level 1. This waits if the page is not in
    /// memory.
    pub(super) fn node(&self, page: u64, level: usize) -> Option<Node<'t>> {
        Node::of(self.page(page)?, level)
    }

    /// Works like [`Tree::node`], and verifies the page's header and the places of its entries.
    pub(super) fn checked_node(&self, page: u64, level: usize) -> Option<Node<'t>> {
        Node::checked(self.page(page)?, page, level)
    }
}

/// A branch or leaf page, which iterates over its entries.
#[derive(Clone, Default)]
pub(super) struct Node<'t> {
    bytes: &'t [u8],
    /// The offsets of the remaining entries.
    offsets: &'t [[u8; 2]],
}

impl<'t> Node<'t> {
    #[inline]
    pub(super) fn of(bytes: &'t [u8], level: usize) -> Option<Node<'t>> {
        let kind = if level == 1 { LEAF } else { BRANCH };
        let offsets = bytes.get(HEADER..u16_at(bytes, OFFSETS_END).into())?.as_chunks().0;
        (u16_at(bytes, KIND) & (BRANCH | LEAF) == kind).then_some(Node { bytes, offsets })
    }

    /// Returns `None` unless `bytes` are a valid page with this number and level.
    pub(super) fn checked(bytes: &'t [u8], page: u64, level: usize) -> Option<Node<'t>> {
        Node::of(bytes, level).filter(|_| {
            level > 0
                && u64_at(bytes, 0) == page
                && matches!(u16_at(bytes, KIND), BRANCH | LEAF)
                && is_packed(bytes)
        })
    }

    /// Skips the rows before `key`, or the children that have only such rows.
    pub(super) fn seek(mut self, key: &[u8]) -> Node<'t> {
        let key_at = |offset: &[u8; 2]| self.entry(*offset).map(|entry| entry.key);
        let skipped = match self.offsets {
            // The first key of a branch has no meaning.
            [_, others @ ..] if u16_at(self.bytes, KIND) & BRANCH != 0 => {
                others.partition_point(|offset| key_at(offset) <= Some(key))
            }
            rows => rows.partition_point(|offset| key_at(offset) < Some(key)),
        };
        self.offsets = &self.offsets[skipped..];
        self
    }

    /// Returns the number of remaining entries.
    pub(super) fn entries(&self) -> usize {
        self.offsets.len()
    }

    /// Returns one of the remaining entries.
    #[inline]
    pub(super) fn get(&self, position: usize) -> Option<Entry<'t>> {
        self.entry(*self.offsets.get(position)?)
    }

    /// Asks the CPU for the beginning of one of the remaining entries.
    #[inline]
    pub(super) fn prefetch(&self, position: usize) {
        if let Some(offset) = self.offsets.get(position) {
            prefetch(self.bytes.as_ptr().wrapping_add(u16::from_le_bytes(*offset).into()), ENTRY);
        }
    }

    /// Returns the space that all entries of a verified page take, with their offsets.
    pub(super) fn used_bytes(&self) -> usize {
        let unused = u16_at(self.bytes, ENTRIES_START) - u16_at(self.bytes, OFFSETS_END);
        self.bytes.len() - HEADER - usize::from(unused)
    }

    pub(super) fn is_at_start(&self) -> bool {
        HEADER + size_of_val(self.offsets) == usize::from(u16_at(self.bytes, OFFSETS_END))
    }

    /// Returns the first and the last of the remaining keys.
    pub(super) fn outer_keys(&self) -> Option<[&'t [u8]; 2]> {
        Some([self.entry(*self.offsets.first()?)?.key, self.entry(*self.offsets.last()?)?.key])
    }

    #[inline]
    fn entry(&self, offset: [u8; 2]) -> Option<Entry<'t>> {
        let (header, rest) =
            self.bytes.get(u16::from_le_bytes(offset).into()..)?.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u16_at(header, 6).into())?;
        Some(Entry { header, key, rest })
    }
}

impl<'t> Iterator for Node<'t> {
    type Item = Entry<'t>;

    #[inline]
    fn next(&mut self) -> Option<Entry<'t>> {
        let offset = self.offsets.split_off_first()?;
        self.entry(*offset)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Entry<'t> {
    header: &'t [u8; ENTRY],
    pub(super) key: &'t [u8],
    /// The page from the end of the key on.
    pub(super) rest: &'t [u8],
}

impl Entry<'_> {
    /// Returns the page to which the entry of a branch points.
    pub(super) fn child(self) -> u64 {
        u64::from(u32_at(self.header, 0)) | u64::from(u16_at(self.header, 4)) << 32
    }

    /// Returns the page on which the value of a leaf's entry begins, unless that is the leaf.
    pub(super) fn first_overflow_page(self) -> Option<u64> {
        let first = self.rest.first_chunk().filter(|_| u16_at(self.header, 4) & IS_OVERFLOW != 0);
        first.map(|first| u64::from_le_bytes(*first))
    }

    /// Returns the space that the entry of a leaf takes there, with its offset.
    pub(super) fn used_bytes(self) -> usize {
        let is_inline = u16_at(self.header, 4) != IS_OVERFLOW;
        let value = if is_inline { self.value_bytes() } else { size_of::<u64>() };
        size_of::<u16>() + (ENTRY + self.key.len() + value).next_multiple_of(2)
    }

    #[inline]
    pub(super) fn value_bytes(self) -> usize {
        u32_at(self.header, 0) as usize
    }
}
