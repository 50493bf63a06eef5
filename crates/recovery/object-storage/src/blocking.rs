//! Adapts the asynchronous reader and writer to `std::io`.

use std::io;

use tokio::runtime::Handle;

use crate::{error::Error, reader::Reader, writer::Writer};

/// Makes a [`Reader`] an [`io::Read`], or a [`Writer`] an [`io::Write`], for blocking work such as
/// [`crate::envelope`] on large objects. It must be created inside a Tokio runtime, and used on a
/// thread that may block.
pub struct Blocking<T> {
    inner: T,
    runtime: Handle,
}

impl<T> Blocking<T> {
    /// # Panics
    /// If it is called outside a Tokio runtime.
    pub fn new(inner: T) -> Blocking<T> {
        Blocking { inner, runtime: Handle::current() }
    }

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
