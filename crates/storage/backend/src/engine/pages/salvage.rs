//! Lets the rows of a file be read although a part that holds none is corrupt: one of the two meta
//! pages, or the list of free pages.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use vfs::os::{Lockable, OsFs};

use super::{Fault, Pages, Walk};
use crate::{
    Backend, Bucket, Error, Op,
    engine::{
        error::io as io_error,
        hold,
        layout::{
            FLAGS, FREE_LIST, HEADER, INTEGER_KEYS, KIND, MAGIC, META, META_BYTES, NO_PAGE,
            PAGE_BYTES, ROOT, TRANSACTION, TREE, VERSION, u16_at, u32_at, u64_at,
        },
        seal::Seals,
        store::{
            format::{FORMAT_COMPRESSED, FORMAT_KEY},
            provenance,
        },
    },
    home,
    mem::MemBackend,
};

/// The used part of a meta page.
type Meta = [u8; HEADER + META_BYTES];

/// A locked backend that has only one valid meta page. The lost one described either the commit
/// before that page's or the one after it, and nothing shows which.
pub struct LostMeta {
    file: File,
    path: PathBuf,
    /// The valid page and its number.
    meta: Meta,
    number: u64,
    _lock: Lockable,
}

impl LostMeta {
    /// Returns whether the backend in `dir` has this defect.
    pub fn exists(dir: &Path) -> bool {
        File::open(home::file(&OsFs, dir)).is_ok_and(|file| only_meta(&file).is_some())
    }

    /// Returns `None` unless the backend in `dir` has this defect.
    pub fn find(dir: &Path) -> Result<Option<LostMeta>, Error> {
        if !LostMeta::exists(dir) {
            return Ok(None);
        }
        let _lock = hold(dir)?;
        let path = home::file(&OsFs, dir);
        let file =
            File::options().read(true).write(true).open(&path).map_err(io_error("open", &path))?;
        Ok(only_meta(&file).map(|(number, meta)| LostMeta { file, path, meta, number, _lock }))
    }

    /// Returns the number of the lost page.
    pub fn page(&self) -> u64 {
        1 - self.number
    }

    /// Checks every page of the surviving commit, and returns the rows of its `meta` bucket with
    /// its provenance. It changes nothing.
    pub fn check(&self) -> Result<MemBackend, Error> {
        let corrupt = |what: &str| Error::CorruptPages { bucket: None, what: what.to_owned() };
        let meta = &self.meta[HEADER..];
        // LMDB finds a transaction's page by its parity.
        if u64_at(meta, TRANSACTION) % 2 != self.number {
            return Err(corrupt("neither meta page is valid"));
        }
        let pages = Pages::of_commit(&self.file, meta, page_bytes(&self.meta) as usize);
        let mut pages = pages.map_err(|fault| fault.into_error(&self.path))?;
        pages.verify(false, &self.path)?;

        // A defragmentation writes the format number with the last rows of its copy.
        if !matches!(pages.engine_record(FORMAT_KEY), Some([..=FORMAT_COMPRESSED])) {
            return Err(corrupt("the other meta page leads to no complete data of a known format"));
        }
        let name = if pages.is_second_active() { "bucket meta'" } else { "bucket meta" };

        let rows = MemBackend::new();
        let seals = Seals::new();
        for ((_, key), row) in pages.records.iter().filter(|((tree, _), _)| tree == name) {
            let value = seals.open(Bucket::Meta, key, row);
            let value = value.ok_or_else(|| corrupt("a row of bucket meta fails its checksum"))?;
            let key = key.clone().into();
            rows.commit(&[Op::Put { bucket: Bucket::Meta, key, value: value.to_vec().into() }])?;
        }
        let record = pages.engine_record(provenance::KEY);
        rows.commit_with(&[], record.and_then(|row| provenance::open(&seals, row)))?;
        Ok(rows)
    }

    /// Makes the surviving commit the backend's last one.
    pub fn repair(self) -> Result<(), Error> {
        let written = replace_other_meta(&self.file, self.number, self.meta);
        written.and_then(|()| self.file.sync_data()).map_err(io_error("write", &self.path))
    }
}

