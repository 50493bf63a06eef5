//! A file system that injects faults.
//!
//! [`FaultFs`] wraps another file system and counts operations by kind. A test schedules a fault
//! for the nth next operation of a kind. Each fault happens once, and later operations succeed, so
//! the test can see whether the code under test really stopped.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use parking_lot::Mutex;

use crate::{File, Fs, OpenMode, os::Displaced};

/// The kinds of operations that can be made to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Open,
    Read,
    /// [`File::write_at`], including the calls from `append` and `zero`.
    Write,
    Preallocate,
    Truncate,
    /// [`File::sync_data`] and [`File::sync_all`].
    Sync,
    SyncDir,
    Rename,
    /// [`Fs::remove`] and [`Fs::remove_dir_all`].
    Remove,
    Lock,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It has no effect and returns this OS error, such as `libc::EIO`.
    Error(i32),
    /// A write stores, or a preallocation reserves, at most this many bytes and returns `ENOSPC`.
    /// Other operations only return the error.
    ShortWrite(usize),
    /// It has no effect and returns [`Displaced`].
    Displaced,
}

#[derive(Default)]
struct State {
    counts: BTreeMap<Operation, u64>,
    plans: BTreeMap<(Operation, u64), Fault>,
    is_displaced: bool,
}

/// A wrapper that fails the scheduled operations. Clones share the schedule and the counts.
#[derive(Clone)]
pub struct FaultFs {
    inner: Arc<dyn Fs>,
    state: Arc<Mutex<State>>,
}

struct FaultFile {
    inner: Box<dyn File>,
    state: Arc<Mutex<State>>,
}

impl FaultFs {
    pub fn new(inner: Arc<dyn Fs>) -> FaultFs {
        FaultFs { inner, state: Arc::default() }
    }

    /// Schedules `fault` for the `nth` operation of this kind from now. The next one is 1.
    pub fn fail(&self, operation: Operation, nth: u64, fault: Fault) {
        assert!(nth > 0, "operations are counted from 1");
        let mut state = self.state.lock();
        let count = state.counts.get(&operation).copied().unwrap_or(0);
        state.plans.insert((operation, count + nth), fault);
    }

    /// Refuses all changes by path, as a [`crate::os::Claim`] does, or allows them again.
    pub fn set_displaced(&self, is_displaced: bool) {
        self.state.lock().is_displaced = is_displaced;
    }

    /// Returns the number of operations of this kind so far, including failed ones.
    pub fn count(&self, operation: Operation) -> u64 {
        self.state.lock().counts.get(&operation).copied().unwrap_or(0)
    }

    pub fn exhausted(&self) -> bool {
        self.state.lock().plans.is_empty()
    }
}

impl State {
    fn next(&mut self, operation: Operation) -> Option<Fault> {
        let count = self.counts.entry(operation).or_default();
        *count += 1;
        self.plans.remove(&(operation, *count))
    }
}

/// Counts the operation, and returns its scheduled error if it has one.
fn check(state: &Mutex<State>, operation: Operation) -> io::Result<()> {
    match state.lock().next(operation) {
        None => Ok(()),
        Some(Fault::Error(code)) => Err(io::Error::from_raw_os_error(code)),
        Some(Fault::ShortWrite(_)) => Err(no_space()),
        Some(Fault::Displaced) => Err(displaced()),
    }
}

fn no_space() -> io::Error {
    io::Error::from_raw_os_error(libc::ENOSPC)
}

fn displaced() -> io::Error {
    io::Error::other(Displaced(Vec::new()))
}

impl Fs for FaultFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        check(&self.state, Operation::Open)?;
        if mode != OpenMode::Read {
            self.check_claim(path)?;
        }
        let inner = self.inner.open(path, mode)?;
        Ok(Box::new(FaultFile { inner, state: Arc::clone(&self.state) }))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        check(&self.state, Operation::SyncDir)?;
        self.inner.sync_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        check(&self.state, Operation::Rename)?;
        self.check_claim(from)?;
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        check(&self.state, Operation::Remove)?;
        self.check_claim(path)?;
        self.inner.remove(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        check(&self.state, Operation::Remove)?;
        self.check_claim(dir)?;
        self.inner.remove_dir_all(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.check_claim(dir)?;
        self.inner.create_dir_all(dir)
    }

    fn check_claim(&self, path: &Path) -> io::Result<()> {
        if self.state.lock().is_displaced { Err(displaced()) } else { self.inner.check_claim(path) }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.inner.len(path)
    }
}

impl File for FaultFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        check(&self.state, Operation::Read)?;
        self.inner.read_at(buf, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let fault = self.state.lock().next(Operation::Write);
        match fault {
            None => self.inner.write_at(data, offset),
            Some(Fault::Displaced) => Err(displaced()),
            Some(Fault::Error(code)) => Err(io::Error::from_raw_os_error(code)),
            Some(Fault::ShortWrite(bytes)) => {
                self.inner.write_at(&data[..bytes.min(data.len())], offset)?;
                Err(no_space())
            }
        }
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        let fault = self.state.lock().next(Operation::Preallocate);
        match fault {
            None => self.inner.preallocate(len),
            Some(Fault::Displaced) => Err(displaced()),
            Some(Fault::Error(code)) => Err(io::Error::from_raw_os_error(code)),
            Some(Fault::ShortWrite(bytes)) => {
                self.inner.preallocate(len.min(bytes as u64))?;
                Err(no_space())
            }
        }
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        check(&self.state, Operation::Truncate)?;
        self.inner.truncate(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        check(&self.state, Operation::Sync)?;
        self.inner.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        check(&self.state, Operation::Sync)?;
        self.inner.sync_all()
    }

    fn write_behind(&self, behind: &mut crate::os::WriteBehind, end: u64) -> io::Result<()> {
        self.inner.write_behind(behind, end)
    }

    fn write_back(&self, from: u64, bytes: u64) {
        self.inner.write_back(from, bytes);
    }

    fn free_gradually(&self, may_wait: &dyn Fn() -> bool) {
        self.inner.free_gradually(may_wait);
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn try_lock(&self) -> io::Result<bool> {
        check(&self.state, Operation::Lock)?;
        self.inner.try_lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::MemFs;

    #[test]
    fn fails_the_nth_operation_once() {
        let fs = FaultFs::new(Arc::new(MemFs::new()));
        let file = fs.open(Path::new("/a"), OpenMode::Create).unwrap();
        fs.fail(Operation::Write, 2, Fault::Error(libc::EIO));
        file.write_at(b"one", 0).unwrap();
        assert_eq!(file.write_at(b"two", 3).unwrap_err().raw_os_error(), Some(libc::EIO));
        assert!(fs.exhausted());
        file.write_at(b"three", 3).unwrap();
        assert_eq!(fs.read(Path::new("/a")).unwrap(), b"onethree");
        assert_eq!(fs.count(Operation::Write), 3);
    }

    #[test]
    fn short_write_leaves_its_first_bytes() {
        let fs = FaultFs::new(Arc::new(MemFs::new()));
        let file = fs.open(Path::new("/a"), OpenMode::Create).unwrap();
        fs.fail(Operation::Write, 1, Fault::ShortWrite(2));
        let error = file.write_at(b"abcdef", 0).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(fs.read(Path::new("/a")).unwrap(), b"ab");
    }
}
