//! The layout of the store's file, which is LMDB's data version 1.
//!
//! Two pages of metadata, of which the later transaction counts, name two trees, that of free pages and
//! that of databases; the records of the latter are the trees of the databases. A page of a tree has a
//! header, then the places of its entries, which lie at its end. An entry has 8 bytes, its key and its
//! value, or instead of a long value the first of the pages that hold it. Numbers are little-endian.

/// The first number of the metadata.
pub(super) const MAGIC: u32 = 0xBEEF_C0DE;
/// The second one.
pub(super) const VERSION: u32 = 1;

/// Bytes of a page before the places of entries, the metadata or a long value.
pub(super) const HEADER: usize = 16;
/// The offset of the kind of a page in its header.
pub(super) const KIND: usize = 10;
/// Bytes of an entry before its key.
pub(super) const ENTRY: usize = 8;
/// Bytes of the record of a tree.
pub(super) const TREE: usize = 48;
/// Where in it the number of the root is.
pub(super) const ROOT: usize = 40;
/// The deepest tree that the engine follows.
pub(super) const DEPTH_MAX: u16 = 32;
/// The root of a tree without a page.
pub(super) const NOWHERE: u64 = u64::MAX;

/// Where in the metadata the tree of free pages is. Its first number is the length of a page.
pub(super) const FREE_LIST: usize = 24;
/// Where the length of a page is.
pub(super) const PAGE_BYTES: usize = FREE_LIST;
/// Where the tree of databases is.
pub(super) const DATABASES: usize = FREE_LIST + TREE;
/// Where the number of the last page is.
pub(super) const LAST_PAGE: usize = DATABASES + TREE;
/// Where the number of the transaction is that wrote it.
pub(super) const TRANSACTION: usize = LAST_PAGE + 8;
/// How long the metadata is.
pub(super) const META_BYTES: usize = TRANSACTION + 8;

/// Kinds of pages.
pub(super) const BRANCH: u16 = 1;
pub(super) const LEAF: u16 = 2;
pub(super) const LONG_VALUE: u16 = 4;
pub(super) const META: u16 = 8;

/// Kinds of entries.
pub(super) const IS_LONG: u16 = 1;
pub(super) const IS_DATABASE: u16 = 2;

/// The number at a place that the caller knows to be there.
pub(super) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

/// See [`u16_at`].
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from(u16_at(bytes, at)) | u32::from(u16_at(bytes, at + 2)) << 16
}

/// See [`u16_at`].
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}
