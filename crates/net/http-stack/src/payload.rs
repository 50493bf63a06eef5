//! The data of HTTP/2 streams: one buffer, or several that are sent as if they were one.
//!
//! This lets a large response send its values without copying them into one buffer first.

use std::{collections::VecDeque, io::IoSlice};

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Shorter parts are copied together, because handling a separate part costs as much as copying
/// this many bytes.
pub const SHARED_MIN_BYTES: usize = 512;

pub enum Payload {
    Whole(Bytes),
    Parts {
        /// The parts that are not consumed yet. None of them is empty.
        parts: VecDeque<Bytes>,
        /// The total size of `parts`.
        remaining: usize,
    },
}

/// Returns `data` in a form that keeps `guard` alive until the last of its bytes is dropped, which
/// is when they have been written to the connection.
pub fn keeping(data: Bytes, guard: impl Send + 'static) -> Bytes {
    struct Owner<G> {
        data: Bytes,
        _guard: G,
    }
    impl<G> AsRef<[u8]> for Owner<G> {
        fn as_ref(&self) -> &[u8] {
            &self.data
        }
    }
    Bytes::from_owner(Owner { data, _guard: guard })
}

impl Payload {
    /// Removes the first `count` bytes, and returns them. The payload must have that many.
    pub(crate) fn split_to(&mut self, count: usize) -> Payload {
        if count == self.remaining() {
            return std::mem::replace(self, Bytes::new().into());
        }
        match self {
            Payload::Whole(bytes) => bytes.split_to(count).into(),
            Payload::Parts { parts, remaining } => {
                let mut first = VecDeque::new();
                let mut left = count;
                while let Some(part) = parts.pop_front_if(|part| part.len() <= left) {
                    left -= part.len();
                    first.push_back(part);
                }
                if left > 0 {
                    first.push_back(parts[0].split_to(left));
                }
                *remaining -= count;
                Payload::Parts { parts: first, remaining: count }
            }
        }
    }

    /// Keeps `guard` alive until the payload has been written or dropped.
    pub fn keep(&mut self, guard: impl Send + 'static) {
        let last = match self {
            Payload::Whole(bytes) => Some(bytes),
            Payload::Parts { parts, .. } => parts.back_mut(),
        };
        if let Some(last) = last {
            *last = keeping(std::mem::take(last), guard);
        }
    }
}

impl From<Bytes> for Payload {
    fn from(bytes: Bytes) -> Payload {
        Payload::Whole(bytes)
    }
}

impl Buf for Payload {
    // The HTTP library calls these for each frame, from another crate.
    #[inline]
    fn remaining(&self) -> usize {
        match self {
            Payload::Whole(bytes) => bytes.len(),
            Payload::Parts { remaining, .. } => *remaining,
        }
    }

    #[inline]
    fn chunk(&self) -> &[u8] {
        match self {
            Payload::Whole(bytes) => bytes,
            Payload::Parts { parts, .. } => parts.front().map_or(&[], |part| part),
        }
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        match self {
            Payload::Whole(bytes) => bytes.chunks_vectored(slices),
            Payload::Parts { parts, .. } => {
                let count = slices.len().min(parts.len());
                for (slice, part) in slices.iter_mut().zip(parts) {
                    *slice = IoSlice::new(part);
                }
                count
            }
        }
    }

    #[inline]
    fn advance(&mut self, count: usize) {
        match self {
            Payload::Whole(bytes) => bytes.advance(count),
            Payload::Parts { parts, remaining } => {
                *remaining -= count;
                let mut left = count;
                while let Some(part) = parts.front_mut() {
                    if left < part.len() {
                        part.advance(left);
                        break;
                    }
                    left -= part.len();
                    parts.pop_front();
                }
            }
        }
    }
}

pub struct Builder {
    parts: VecDeque<Bytes>,
    /// The bytes that were copied since the last part.
    short: BytesMut,
    /// The total size of `parts`.
    length: usize,
}

impl Builder {
    /// Reserves capacity for `parts` parts and for `short` copied bytes.
    pub fn with_capacity(parts: usize, short: usize) -> Builder {
        let parts = VecDeque::with_capacity(parts);
        Builder { parts, short: BytesMut::with_capacity(short), length: 0 }
    }

