//! An open file of the store, and the views of it. Only the modules below see the file's fields.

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
use crate::{Bucket, Error, damage::DamageLog};

/// The key, in a database of its own, of the number of the generation that is the store.
pub(super) const ACTIVE: &[u8] = b"active";

/// An open file of LMDB.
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
    /// Holds [`ACTIVE`], absent for generation 0.
    state: Database<Bytes, Bytes>,
    /// Shared by transactions, exclusive while the map grows.
    gate: RwLock<()>,
    /// Whether the map waits for its turn to grow.
    growing: AtomicBool,
    /// Whether a failed attempt to grow the map has left the file without one.
    unmapped: AtomicBool,
    writer: Mutex<()>,
    /// Bytes that commits have given back since the store was opened.
    freed: AtomicU64,
    /// The last commit that was counted in it.
    freed_until: AtomicU64,
    /// The part of the map that is locked in memory, if any.
    locked: Mutex<Option<Locked>>,
    seals: Seals,
    /// `None` when new values are stored as they are.
    compressor: Option<Box<Mutex<Compressor>>>,
    damage: Arc<DamageLog>,
    /// The name that it has as the store.
    data_file: PathBuf,
    /// The file itself, whatever its name.
    data: File,
    /// The file that has taken its place, and what that had given back by then.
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
    /// The database of the engine's own records.
    pub(super) fn state(&self) -> Database<Bytes, Bytes> {
        self.state
    }

    /// LMDB itself, for tests that go around the checks.
    #[cfg(test)]
    pub(super) fn env(&self) -> &Env<WithoutTls> {
        &self.env
    }

    /// The buckets of a generation.
    #[cfg(test)]
    pub(super) fn buckets(&self, generation: usize) -> &[Database<Bytes, Bytes>] {
        &self.generations[generation]
    }

    /// Notes the file that has taken this one's place, before anything else is committed to it.
    pub(super) fn replaced_by(&self, new: Arc<DataFile>) {
        let freed = new.freed.load(Ordering::Acquire);
        self.successor.get_or_init(|| (new, freed));
    }

    /// The generation that is the store, in the eyes of a transaction.
    pub(super) fn active(&self, txn: &RoTxn<'_, WithoutTls>) -> Result<usize, heed::Error> {
        Ok(usize::from(self.state.get(txn, ACTIVE)? == Some(&[1])))
    }

    /// Everything that a generation is made of.
    pub(super) fn databases(
        &self,
        generation: usize,
    ) -> impl Iterator<Item = &Database<Bytes, Bytes>> {
        let beside = [&self.long[generation], &self.pieces[generation]];
        self.generations[generation].iter().chain(beside)
    }

    /// An error of a read: what the engine says of pages that cannot be is damage.
    pub(super) fn read_error(&self, bucket: Bucket, key: &[u8], error: heed::Error) -> Error {
        match error {
            heed::Error::Mdb(MdbError::Corrupted | MdbError::PageNotFound) => {
                self.damage.add(bucket, key)
            }
            error => engine(error),
        }
    }
}
