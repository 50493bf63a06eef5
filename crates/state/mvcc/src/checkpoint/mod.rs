//! The checkpoint: a copy of the index in a file, so that a start reads only the newest rows.
//!
//! It is a cache. A start takes the file, drops the [`removals`] that compactions have noted, and adds
//! the rows after the revision at which the writing began. That gives the index that all rows give:
//!
//! 1. The store has a [`seal`] with the checksum of the file, committed after every revision in the
//!    file. Rows never change, so each version in the file is a row of this store, or was one.
//! 2. The seal is committed after the deletes of every compaction that took versions from the index
//!    before they were written, and a removal is noted in the transaction that deletes its row. So no
//!    row is missing from the result.
//! 3. The result must have as many versions as the store has rows. So it has no others, even if a
//!    program that notes nothing has compacted the store.

pub(crate) mod file;
pub(crate) mod removals;
pub(crate) mod rules;
pub(crate) mod seal;

use std::{path::PathBuf, sync::Arc};

use crate::Threads;

/// The folder that has the checkpoints of a store.
#[derive(Clone)]
pub struct CheckpointDir {
    fs: Arc<dyn vfs::Fs>,
    path: PathBuf,
    threads: Threads,
}

impl CheckpointDir {
    /// Names a folder that exists.
    pub fn new(fs: Arc<dyn vfs::Fs>, path: PathBuf) -> CheckpointDir {
        CheckpointDir { fs, path, threads: Threads::default() }
    }

    /// Has a start build the index on these threads, from a checkpoint or without one.
    pub fn opened_on(self, threads: Threads) -> CheckpointDir {
        CheckpointDir { threads, ..self }
    }

    pub(crate) fn threads(&self) -> Threads {
        self.threads
    }
}

/// The source of the index of a store that was opened.
#[derive(Debug)]
pub enum Origin {
    /// All rows: there was no checkpoint.
    Rows,
    /// All rows: the checkpoint could not be used.
    Refused(CheckpointError),
    /// A checkpoint.
    Checkpoint {
        /// The main revision after which rows were read.
        revision: i64,
        /// How many those were.
        added: u64,
        /// Versions that compactions had removed since.
        removed: u64,
    },
}

/// Why a checkpoint cannot be read or written. The store does without it.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The file system failed, or the file is missing.
    #[error(transparent)]
    File(#[from] std::io::Error),
    /// The backend failed.
    #[error(transparent)]
    Storage(#[from] backend::Error),
    /// The file is not the one that the store has sealed.
    #[error(
        "the index checkpoint is corrupt, or was written for another backend or by another \
         release"
    )]
    Mismatch,
    /// Rows were deleted without a note.
    #[error(
        "the index checkpoint is out of date: it has {versions} revisions, but the backend has \
         {rows}; this is expected after an earlier release has compacted the backend"
    )]
    Outdated {
        /// Versions in the index.
        versions: u64,
        /// Rows in the store.
        rows: u64,
    },
    /// The disk is needed for the store.
    #[error("not enough free disk space for an index checkpoint")]
    NoRoom,
}