    pub fn length(&self) -> usize {
        self.length + self.short.len()
    }

    /// Returns the buffer for bytes that are copied.
    pub fn short(&mut self) -> &mut BytesMut {
        &mut self.short
    }

    /// Adds bytes, which are copied only if they are short.
    pub fn add(&mut self, bytes: Bytes) {
        if bytes.len() < SHARED_MIN_BYTES {
            self.short.put_slice(&bytes);
            return;
        }
        self.end_short();
        self.push(bytes);
    }

    /// Returns everything added as one payload.
    pub fn build(mut self) -> Payload {
        self.end_short();
        Payload::Parts { parts: self.parts, remaining: self.length }
    }

    fn end_short(&mut self) {
        if !self.short.is_empty() {
            let short = self.short.split().freeze();
            self.push(short);
        }
    }

    fn push(&mut self, part: Bytes) {
        self.length += part.len();
        self.parts.push_back(part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload() -> (Payload, Vec<u8>) {
        let mut builder = Builder::with_capacity(1, 16);
        let mut all = Vec::new();
        for length in [3, 0, 600, 512, 511, 5, 4000] {
            let bytes = (0..length).map(|at| (at * 7 + length) as u8).collect::<Vec<_>>();
            builder.short().put_slice(b"head");
            all.extend_from_slice(b"head");
            all.extend_from_slice(&bytes);
            builder.add(bytes.into());
            assert_eq!(builder.length(), all.len());
        }
        builder.short().put_slice(b"tail");
        all.extend_from_slice(b"tail");
        (builder.build(), all)
    }

    #[test]
    fn a_payload_yields_its_bytes_in_steps_of_any_size() {
        for step in [1, 2, 13, 511, 5000, 1 << 20] {
            let (mut payload, all) = payload();
            let mut taken = Vec::new();
            while payload.has_remaining() {
                assert_eq!(payload.remaining(), all.len() - taken.len());
                let mut slices = [IoSlice::new(&[]); 3];
                let count = payload.chunks_vectored(&mut slices);
                assert_eq!(*slices[0], *payload.chunk());
                let seen = slices[..count].iter().flat_map(|slice| slice.iter().copied());
                let seen = seen.collect::<Vec<_>>();
                assert!(!seen.is_empty());
                let some = seen.len().min(step);
                taken.extend_from_slice(&seen[..some]);
                payload.advance(some);
            }
            assert!(taken == all, "in steps of {step}");
            assert_eq!(payload.chunk(), b"");
            assert_eq!(payload.chunks_vectored(&mut [IoSlice::new(&[]); 3]), 0);
        }
    }

    #[test]
    fn a_payload_splits_at_any_position() {
        for count in 0..=payload().1.len() {
            let (mut rest, all) = payload();
            let first = rest.split_to(count);
            assert_eq!((first.remaining(), rest.remaining()), (count, all.len() - count));
            assert!(first.chain(rest).copy_to_bytes(all.len()) == all, "at {count}");
        }
    }

    #[test]
    fn long_parts_are_shared_and_released_when_consumed() {
        let long = Bytes::from(vec![1; SHARED_MIN_BYTES]);
        let few = long.slice(1..);
        let mut builder = Builder::with_capacity(2, 16);
        builder.add(few);
        builder.add(long.clone());
        let mut payload = builder.build();
        assert!(!long.is_unique());
        payload.advance(2 * SHARED_MIN_BYTES - 2);
        assert_eq!((payload.remaining(), payload.chunk()), (1, &long[1..2]));
        payload.advance(1);
        assert!(long.is_unique());
    }

    #[test]
    fn a_single_buffer_is_passed_through() {
        let mut whole = Payload::from(Bytes::from_static(b"abc"));
        assert_eq!((whole.remaining(), whole.chunk()), (3, &b"abc"[..]));
        whole.advance(2);
        let mut slices = [IoSlice::new(&[]); 2];
        assert_eq!(whole.chunks_vectored(&mut slices), 1);
        assert_eq!(*slices[0], *b"c");
    }
}
