//! Makes raw gRPC calls, with arbitrary bytes as the message and an arbitrary method path.

use bytes::{Buf, BufMut, Bytes};
use cluster::connection::with_token;
use http::uri::PathAndQuery;
use tonic::{
    Request, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

/// Sends `body` as the single message of a unary call to `path` (`/package.Service/Method`).
pub async fn unary(channel: Channel, path: &str, body: Bytes) -> Result<Bytes, Status> {
    call(channel, path, body, false, None).await.map(Option::unwrap_or_default)
}

/// Sends `body` as the single message of a unary or streaming call, with an authentication token,
/// if any. Returns the first response message, or `None` if a stream closes without one.
pub async fn call(
    channel: Channel,
    path: &str,
    body: Bytes,
    streams: bool,
    token: Option<&str>,
) -> Result<Option<Bytes>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::try_from(path).expect("the caller gives a path");
    let request = match token {
        Some(token) => with_token(body, token),
        None => Request::new(body),
    };
    if streams {
        let messages = request.map(tokio_stream::once);
        grpc.streaming(messages, path, Plain).await?.into_inner().message().await
    } else {
        Ok(Some(grpc.unary(request, path, Plain).await?.into_inner()))
    }
}

/// A codec that passes bytes through unchanged.
#[derive(Clone, Copy, Debug, Default)]
struct Plain;

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Plain;
    type Decoder = Plain;

    fn encoder(&mut self) -> Plain {
        Plain
    }

    fn decoder(&mut self) -> Plain {
        Plain
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
