//! Random access to the bytes of a bbolt file.

use std::io;

/// A file or a buffer. Its length must not change while it is read.
pub trait Source {
    fn len(&self) -> u64;

    /// Fills `buf` with the bytes at `offset`; fails if there are fewer.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()>;

    /// Hints that the tree pages with these IDs are read next. The IDs have not been validated.
    fn read_ahead(&self, _pages: &mut dyn Iterator<Item = u64>, _page_size: u64) {}

    /// The most bytes that are worth reading at once, in case the following pages are needed too.
    /// With 0, only the needed pages are read.
    fn buffer_bytes(&self) -> usize {
        0
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Source for [u8] {
    fn len(&self) -> u64 {
        <[u8]>::len(self) as u64
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let start = usize::try_from(offset).ok();
        let end = start.and_then(|start| start.checked_add(buf.len()));
        let bytes = start.zip(end).and_then(|(start, end)| self.get(start..end));
        buf.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

impl Source for Vec<u8> {
    fn len(&self) -> u64 {
        Source::len(&self[..])
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self[..].read_at(offset, buf)
    }
}

impl<S: Source + ?Sized> Source for &S {
    fn len(&self) -> u64 {
        (**self).len()
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        (**self).read_at(offset, buf)
    }

    fn read_ahead(&self, pages: &mut dyn Iterator<Item = u64>, page_size: u64) {
        (**self).read_ahead(pages, page_size);
    }

    fn buffer_bytes(&self) -> usize {
        (**self).buffer_bytes()
    }
}
