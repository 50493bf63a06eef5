//! One page of a tree. All its offsets are validated when it is read.

use crate::bbolt::{
    Error, Reader,
    error::corrupt,
    page::{BRANCH, BUCKET_ELEMENT, ELEMENT_BYTES, HEADER_BYTES, Header, LEAF, u32_at, u64_at},
};

/// The size limit of a page with its overflow pages. By default etcd's values have at most 1.5 MiB,
/// and a page holds only a few large values.
const NODE_BYTES_MAX: u64 = 1 << 30;
/// The size limit of a branch's overflow pages. bbolt splits a large page of more than four
/// elements.
const BRANCH_OVERFLOW_BYTES_MAX: u64 = 4 << 20;

/// A branch or leaf page with its overflow pages, or the page of an inline bucket.
#[derive(Debug, Default)]
pub(crate) struct Node {
    /// The page ID, or 0 for an inline page.
    pub(crate) id: u64,
    pub(crate) is_leaf: bool,
    pub(crate) count: usize,
    pub(crate) overflow: u32,
    bytes: Vec<u8>,
}

impl Node {
    /// Reads page `id`, reusing the buffer of `spare`.
    pub(crate) fn read(reader: &mut Reader<'_>, id: u64, spare: Node) -> Result<Node, Error> {
        let meta = reader.meta;
        let page_size = u64::from(meta.page_size);
        if id < 2 || id >= meta.high_water {
            return Err(corrupt(id, "out of bounds"));
        }

        let mut bytes = spare.bytes;
        bytes.resize(page_size as usize, 0);
        reader.read_at(id * page_size, &mut bytes)?;
        let header = Header::decode(&bytes);
        if header.id != id {
            return Err(corrupt(id, "the page header has the wrong page ID"));
        }
        if u64::from(header.overflow) >= meta.high_water - id {
            return Err(corrupt(id, "overflow pages are out of bounds"));
        }

        if header.overflow > 0 {
            let len = (u64::from(header.overflow) + 1) * page_size;
            let is_branch = header.flags == BRANCH;
            if len > NODE_BYTES_MAX || (is_branch && len - page_size > BRANCH_OVERFLOW_BYTES_MAX) {
                return Err(corrupt(id, "the page is too large"));
            }
            bytes.resize(len as usize, 0);
            reader.read_at((id + 1) * page_size, &mut bytes[page_size as usize..])?;
        }
        Node::check(header, bytes)
    }

    /// Returns the number of overflow pages that follow `page`, if that is a plausible page `id`.
    pub(crate) fn overflow_of(id: u64, page: &[u8]) -> Option<u64> {
        let header = Header::decode(page);
        let overflow = u64::from(header.overflow);
        (header.id == id && overflow * (page.len() as u64) < NODE_BYTES_MAX).then_some(overflow)
    }

    /// Takes a page with its overflow pages.
    pub(crate) fn decode(bytes: Vec<u8>) -> Result<Node, Error> {
        Node::check(Header::decode(&bytes), bytes)
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Reads the page that is embedded in the value of an inline bucket.
    pub(crate) fn inline(image: &[u8], spare: Node) -> Result<Node, Error> {
        if image.len() < HEADER_BYTES {
            return Err(corrupt(0, "inline bucket is too short"));
        }
        let header = Header::decode(image);
        if header.flags != LEAF || header.overflow != 0 {
            return Err(corrupt(0, "inline bucket is not one leaf page"));
        }
        let mut bytes = spare.bytes;
        bytes.clear();
        bytes.extend_from_slice(image);
        Node::check(Header { id: 0, ..header }, bytes)
    }

    /// Checks that every key and value lies within the page, after the element table.
    fn check(header: Header, bytes: Vec<u8>) -> Result<Node, Error> {
        let is_leaf = match header.flags {
            LEAF => true,
            BRANCH => false,
            _ => return Err(corrupt(header.id, "invalid type")),
        };
        let count = usize::from(header.count);
        let node = Node { id: header.id, is_leaf, count, overflow: header.overflow, bytes };
        let table_end = HEADER_BYTES + count * ELEMENT_BYTES;
        if table_end > node.bytes.len() {
            return Err(corrupt(header.id, "more elements than fit in the page"));
        }
        for index in 0..count {
            let (start, key, value) = node.extent(index);
            // These are 32-bit numbers, so the sum cannot overflow.
            if start < table_end as u64 || start + key + value > node.bytes.len() as u64 {
                return Err(corrupt(header.id, "element is out of bounds"));
            }
        }
        Ok(node)
    }

    /// Returns the offset of an element's key, the key's length and the value's length.
    fn extent(&self, index: usize) -> (u64, u64, u64) {
        let at = HEADER_BYTES + index * ELEMENT_BYTES;
        let field = |offset| u64::from(u32_at(&self.bytes, at + offset));
        if self.is_leaf {
            (at as u64 + field(4), field(8), field(12))
        } else {
            (at as u64 + field(0), field(4), 0)
        }
    }

    pub(crate) fn key(&self, index: usize) -> &[u8] {
        let (start, key, _) = self.extent(index);
        &self.bytes[start as usize..(start + key) as usize]
    }

    pub(crate) fn value(&self, index: usize) -> &[u8] {
        let (start, key, value) = self.extent(index);
        &self.bytes[(start + key) as usize..(start + key + value) as usize]
    }

    pub(crate) fn is_bucket(&self, index: usize) -> bool {
        u32_at(&self.bytes, HEADER_BYTES + index * ELEMENT_BYTES) & BUCKET_ELEMENT != 0
    }

    /// Returns the page ID in a branch element.
    pub(crate) fn child(&self, index: usize) -> u64 {
        u64_at(&self.bytes, HEADER_BYTES + index * ELEMENT_BYTES + 8)
    }

    /// Returns the number of leading elements whose keys satisfy `is_before`, by binary search.
    pub(crate) fn partition(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let mut low = 0;
        let mut high = self.count;
        while low < high {
            let middle = low + (high - low) / 2;
            if is_before(self.key(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }
}
