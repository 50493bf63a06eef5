//! The path of an open backend, and the locks that keep other processes from its files.

use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use rustix::fs::FlockOperation;
use vfs::os::{Lockable, OsFs};

use super::{defragment::undo_interrupted_swap, error::io, readers};
use crate::{
    Error,
    home::{self, LOCK_NAME},
};

/// Each mapped file holds a clone, so the locks outlive the maps.
#[derive(Clone)]
pub(super) struct Place(Arc<Mutex<Locked>>);

pub(super) struct Locked {
    file: PathBuf,
    _table: Option<Lockable>,
    _home: Lockable,
}

impl Locked {
    /// Takes the locks for a backend that is about to move to `file`.
    pub(super) fn take(file: &Path) -> Result<Locked, Error> {
        Locked::with(file.to_owned(), lock(home_of(file))?)
    }

    fn with(file: PathBuf, home: Lockable) -> Result<Locked, Error> {
        let table = readers::exclude_others(&file)?.map(Lockable::new);
        Ok(Locked { file, _table: table, _home: home })
    }
}

impl Place {
    /// Locks the backend in `dir`.
    pub(super) fn take(dir: &Path) -> Result<Place, Error> {
        let home = hold(dir)?;
        Ok(Place(Arc::new(Mutex::new(Locked::with(home::file(&OsFs, dir), home)?))))
    }

    /// Returns the path of the current file. A copy has it only after the swap.
    pub(super) fn file(&self) -> PathBuf {
        self.0.lock().file.clone()
    }

    pub(super) fn dir(&self) -> PathBuf {
        home_of(&self.file()).to_owned()
    }

    /// Follows a move of the file, and releases the old locks.
    pub(super) fn set(&self, new: Locked) {
        let _closed_without_the_mutex = std::mem::replace(&mut *self.0.lock(), new);
    }
}

pub(super) fn home_of(file: &Path) -> &Path {
    file.parent().unwrap_or(file)
}

/// Locks the backend in `dir` without opening it. The lock is held until the returned file is
/// dropped.
pub fn hold(dir: &Path) -> Result<Lockable, Error> {
    let lock = lock(dir)?;
    undo_interrupted_swap(&home::file(&OsFs, dir))?;
    Ok(lock)
}

/// The lock has a file of its own, because on SMB it would deny LMDB's writes to the backend.
fn lock(dir: &Path) -> Result<Lockable, Error> {
    let path = dir.join(LOCK_NAME);
    let mut open = File::options();
    let file = open.read(true).write(true).create(true).truncate(false).open(&path);
    let file = Lockable::new(file.map_err(io("open", &path))?);
    match file.flock(FlockOperation::NonBlockingLockExclusive).map_err(io("lock", &path))? {
        true => Ok(file),
        false => Err(Error::Locked(dir.to_owned())),
    }
}
