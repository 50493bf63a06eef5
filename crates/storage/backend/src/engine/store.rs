//! An open LMDB file and its read transactions. Only the submodules access the file's fields.

mod compressed;
mod fetch;
pub(super) mod file;
pub(super) mod format;
mod lock;
mod logical;
pub(super) mod long;
mod map;
pub(super) mod pieces;
mod replace;
pub(super) mod space;
mod view;
mod write;

use std::{
    cell::RefCell,
    fs::File,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use heed::{Database, Env, MdbError, RoTxn, WithoutTls, types::Bytes};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::{
    error::engine,
    lz4::Compressor,
    seal::{Seals, UnsealedUpTo},
};
use crate::{Bucket, Error, damage::CorruptionLog};

/// The key of the engine's record that holds the number of the active generation.
pub(super) const ACTIVE: &[u8] = b"active";

pub(super) struct DataFile {
    env: Env<WithoutTls>,
    /// The buckets of both generations.
    generations: [Vec<Database<Bytes, Bytes>>; 2],
    /// The rows with long keys of both generations.
    long: [Database<Bytes, Bytes>; 2],
    /// The pieces of large values of both generations.
    pieces: [Database<Bytes, Bytes>; 2],
    /// The length of a piece that fills a page.
    piece_bytes: usize,
    /// The engine's own records. [`ACTIVE`] is absent for generation 0.
    state: Database<Bytes, Bytes>,
    /// Held shared by transactions, and exclusively while the map grows.
    gate: RwLock<()>,
    /// Whether a writer is waiting for the gate in order to grow the map.
    growing: AtomicBool,
    /// Whether a failed attempt to grow the map has left the file without one.
    unmapped: AtomicBool,
    writer: Mutex<()>,
    /// The bytes that commits have freed since the file was opened.
    freed: AtomicU64,
    /// The last commit that `freed` includes.
    freed_until: AtomicU64,
    /// The part of the map that is locked in memory, if any.
    locked: Mutex<Option<Locked>>,
    seals: Seals,
    /// `None` if compression is off.
    compressor: Option<Box<Mutex<Compressor>>>,
    damage: Arc<CorruptionLog>,
    /// The path of the current file. A copy has this path only after the swap.
    data_file: PathBuf,
    /// A handle to the file, which stays valid across renames.
    data: File,
    /// The file that has replaced this one, and the value of its `freed` at that time.
    successor: OnceLock<(Arc<DataFile>, u64)>,
}

/// The prefix of the mapping that is locked.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Locked {
    /// Where the file is mapped; `None` once that may have changed.
    pub(super) start: Option<usize>,
    pub(super) bytes: usize,
}

/// A view. The transaction ends before the gate opens.
pub(super) struct LmdbRead<'a> {
    pub(super) backend: &'a DataFile,
    /// Of the generation that was the store when the view was opened.
    pub(super) buckets: &'a [Database<Bytes, Bytes>],
    /// Its rows with long keys.
    pub(super) long: Database<Bytes, Bytes>,
    /// Its pieces of large values.
    pub(super) pieces: Database<Bytes, Bytes>,
    /// The rows of it that have no checksum.
    pub(super) plain: UnsealedUpTo,
    /// Bytes that commits had freed when the view was opened.
    pub(super) freed_before: u64,
    scanned: RefCell<map::Scanned>,
    pub(super) txn: RoTxn<'a, WithoutTls>,
    pub(super) _gate: RwLockReadGuard<'a, ()>,
    /// Keeps `backend` open. It must be the last field.
    pub(super) file: Option<Arc<DataFile>>,
}

impl DataFile {
    /// Returns the database of the engine's own records.
    pub(super) fn state(&self) -> Database<Bytes, Bytes> {
        self.state
    }

    /// Returns the LMDB environment, for tests that bypass the checksums.
    #[cfg(test)]
    pub(super) fn env(&self) -> &Env<WithoutTls> {
        &self.env
    }

    #[cfg(test)]
    pub(super) fn buckets(&self, generation: usize) -> &[Database<Bytes, Bytes>] {
        &self.generations[generation]
    }

    /// Records the file that has replaced this one. Call it before the next commit.
    pub(super) fn replaced_by(&self, new: Arc<DataFile>) {
        let freed = new.freed.load(Ordering::Acquire);
        self.successor.get_or_init(|| (new, freed));
    }

    /// Returns the generation that is active in a transaction.
    pub(super) fn active(&self, txn: &RoTxn<'_, WithoutTls>) -> Result<usize, heed::Error> {
        Ok(usize::from(self.state.get(txn, ACTIVE)? == Some(&[1])))
    }

    /// Returns all databases of a generation.
    pub(super) fn databases(
        &self,
        generation: usize,
    ) -> impl Iterator<Item = &Database<Bytes, Bytes>> {
        let others = [&self.long[generation], &self.pieces[generation]];
        self.generations[generation].iter().chain(others)
    }

    /// Converts the error of a read. An invalid or missing page is recorded as corruption.
    pub(super) fn read_error(&self, bucket: Bucket, key: &[u8], error: heed::Error) -> Error {
        match error {
            heed::Error::Mdb(MdbError::Corrupted | MdbError::PageNotFound) => {
                self.damage.add(bucket, key)
            }
            error => engine(error),
        }
    }
}
