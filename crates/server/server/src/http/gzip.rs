//! Decompresses the messages of a request before tonic reads them.
//!
//! A gzip stream may have several members (RFC 1952, section 2.2). tonic reads only the first, and would
//! serve a truncated request.

use std::io::{self, Read as _};

use bytes::{BufMut as _, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use http_body_util::{BodyExt as _, StreamBody};
use http_stack::{framing, grpc::PREFIX_BYTES};
use hyper::body::Frame;
use tonic::{Status, body::Body};

/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;

/// Returns the messages of `body` uncompressed. Each may have `limit` bytes, compressed or not.
pub(super) fn decompress(body: Body, limit: usize) -> Body {
    let next = move |(mut body, mut buffer): (Body, BytesMut)| async move {
        let message = next_message(&mut body, &mut buffer, limit).await?;
        Ok::<_, Status>(message.map(|message| (Frame::data(message), (body, buffer))))
    };
    Body::new(StreamBody::new(futures_util::stream::try_unfold((body, BytesMut::new()), next)))
}

/// Returns the next message with its prefix.
async fn next_message(
    body: &mut Body,
    buffer: &mut BytesMut,
    limit: usize,
) -> Result<Option<Bytes>, Status> {
    loop {
        if let Some((flag, length)) = framing::prefix(buffer) {
            if length > limit {
                let text = format!("grpc: received message larger than max ({length} vs. {limit})");
                return Err(Status::resource_exhausted(text));
            }
            if buffer.len() >= PREFIX_BYTES + length {
                let message = buffer.split_to(PREFIX_BYTES + length).freeze();
                return match flag {
                    COMPRESSED => inflate(&message[PREFIX_BYTES..], limit).map(Some),
                    _ => Ok(Some(message)),
                };
            }
        }
        match body.frame().await {
            Some(frame) => buffer.put(frame?.into_data().unwrap_or_default()),
            None if buffer.is_empty() => return Ok(None),
            None => return Err(Status::internal(io::ErrorKind::UnexpectedEof.to_string())),
        }
    }
}

fn inflate(compressed: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut message = vec![0; PREFIX_BYTES];
    let mut decoder = MultiGzDecoder::new(compressed).take((limit as u64).saturating_add(1));
    let length = decoder.read_to_end(&mut message);
    let length = length.map_err(|_| Status::internal("grpc: failed to decompress the message"))?;
    let Some(length) = u32::try_from(length).ok().filter(|_| length <= limit) else {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        return Err(Status::resource_exhausted(text));
    };
    message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(message.into())
}
