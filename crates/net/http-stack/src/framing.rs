//! The framing of gRPC messages, as specified by "gRPC over HTTP2": a compression flag of one byte,
//! a big-endian length of four bytes, and the message.

use bytes::{BufMut, Bytes, BytesMut};

use crate::grpc::PREFIX_BYTES;

/// A response is not a sequence of uncompressed gRPC messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The server compressed a message, although the client did not offer compression.
    #[error("received a compressed gRPC message (flag {0}), but compression was not negotiated")]
    Compressed(u8),
    /// The stream ended within a message.
    #[error("the stream closed in the middle of a gRPC message")]
    Truncated,
}

/// Appends the prefix of an uncompressed message of `len` bytes, and reserves capacity for the
/// message.
#[inline]
pub fn begin(len: usize, out: &mut BytesMut) {
    out.reserve(PREFIX_BYTES + len);
    out.put_u8(0);
    out.put_u32(u32::try_from(len).expect("requests are far smaller than 4 GiB"));
}

/// Splits a byte stream into messages. A message that lies within one chunk is not copied.
#[derive(Debug, Default)]
pub struct Decoder {
    /// The unread rest of the last chunk. It is empty while `joined` is in use.
    chunk: Bytes,
    /// Pieces of a message that spans chunks.
    joined: BytesMut,
}

impl Decoder {
    pub fn push(&mut self, chunk: Bytes) {
        if self.joined.is_empty() && self.chunk.is_empty() {
            self.chunk = chunk;
            return;
        }
        self.joined.extend_from_slice(&std::mem::take(&mut self.chunk));
        self.joined.extend_from_slice(&chunk);
    }

    /// Returns the next message, or `None` if more bytes are needed.
    pub fn next_message(&mut self) -> Result<Option<Bytes>, FrameError> {
        let buffered: &[u8] = if self.joined.is_empty() { &self.chunk } else { &self.joined };
        let Some((flag, len)) = prefix(buffered) else { return Ok(None) };
        if flag != 0 {
            return Err(FrameError::Compressed(flag));
        }
        let total = PREFIX_BYTES + len;
        if buffered.len() < total {
            self.joined.reserve(total.saturating_sub(self.joined.len()));
            return Ok(None);
        }
        let framed = if self.joined.is_empty() {
            self.chunk.split_to(total)
        } else {
            self.joined.split_to(total).freeze()
        };
        Ok(Some(framed.slice(PREFIX_BYTES..)))
    }

    /// Returns the length of the next message, once its prefix has arrived and if it is not
    /// compressed.
    pub fn next_length(&self) -> Option<usize> {
        let buffered: &[u8] = if self.joined.is_empty() { &self.chunk } else { &self.joined };
        prefix(buffered).filter(|(flag, _)| *flag == 0).map(|(_, length)| length)
    }

    /// Removes up to `bytes` that have arrived, for a caller that reads a message in pieces.
    pub fn take(&mut self, bytes: usize) -> Bytes {
        if !self.joined.is_empty() {
            self.chunk = std::mem::take(&mut self.joined).freeze();
        }
        self.chunk.split_to(bytes.min(self.chunk.len()))
    }

    /// Checks that the stream ended between messages.
    pub fn finish(&self) -> Result<(), FrameError> {
        if self.chunk.is_empty() && self.joined.is_empty() {
            Ok(())
        } else {
            Err(FrameError::Truncated)
        }
    }
}

/// Returns the compression flag and the length of the message at the start of `buffered`.
#[inline]
pub fn prefix(buffered: &[u8]) -> Option<(u8, usize)> {
    let header = buffered.first_chunk::<PREFIX_BYTES>()?;
    let len = u32::from_be_bytes([header[1], header[2], header[3], header[4]]);
    Some((header[0], len as usize))
}

/// Returns the message in `data`, if that is exactly one uncompressed message of at most `max`
/// bytes.
pub fn single(data: &Bytes, max: usize) -> Option<Bytes> {
    let (flag, length) = prefix(data)?;
    let plain = flag == 0 && length == data.len() - PREFIX_BYTES && length <= max;
    plain.then(|| data.slice(PREFIX_BYTES..))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(bodies: &[&[u8]]) -> Vec<u8> {
        let mut out = Vec::new();
        for body in bodies {
            out.push(0);
            out.extend_from_slice(&(body.len() as u32).to_be_bytes());
            out.extend_from_slice(body);
        }
        out
    }

    #[test]
    fn only_one_uncompressed_message_is_single() {
        let of = |bytes: &'static [u8]| single(&Bytes::from_static(bytes), 3);
        assert_eq!(of(b"\0\0\0\0\x02ab").unwrap(), "ab");
        assert_eq!(of(b"\0\0\0\0\0").unwrap(), "");
        for other in [
            &b""[..],
            b"\0\0\0",
            b"\x01\0\0\0\x02ab",
            b"\0\0\0\0\x02a",
            b"\0\0\0\0\x02abc",
            b"\0\0\0\0\x01a\0\0\0\0\x01b",
            b"\0\0\0\0\x04abcd",
        ] {
            assert_eq!(of(other), None, "{other:?}");
        }
    }

    #[test]
    fn a_prefix_has_flag_and_length() {
        let mut out = BytesMut::new();
        begin(258, &mut out);
        assert_eq!(&out[..], [0, 0, 0, 1, 2]);
    }

    #[test]
    fn messages_are_decoded_from_chunks_of_any_size() {
        let bodies: [&[u8]; 4] = [b"first", b"", b"third message", b"x"];
        let stream = framed(&bodies);
        for size in 1..=stream.len() {
            let mut decoder = Decoder::default();
            let mut seen = Vec::new();
            for chunk in stream.chunks(size) {
                decoder.push(Bytes::copy_from_slice(chunk));
                while let Some(message) = decoder.next_message().expect("plain messages") {
                    seen.push(message);
                }
            }
            assert_eq!(seen, bodies, "chunks of {size}");
            assert_eq!(decoder.finish(), Ok(()));
        }
    }

    #[test]
    fn compressed_and_truncated_messages_are_rejected() {
        let mut decoder = Decoder::default();
        decoder.push(Bytes::from_static(&[1, 0, 0, 0, 0]));
        assert_eq!(decoder.next_message(), Err(FrameError::Compressed(1)));

        let mut decoder = Decoder::default();
        decoder.push(Bytes::from_static(&[0, 0, 0, 0, 9, 1]));
        assert_eq!(decoder.next_message(), Ok(None));
        assert_eq!(decoder.finish(), Err(FrameError::Truncated));
    }
}
