//! A bbolt file on disk, and bbolt's file lock.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rustix::{fs::FlockOperation, io::Errno};

use super::error::io as io_error;
use crate::{
    Error,
    bbolt::{Db, Source},
    image,
    mem::MemBackend,
};

#[derive(Debug)]
pub struct DbFile {
    file: File,
    len: u64,
    path: PathBuf,
    /// The file opened for writing, which an exclusive lock needs on NFS. Nothing is written.
    writable: OnceLock<Option<File>>,
}

/// Which other processes may hold a lock on the file at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// A shared lock.
    Readers,
    /// An exclusive lock.
    Nobody,
}

impl DbFile {
    /// Opens a file without validating it.
    pub fn open(path: &Path) -> Result<DbFile, Error> {
        let file = File::open(path).map_err(io_error("open", path))?;
        let len = file.metadata().map_err(io_error("stat", path))?.len();
        Ok(DbFile { file, len, path: path.to_owned(), writable: OnceLock::new() })
    }

    /// Hides the last `bytes` of the file, such as the hash that is appended to a snapshot.
    pub fn without_last(self, bytes: u64) -> DbFile {
        DbFile { len: self.len.saturating_sub(bytes), ..self }
    }

    /// Takes bbolt's lock until the file is dropped. Returns false if another process holds it.
    pub fn try_lock(&self, share: Share) -> io::Result<bool> {
        let (file, kind) = match share {
            Share::Readers => (&self.file, FlockOperation::NonBlockingLockShared),
            Share::Nobody => {
                (self.writable().unwrap_or(&self.file), FlockOperation::NonBlockingLockExclusive)
            }
        };
        match rustix::fs::flock(file, kind) {
            Err(Errno::WOULDBLOCK) => Ok(false),
            result => Ok(result.map(|()| true)?),
        }
    }

    /// Returns `None` for a read-only file, which can still be locked on a local file system.
    fn writable(&self) -> Option<&File> {
        self.writable.get_or_init(|| File::options().write(true).open(&self.path).ok()).as_ref()
    }
}

impl Source for DbFile {
    fn len(&self) -> u64 {
        self.len
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let end = offset.checked_add(buf.len() as u64);
        if end.is_none_or(|end| end > self.len) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.file.read_exact_at(buf, offset)
    }
}

/// Opens a bbolt file without locking it. No other process may be writing to it.
pub fn open_db(path: &Path) -> Result<Db<DbFile>, Error> {
    Ok(Db::open(DbFile::open(path)?)?)
}

pub fn read_cluster_buckets(path: &Path) -> Result<MemBackend, Error> {
    image::cluster_buckets(&open_db(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NFS fails an exclusive `flock` with EBADF unless the descriptor is open for writing.
    #[test]
    fn an_exclusive_lock_is_held_through_a_writable_descriptor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let [first, second] = [(); 2].map(|()| DbFile::open(file.path()).unwrap());
        assert!(first.try_lock(Share::Nobody).unwrap());
        assert!(!second.try_lock(Share::Readers).unwrap());
        let writable = first.writable().unwrap();
        writable.write_all_at(b"x", 0).unwrap();
        writable.unlock().unwrap();
        assert!(second.try_lock(Share::Readers).unwrap());
    }
}
