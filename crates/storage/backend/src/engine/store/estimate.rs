//! Estimates the size of a defragmentation's copy from a sample of the leaves.
//!
//! LMDB merges a leaf only once it is three quarters empty, so the pages in use can be several
//! times what their rows need. The logical size does not tell either, because it ignores
//! compression and the space that rows of an unlucky length waste. The sampled rows are therefore
//! laid out as the copy would append them, and the result is scaled by LMDB's exact page counts.

use super::{
    LmdbRead,
    cache::BATCH_BYTES,
    tree::{Entry, Tree},
};
use crate::{
    Access, Error,
    engine::{
        error::engine,
        layout::{ENTRY, HEADER},
    },
};

/// The most pages that are read of each level of a tree. The error is then a few percent.
const SAMPLE_PAGES: usize = 256;
/// The size of an entry's offset in its page.
const OFFSET: usize = 2;
/// The size of a reference to overflow pages.
const PAGE_NUMBER: usize = 8;

impl LmdbRead {
    /// Returns about how many bytes all rows would take in a new file with this page size.
    pub(super) fn estimate_copy(&self, page_bytes: usize) -> Result<u64, Error> {
        let own_page_bytes = self.file.page_bytes;
        let mut bytes = 0.0;
        for (position, database) in self.file.databases(self.generation).enumerate() {
            let mut sample = Sample { page_bytes, own_page_bytes, ..Sample::default() };
            if let Some(tree) = self.tree(position) {
                sample.read(tree);
            }

            let stat = database.stat(&self.txn).map_err(engine)?;
            bytes += sample.leaves.scale(stat.leaf_pages, own_page_bytes);
            bytes += sample.overflows.scale(stat.overflow_pages, own_page_bytes);
        }
        Ok(bytes as u64)
    }
}

/// Some pages of the file, and the bytes that their rows take in the copy.
#[derive(Default)]
struct Ratio {
    pages: usize,
    bytes: usize,
}

impl Ratio {
    /// Extrapolates to all pages of this kind. Without a sample, they keep their size.
    fn scale(&self, all_pages: usize, page_bytes: usize) -> f64 {
        all_pages as f64 * self.bytes.checked_div(self.pages).unwrap_or(page_bytes) as f64
    }
}

#[derive(Default)]
struct Sample {
    /// The page size of the copy.
    page_bytes: usize,
    own_page_bytes: usize,
    /// The space that is left in the copy's last leaf.
    left: usize,
    leaves: Ratio,
    /// These are scaled separately, because a few leaves can refer to most of the file.
    overflows: Ratio,
}

impl Sample {
    /// Descends level by level, so that every leaf is equally likely to be read. Invalid pages are
    /// left out.
    fn read(&mut self, tree: Tree<'_>) {
        let view = tree.view;
        let mut pages = vec![tree.root];
        for level in (1..=tree.depth).rev() {
            let mut children = Vec::new();
            for batch in pages.chunks(BATCH_BYTES.div_ceil(self.own_page_bytes)) {
                let mut extents =
                    Vec::from_iter(batch.iter().filter_map(|page| tree.extent(*page)));
                view.file.request(&view.map, &mut extents, Access::Scan);

                for node in batch.iter().filter_map(|page| tree.node(*page, level)) {
                    if level > 1 {
                        children.extend(node.map(Entry::child));
                    } else {
                        self.leaves.pages += 1;
                        node.for_each(|row| self.add(row));
                    }
                }
            }
            pages = choose(&children);
        }
    }

    fn add(&mut self, row: Entry<'_>) {
        let bytes = self.append(row);
        match overflow_pages(row, self.own_page_bytes) {
            0 => self.leaves.bytes += bytes,
            pages => {
                self.overflows.pages += pages;
                self.overflows.bytes += bytes;
            }
        }
    }

    /// Returns the bytes by which a row lengthens the copy.
    fn append(&mut self, row: Entry<'_>) -> usize {
        let overflow = overflow_pages(row, self.page_bytes);
        let entry_bytes =
            |value: usize| OFFSET + (ENTRY + row.key.len() + value).next_multiple_of(2);
        let entry = entry_bytes(if overflow > 0 { PAGE_NUMBER } else { row.value_bytes() });

        let mut bytes = entry + overflow * self.page_bytes;
        if entry > self.left {
            // The rest of the last leaf stays empty, and the new one needs an entry in a branch.
            bytes += self.left + HEADER + entry_bytes(0);
            self.left = self.page_bytes - HEADER;
        }
        self.left = self.left.saturating_sub(entry);
        bytes
    }
}

/// Returns how many pages LMDB gives to a value, which is 0 if a leaf holds two such rows.
fn overflow_pages(row: Entry<'_>, page_bytes: usize) -> usize {
    let entry = OFFSET + ENTRY + row.key.len() + row.value_bytes();
    if HEADER + 2 * entry <= page_bytes {
        return 0;
    }
    (HEADER + row.value_bytes()).div_ceil(page_bytes)
}

/// Chooses one page from each of [`SAMPLE_PAGES`] equal parts. Its place in the part varies, so
/// that a pattern in the rows cannot match the distance.
fn choose(pages: &[u64]) -> Vec<u64> {
    if pages.len() <= SAMPLE_PAGES {
        return pages.to_vec();
    }
    let from_part = |part: usize| {
        let place = crc32c::crc32c(&part.to_le_bytes()) as usize % pages.len();
        pages[(part * pages.len() + place) / SAMPLE_PAGES]
    };
    (0..SAMPLE_PAGES).map(from_part).collect()
}

#[cfg(test)]
mod tests;
