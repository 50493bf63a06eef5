//! Encodes messages into memory that is reserved for them.
//!
//! prost writes tags and numbers byte by byte, and a `BytesMut` calls `memcpy` for each byte, which
//! is a third of the cost of a watch event. Writes to a slice are inlined.

use bytes::BufMut;
use prost::Message;

/// Appends a message to `out`. `length` must be its `encoded_len`.
///
/// # Panics
/// If `out` has less spare capacity than `length`, or if the message is longer.
pub fn append(message: &impl Message, length: usize, out: &mut impl BufMut) {
    // SAFETY: The slice must not be read, and no uninitialized bytes may be written to it. It is
    // used only as a `BufMut`, to which prost writes initialized bytes.
    let mut spare = unsafe { out.chunk_mut()[..length].as_uninit_slice_mut() };
    message.encode_raw(&mut spare);
    let written = length - spare.len();
    // SAFETY: The first `written` bytes must be initialized. A slice that is used as a `BufMut`
    // advances only over bytes that were written to it.
    unsafe { out.advance_mut(written) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdserverpb::PutRequest;

    #[test]
    fn the_encoding_matches_prost() {
        for (bytes, lease) in [(0, 0), (1, -1), (70_000, 300)] {
            let put = PutRequest { value: vec![7; bytes].into(), lease, ..Default::default() };
            let mut out = bytes::BytesMut::from("before");
            out.reserve(put.encoded_len());
            append(&put, put.encoded_len(), &mut out);
            assert_eq!(out, [&b"before"[..], &put.encode_to_vec()].concat());
        }
    }
}
