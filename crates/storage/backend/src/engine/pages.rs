//! Validates the page structure of an LMDB file without using LMDB.
//!
//! LMDB trusts the offsets, lengths and page numbers on a page, so one flipped bit can make it read
//! outside the file and crash the process. This module reads the file directly and checks every
//! bound. Row contents are covered by their checksums (`seal`). See `layout` for the format.

mod salvage;

use std::{fs::File, io, num::NonZeroU64, os::unix::fs::FileExt, path::Path};

use rustix::fs::Advice;
use vfs::os::fadvise;

pub use self::salvage::{can_salvage, salvage};
use super::{
    error::io as io_error,
    layout::{
        BRANCH, DATABASES, DEPTH_MAX, ENTRY, FREE_LIST, HEADER, INTEGER_KEYS, IS_DATABASE,
        IS_OVERFLOW, LAST_PAGE, LEAF, MAGIC, META, META_BYTES, NO_PAGE, OVERFLOW, PAGE_BYTES, ROOT,
        TRANSACTION, TREE, TREE_FLAGS, is_packed, u16_at, u32_at, u64_at,
    },
};
use crate::{Bucket, Error};

/// The trees that grow with the history, whose leaves are not part of an [`Outline`].
const LARGE_TREES: [&str; 4] = ["key", "revision", "pieces", "checkpoint"];
/// The most branch pages of such a tree that are, because a start waits for each.
const OUTLINE_BRANCHES_MAX: u64 = 256;

/// The defect of a page, or the failure to read the file.
enum Fault {
    Page(String),
    Io(io::Error),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault::Io(error)
    }
}

fn fault<T>(what: impl Into<String>) -> Result<T, Fault> {
    Err(Fault::Page(what.into()))
}

/// Checks the backend in `dir`, which must not be open, and calls `report` with the first defect of
/// each tree. Returns the number of pages in use.
pub fn check_pages(dir: &Path, report: &mut dyn FnMut(String)) -> Result<u64, Error> {
    let path = dir.join("data.mdb");
    let file = File::open(&path).map_err(io_error("read", &path))?;
    match Pages::open(&file) {
        Ok(pages) => {
            pages.check(false, &mut |_, what| report(what)).map_err(io_error("read", &path))
        }
        Err(Fault::Io(error)) => Err(io_error("read", &path)(error)),
        Err(Fault::Page(what)) => {
            report(what);
            Ok(0)
        }
    }
}

/// The pages that every start and scrub checks: the meta pages, the free list, the trees whose rows
/// a member holds in memory, and the top of the others.
pub(super) struct Outline<'f> {
    pages: Pages<'f>,
    path: &'f Path,
}

impl<'f> Outline<'f> {
    /// Reads the meta pages.
    pub(super) fn read(file: &'f File, path: &'f Path) -> Result<Outline<'f>, Error> {
        match Pages::open(file) {
            Ok(pages) => Ok(Outline { pages, path }),
            Err(Fault::Io(error)) => Err(io_error("read", path)(error)),
            Err(Fault::Page(what)) => Err(Error::CorruptPages { bucket: None, what }),
        }
    }

    /// Fails with the first defect.
    pub(super) fn check(self) -> Result<(), Error> {
        let mut first = None;
        let checked = self.pages.check(true, &mut |database, what| {
            let bucket = Bucket::ALL.into_iter().find(|bucket| Some(bucket.name()) == database);
            first.get_or_insert(Error::CorruptPages { bucket, what });
        });
        checked.map_err(io_error("read", self.path))?;
        first.map_or(Ok(()), Err)
    }
}

/// The record that describes a tree.
#[derive(Clone)]
struct Tree {
    name: String,
    flags: u16,
    depth: u16,
    /// The numbers of branch, leaf and overflow pages.
    pages: [u64; 3],
    entries: u64,
    root: u64,
}

impl Tree {
    /// Returns the name of a named database, without its generation.
    fn database(&self) -> Option<&str> {
        Some(self.name.strip_prefix("bucket ")?.trim_end_matches('\''))
    }

    fn read(name: &str, record: &[u8]) -> Tree {
        let number = |at| u64_at(record, at);
        Tree {
            name: name.to_owned(),
            flags: u16_at(record, 4),
            depth: u16_at(record, 6),
            pages: [number(8), number(16), number(24)],
            entries: number(32),
            root: number(ROOT),
        }
    }
}

struct Set(Vec<u64>);

impl Set {
    /// Adds a page, and returns false if it was already present.
    fn add(&mut self, page: u64) -> bool {
        let word = &mut self.0[(page / 64) as usize];
        let bit = 1 << (page % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }
}

struct Pages<'f> {
    file: &'f File,
    page_bytes: usize,
    count: u64,
    /// The number of pages according to the meta page. The file may be shorter if its last pages
    /// are free.
    known: u64,
    used: Set,
    /// The pages in the free list.
    unused: Set,
    free_list: Tree,
    databases: Tree,
}

