//! Index checkpoints. A checkpoint is a copy of the key index in a file, so that startup reads only
//! the newest rows.
//!
//! It is only a cache. Startup loads the file, drops the [`removals`] that compactions have
//! recorded, and adds the rows after the revision at which the file was started. The result equals
//! the index that is built from all rows:
//!
//! 1. The backend has a [`seal`] with the file's checksum, which is committed after every revision
//!    in the file. Rows never change, so each version in the file is or was a row of this backend.
//! 2. The seal is committed after the deletes of every compaction that removed versions from the
//!    index before they were written. Later removals are recorded in the transaction that deletes
//!    their rows. So no row is missing from the result.
//! 3. The result must have as many versions as the backend has rows. So it has no extra versions,
//!    even if rows were deleted without a record of their removal.

pub(crate) mod file;
pub(crate) mod removals;
pub(crate) mod rules;
pub(crate) mod seal;

use std::{path::PathBuf, sync::Arc};

use crate::Threads;

#[derive(Clone)]
pub struct CheckpointDir {
    fs: Arc<dyn vfs::Fs>,
    path: PathBuf,
    pub(crate) threads: Threads,
}

impl CheckpointDir {
    /// The directory must exist.
    pub fn new(fs: Arc<dyn vfs::Fs>, path: PathBuf) -> CheckpointDir {
        CheckpointDir { fs, path, threads: Threads::default() }
    }

    /// Sets the threads that build the index at startup, with or without a checkpoint.
    pub fn opened_on(self, threads: Threads) -> CheckpointDir {
        CheckpointDir { threads, ..self }
    }
}

/// How the index was built when the store was opened.
#[derive(Debug)]
pub enum Origin {
    /// From all rows, because there was no checkpoint, or compactions have removed too much of it.
    Rows,
    /// From all rows, because the checkpoint was unusable.
    Refused(CheckpointError),
    Checkpoint {
        /// The main revision after which rows were read.
        revision: i64,
        /// The number of those rows.
        added: u64,
        /// The number of versions that compactions had removed since the checkpoint.
        removed: u64,
    },
}

/// Why a checkpoint cannot be read or written. The store works without one.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error(transparent)]
    File(#[from] std::io::Error),
    #[error(transparent)]
    Storage(#[from] backend::Error),
    #[error(
        "the index checkpoint is corrupt, or was written for another backend or by another \
         release"
    )]
    Mismatch,
    /// Rows were deleted without being recorded as removals.
    #[error(
        "the index checkpoint is out of date: it has {versions} revisions, but the backend has \
         {rows}"
    )]
    Outdated { versions: u64, rows: u64 },
    /// The remaining disk space is needed for the backend.
    #[error("not enough free disk space for an index checkpoint")]
    NoSpace,
}
