//! Builds a B+tree from sorted input, with one open page per level. Closed pages are written at
//! once.
//!
//! An entry that does not fit starts the next page, unless the current page would be less than
//! seven eighths full. In that case the page grows by overflow pages, so that values of just over
//! half a page do not take a page each.

use crate::bbolt::{
    Error,
    page::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, Header, LEAF},
    writer::{PAGE_BYTES, Sink},
};

/// bbolt's size limit for an inline bucket.
const INLINE_BYTES_MAX: usize = thresholds::INLINE_BUCKET_BYTES_MAX;
/// A page of this size is closed regardless of how much space that wastes.
const NODE_BYTES_FULL: usize = thresholds::SNAPSHOT_NODE_BYTES;
/// The fewest children of a branch page, except the last of a level. With long keys and one child
/// per page, the tree would never converge to a root.
const CHILDREN_MIN: usize = 4;

/// The destination of pages, and the next page ID.
pub(super) struct Out<'s> {
    sink: Option<&'s mut Sink<'s>>,
    pub(super) next_page: u64,
}

impl<'s> Out<'s> {
    pub(super) fn new(sink: Option<&'s mut Sink<'s>>) -> Out<'s> {
        Out { sink, next_page: 2 }
    }
}

/// Where a finished bucket is stored.
pub(super) enum Finished {
    Page(u64),
    Inline(Vec<u8>),
}

pub(super) struct Tree {
    /// The open page of each level, starting with the leaves.
    levels: Vec<Open>,
    /// Whether contents are kept. The first pass only counts them.
    keeps_data: bool,
}

/// The open page of a level.
struct Open {
    elements: Vec<Element>,
    /// The number of elements, which is also maintained in the first pass.
    count: usize,
    /// Keys and values.
    data: Vec<u8>,
    /// The size of the page so far, including its header.
    bytes: usize,
    /// The key of this page in its parent.
    first_key: Vec<u8>,
}

struct Element {
    key: u32,
    value: u32,
    /// The flags of a leaf element, or the child's page ID in a branch element.
    tag: u64,
}

impl Tree {
    pub(super) fn new(keeps_data: bool) -> Tree {
        Tree { levels: vec![Open::new()], keeps_data }
    }

    /// Adds a leaf element with its value and the length of that. The first pass ignores the value.
    pub(super) fn entry(
        &mut self,
        key: &[u8],
        value: (&[u8], usize),
        flags: u32,
        out: &mut Out<'_>,
    ) -> Result<(), Error> {
        self.add(0, key, value, u64::from(flags), out)
    }

    /// Finishes a bucket's tree, which is stored inline if it is small.
    pub(super) fn finish_bucket(self, out: &mut Out<'_>) -> Result<Finished, Error> {
        let leaf = &self.levels[0];
        if self.levels.len() == 1 && leaf.bytes <= INLINE_BYTES_MAX {
            let len = leaf.bytes;
            let mut image = leaf.table(LEAF, 0, 0);
            image.extend_from_slice(&leaf.data);
            image.resize(len, 0);
            return Ok(Finished::Inline(image));
        }
        self.finish(out).map(Finished::Page)
    }

    /// Writes the remaining pages, and returns the ID of the root.
    pub(super) fn finish(mut self, out: &mut Out<'_>) -> Result<u64, Error> {
        let mut level = 0;
        // Closing a page may add a level above.
        while level + 1 < self.levels.len() {
            self.close(level, out)?;
            level += 1;
        }
        self.emit(level, out)
    }

