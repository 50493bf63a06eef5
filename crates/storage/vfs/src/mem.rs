//! An in-memory file system that simulates power loss.
//!
//! [`MemFs::crash_clone`] uses a seed to choose one of the states that a power loss could leave:
//! - Everything that was synced is present.
//! - Each 512-byte sector of an unsynced write is independently present or absent, but never half
//!   written. An unsynced length is either the old or the new one.
//! - Each unsynced creation, rename or removal is independently present or absent. A rename is
//!   atomic.
//!
//! A synced file can still lose its name until its directory is synced too. The root directory
//! always exists, and there are no links.
//!
//! It follows the strictest rules of real file systems. A rename fails if a file at or below either
//! path is open, and every write uses up space (see [`MemFs::set_free_bytes`]).

mod content;
mod tree;

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;

use crate::{File, Fs, OpenMode};
use content::Content;
use tree::Tree;

/// The bytes that a disk writes atomically.
pub const SECTOR_BYTES: usize = 512;

/// The file system. Clones share the files.
#[derive(Clone, Default)]
pub struct MemFs {
    tree: Arc<Mutex<Tree>>,
    free_bytes: Arc<Mutex<Option<usize>>>,
}

struct MemFile {
    content: Arc<Mutex<Content>>,
    free_bytes: Arc<Mutex<Option<usize>>>,
    writable: bool,
    holds_lock: AtomicBool,
}

impl MemFs {
    pub fn new() -> MemFs {
        MemFs::default()
    }

    /// Returns a copy in a state that a power loss could leave now, without any locks. The same
    /// seed gives the same state. This file system is not changed.
    pub fn crash_clone(&self, seed: u64) -> MemFs {
        let tree = self.tree.lock().after_crash(&mut Random(seed));
        MemFs { tree: Arc::new(Mutex::new(tree)), ..MemFs::default() }
    }

    /// Limits the free space, or lifts the limit. Reservations and all writes use it up, including
    /// overwrites, and only [`File::truncate`] returns any.
    pub fn set_free_bytes(&self, bytes: Option<usize>) {
        *self.free_bytes.lock() = bytes;
    }
}

impl Fs for MemFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let mut tree = self.tree.lock();
        let found = tree.file(path);
        let content = match (mode, found) {
            (OpenMode::CreateNew | OpenMode::CreateReadable, Ok(_)) => {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            (OpenMode::Read | OpenMode::Write | OpenMode::Create, Ok(content)) => content,
            (OpenMode::Truncate, Ok(content)) => {
                content.lock().truncate(0);
                content
            }
            (_, Err(error))
                if !matches!(mode, OpenMode::Read | OpenMode::Write)
                    && error.kind() == io::ErrorKind::NotFound =>
            {
                tree.create(path)?
            }
            (_, Err(error)) => return Err(error),
        };
        let writable = mode != OpenMode::Read;
        content.lock().handles += 1;
        let free_bytes = self.free_bytes.clone();
        Ok(Box::new(MemFile { content, free_bytes, writable, holds_lock: AtomicBool::new(false) }))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.tree.lock().sync(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.tree.lock().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.tree.lock().remove(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        match self.tree.lock().remove_dir_all(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.tree.lock().create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.tree.lock().list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.tree.lock().exists(path)
    }
}

impl MemFile {
    /// Makes a change that needs `bytes` of space.
    fn changed(&self, bytes: usize, change: impl FnOnce(&mut Content)) -> io::Result<()> {
        if !self.writable {
            return Err(io::Error::from_raw_os_error(libc::EBADF));
        }
        if let Some(free) = &mut *self.free_bytes.lock() {
            *free = free.checked_sub(bytes).ok_or(io::Error::from_raw_os_error(libc::ENOSPC))?;
        }
        change(&mut self.content.lock());
        Ok(())
    }
}

fn to_usize(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

impl File for MemFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        Ok(self.content.lock().read(buf, to_usize(offset)?))
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let at = to_usize(offset)?;
        self.changed(data.len(), |content| content.write(data, at))
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        let len = to_usize(len)?;
        let added = len.saturating_sub(self.content.lock().len());
        self.changed(added, |content| content.truncate(len.max(content.len())))
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let len = to_usize(len)?;
        self.changed(0, |content| {
            if let Some(free) = &mut *self.free_bytes.lock() {
                *free += content.len().saturating_sub(len);
            }
            content.truncate(len);
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.content.lock().sync();
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn free_gradually(&self, may_wait: &dyn Fn() -> bool) {
        let mut content = self.content.lock();
        if may_wait() && content.handles == 1 {
            content.truncate(0);
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().len() as u64)
    }

    fn try_lock(&self) -> io::Result<bool> {
        if self.holds_lock.load(Ordering::Relaxed) {
            return Ok(true);
        }
        if !self.writable {
            return Err(io::Error::from_raw_os_error(libc::EBADF));
        }
        let mut content = self.content.lock();
        let free = !std::mem::replace(&mut content.locked, true);
        self.holds_lock.store(free, Ordering::Relaxed);
        Ok(free)
    }
}

impl Drop for MemFile {
    fn drop(&mut self) {
        self.content.lock().handles -= 1;
        if *self.holds_lock.get_mut() {
            self.content.lock().locked = false;
        }
    }
}

/// The splitmix64 generator. It is implemented here so that the result for a seed never changes.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn coin(&mut self) -> bool {
        self.next() & 1 == 1
    }

    /// Returns the probability, in eighths, that an unsynced change survives. The extremes are
    /// likely, because real crashes often lose everything or nothing.
    fn odds(&mut self) -> u64 {
        [0, 1, 4, 7, 8][(self.next() % 5) as usize]
    }

    fn keeps(&mut self, odds: u64) -> bool {
        self.next() % 8 < odds
    }
}

#[cfg(test)]
mod tests;
