//! Reads facts that LMDB's API does not expose directly from its file.

use std::{fs::File, os::unix::fs::FileExt};

use super::layout::{
    BRANCH, DATABASES, DEPTH_MAX, ENTRY, FREE_LIST, HEADER, IS_OVERFLOW, KIND, LEAF, MAGIC,
    NO_PAGE, OFFSETS_END, ROOT, TRANSACTION, VERSION,
};

/// The number of pages that a commit freed. Older read transactions prevent their reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Freed {
    pub(super) commit: u64,
    pub(super) pages: u64,
}

/// Returns the pages that the last commit freed, from the newest record of the free list. The
/// caller must block commits. Returns `None` if the file does not have the expected layout.
pub(super) fn freed_by_last_commit(file: &File, page_bytes: usize) -> Option<Freed> {
    let (commit, root) = newest_meta(file, page_bytes)?;
    let nothing = Some(Freed { commit, pages: 0 });
    if root == NO_PAGE {
        return nothing;
    }

    let page = last_leaf(file, page_bytes, root)?;
    let node = page.last_node()?;
    let flags = page.u16(node + 4)?;
    let key_bytes = usize::from(page.u16(node + 6)?);
    if page.u64(node + ENTRY)? != commit {
        return nothing;
    }

    let mut pages = page.u64(node + ENTRY + key_bytes)?;
    if flags & IS_OVERFLOW != 0 {
        pages = Page::read(file, page_bytes, pages)?.u64(HEADER)?;
    }
    Some(Freed { commit, pages })
}

/// Returns the number of the last commit that has an intact meta page.
pub(super) fn last_commit(file: &File, page_bytes: usize) -> Option<u64> {
    newest_meta(file, page_bytes).map(|(commit, _)| commit)
}

fn newest_meta(file: &File, page_bytes: usize) -> Option<(u64, u64)> {
    let metas = [0, 1].map(|number| Page::read(file, page_bytes, number));
    metas.into_iter().flatten().filter_map(|page| page.meta()).max()
}

fn last_leaf(file: &File, page_bytes: usize, root: u64) -> Option<Page> {
    let mut page = Page::read(file, page_bytes, root)?;
    for _ in 0..DEPTH_MAX {
        match page.u16(KIND)? & (BRANCH | LEAF) {
            BRANCH => page = Page::read(file, page_bytes, page.child(page.last_node()?)?)?,
            LEAF => return Some(page),
            _ => return None,
        }
    }
    None
}

/// Returns the file offset of the first key of the main database, as transaction `txn_id` sees it.
/// The caller must block commits.
pub(super) fn first_name_offset(file: &File, page_bytes: usize, txn_id: usize) -> Option<usize> {
    // LMDB selects a transaction's meta page in the same way.
    let meta = Page::read(file, page_bytes, txn_id as u64 % 2)?;
    let mut number = meta.u64(HEADER + DATABASES + ROOT)?;
    for _ in 0..DEPTH_MAX {
        let page = Page::read(file, page_bytes, number)?;
        let node = usize::from(page.u16(HEADER)?);
        match page.u16(KIND)? & (BRANCH | LEAF) {
            BRANCH => number = page.child(node)?,
            LEAF => return Some(usize::try_from(number).ok()? * page_bytes + node + ENTRY),
            _ => return None,
        }
    }
    None
}

struct Page(Vec<u8>);

impl Page {
    fn read(file: &File, page_bytes: usize, number: u64) -> Option<Page> {
        let mut page = vec![0; page_bytes];
        file.read_exact_at(&mut page, number.checked_mul(page_bytes as u64)?).ok()?;
        Some(Page(page))
    }

    /// Parses a meta page into its transaction ID and the root of its free list.
    fn meta(&self) -> Option<(u64, u64)> {
        let meta = HEADER;
        if (self.u32(meta)?, self.u32(meta + 4)?) != (MAGIC, VERSION) {
            return None;
        }
        Some((self.u64(meta + TRANSACTION)?, self.u64(meta + FREE_LIST + ROOT)?))
    }

    /// Returns the offset of the last entry of a branch or leaf page.
    fn last_node(&self) -> Option<usize> {
        let pointers_end = usize::from(self.u16(OFFSETS_END)?);
        let last = pointers_end.checked_sub(2).filter(|last| *last >= HEADER)?;
        Some(usize::from(self.u16(last)?))
    }

    /// Returns the page number in a branch entry, which is stored in the length and flags fields.
    fn child(&self, node: usize) -> Option<u64> {
        Some(u64::from(self.u32(node)?) | u64::from(self.u16(node + 4)?) << 32)
    }

    fn bytes<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        self.0.get(at..at.checked_add(N)?)?.try_into().ok()
    }

    fn u16(&self, at: usize) -> Option<u16> {
        self.bytes(at).map(u16::from_le_bytes)
    }

    fn u32(&self, at: usize) -> Option<u32> {
        self.bytes(at).map(u32::from_le_bytes)
    }

    fn u64(&self, at: usize) -> Option<u64> {
        self.bytes(at).map(u64::from_le_bytes)
    }
}
