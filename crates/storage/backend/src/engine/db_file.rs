//! A bbolt file on the disk, read page by page, and the lock by which bbolt keeps others away.

use std::{
    fs::File,
    io,
    os::fd::AsRawFd,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use crate::bbolt::{Db, Source};

use crate::{Error, image, mem::MemBackend};

use super::error::io as io_error;

/// A file that is read at offsets.
#[derive(Debug)]
pub struct DbFile {
    file: File,
    len: u64,
    path: PathBuf,
    /// The file opened for writing, which an exclusive lock needs on NFS. Nothing is written.
    writable: OnceLock<Option<File>>,
}

/// The lock of a file: which other processes may have it open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Others who read.
    Readers,
    /// Nobody.
    Nobody,
}

impl DbFile {
    /// Opens a file without a look at its content.
    pub fn open(path: &Path) -> Result<DbFile, Error> {
        let file = File::open(path).map_err(io_error("open", path))?;
        let len = file.metadata().map_err(io_error("stat", path))?.len();
        Ok(DbFile { file, len, path: path.to_owned(), writable: OnceLock::new() })
    }

    /// The file without its last `bytes`: what is appended to a snapshot is not part of the database.
    pub fn without_last(self, bytes: u64) -> DbFile {
        DbFile { len: self.len.saturating_sub(bytes), ..self }
    }

    /// Takes bbolt's lock, held until the file is dropped; `false` when another process has it.
    pub fn try_lock(&self, share: Share) -> io::Result<bool> {
        let (file, kind) = match share {
            Share::Readers => (&self.file, libc::LOCK_SH),
            Share::Nobody => (self.writable().unwrap_or(&self.file), libc::LOCK_EX),
        };
        // SAFETY: the descriptor is open for the whole call.
        if unsafe { libc::flock(file.as_raw_fd(), kind | libc::LOCK_NB) } == 0 {
            return Ok(true);
        }
        match io::Error::last_os_error() {
            error if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            error => Err(error),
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

/// Opens a bbolt file, without its lock: for files that nobody writes.
pub fn open_db(path: &Path) -> Result<Db<DbFile>, Error> {
    Ok(Db::open(DbFile::open(path)?)?)
}

/// Calls [`image::cluster_buckets`] on the bbolt file at `path`.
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
