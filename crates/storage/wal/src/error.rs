//! The WAL's errors. Their messages are etcd's where etcd has one.

use std::{io, path::Path};

use vfs::os::Displaced;

/// Each message includes its cause. A field that is spelled `r#source` is therefore not also the
/// error's source, which would print it twice.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A record is corrupt, and is not a torn write.
    #[error(
        "walpb: crc mismatch: expected: {expected:x} computed: {computed:x}: \
         in file '{file}' at position: {position}"
    )]
    CrcMismatch { expected: u32, computed: u32, file: String, position: u64 },
    /// A segment's initial checksum does not match the end of the previous segment.
    #[error("walpb: crc mismatch")]
    SegmentCrcMismatch,
    /// A segment ends within a record. In the last segment this is a torn write, which is repaired
    /// when the WAL is opened.
    #[error("unexpected EOF: in file '{file}' at position: {position}")]
    UnexpectedEof { file: String, position: u64 },
    #[error("wal: invalid record in file '{file}' at position: {position}: {source}")]
    InvalidRecord { file: String, position: u64, r#source: prost::DecodeError },
    /// The segment before this one reads as empty, although it had entries after the snapshot.
    #[error("wal: the entries before file '{0}' are missing, because the previous file is corrupt")]
    EntriesMissing(String),
    #[error("unexpected block type {0}")]
    UnexpectedBlockType(i64),
    #[error("wal: file not found")]
    FileNotFound,
    /// All segments begin after the snapshot.
    #[error("wal: file not found which matches the snapshot index '{0}'")]
    NoFileForSnapshot(u64),
    /// A segment is missing.
    #[error("wal: file sequence numbers (starting from {0}) do not increase continuously")]
    SequenceGap(usize),
    /// The segments belong to different members or clusters.
    #[error("wal: conflicting metadata found")]
    MetadataConflict,
    #[error("wal: metadata not found")]
    MetadataNotFound,
    /// The WAL has no record of the snapshot at which it should be opened.
    #[error("wal: snapshot not found")]
    SnapshotNotFound,
    /// The WAL has a snapshot with that index, but with a different term.
    #[error("wal: snapshot mismatch")]
    SnapshotMismatch,
    /// There is a gap before an entry.
    #[error(
        "wal: slice bounds out of range, snapshot[Index: {snapshot_index}, Term: {snapshot_term}], \
         current entry[Index: {index}, Term: {term}], len(ents): {entries}"
    )]
    SliceOutOfRange {
        snapshot_index: u64,
        snapshot_term: u64,
        index: u64,
        term: u64,
        /// The number of entries before the gap.
        entries: usize,
    },
    #[error("Saved (not-initial) snapshot is missing ConfState: index:{index} term:{term}")]
    MissingConfState { index: u64, term: u64 },
    /// The last segment has the highest possible sequence number, or the last entry the highest
    /// index.
    #[error(
        "wal: cannot create the next file: the sequence number or entry index is at its maximum"
    )]
    NumbersExhausted,
    /// A second read did not find the entries of the first.
    #[error("wal: the files changed while they were being read")]
    Changed,
    #[error("file already exists")]
    Exists,
    /// Another process, or another handle in this one, has the WAL open.
    #[error("fileutil: file already locked: {0}")]
    Locked(String),
    /// An earlier write or sync failed. See the crate's invariants.
    #[error("wal: stopped by an earlier failure: {0}")]
    Poisoned(String),
    #[error("wal: failed to {action} {path}: {source}")]
    Io { action: &'static str, path: String, r#source: io::Error },
}

impl Error {
    /// Whether the disk had no space left, which says nothing against the WAL's contents.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Error::Io { source, .. } if is_full(source))
    }

    /// Whether a change was refused, because the member's directories are no longer at their paths.
    pub(crate) fn is_displaced(&self) -> bool {
        matches!(self, Error::Io { source, .. } if is_displaced(source))
    }
}

/// Adds the action and the path to an I/O error.
pub(crate) trait Attempt<T> {
    fn attempt(self, action: &'static str, path: &Path) -> Result<T, Error>;
}

impl<T> Attempt<T> for io::Result<T> {
    fn attempt(self, action: &'static str, path: &Path) -> Result<T, Error> {
        self.map_err(|source| Error::Io { action, path: path.display().to_string(), source })
    }
}

pub(crate) fn is_displaced(error: &io::Error) -> bool {
    Displaced::of(error).is_some()
}

/// Returns whether the disk has no space left, or the user has exhausted a quota on it.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
