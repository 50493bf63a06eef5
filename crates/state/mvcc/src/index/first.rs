//! The first keys of chunks, by which a chunk is found.

use super::chunk::Chunk;

/// The first key of a chunk, as much as fits into one line of the processor's cache.
#[derive(Clone, Copy, Debug)]
#[repr(align(64))]
pub(super) struct First {
    bytes: [u8; First::BYTES],
    len: u8,
}

impl First {
    const BYTES: usize = thresholds::INDEX_FIRST_KEY_BYTES;

    /// The first key of a chunk, which has one.
    pub(super) fn of(chunk: &Chunk) -> First {
        let key = chunk.entry(0).key();
        let len = key.len().min(First::BYTES);
        let mut bytes = [0; First::BYTES];
        bytes[..len].copy_from_slice(&key[..len]);
        First { bytes, len: len as u8 }
    }

    /// Whether the first key of `chunk`, which this is of, is at or before `key`.
    pub(super) fn is_at_or_before(&self, key: &[u8], chunk: &Chunk) -> bool {
        let own = &self.bytes[..usize::from(self.len)];
        if own.len() == First::BYTES && key.starts_with(own) {
            return chunk.begins_by(key);
        }
        own <= key
    }
}
