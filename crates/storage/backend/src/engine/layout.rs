//! The layout of LMDB's file, data version 1.
//!
//! The file starts with two meta pages, of which the one with the later transaction is current. It
//! points to two trees: the free list and the main database. The main database's values describe
//! the trees of the named databases. A tree page has a header, then the offsets of its entries,
//! which are stored at its end. An entry has an 8-byte header, the key, and either the value or the
//! number of its first overflow page. Numbers are little-endian.

/// The first field of the meta record.
pub(crate) const MAGIC: u32 = 0xBEEF_C0DE;
/// The second field of the meta record.
pub(super) const VERSION: u32 = 1;

/// The size of a page header.
pub(super) const HEADER: usize = 16;
/// The offset of the page type in the header.
pub(super) const KIND: usize = 10;
/// The offset of the field that says where the offsets of a page's entries end.
pub(super) const OFFSETS_END: usize = 12;
/// The offset of the field that says where a page's entries begin.
pub(super) const ENTRIES_START: usize = 14;
/// The offset of the number of pages in the header of a value's first overflow page.
pub(super) const OVERFLOW_PAGES: usize = 12;
/// The size of an entry's header.
pub(super) const ENTRY: usize = 8;
/// The size of the record that describes a tree.
pub(super) const TREE: usize = 48;
/// The offsets of the flags, the numbers of levels and rows, and the root's page in that record.
pub(super) const FLAGS: usize = 4;
pub(super) const DEPTH: usize = 6;
pub(super) const ROWS: usize = 32;
pub(super) const ROOT: usize = 40;
/// The flags of the free list's tree.
pub(super) const INTEGER_KEYS: u16 = 8;
/// The flags that determine how a tree stores and orders its rows.
pub(super) const TREE_FLAGS: u16 = 0x7e;
/// The deepest tree that LMDB supports.
pub(super) const DEPTH_MAX: u16 = 32;
/// The root of an empty tree.
pub(super) const NO_PAGE: u64 = u64::MAX;

/// The offset of the free list's tree in the meta record. The following constants are offsets there
/// too.
pub(super) const FREE_LIST: usize = 24;
/// LMDB stores the page size in the first field of the free list's tree.
pub(super) const PAGE_BYTES: usize = FREE_LIST;
pub(super) const DATABASES: usize = FREE_LIST + TREE;
pub(super) const LAST_PAGE: usize = DATABASES + TREE;
pub(super) const TRANSACTION: usize = LAST_PAGE + 8;
pub(super) const META_BYTES: usize = TRANSACTION + 8;

/// Page types.
pub(super) const BRANCH: u16 = 1;
pub(super) const LEAF: u16 = 2;
pub(super) const OVERFLOW: u16 = 4;
pub(super) const META: u16 = 8;

/// Entry flags.
pub(super) const IS_OVERFLOW: u16 = 1;
pub(super) const IS_DATABASE: u16 = 2;

/// Whether the entries of a branch or leaf fill the end of their page without a gap or an overlap.
/// LMDB always keeps them so, which makes a wrong count, offset or length evident.
pub(super) fn is_packed(page: &[u8]) -> bool {
    let offsets_end = usize::from(u16_at(page, OFFSETS_END));
    let start = usize::from(u16_at(page, ENTRIES_START));
    if offsets_end < HEADER || offsets_end % 2 != 0 || offsets_end > start || start > page.len() {
        return false;
    }

    // Each entry ends where another begins, so all other terms of these sums cancel out. The
    // squares reveal an offset that leads to another entry of the same length.
    let mut sum = start;
    let mut squares = start * start;
    let is_leaf = u16_at(page, KIND) == LEAF;
    for offset in page[HEADER..offsets_end].as_chunks().0 {
        let at = usize::from(u16::from_le_bytes(*offset));
        let Some(&[a, b, c, d, e, f, g, h]) = page.get(at..at + ENTRY) else { return false };
        let value_bytes = match u16::from_le_bytes([e, f]) {
            _ if !is_leaf => 0,
            IS_OVERFLOW => size_of::<u64>(),
            _ => u32::from_le_bytes([a, b, c, d]) as usize,
        };
        let bytes = ENTRY + usize::from(u16::from_le_bytes([g, h])) + value_bytes;
        let end = at + bytes + bytes % 2;
        if at < start || end > page.len() {
            return false;
        }
        sum += end - at;
        squares += end * end - at * at;
    }
    sum == page.len() && squares == page.len() * page.len()
}

/// Reads a number. Panics if `at` is out of bounds.
#[inline]
pub(super) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

#[inline]
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from(u16_at(bytes, at)) | u32::from(u16_at(bytes, at + 2)) << 16
}

#[inline]
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}
