//! Validates the page structure of an LMDB file without using LMDB.
//!
//! LMDB trusts the offsets, lengths and page numbers on a page, so one flipped bit can make it read
//! outside the file and crash the process. This module reads the file directly and checks every
//! bound. Row contents are covered by their checksums (`seal`). See `layout` for the format.

mod salvage;
mod walk;

use std::{
    collections::BTreeMap, fs::File, io, num::NonZeroU64, os::unix::fs::FileExt, path::Path,
};

use rustix::fs::Advice;
use vfs::os::{OsFs, fadvise};

pub use self::salvage::{LostMeta, can_salvage, salvage};
use self::walk::Walk;
use super::{
    error::io as io_error,
    layout::{
        DATABASES, FREE_LIST, HEADER, LAST_PAGE, MAGIC, META, META_BYTES, PAGE_BYTES, ROOT,
        TRANSACTION, VERSION, u16_at, u32_at, u64_at,
    },
    store::ACTIVE,
};
use crate::{Bucket, Error, home};

/// The name of the tree with the engine's own records.
const ENGINE: &str = "bucket engine";

/// The defect of a page, or the failure to read the file.
enum Fault {
    Page(String),
    Io(io::Error),
}

impl Fault {
    fn into_error(self, path: &Path) -> Error {
        match self {
            Fault::Page(what) => Error::CorruptPages { bucket: None, what },
            Fault::Io(error) => io_error("read", path)(error),
        }
    }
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
    let path = home::file(&OsFs, dir);
    let file = File::open(&path).map_err(io_error("read", &path))?;
    match Pages::open(&file) {
        Ok(mut pages) => {
            pages.check(false, &mut |_, what| report(what)).map_err(io_error("read", &path))
        }
        Err(Fault::Io(error)) => Err(io_error("read", &path)(error)),
        Err(Fault::Page(what)) => {
            report(what);
            Ok(0)
        }
    }
}

/// Returns whether the backend in `dir` has none of the corrupt pages that keep it from opening.
pub fn has_intact_outline(dir: &Path) -> bool {
    let path = home::file(&OsFs, dir);
    File::open(&path).is_ok_and(|file| Outline::read(&file, &path).and_then(Outline::check).is_ok())
}

/// The pages that every start and scrub checks: the meta pages, the free list, the trees whose rows
/// a member holds in memory, and the top of the others. Of the inactive generation, it has only the
/// records of the trees.
pub(super) struct Outline<'f> {
    pages: Pages<'f>,
    path: &'f Path,
}

impl<'f> Outline<'f> {
    /// Reads the meta pages.
    pub(super) fn read(file: &'f File, path: &'f Path) -> Result<Outline<'f>, Error> {
        Ok(Outline { pages: Pages::open(file).map_err(|fault| fault.into_error(path))?, path })
    }

    pub(super) fn check(mut self) -> Result<(), Error> {
        self.pages.verify(true, self.path)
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
    /// The rows of the engine's own database and of the `meta` bucket, by tree and key.
    records: BTreeMap<(String, Vec<u8>), Vec<u8>>,
}

impl Pages<'_> {
    fn open(file: &File) -> Result<Pages<'_>, Fault> {
        let (meta, page_bytes) = Pages::newest_meta(file, file.metadata()?.len())?;
        Pages::of_commit(file, &meta, page_bytes)
    }

    /// Returns the pages that a meta record leads to.
    fn of_commit<'f>(file: &'f File, meta: &[u8], page_bytes: usize) -> Result<Pages<'f>, Fault> {
        let bytes = file.metadata()?.len();
        let known = u64_at(meta, LAST_PAGE).saturating_add(1);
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
        let records = BTreeMap::new();
        Ok(Pages { file, page_bytes, count, known, used, unused, free_list, databases, records })
    }

    /// Fails with the first defect. One that belongs to no bucket takes precedence, because it
    /// concerns every commit.
    fn verify(&mut self, is_outline: bool, path: &Path) -> Result<(), Error> {
        let mut defects = Vec::new();
        let checked = self.check(is_outline, &mut |database, what| {
            let bucket = match database {
                Some("pieces") => Some(Bucket::Key),
                Some("long") => Some(Bucket::AuthUsers),
                _ => Bucket::ALL.into_iter().find(|bucket| Some(bucket.name()) == database),
            };
            defects.push((bucket, what));
        });
        checked.map_err(io_error("read", path))?;
        let first = defects.into_iter().min_by_key(|(bucket, _)| bucket.is_some());
        first.map_or(Ok(()), |(bucket, what)| Err(Error::CorruptPages { bucket, what }))
    }

    /// Reports the first defect of each tree with the name of its database. Returns the number of
    /// pages that it has found in use.
    fn check(
        &mut self,
        is_outline: bool,
        report: &mut dyn FnMut(Option<&str>, String),
    ) -> io::Result<u64> {
        let mut trees = vec![self.free_list.clone(), self.databases.clone()];
        while let Some(tree) = trees.pop() {
            let mut walk = Walk::new(&tree, is_outline);
            if is_outline && self.is_inactive(&tree) {
                walk.skip_pages();
            }
            match walk.whole(self, &mut trees) {
                Ok(()) => {}
                Err(Fault::Io(error)) => return Err(error),
                Err(Fault::Page(what)) => {
                    report(tree.database(), format!("{}, page {}: {what}", tree.name, walk.at));
                }
            }
            // This tree is checked next, because it says which generation is active.
            trees.sort_by_key(|tree| tree.name == ENGINE);
        }

        let both = self.used.0.iter().zip(&self.unused.0).map(|(used, free)| used & free);
        let both = Set(both.collect()).count();
        if both > 0 {
            report(None, format!("{both} pages are in use and in the list of free pages"));
        }
        Ok(self.used.count())
    }

    /// Returns one of the engine's own records, once their tree has been checked.
    fn engine_record(&self, key: &[u8]) -> Option<&[u8]> {
        self.records.get(&(ENGINE.to_owned(), key.to_vec())).map(Vec::as_slice)
    }

    fn is_second_active(&self) -> bool {
        self.engine_record(ACTIVE) == Some(&[1])
    }

    fn is_inactive(&self, tree: &Tree) -> bool {
        let has_generation = tree.database().is_some() && tree.name != ENGINE;
        has_generation && tree.name.ends_with('\'') != self.is_second_active()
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
            if u16_at(&first, 10) != META || (u32_at(meta, 0), u32_at(meta, 4)) != (MAGIC, VERSION)
            {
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
        let numbers: Vec<u64> =
            list.as_chunks::<8>().0.iter().map(|number| u64_at(number, 0)).collect();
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

#[cfg(test)]
mod tests;
