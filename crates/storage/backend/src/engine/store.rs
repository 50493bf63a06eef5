//! An open LMDB file and its read transactions. Only the submodules access the file's fields.

pub(super) mod ahead;
mod cache;
mod complete;
mod compressed;
mod cursor;
mod estimate;
pub(super) mod file;
pub(super) mod format;
mod guard;
mod invariants;
mod logical;
pub(super) mod long;
mod map;
mod names;
pub(super) mod pieces;
pub(super) mod provenance;
pub(super) mod readable;
pub(super) mod reader;
mod replace;
mod rows;
mod search;
pub(super) mod space;
mod sum;
mod tree;
mod view;
mod write;

use std::{
    cell::RefCell,
    fs::File,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use heed::{Database, Env, MdbError, RoTxn, WithoutTls, types::Bytes};
use parking_lot::{ArcRwLockReadGuard, Mutex, RawRwLockRecursive, RecursiveRwLock};

use super::{
    error::engine,
    lz4::Compressor,
    place::Place,
    seal::{Seals, UnsealedUpTo},
};
use crate::{Bucket, Error, corruption::CorruptionLog};

/// The key of the engine's record that holds the number of the active generation.
pub(super) const ACTIVE: &[u8] = b"active";

/// The positions of the two databases that follow the buckets in [`DataFile::databases`].
pub(super) const LONG: usize = Bucket::ALL.len();
pub(super) const PIECES: usize = LONG + 1;
/// The position that stands for [`DataFile::state`], which belongs to no generation.
pub(super) const STATE: usize = PIECES + 1;

/// The ends of the databases' names in each generation.
const SUFFIXES: [&str; 2] = ["", "'"];

pub(super) struct DataFile {
    pub(super) env: Env<WithoutTls>,
    /// The database that describes the trees of all others.
    main: Database<'static, Bytes, Bytes>,
    page_bytes: usize,
    /// See `LmdbOptions::large_pages_from`.
    large_pages_from: u64,
    cache: cache::Cache,
    /// The buckets of both generations.
    generations: [Vec<Database<'static, Bytes, Bytes>>; 2],
    /// The rows with long keys of both generations.
    long: [Database<'static, Bytes, Bytes>; 2],
    /// The pieces of large values of both generations.
    pieces: [Database<'static, Bytes, Bytes>; 2],
    /// The engine's own records. [`ACTIVE`] is absent for generation 0.
    pub(super) state: Database<'static, Bytes, Bytes>,
    /// Held shared by transactions, and exclusively while the map grows.
    gate: Arc<RecursiveRwLock<map::Map>>,
    /// Whether a writer is waiting for the gate in order to grow the map.
    growing: AtomicBool,
    writer: Mutex<()>,
    /// Whether a check has rejected a page that every commit uses, such as one of the free list.
    is_unwritable: AtomicBool,
    /// Whether a corrupt page has kept the inactive generation from being emptied.
    has_corrupt_spare: AtomicBool,
    /// The number of the last commit that this process has made.
    last_commit: AtomicUsize,
    /// The bytes that commits have freed since the file was opened.
    freed: AtomicU64,
    /// The last commit that `freed` includes.
    freed_until: AtomicU64,
    /// The length of the map's prefix that is locked in memory, or `None` if locking is off.
    locked_bytes: Mutex<Option<usize>>,
    seals: Seals,
    /// `None` if compression is off.
    compressor: Option<Box<Mutex<Compressor>>>,
    corruption: Arc<CorruptionLog>,
    /// A handle to the file, which stays valid across renames.
    data: File,
    /// The file that has replaced this one, and the value of its `freed` at that time.
    successor: OnceLock<(Arc<DataFile>, u64)>,
    /// Declared last, so that its locks are released after the file is unmapped.
    pub(super) place: Place,
}

/// A read transaction. Fields are dropped in order, so it ends before the gate is released.
pub(super) struct LmdbRead {
    /// The generation that was active when the transaction began.
    pub(super) generation: usize,
    /// The rows of that generation that have no checksum.
    plain: UnsealedUpTo,
    /// The value of [`DataFile::freed`] when the transaction began.
    freed_before: u64,
    scanned: RefCell<map::Scanned>,
    pub(super) txn: RoTxn<'static, WithoutTls>,
    map: ArcRwLockReadGuard<RawRwLockRecursive, map::Map>,
    file: Arc<DataFile>,
}

impl LmdbRead {
    fn bucket(&self, bucket: Bucket) -> Database<'static, Bytes, Bytes> {
        self.file.generations[self.generation][bucket as usize]
    }
}

impl DataFile {
    #[cfg(test)]
    pub(super) fn buckets(&self, generation: usize) -> &[Database<'static, Bytes, Bytes>] {
        &self.generations[generation]
    }

    /// Records the file that has replaced this one. Call it before the next commit.
    pub(super) fn replaced_by(&self, new: Arc<DataFile>) {
        let freed = new.freed.load(Ordering::Acquire);
        self.successor.get_or_init(|| (new, freed));
    }

    /// Returns a handle that keeps the file's space in use after LMDB has closed it.
    pub(super) fn duplicate_handle(&self) -> std::io::Result<File> {
        self.data.try_clone()
    }

    /// Returns the generation that is active in a transaction.
    pub(super) fn active(&self, txn: &RoTxn<'_, WithoutTls>) -> Result<usize, heed::Error> {
        Ok(usize::from(self.state.get(txn, ACTIVE)? == Some(&[1])))
    }

    pub(super) fn databases(
        &self,
        generation: usize,
    ) -> impl Iterator<Item = &Database<'static, Bytes, Bytes>> {
        let others = [&self.long[generation], &self.pieces[generation]];
        self.generations[generation].iter().chain(others)
    }

    /// Converts the error of a read. An invalid or missing page is recorded as corruption.
    pub(super) fn read_error(&self, bucket: Bucket, key: &[u8], error: heed::Error) -> Error {
        match error {
            heed::Error::Mdb(MdbError::Corrupted | MdbError::PageNotFound) => {
                self.corruption.add(bucket, key)
            }
            error => engine(error),
        }
    }
}
