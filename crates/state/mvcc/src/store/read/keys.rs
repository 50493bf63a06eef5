//! Encodes keys without their values, from the index alone.

use api::kv::RawKeyValue;
use bytes::BytesMut;

use crate::{
    index::{Entry, Version},
    raw::Parts,
};

/// The size up to which the blocks that keys share grow.
const BLOCK_BYTES: usize = 8 << 10;

/// Encodes many keys into each block of memory, because allocating costs more than encoding.
#[derive(Default)]
pub(super) struct KeyEncoder {
    key: Vec<u8>,
    /// The unused rest of the current block.
    block: BytesMut,
    /// The size of the next block. It grows with the keys, so that a short result wastes little.
    block_bytes: usize,
    block_bytes_max: usize,
}

impl KeyEncoder {
    /// One key keeps its whole block in memory, so keys share blocks only if `all_are_kept`.
    pub(super) fn new(all_are_kept: bool) -> KeyEncoder {
        let block_bytes_max = if all_are_kept { BLOCK_BYTES } else { 0 };
        KeyEncoder { block_bytes_max, ..KeyEncoder::default() }
    }

    /// The lease is omitted, as in etcd 3.7.
    pub(super) fn encode(&mut self, entry: &Entry, version: &Version) -> RawKeyValue {
        let parts = Parts {
            key: entry.key_in(&mut self.key),
            create_revision: version.create,
            mod_revision: version.main,
            version: version.version,
            ..Parts::default()
        };
        let bytes = parts.encoded_len();
        if bytes > self.block_bytes / 8 {
            self.block_bytes = self.block_bytes_max.min(self.block_bytes + bytes);
            return parts.encode();
        }

        if self.block.len() < bytes {
            self.block = BytesMut::zeroed(self.block_bytes);
            self.block_bytes = self.block_bytes_max.min(2 * self.block_bytes);
        }
        let mut encoded = self.block.split_to(bytes);
        parts.put(&mut &mut encoded[..]);
        RawKeyValue(encoded.freeze())
    }
}
