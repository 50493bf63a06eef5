//! Encodes messages into memory that is reserved for them.
//!
//! prost writes tags and numbers byte by byte, and a `BytesMut` calls `memcpy` for each: that is a
//! third of the cost of a watch event. A slice takes them inline.

use bytes::BufMut;
use prost::Message;

/// Appends a message of `length` bytes, its `encoded_len`, to `out`.
///
/// # Panics
/// Unless `out` has that room reserved, or if the message is longer.
pub fn append(message: &impl Message, length: usize, out: &mut impl BufMut) {
    // SAFETY: the room is only written to, and with initialized bytes.
    let mut room = unsafe { out.chunk_mut()[..length].as_uninit_slice_mut() };
    message.encode_raw(&mut room);
    let written = length - room.len();
    // SAFETY: a slice advances over the bytes that were written to it.
    unsafe { out.advance_mut(written) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdserverpb::PutRequest;

    #[test]
    fn the_bytes_are_those_of_prost() {
        for (bytes, lease) in [(0, 0), (1, -1), (70_000, 300)] {
            let put = PutRequest { value: vec![7; bytes].into(), lease, ..Default::default() };
            let mut out = bytes::BytesMut::from("before");
            out.reserve(put.encoded_len());
            append(&put, put.encoded_len(), &mut out);
            assert_eq!(out, [&b"before"[..], &put.encode_to_vec()].concat());
        }
    }
}
