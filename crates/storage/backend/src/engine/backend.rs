//! The LMDB implementation of [`Backend`], which owns a directory, its lock and the current file.

use std::{
    fs,
    path::{Path, PathBuf},
};

use api::ids::Revision;
use invariant::Checked;
use parking_lot::Mutex;

use super::{
    defragment::{Current, Defragmenter, closed, remove_replaced},
    error::io,
    limits::MAP_BYTES,
    place::Place,
    store::{DataFile, file::LmdbOptions},
};
use crate::{
    Access, Backend, CopySize, CorruptRow, Defragmented, Error, Op, Provenance, ReadTx, Size,
};

/// An LMDB file, locked by this process until it is closed.
pub struct LmdbBackend {
    pub(super) current: Current,
    /// `None` once the backend is closed.
    defragmenter: Mutex<Option<Defragmenter>>,
}

impl LmdbBackend {
    /// Opens the backend whose [home](crate::home) is `dir`, and creates it if necessary. Fails
    /// with [`Error::Locked`] if it is already open.
    pub fn open(dir: &Path, options: LmdbOptions) -> Result<LmdbBackend, Error> {
        fs::create_dir_all(dir).map_err(io("create directory", dir))?;
        let place = Place::take(dir)?;

        let defragmenter = Mutex::new(Some(Defragmenter::new(place.clone(), options)?));
        let current = Current::new(DataFile::open_locked(&place, options)?);
        remove_replaced(&place.file());
        Ok(LmdbBackend { current, defragmenter })
    }

    /// Returns the size of the memory map, which is less than requested if address space is
    /// limited.
    pub fn map_bytes(&self) -> u64 {
        self.current.file().map_or(0, |file| file.map_bytes())
    }

    /// Whether the process has enough address space for the largest file that a quota allows: the
    /// pages in use, and as many again while a snapshot from the leader is installed. A map of the
    /// default size means that address space is not limited.
    pub fn can_map(&self, quota: u64) -> bool {
        let needed = quota.saturating_mul(2 * Size::EXPANSION_MAX).min(MAP_BYTES as u64);
        self.current.file().is_ok_and(|file| file.can_map(needed as usize))
    }

    /// Locks the file in memory, including pages that are added later. Fails if that exceeds the
    /// process's limit. If the file outgrows the limit later, that commit fails.
    pub fn lock_memory(&self) -> Result<(), Error> {
        self.current.file()?.lock_memory()
    }

    #[cfg(test)]
    pub(super) fn file(&self) -> std::sync::Arc<DataFile> {
        self.current.file().unwrap()
    }
}

impl Backend for LmdbBackend {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        Ok(Box::new(self.current.file()?.view()?))
    }

    fn first_uncached(&self, revisions: &mut dyn Iterator<Item = Revision>) -> Option<Revision> {
        self.current.file().ok()?.first_uncached(revisions)
    }

    fn load(&self, revisions: &[Revision], access: Access) -> usize {
        self.current.file().map_or(revisions.len(), |file| file.load(revisions, access))
    }

    fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.current.commit(ops, None)
    }

    fn commit_with(&self, ops: &[Op], provenance: Option<Provenance>) -> Result<(), Error> {
        self.current.commit(ops, provenance)
    }

    fn check_commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.current.file()?.check_commit(ops)
    }

    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        self.current.replace(ops)
    }

    fn take_corrupt_rows(&self) -> Vec<CorruptRow> {
        self.current.file().map(|file| file.take_corrupt_rows()).unwrap_or_default()
    }

    fn check_structure(&self) -> Result<(), Error> {
        self.current.file()?.check_structure()
    }

    fn size(&self) -> Result<Size, Error> {
        self.current.file()?.size()
    }

    fn estimate_copy(&self) -> Result<CopySize, Error> {
        self.current.file()?.estimate_copy()
    }

    fn defragment(&self, bytes: usize) -> Result<Defragmented, Error> {
        self.defragmenter.lock().as_mut().ok_or_else(closed)?.step(&self.current, bytes)
    }

    fn abandon_defragmentation(&self) {
        if let Some(defragmenter) = &mut *self.defragmenter.lock() {
            defragmenter.abandon(&self.current);
        }
    }

    fn close(&self) {
        self.defragmenter.lock().take_if(|it| it.close(&self.current));
    }

    fn relocate(&self, to: &Path, rename: &dyn Fn() -> std::io::Result<()>) -> std::io::Result<()> {
        match &mut *self.defragmenter.lock() {
            Some(it) => it.relocate(&self.current, to, rename).map_err(|error| match &error {
                Error::Io { source, .. } => std::io::Error::new(source.kind(), error),
                _ => std::io::Error::other(error),
            }),
            None => rename(),
        }
    }

    fn lost_file(&self) -> Option<PathBuf> {
        // This keeps out the steps that give the path to another file.
        let _no_swap = self.defragmenter.lock();
        self.current.file().ok()?.lost_file()
    }

    fn check_invariants(&self) -> Checked {
        self.current.file()?.check_invariants()
    }
}

/// Defragments the backend in `dir`, which must not be in use.
pub fn compact(dir: &Path) -> Result<(), Error> {
    // No request waits for the disk, so only memory limits the size of a step.
    const STEP_BYTES: usize = 32 << 20;
    let backend = LmdbBackend::open(dir, LmdbOptions::default())?;
    while backend.defragment(STEP_BYTES)? != Defragmented::Done {}
    Ok(())
}
