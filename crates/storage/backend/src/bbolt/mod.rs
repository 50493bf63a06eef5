//! The bbolt file format: a validating reader and a streaming writer, which do no I/O of their own.
//!
//! A file is an array of pages, and all numbers are little-endian. Pages 0 and 1 each hold a meta
//! record. The valid one with the higher transaction ID points to the root bucket's tree. Each
//! entry of the root bucket is itself a bucket, which is either the root page of another tree or,
//! if it is small, an inline page. Trees are B+trees of branch and leaf pages. A page that needs
//! more space is followed by overflow pages.
//!
//! ```text
//! page    | id u64 | flags u16 | count u16 | overflow u32 | elements ... | keys and values ...
//! meta    | magic u32 | version u32 | page size u32 | flags u32 | root u64 | sequence u64
//!         | freelist u64 | high water u64 | txid u64 | FNV-1a of all before, u64
//! branch  | pos u32 | key size u32 | page u64
//! leaf    | flags u32 | pos u32 | key size u32 | value size u32
//! bucket  | root u64 | sequence u64 | page image, if root is 0
//! ```
//!
//! Invariants:
//! - Reading terminates without a panic and in bounded memory for any input. Every ID, count,
//!   offset and length is validated before use, the depth of trees is limited, and unsorted keys
//!   stop an iteration, so no page is visited twice.
//! - Writing takes the same input twice. [`Writer::measure`] computes the layout, and
//!   [`Writer::stream`] then writes the pages in order, holding one page per level in memory.
//!
//! Source: the format of bbolt 1.5 (file version 2), as etcd's `member/snap/db` uses it.

mod bucket;
mod check;
mod cursor;
mod db;
mod error;
mod finder;
mod mark;
mod meta;
mod node;
mod page;
mod reader;
mod source;
mod writer;

#[cfg(test)]
pub(crate) mod tests;

pub use bucket::Bucket;
pub(crate) use bucket::Root;
pub(crate) use cursor::DEPTH_MAX;
pub use cursor::{Cursor, Entry};
pub use db::Db;
pub use error::Error;
pub use finder::Finder;
pub use mark::{Checksum, Mark};
pub(crate) use meta::MAGIC;
pub use meta::{META_BYTES, Meta, NO_FREELIST};
pub(crate) use node::Node;
pub(crate) use reader::Reader;
pub use source::Source;
pub use writer::{PAGE_BYTES, Plan, Sink, Writer};
