//! A bbolt file on disk, and bbolt's file lock.

use std::{
    fs::File,
    io,
    num::NonZeroU64,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rustix::fs::{Advice, FlockOperation};
use vfs::os::Lockable;

use super::error::io as io_error;
use crate::{
    Error,
    bbolt::{Db, Source},
    mem::MemBackend,
    snapshot,
};

/// The most that is read ahead of one page with its overflow pages.
const AHEAD_BYTES_MAX: u64 = 256 << 10;
/// A read of this size makes the cost of its system call negligible, and stays in the CPU's cache.
const BUFFER_BYTES: usize = 128 << 10;
/// The offset of the number of overflow pages in a page's header.
const OVERFLOW_AT: u64 = 12;

#[derive(Debug)]
pub struct DbFile {
    file: Lockable,
    len: u64,
    path: PathBuf,
    /// The file opened for writing, which an exclusive lock needs on NFS. Nothing is written.
    writable: OnceLock<Option<Lockable>>,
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
        DbFile::of(File::open(path).map_err(io_error("open", path))?, path)
    }

    /// Takes a file that was opened at `path`, and may have been unlinked since.
    pub fn of(file: File, path: &Path) -> Result<DbFile, Error> {
        let len = file.metadata().map_err(io_error("stat", path))?.len();
        let file = Lockable::new(file);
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
        file.flock(kind)
    }

    /// Returns `None` for a read-only file, which can still be locked on a local file system.
    fn writable(&self) -> Option<&Lockable> {
        let open = || File::options().write(true).open(&self.path).ok().map(Lockable::new);
        self.writable.get_or_init(open).as_ref()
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
        vfs::os::drop_behind(&self.file, offset, buf.len());
        self.file.read_exact_at(buf, offset)
    }

    fn buffer_bytes(&self) -> usize {
        BUFFER_BYTES
    }

    /// The pages of a file that etcd has used for long are scattered. Reading them one at a time
    /// would cost two round trips to the disk for each.
    fn read_ahead(&self, pages: &mut dyn Iterator<Item = u64>, page_size: u64) {
        if self.len <= vfs::os::SMALL_FILE_BYTES {
            return;
        }
        let offsets: Vec<u64> =
            pages.filter_map(|id| id.checked_mul(page_size)).filter(|at| *at < self.len).collect();
        // The kernel reads ahead by itself if the pages are in order.
        if offsets.windows(2).all(|pair| pair[1].wrapping_sub(pair[0]) <= AHEAD_BYTES_MAX) {
            return;
        }
        let request = |at: u64, pages: u64| {
            let bytes = NonZeroU64::new((pages * page_size).min(AHEAD_BYTES_MAX));
            let _only_a_hint = vfs::os::fadvise(&self.file, at, bytes, Advice::WillNeed);
        };
        offsets.iter().for_each(|at| request(*at, 1));
        for at in offsets {
            let mut overflow = [0_u8; 4];
            if self.file.read_exact_at(&mut overflow, at + OVERFLOW_AT).is_ok()
                && overflow != [0; 4]
            {
                request(at + page_size, u32::from_le_bytes(overflow).into());
            }
        }
    }
}

/// Opens a bbolt file without locking it. No other process may be writing to it.
pub fn open_db(path: &Path) -> Result<Db<DbFile>, Error> {
    Ok(Db::open(DbFile::open(path)?)?)
}

pub fn read_cluster_buckets(path: &Path) -> Result<MemBackend, Error> {
    snapshot::cluster_buckets(&open_db(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_ahead_accepts_invalid_pages() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(2 * vfs::os::SMALL_FILE_BYTES).unwrap();
        file.as_file().write_all_at(&[0xff; 16], 8192).unwrap();
        let mut pages = [9000, 2, u64::MAX, 1 << 40].into_iter();
        DbFile::open(file.path()).unwrap().read_ahead(&mut pages, 4096);
        assert_eq!(pages.next(), None);
    }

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
