//! Readers and writers for threads that wait.

use std::io;

use tokio::{io::AsyncReadExt as _, runtime::Handle};

use crate::{error::Error, reader::Reader, writer::Writer};

/// A [`Reader`] as [`io::Read`], or a [`Writer`] as [`io::Write`], for work that has a thread of its own,
/// such as [`crate::envelope`] on large objects. To be made in a runtime and used outside of it.
pub struct Blocking<T> {
    inner: T,
    runtime: Handle,
}

impl<T> Blocking<T> {
    /// For use by a thread that may wait.
    ///
    /// # Panics
    /// Outside of a runtime.
    pub fn new(inner: T) -> Blocking<T> {
        Blocking { inner, runtime: Handle::current() }
    }

    /// What is inside.
    pub fn into_inner(self) -> T {
        self.inner
    }
}

impl io::Read for Blocking<Reader> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.runtime.block_on(self.inner.read(buffer))
    }
}

impl io::Write for Blocking<Writer> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let written: Result<(), Error> = self.runtime.block_on(self.inner.write(data));
        written.map(|()| data.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
