//! Scans the trees of an LMDB file with plain reads, and trusts none of its pages.

use std::{
    collections::HashMap,
    fs::File,
    num::NonZeroU64,
    ops::ControlFlow,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use rustix::fs::Advice;

use super::Rows;
use crate::{
    Error,
    engine::{
        error::io,
        layout::{
            DATABASES, DEPTH, DEPTH_MAX, HEADER, KIND, MAGIC, META, META_BYTES, NO_PAGE,
            PAGE_BYTES, ROOT, ROWS, TRANSACTION, TREE, u16_at, u32_at, u64_at,
        },
        store::{cursor::Keys, tree::Node},
    },
};

/// Receives a key and its stored row.
type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, Error> + 'a;

pub(super) fn defect(what: impl Into<String>) -> Error {
    Error::CorruptPages { bucket: None, what: what.into() }
}

#[derive(Clone, Copy)]
pub(super) struct Tree {
    root: u64,
    depth: usize,
    pub(super) rows: u64,
}

impl Tree {
    pub(super) const EMPTY: Tree = Tree { root: NO_PAGE, depth: 0, rows: 0 };

    pub(super) fn of(record: &[u8]) -> Result<Tree, Error> {
        if record.len() != TREE || u16_at(record, DEPTH) > DEPTH_MAX {
            return Err(defect("the record of a bucket is invalid"));
        }
        let depth = u16_at(record, DEPTH).into();
        Ok(Tree { root: u64_at(record, ROOT), depth, rows: u64_at(record, ROWS) })
    }
}

pub(super) struct Trees {
    /// The tree with the records of all others.
    pub(super) main: Tree,
    pub(super) has_lost_meta: bool,
    /// The length of the file.
    pub(super) bytes: u64,
    page_bytes: usize,
    file: File,
    path: PathBuf,
    /// The checksum that each page had when it was first read.
    seen: Mutex<HashMap<u64, u32>>,
}

impl Trees {
    /// Finds the last commit that has a valid meta page.
    pub(super) fn open(path: &Path) -> Result<Trees, Error> {
        let file = File::open(path).map_err(io("open", path))?;
        let sizes = || (9..=15).map(|bits| 1_u32 << bits);
        let meta_at = |at: u32| {
            let mut page = [0; HEADER + META_BYTES];
            file.read_exact_at(&mut page, at.into()).ok()?;
            let meta = &page[HEADER..];
            let size = u32_at(meta, PAGE_BYTES);
            let has_size = sizes().any(|it| it == size) && [0, size].contains(&at);
            (has_size && u16_at(&page, KIND) == META && u32_at(meta, 0) == MAGIC)
                .then(|| meta.to_vec())
        };
        let metas = Vec::from_iter([0].into_iter().chain(sizes()).filter_map(meta_at).take(2));
        let meta = metas.iter().max_by_key(|meta| u64_at(meta, TRANSACTION));
        let meta = meta.ok_or_else(|| defect("neither meta page is valid"))?;

        Ok(Trees {
            main: Tree::of(&meta[DATABASES..][..TREE])?,
            has_lost_meta: metas.len() < 2,
            bytes: file.metadata().map_err(io("stat", path))?.len(),
            page_bytes: u32_at(meta, PAGE_BYTES) as usize,
            file,
            path: path.to_owned(),
            seen: Mutex::default(),
        })
    }

    /// Returns all stored rows of a small tree.
    pub(super) fn rows(&self, tree: Tree) -> Result<Rows, Error> {
        let mut rows = Rows::new();
        self.scan(tree, &[], &mut |key, row| {
            rows.insert(key.to_vec(), row.to_vec());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(rows)
    }

    /// Visits the rows from key `from` on. A whole scan also proves that every row is where a
    /// search would look for it.
    pub(super) fn scan(&self, tree: Tree, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        let mut rows = 0;
        let mut counting = |key: &[u8], row: &[u8]| {
            rows += 1;
            visit(key, row)
        };
        let has_ended = tree.root == NO_PAGE
            || self
                .walk(tree.root, tree.depth, Keys::default(), from, &mut counting)?
                .is_continue();
        if has_ended && from.is_empty() && rows != tree.rows {
            return Err(defect(format!("a bucket has {rows} rows instead of {}", tree.rows)));
        }
        Ok(())
    }

    /// Visits the rows below a page of a level, where the leaves have level 1.
    fn walk(
        &self,
        page: u64,
        level: usize,
        keys: Keys<'_>,
        from: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let bytes = self.read(page, self.page_bytes)?;
        let node = Node::checked(&bytes, page, level).filter(|node| node.entries() > 0);
        let mut node = node.ok_or_else(|| misplaced(page))?.seek(from);
        if level == 1 {
            return self.visit_leaf(page, node, keys, visit);
        }

        if from.is_empty() {
            node.clone().for_each(|entry| self.request(entry.child()));
        }
        while let Some((child, keys)) = keys.next_child(&mut node) {
            if self.walk(child, level - 1, keys, from, visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn visit_leaf(
        &self,
        page: u64,
        leaf: Node<'_>,
        keys: Keys<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let mut previous = None;
        for entry in leaf {
            if !keys.has(entry.key) || previous.replace(entry.key) >= Some(entry.key) {
                return Err(misplaced(page));
            }
            let bytes = entry.value_bytes();
            let flow = match entry.first_overflow_page() {
                Some(first) => visit(entry.key, &self.read(first, HEADER + bytes)?[HEADER..])?,
                None => visit(entry.key, entry.rest.get(..bytes).ok_or_else(|| misplaced(page))?)?,
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Starts to load a page, so that a slow disk reads the children of a branch together.
    fn request(&self, page: u64) {
        let bytes = self.page_bytes as u64;
        let at = page.saturating_mul(bytes);
        let _only_a_hint =
            vfs::os::fadvise(&self.file, at, NonZeroU64::new(bytes), Advice::WillNeed);
    }

    /// Reads `length` bytes from the start of a page.
    fn read(&self, page: u64, length: usize) -> Result<Vec<u8>, Error> {
        let at = page.saturating_mul(self.page_bytes as u64);
        if at.saturating_add(length as u64) > self.bytes {
            return Err(defect(format!("page {page} is beyond the end of the file")));
        }
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, at).map_err(io("read", &self.path))?;

        let checksum = crc32c::crc32c(&bytes);
        if *self.seen.lock().entry(page).or_insert(checksum) != checksum {
            return Err(defect(format!("page {page} has changed while the file was read")));
        }
        Ok(bytes)
    }
}

fn misplaced(page: u64) -> Error {
    defect(format!("page {page} is not the one that its parent expects"))
}