impl Pages<'_> {
    fn open(file: &File) -> Result<Pages<'_>, Fault> {
        let bytes = file.metadata()?.len();
        let (meta, page_bytes) = Pages::newest_meta(file, bytes)?;
        let known = u64_at(&meta, LAST_PAGE).saturating_add(1);
        if !(2..1 << 48).contains(&known) {
            return fault(format!("invalid page count {known} in the meta page"));
        }

        let free_list = Tree::read("the list of free pages", &meta[FREE_LIST..]);
        let databases = Tree::read("the list of buckets", &meta[DATABASES..]);

        let count = known.min(bytes / page_bytes as u64);
        let none = || Set(vec![0; (count / 64 + 1) as usize]);
        let mut used = none();
        let unused = none();
        used.add(0);
        used.add(1);
        Ok(Pages { file, page_bytes, count, known, used, unused, free_list, databases })
    }

    /// Reports the first defect of each tree with the name of its database. Returns the number of
    /// pages that it has found in use.
    fn check(
        mut self,
        is_outline: bool,
        report: &mut dyn FnMut(Option<&str>, String),
    ) -> io::Result<u64> {
        let mut trees = vec![self.free_list.clone(), self.databases.clone()];
        while let Some(tree) = trees.pop() {
            let mut walk = Walk::new(&tree, is_outline);
            match walk.whole(&mut self, &mut trees) {
                Ok(()) => {}
                Err(Fault::Io(error)) => return Err(error),
                Err(Fault::Page(what)) => {
                    report(tree.database(), format!("{}, page {}: {what}", tree.name, walk.at));
                }
            }
        }

        let both = self.used.0.iter().zip(&self.unused.0).map(|(used, free)| used & free);
        let both = Set(both.collect()).count();
        if both > 0 {
            report(None, format!("{both} pages are in use and in the list of free pages"));
        }
        Ok(self.used.count())
    }

    /// Validates both meta pages of a file of `bytes`. Returns the later record and the page size.
    fn newest_meta(file: &File, bytes: u64) -> Result<(Vec<u8>, usize), Fault> {
        let mut first = [0; HEADER + META_BYTES];
        let mut metas = Vec::new();
        let mut page_bytes = 0;
        for number in 0..2 {
            let at = number * page_bytes as u64;
            if at + first.len() as u64 > bytes {
                return fault(format!("the file ends after {bytes} bytes"));
            }
            file.read_exact_at(&mut first, at)?;

            let meta = &first[HEADER..];
            if u16_at(&first, 10) != META || u32_at(meta, 0) != MAGIC {
                return fault(format!("page {number} is not a valid meta page"));
            }
            let size = u32_at(meta, PAGE_BYTES) as usize;
            if !(512..=1 << 15).contains(&size) || !size.is_power_of_two() {
                return fault(format!("page {number}: invalid page size {size}"));
            }
            page_bytes = size;
            metas.push(meta.to_vec());
        }

        // LMDB selects the page by the transaction's parity, even if that number is corrupt.
        let transaction = u64_at(&metas[0], TRANSACTION).max(u64_at(&metas[1], TRANSACTION));
        Ok((metas.swap_remove((transaction % 2) as usize), page_bytes))
    }

    /// Marks a page as used, and fails if it already is.
    fn take(&mut self, page: u64) -> Result<(), Fault> {
        if page >= self.count {
            return fault(format!("references page {page}, but the file has {} pages", self.count));
        }
        if page < 2 || !self.used.add(page) {
            return fault(format!("references page {page}, which is already in use"));
        }
        Ok(())
    }

    /// Marks the pages of a free list record as free. The record has a count, then page numbers in
    /// descending order.
    fn free(&mut self, list: &[u8]) -> Result<(), Fault> {
        let numbers: Vec<u64> = list.chunks_exact(8).map(|number| u64_at(number, 0)).collect();
        let held = numbers.split_first().and_then(|(count, pages)| {
            let count = usize::try_from(*count).ok()?;
            pages.get(..count)
        });
        let is_valid = |pages: &&[u64]| {
            pages.is_sorted_by(|a, b| a > b)
                && pages.iter().all(|page| (2..self.known).contains(page))
        };
        let Some(pages) = held.filter(is_valid) else {
            return fault("invalid free list record");
        };
        for page in pages.iter().filter(|page| **page < self.count) {
            if !self.unused.add(*page) {
                return fault(format!("page {page} is in the free list twice"));
            }
        }
        Ok(())
    }

    /// Starts to load the children of a valid branch, so that a slow disk reads them together.
    fn request_children(&self, branch: &[u8], offsets_end: usize) {
        let bytes = self.page_bytes as u64;
        for place in (HEADER..offsets_end).step_by(2) {
            let at = child_of(&branch[u16_at(branch, place).into()..]) * bytes;
            let _only_a_hint = fadvise(self.file, at, NonZeroU64::new(bytes), Advice::WillNeed);
        }
    }

    /// Reads a page, and returns its type and bytes.
    fn read(&self, page: u64) -> Result<(u16, Vec<u8>), Fault> {
        let mut bytes = vec![0; self.page_bytes];
        self.file.read_exact_at(&mut bytes, page * self.page_bytes as u64)?;
        let number = u64_at(&bytes, 0);
        if number != page {
            return fault(format!("the header has the wrong page number {number}"));
        }
        Ok((u16_at(&bytes, 10), bytes))
    }
}

