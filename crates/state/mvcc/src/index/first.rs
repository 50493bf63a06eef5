//! The first key of each chunk, for the binary search over chunks.

use super::chunk::Chunk;

/// As much of a chunk's first key as fits in one cache line.
#[derive(Clone, Copy, Debug, PartialEq)]
#[repr(align(64))]
pub(super) struct FirstKey {
    bytes: [u8; FirstKey::BYTES],
    len: u8,
}

impl FirstKey {
    const BYTES: usize = thresholds::INDEX_FIRST_KEY_BYTES;

    pub(super) fn of(chunk: &Chunk) -> FirstKey {
        let key = chunk.entry(0).key();
        let len = key.len().min(FirstKey::BYTES);
        let mut bytes = [0; FirstKey::BYTES];
        bytes[..len].copy_from_slice(&key[..len]);
        FirstKey { bytes, len: len as u8 }
    }

    /// Whether the first key of `chunk` is at or before `key`. `self` must belong to `chunk`.
    pub(super) fn is_at_or_before(&self, key: &[u8], chunk: &Chunk) -> bool {
        let own = &self.bytes[..usize::from(self.len)];
        if own.len() == FirstKey::BYTES && key.starts_with(own) {
            return chunk.starts_at_or_before(key);
        }
        own <= key
    }
}
