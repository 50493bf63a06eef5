//! File locks that end when their holder is dropped.
//!
//! Closing the file is not enough. A lock belongs to the open file description, which a child
//! process shares from its `fork` until its `exec`. If any thread is just starting a program, the
//! next attempt to take the lock would therefore fail.

use std::{
    fs::File,
    io,
    ops::Deref,
    os::fd::AsRawFd,
    sync::atomic::{AtomicBool, Ordering},
};

use rustix::{fs::FlockOperation, io::Errno};

/// An open file that releases its lock when it is dropped.
#[derive(Debug)]
pub struct Lockable {
    file: File,
    has_flock: AtomicBool,
    has_range_lock: AtomicBool,
}

impl Lockable {
    pub fn new(file: File) -> Lockable {
        Lockable { file, has_flock: AtomicBool::new(false), has_range_lock: AtomicBool::new(false) }
    }

    /// Takes a `flock` lock. Returns false if the operation does not block and another handle has
    /// it.
    pub fn flock(&self, operation: FlockOperation) -> io::Result<bool> {
        match rustix::fs::flock(&self.file, operation) {
            Ok(()) => {
                self.has_flock.store(true, Ordering::Relaxed);
                Ok(true)
            }
            Err(Errno::WOULDBLOCK) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Takes the lock that etcd takes on a WAL segment. Returns false if another handle has it.
    pub(super) fn try_lock_range(&self) -> io::Result<bool> {
        let Err(error) = self.set_range_lock(libc::F_WRLCK) else {
            self.has_range_lock.store(true, Ordering::Relaxed);
            return Ok(true);
        };
        match error.raw_os_error() {
            Some(libc::EAGAIN | libc::EACCES) => Ok(false),
            // Some sandboxes and old kernels lack these locks. Like etcd, fall back to `flock`.
            Some(libc::EINVAL | libc::ENOSYS | libc::EPERM | libc::EOPNOTSUPP) => {
                self.flock(FlockOperation::NonBlockingLockExclusive)
            }
            _ => Err(error),
        }
    }

    fn set_range_lock(&self, kind: libc::c_int) -> io::Result<()> {
        // A length of 0 covers the whole file, and this kind of lock requires a PID of 0.
        let lock = libc::flock {
            l_type: kind as libc::c_short,
            l_whence: libc::SEEK_SET as libc::c_short,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        };
        // SAFETY: The descriptor is open and `lock` is valid during the call. `rustix` has only
        // process-wide `fcntl` locks, which any `close` of the file would release.
        match unsafe { libc::fcntl(self.file.as_raw_fd(), libc::F_OFD_SETLK, &lock) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl Deref for Lockable {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for Lockable {
    fn drop(&mut self) {
        if *self.has_flock.get_mut() {
            let _closing_releases_it_too = rustix::fs::flock(&self.file, FlockOperation::Unlock);
        }
        if *self.has_range_lock.get_mut() {
            let _closing_releases_it_too = self.set_range_lock(libc::F_UNLCK);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_excludes_other_handles_until_dropped_even_if_a_child_shares_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let open = || Lockable::new(File::options().append(true).create(true).open(&path).unwrap());
        let kinds: [fn(&Lockable) -> io::Result<bool>; 2] =
            [Lockable::try_lock_range, |file| file.flock(FlockOperation::NonBlockingLockExclusive)];
        for lock in kinds {
            let first = open();
            let second = open();
            assert!(lock(&first).unwrap());
            assert!(lock(&first).unwrap());
            assert!(!lock(&second).unwrap());
            let _as_inherited_by_a_child = first.try_clone().unwrap();
            drop(first);
            assert!(lock(&second).unwrap());
        }
    }
}