    fn add(
        &mut self,
        level: usize,
        key: &[u8],
        (value, value_bytes): (&[u8], usize),
        tag: u64,
        out: &mut Out<'_>,
    ) -> Result<(), Error> {
        let bytes = ELEMENT_BYTES + key.len() + value_bytes;
        let least = if level == 0 { 1 } else { CHILDREN_MIN };
        if self.levels[level].is_full_for(bytes, least) {
            self.close(level, out)?;
        }

        let open = &mut self.levels[level];
        if open.count == 0 {
            open.first_key.clear();
            open.first_key.extend_from_slice(key);
        }
        open.bytes += bytes;
        open.count += 1;

        if self.keeps_data {
            open.elements.push(Element { key: key.len() as u32, value: value_bytes as u32, tag });
            open.data.extend_from_slice(key);
            open.data.extend_from_slice(value);
        }
        Ok(())
    }

    /// Writes the open page of a level and adds it to its parent.
    fn close(&mut self, level: usize, out: &mut Out<'_>) -> Result<(), Error> {
        let id = self.emit(level, out)?;
        if level + 1 == self.levels.len() {
            self.levels.push(Open::new());
        }
        let key = std::mem::take(&mut self.levels[level].first_key);
        self.add(level + 1, &key, (&[], 0), id, out)?;
        self.levels[level].first_key = key;
        Ok(())
    }

    fn emit(&mut self, level: usize, out: &mut Out<'_>) -> Result<u64, Error> {
        let open = &mut self.levels[level];
        let pages = open.bytes.div_ceil(PAGE_BYTES);
        let id = out.next_page;
        out.next_page += pages as u64;
        if let Some(sink) = &mut out.sink {
            debug_assert_eq!(
                open.bytes,
                HEADER_BYTES + open.count * ELEMENT_BYTES + open.data.len(),
                "a page has the size that was planned"
            );
            let flags = if level == 0 { LEAF } else { BRANCH };
            let overflow = u32::try_from(pages - 1).expect("a value has less than 2^31 bytes");
            sink(&open.table(flags, id, overflow))?;
            sink(&open.data)?;
            sink(&[0; PAGE_BYTES][..pages * PAGE_BYTES - open.bytes])?;
        }
        open.elements.clear();
        open.data.clear();
        // Releases the memory that a large value needed.
        open.data.shrink_to(NODE_BYTES_FULL);
        open.count = 0;
        open.bytes = HEADER_BYTES;
        Ok(id)
    }
}

impl Open {
    fn new() -> Open {
        let elements = Vec::new();
        let data = Vec::new();
        let first_key = Vec::new();
        Open { elements, count: 0, data, bytes: HEADER_BYTES, first_key }
    }

    /// Whether the page must be closed before an element of `bytes` is added.
    fn is_full_for(&self, bytes: usize, count_min: usize) -> bool {
        let capacity = self.bytes.next_multiple_of(PAGE_BYTES);
        let is_filled = self.bytes >= NODE_BYTES_FULL || self.bytes * 8 >= capacity * 7;
        self.count >= count_min && self.bytes + bytes > capacity && is_filled
    }

    /// Encodes the page header and the element table, which precede `data`.
    fn table(&self, flags: u16, id: u64, overflow: u32) -> Vec<u8> {
        let len = HEADER_BYTES + self.elements.len() * ELEMENT_BYTES;
        let count = u16::try_from(self.elements.len()).expect("a full page has fewer elements");
        let mut table = Vec::with_capacity(len);
        table.extend_from_slice(&Header { id, flags, count, overflow }.encode());
        let mut offset = len;
        for element in &self.elements {
            let pos = (offset - table.len()) as u32;
            if flags == LEAF {
                for field in [element.tag as u32, pos, element.key, element.value] {
                    table.extend_from_slice(&field.to_le_bytes());
                }
            } else {
                table.extend_from_slice(&pos.to_le_bytes());
                table.extend_from_slice(&element.key.to_le_bytes());
                table.extend_from_slice(&element.tag.to_le_bytes());
            }
            offset += (element.key + element.value) as usize;
        }
        table
    }
}

/// The number of elements in a full page fits in the header's count.
const _: () = assert!(NODE_BYTES_FULL / ELEMENT_BYTES < u16::MAX as usize);
