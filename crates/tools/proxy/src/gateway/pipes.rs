//! The pipes through which the kernel moves data between two sockets without copying it.
//!
//! A connection holds a pipe only while its data is in it, so an idle one costs no descriptors.

use std::{
    io,
    os::fd::{AsFd, OwnedFd},
};

use parking_lot::Mutex;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tokio::sync::{Semaphore, SemaphorePermit};
use vfs::os::OptionalCall;

/// Half of the pipes of this size that Linux grants to an unprivileged user.
const PIPES_MAX: usize = 32;
const PIPE_BYTES: usize = 1 << 20;

/// The pipes of all connections.
pub(super) struct Pipes {
    available: Semaphore,
    empty: Mutex<Vec<Ends>>,
}

struct Ends {
    read: OwnedFd,
    write: OwnedFd,
}

/// A pipe in use. If it is dropped with data in it, it is closed.
pub(super) struct Pipe<'a> {
    pipes: &'a Pipes,
    /// This is taken only on drop.
    ends: Option<Ends>,
    pub(super) bytes: usize,
    _permit: SemaphorePermit<'a>,
}

impl Pipes {
    pub(super) fn new() -> Pipes {
        let count = if OptionalCall::Splice.is_safe() { PIPES_MAX } else { 0 };
        Pipes { available: Semaphore::new(count), empty: Mutex::default() }
    }

    /// Returns an empty pipe, or `None` if all are in use or the system refuses another.
    pub(super) fn take(&self) -> Option<Pipe<'_>> {
        let permit = self.available.try_acquire().ok()?;
        let empty = self.empty.lock().pop();
        let ends = empty.or_else(Ends::open)?;
        Some(Pipe { pipes: self, ends: Some(ends), bytes: 0, _permit: permit })
    }
}

impl Ends {
    fn open() -> Option<Ends> {
        let (read, write) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK).ok()?;
        // A pipe of the default size also works.
        let _ = fcntl_setpipe_size(&write, PIPE_BYTES);
        Some(Ends { read, write })
    }
}

impl Pipe<'_> {
    fn ends(&self) -> &Ends {
        self.ends.as_ref().expect("the ends are taken only on drop")
    }

    /// Moves what a socket has received into the empty pipe, which stays empty at its end.
    pub(super) fn fill(&mut self, from: impl AsFd) -> io::Result<()> {
        let to = &self.ends().write;
        self.bytes = splice(from, None, to, None, PIPE_BYTES, SpliceFlags::NONBLOCK)?;
        Ok(())
    }

    /// Moves as much to a socket as it accepts.
    pub(super) fn drain(&mut self, to: impl AsFd) -> io::Result<()> {
        let from = &self.ends().read;
        self.bytes -= splice(from, None, to, None, self.bytes, SpliceFlags::NONBLOCK)?;
        Ok(())
    }
}

impl Drop for Pipe<'_> {
    fn drop(&mut self) {
        if self.bytes == 0 {
            self.pipes.empty.lock().extend(self.ends.take());
        }
    }
}

#[cfg(test)]
impl Pipes {
    /// Returns the number of pipes that are in use, and of those that wait to be reused.
    pub(super) fn counts(&self) -> (usize, usize) {
        (PIPES_MAX - self.available.available_permits(), self.empty.lock().len())
    }
}
