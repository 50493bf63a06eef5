//! Presents received chunks as one byte sequence, and copies only reads that span chunks.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

/// Bytes received and not yet decoded.
///
/// A piece that lies within one chunk is taken without copying it.
#[derive(Debug, Default)]
pub struct Input {
    chunks: VecDeque<Bytes>,
    len: usize,
}

impl Input {
    pub fn new() -> Input {
        Input::default()
    }

    pub fn push(&mut self, chunk: Bytes) {
        self.len += chunk.len();
        if !chunk.is_empty() {
            self.chunks.push_back(chunk);
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn take_u8(&mut self) -> Option<u8> {
        Some(self.take(1)?[0])
    }

    pub fn take_u64(&mut self) -> Option<u64> {
        Some(self.take(8)?.get_u64())
    }

    /// Removes and returns the first `size` bytes, or `None` if fewer are available.
    pub fn take(&mut self, size: usize) -> Option<Bytes> {
        if self.len < size {
            return None;
        }
        self.len -= size;
        let first = match self.chunks.front_mut() {
            Some(first) if size < first.len() => return Some(first.split_to(size)),
            Some(first) if size == first.len() => return self.chunks.pop_front(),
            Some(first) => first,
            None => return Some(Bytes::new()),
        };
        let mut joined = BytesMut::with_capacity(size);
        joined.extend_from_slice(first);
        self.chunks.pop_front();
        while joined.len() < size {
            let next = self.chunks.front_mut().expect("`len` counts the bytes of all chunks");
            let wanted = (size - joined.len()).min(next.len());
            joined.extend_from_slice(&next.split_to(wanted));
            if next.is_empty() {
                self.chunks.pop_front();
            }
        }
        Some(joined.freeze())
    }

    pub fn into_chunks(self) -> impl Iterator<Item = Bytes> {
        self.chunks.into_iter()
    }
}