fn child_of(entry: &[u8]) -> u64 {
    u64::from(u32_at(entry, 0)) | u64::from(u16_at(entry, 4)) << 32
}

/// Returns a page from the offset of an entry on, and that entry's key. Entries begin at `upper`.
fn entry_at(bytes: &[u8], upper: usize, number: usize, at: usize) -> Result<(&[u8], &[u8]), Fault> {
    if at < upper || !at.is_multiple_of(2) || at + ENTRY > bytes.len() {
        return fault(format!("entry {number} has invalid offset {at}"));
    }

    let entry = &bytes[at..];
    let key_bytes = usize::from(u16_at(entry, 6));
    let Some(key) = entry.get(ENTRY..ENTRY + key_bytes) else {
        return fault(format!("entry {number} has invalid key length {key_bytes}"));
    };
    Ok((entry, key))
}

/// A traversal of one tree in key order.
struct Walk<'t> {
    tree: &'t Tree,
    is_outline: bool,
    /// The number of levels that are read. The pages of the next one are only marked as used.
    levels: u16,
    at: u64,
    /// The previous key.
    last: Option<Vec<u8>>,
    pages: [u64; 3],
    entries: u64,
}

impl Walk<'_> {
    fn new(tree: &Tree, is_outline: bool) -> Walk<'_> {
        let is_large = tree.database().is_some_and(|name| LARGE_TREES.contains(&name));
        let levels = match is_outline && is_large {
            true if tree.pages[0] > OUTLINE_BRANCHES_MAX => 1,
            true => tree.depth.saturating_sub(1),
            false => tree.depth,
        };
        Walk { tree, is_outline, levels, at: tree.root, last: None, pages: [0; 3], entries: 0 }
    }

    /// An outline leaves the keys of rows to their checksums, so that the other rows stay readable.
    fn checks_order(&self) -> bool {
        !self.is_outline || self.tree.database().is_none()
    }

    /// Checks the whole tree. For the main database, adds the named databases to `found`.
    fn whole(&mut self, pages: &mut Pages<'_>, found: &mut Vec<Tree>) -> Result<(), Fault> {
        let Tree { root, depth, .. } = *self.tree;
        // The free list's flags field holds the flags of the whole file.
        let is_valid = match self.is_free_list(pages) {
            true => self.tree.flags & TREE_FLAGS == INTEGER_KEYS,
            false => self.tree.flags == 0,
        };
        if !is_valid {
            return fault(format!("flags {:#x}", self.tree.flags));
        }
        if (root == NO_PAGE) != (depth == 0) || depth > DEPTH_MAX {
            return fault(format!("invalid tree depth {depth}"));
        }
        if root != NO_PAGE {
            pages.take(root)?;
            self.page(pages, root, 1, &[], found)?;
        }

        self.at = root;
        // The numbers of pages are only statistics, which must not keep a member from starting.
        let has_pages = self.is_outline || self.pages == self.tree.pages;
        if self.levels == depth && (self.entries != self.tree.entries || !has_pages) {
            return fault(format!(
                "found {} entries on {:?} pages, expected {} on {:?}",
                self.entries, self.pages, self.tree.entries, self.tree.pages
            ));
        }
        Ok(())
    }

    fn is_free_list(&self, pages: &Pages<'_>) -> bool {
        self.tree.name == pages.free_list.name
    }

    /// Checks a page and its descendants, whose keys must be at least `from`.
    fn page(
        &mut self,
        pages: &mut Pages<'_>,
        page: u64,
        depth: u16,
        from: &[u8],
        found: &mut Vec<Tree>,
    ) -> Result<(), Fault> {
        if depth > self.levels {
            return Ok(());
        }

        self.at = page;
        let (kind, bytes) = pages.read(page)?;
        let expected = if depth == self.tree.depth { LEAF } else { BRANCH };
        if kind != expected {
            return fault(format!("page type is {kind:#x}, expected {expected:#x}"));
        }
        self.pages[usize::from(kind == LEAF)] += 1;

        let lower = usize::from(u16_at(&bytes, 12));
        let upper = usize::from(u16_at(&bytes, 14));
        if lower < HEADER || lower % 2 != 0 || lower > upper || upper > bytes.len() {
            return fault(format!("invalid free space range {lower}..{upper}"));
        }
        if !is_packed(&bytes) {
            return fault("the number, offsets or lengths of the entries are invalid");
        }

        if kind == BRANCH && depth < self.levels {
            pages.request_children(&bytes, lower);
        }

        for (number, place) in (HEADER..lower).step_by(2).enumerate() {
            self.at = page;
            let (entry, key) = entry_at(&bytes, upper, number, u16_at(&bytes, place).into())?;
            if kind == LEAF {
                if self.checks_order() {
                    self.check_order(pages, number, from, key)?;
                }
                self.entries += 1;
                self.value(pages, number, entry, key, found)?;
                continue;
            }

            let child = child_of(entry);
            // LMDB ignores the first key of a branch page.
            let from = if number == 0 { from } else { key };
            if number > 0
                && self.checks_order()
                && self.last.as_deref().is_none_or(|last| !self.ascends(pages, last, key))
            {
                return fault(format!("entry {number} is out of order"));
            }
            pages.take(child)?;
            self.page(pages, child, depth + 1, from, found)?;
        }
        Ok(())
    }

    /// Whether `next` sorts after `key`. The free list's keys compare as integers.
    fn ascends(&self, pages: &Pages<'_>, key: &[u8], next: &[u8]) -> bool {
        match self.is_free_list(pages) && key.len() == 8 && next.len() == 8 {
            true => u64_at(key, 0) < u64_at(next, 0),
            false => key < next,
        }
    }

    /// Checks that a leaf's key is at least `from` and sorts after the previous key.
    fn check_order(
        &mut self,
        pages: &Pages<'_>,
        number: usize,
        from: &[u8],
        key: &[u8],
    ) -> Result<(), Fault> {
        let after = |last: &Vec<u8>| self.ascends(pages, last, key);
        let is_below = !from.is_empty() && self.ascends(pages, key, from);
        if is_below || !self.last.as_ref().is_none_or(after) {
            return fault(format!("entry {number} is out of order"));
        }
        self.last = Some(key.to_vec());
        Ok(())
    }

    fn value(
        &mut self,
        pages: &mut Pages<'_>,
        number: usize,
        entry: &[u8],
        key: &[u8],
        found: &mut Vec<Tree>,
    ) -> Result<(), Fault> {
        let bytes = u32_at(entry, 0) as usize;
        let flags = u16_at(entry, 4);
        let lists_databases = self.tree.name == pages.databases.name;
        let allowed = if lists_databases { IS_DATABASE } else { flags & IS_OVERFLOW };
        let held = if flags == IS_OVERFLOW { 8 } else { bytes };
        let value = entry.get(ENTRY + key.len()..).and_then(|rest| rest.get(..held));
        let Some(value) = value.filter(|_| flags == allowed) else {
            return fault(format!("entry {number} has invalid flags {flags:#x} or length {bytes}"));
        };

        if lists_databases {
            if bytes != TREE {
                return fault(format!("entry {number} has invalid value length {bytes}"));
            }
            // The names of the second generation end in an apostrophe, which needs no escape.
            let name = format!("bucket {}", key.escape_ascii()).replace("\\'", "'");
            found.push(Tree::read(&name, value));
        }

        let is_free_list = self.is_free_list(pages);
        if flags != IS_OVERFLOW {
            return if is_free_list { pages.free(value) } else { Ok(()) };
        }

        let first = u64_at(value, 0);
        self.overflow_value(pages, number, first, bytes)?;
        if is_free_list {
            let mut list = vec![0; bytes];
            let at = first * pages.page_bytes as u64 + HEADER as u64;
            pages.file.read_exact_at(&mut list, at)?;
            pages.free(&list)?;
        }
        Ok(())
    }

    fn overflow_value(
        &mut self,
        pages: &mut Pages<'_>,
        number: usize,
        first: u64,
        bytes: usize,
    ) -> Result<(), Fault> {
        let needed = (HEADER + bytes).div_ceil(pages.page_bytes) as u64;
        if first.saturating_add(needed) > pages.count {
            return fault(format!(
                "entry {number} ({bytes} bytes from page {first}) exceeds the file"
            ));
        }

        pages.take(first)?;
        self.at = first;
        let (kind, header) = pages.read(first)?;
        let held = u64::from(u32_at(&header, 12));
        // A value that shrinks within the transaction that wrote it keeps its pages.
        if kind != OVERFLOW || held < needed || first + held > pages.count {
            return fault(format!(
                "expected {needed} overflow pages, found {held} of type {kind:#x}"
            ));
        }

        (first + 1..first + held).try_for_each(|page| pages.take(page))?;
        self.pages[2] += held;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
