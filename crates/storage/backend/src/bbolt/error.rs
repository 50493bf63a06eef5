//! Errors of reading and writing bbolt files.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid database")]
    Invalid,
    #[error(
        "the file is oxetcd's placeholder for member/snap/db and has no data: a member's data is \
         in member/snap/oxetcd, and `etcdctl snapshot save` makes a backup of it"
    )]
    Placeholder,
    #[error("version mismatch")]
    VersionMismatch,
    #[error("checksum error")]
    Checksum,
    #[error("file size too small {0}")]
    TooSmall(u64),
    #[error("file is truncated: it has {actual} bytes, its pages need {expected}")]
    Truncated { expected: u64, actual: u64 },
    #[error("page {page}: {what}")]
    Corrupt { page: u64, what: &'static str },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the pages are not in an order in which they can be imported while they arrive")]
    Layout,
    /// An entry or bucket does not sort after the previous one.
    #[error("keys are not written in ascending order")]
    Order,
    #[error("invalid key size of {0} bytes: expected 1 to 32768")]
    KeySize(usize),
    /// A value is longer than 2^31 - 2 bytes.
    #[error("value of {0} bytes is too large")]
    ValueSize(usize),
    /// The writer's two passes received different input.
    #[error("the content changed between the two passes of the writer")]
    Changed,
}

pub(crate) fn corrupt(page: u64, what: &'static str) -> Error {
    Error::Corrupt { page, what }
}