/// Returns whether `path` is a backend's file with a defect that [`salvage`] removes.
pub fn can_salvage(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| {
        only_meta(&file).is_some() || free_list_defect(&file).is_ok_and(|it| it.is_some())
    })
}

/// Removes those defects from a temporary copy, and returns a sentence about each.
pub fn salvage(path: &Path) -> Result<Vec<String>, Error> {
    let file = File::options().read(true).write(true).open(path).map_err(io_error("open", path))?;
    let mut removed = Vec::new();

    if let Some((number, meta)) = only_meta(&file) {
        replace_other_meta(&file, number, meta).map_err(io_error("write", path))?;
        removed.push(format!(
            "Meta page {} is corrupt, so the backend's last commit may be missing. The WAL makes \
             up for that if it is intact.",
            1 - number
        ));
    }

    if let Some((page_bytes, what)) = free_list_defect(&file).map_err(io_error("read", path))? {
        empty_free_list(&file, page_bytes).map_err(io_error("write", path))?;
        removed.push(format!("The list of free pages is corrupt ({what}), but holds no data."));
    }
    Ok(removed)
}

fn page_bytes(meta: &Meta) -> u64 {
    u32_at(meta, HEADER + PAGE_BYTES).into()
}

/// Returns a meta page with its number, if only that one is valid.
fn only_meta(file: &File) -> Option<(u64, Meta)> {
    let sizes = || (9..=15).map(|bits| 1_u64 << bits);
    let valid_at = |at: u64| {
        let mut meta: Meta = [0; _];
        file.read_exact_at(&mut meta, at).ok()?;
        let has_size = sizes().any(|size| size == page_bytes(&meta) && [0, size].contains(&at));
        let is_lmdb = (u32_at(&meta, HEADER), u32_at(&meta, HEADER + 4)) == (MAGIC, VERSION);
        (u16_at(&meta, KIND) == META && is_lmdb && has_size).then_some(meta)
    };

    match valid_at(0) {
        Some(first) => valid_at(page_bytes(&first)).is_none().then_some((0, first)),
        None => sizes().find_map(valid_at).map(|second| (1, second)),
    }
}

/// Writes an earlier transaction with the same trees to the other meta page.
fn replace_other_meta(file: &File, number: u64, mut meta: Meta) -> io::Result<()> {
    let other = 1 - number;
    let earlier = u64_at(&meta, HEADER + TRANSACTION).saturating_sub(1);
    meta[..8].copy_from_slice(&other.to_le_bytes());
    meta[HEADER + TRANSACTION..].copy_from_slice(&earlier.to_le_bytes());
    // A partial write would have to read the page, which the disk may refuse.
    let mut page = meta.to_vec();
    page.resize(page_bytes(&meta) as usize, 0);
    file.write_all_at(&page, other * page_bytes(&meta))
}

/// Returns the page size and the defect of the list of free pages, if that has one.
fn free_list_defect(file: &File) -> io::Result<Option<(usize, String)>> {
    let Ok(mut pages) = Pages::open(file) else { return Ok(None) };
    let list = pages.free_list.clone();
    match Walk::new(&list, false).whole(&mut pages, &mut Vec::new()) {
        Ok(()) => Ok(None),
        Err(Fault::Io(error)) => Err(error),
        Err(Fault::Page(what)) => Ok(Some((pages.page_bytes, what))),
    }
}

/// The pages that were in the list are never used again.
fn empty_free_list(file: &File, page_bytes: usize) -> io::Result<()> {
    let mut empty = [0; TREE];
    empty[FLAGS..][..2].copy_from_slice(&INTEGER_KEYS.to_le_bytes());
    empty[ROOT..].copy_from_slice(&NO_PAGE.to_le_bytes());

    // The field before the flags holds the page size, and stays.
    for meta in [0, page_bytes] {
        file.write_all_at(&empty[FLAGS..], (meta + HEADER + FREE_LIST + FLAGS) as u64)?;
    }
    Ok(())
}
