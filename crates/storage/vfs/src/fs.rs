//! The traits [`Fs`] and [`File`].
//!
//! All implementations return the same kinds of `std::io::Error` as the operating system, such as
//! `NotFound` and `AlreadyExists`.

use std::{io, path::Path};

use crate::os::WriteBehind;

/// How [`Fs::open`] opens a file. Every mode except `Read` allows both reading and writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist.
    Read,
    /// The file must exist.
    Write,
    /// Creates the file if it is missing, and otherwise keeps its contents.
    Create,
    /// Creates the file if it is missing, and otherwise empties it.
    Truncate,
    /// The file must not exist.
    CreateNew,
    /// Like `CreateNew`, but other users may read the file.
    CreateReadable,
}

/// A file system. Paths are used as given.
pub trait Fs: Send + Sync {
    /// Opens a file. New files have mode 0600, unless `mode` says otherwise.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>>;

    /// Makes the creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file or directory. It replaces a file at `to`, and a directory replaces an empty
    /// one.
    ///
    /// SMB shares and Windows drives may refuse if a file at or below either path is open. They may
    /// also delete an open file at `to`, so that must not even be attempted.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Open handles stay valid.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and its contents. Succeeds if the directory does not exist.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Creates a directory and any missing parents with mode 0700.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Fails with [`crate::os::Displaced`] if changes at `path` would be refused now. Each change
    /// checks that itself, so this only saves work that could not be finished.
    fn check_claim(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Returns the sorted names in a directory, omitting those that are not UTF-8.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    fn exists(&self, path: &Path) -> io::Result<bool>;

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.open(path, OpenMode::Read)?.len()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.open(path, OpenMode::Read)?.read_all()
    }
}

/// An open file. It has no cursor, so every read and write takes an offset.
pub trait File: Send {
    /// Reads at `offset`, and returns the number of bytes read. That may be less than requested,
    /// and is 0 at the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all of `data` at `offset`, extending the file as needed.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()>;

    /// Reserves space and extends the file with zeros up to `len`. It never shortens the file.
    fn preallocate(&self, len: u64) -> io::Result<()>;

    /// Sets the file's length, extending it with zeros if necessary.
    fn truncate(&self, len: u64) -> io::Result<()>;

    /// Makes content and length durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Makes content, length and all other attributes durable.
    fn sync_all(&self) -> io::Result<()>;

    /// Hints that the disk should start writing a range. It does not make anything durable.
    fn write_back(&self, _from: u64, _bytes: u64) {}

    /// Calls [`WriteBehind::wrote`] if this is a real file.
    fn write_behind(&self, _behind: &mut WriteBehind, _end: u64) -> io::Result<()> {
        Ok(())
    }

    /// Frees most of the space of a file whose removal is durable, so slowly that syncs of other
    /// files do not wait for that. It does nothing if another handle could still read the file, and
    /// returns as soon as `may_wait` is false.
    fn free_gradually(&self, _may_wait: &dyn Fn() -> bool) {}

    /// Returns whether a sync is cheaper for blocks that were written before than for reserved
    /// ones.
    fn has_cheaper_overwrites(&self) -> bool {
        true
    }

    fn len(&self) -> io::Result<u64>;

    /// Takes an exclusive lock until this handle is dropped. Returns false if another handle holds
    /// it, in any process. The handle must be open for writing.
    fn try_lock(&self) -> io::Result<bool>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Reads at `offset` until `buf` is full or the file ends, and returns the number of bytes
    /// read.
    fn read_full_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.read_at(&mut buf[done..], offset + done as u64)? {
                0 => break,
                some => done += some,
            }
        }
        Ok(done)
    }

    fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut content = vec![0; usize::try_from(self.len()?).map_err(io::Error::other)?];
        let read = self.read_full_at(&mut content, 0)?;
        content.truncate(read);
        Ok(content)
    }

    fn append(&self, data: &[u8]) -> io::Result<()> {
        self.write_at(data, self.len()?)
    }

    /// Writes zeros to `from..to`. This allocates the blocks, so that later writes to them change
    /// no file system metadata.
    fn zero(&self, from: u64, to: u64) -> io::Result<()> {
        // This writes one page at a time. After a large write the page cache would use one large
        // folio, and write all of it back for every small record.
        static ZEROS: [u8; 4 << 10] = [0; 4 << 10];
        let mut at = from;
        while at < to {
            let some = (to - at).min(ZEROS.len() as u64);
            self.write_at(&ZEROS[..some as usize], at)?;
            at += some;
        }
        Ok(())
    }
}
