//! The response to a range, in which values from the backend may still be compressed.

use api::etcdserverpb::RangeResponse;
use backend::Compressed;
use prost::{Message as _, encoding::encoded_len_varint};

/// A response, and the key-values that it lacks.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct List {
    pub(crate) response: RangeResponse,
    /// The key-values that belong at these ascending positions of `response.kvs`, which is empty there.
    pub(crate) compressed: Vec<(usize, Compressed)>,
}

impl List {
    /// Returns the length of the message with all of its key-values.
    pub(crate) fn encoded_len(&self) -> usize {
        // Each empty key-value already counts for its tag and for one byte of its length.
        let missing = |length: usize| encoded_len_varint(length as u64) - 1 + length;
        let missing: usize = self.compressed.iter().map(|(_, value)| missing(value.length())).sum();
        self.response.encoded_len() + missing
    }
}
