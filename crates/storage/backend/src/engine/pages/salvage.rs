//! Lets the rows of a file be read although a part that holds none is corrupt: one of the two meta
//! pages, or the list of free pages.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

use super::{Fault, Pages, Walk};
use crate::{
    Error,
    engine::{
        error::io as io_error,
        layout::{
            FLAGS, FREE_LIST, HEADER, INTEGER_KEYS, KIND, MAGIC, META, META_BYTES, NO_PAGE,
            PAGE_BYTES, ROOT, TRANSACTION, TREE, u16_at, u32_at, u64_at,
        },
    },
};

/// The used part of a meta page.
type Meta = [u8; HEADER + META_BYTES];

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
        (u16_at(&meta, KIND) == META && u32_at(&meta, HEADER) == MAGIC && has_size).then_some(meta)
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
    file.write_all_at(&meta, other * page_bytes(&meta))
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
