//! Buffers encoded frames for a connection. Small pieces are concatenated, and large payloads are
//! shared.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};

/// Payloads of at least this size become their own segment. Smaller ones are cheaper to copy.
pub(super) const SHARED_BYTES_MIN: usize = 16 * 1024;
/// The minimum growth of the buffer, so that several small frames share an allocation.
const BUFFER_BYTES: usize = 4 * 1024;

/// Encoded bytes as a queue of segments.
#[derive(Debug, Default)]
pub struct Output {
    segments: VecDeque<Bytes>,
    open: BytesMut,
    len: usize,
}

impl Output {
    pub fn new() -> Output {
        Output::default()
    }

    pub fn len(&self) -> usize {
        self.len + self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the buffer, with capacity for `size` more bytes.
    pub(super) fn reserve(&mut self, size: usize) -> &mut BytesMut {
        if self.open.capacity() - self.open.len() < size {
            self.open.reserve(size.max(BUFFER_BYTES));
        }
        &mut self.open
    }

    pub(super) fn put_u64(&mut self, value: u64) {
        self.reserve(8).put_u64(value);
    }

    /// Adds a payload: shared when it is large, copied when it is small.
    pub(super) fn put_bytes(&mut self, payload: &Bytes) {
        if payload.len() < SHARED_BYTES_MIN {
            self.reserve(payload.len()).extend_from_slice(payload);
            return;
        }
        self.close();
        self.len += payload.len();
        self.segments.push_back(payload.clone());
    }

    pub fn pop(&mut self) -> Option<Bytes> {
        if self.segments.is_empty() {
            self.close();
        }
        let segment = self.segments.pop_front()?;
        self.len -= segment.len();
        Some(segment)
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            let segment = self.open.split().freeze();
            self.len += segment.len();
            self.segments.push_back(segment);
        }
    }
}
