//! A codec that hides the types of a unary call, so that the retry loop and tonic's code are
//! compiled once, and not for every method in every crate that calls it.

use std::any::Any;

use api::etcdserverpb::RangeResponse;
use bytes::{Buf as _, BufMut, Bytes};
use prost::{DecodeError, Message};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

/// The size from which a range is decoded without a copy. A small one is copied, because it would
/// keep a read buffer of several times its size allocated.
const SHARED_MIN_BYTES: usize = 64 << 10;

/// A decoded response, of the type that was given to [`AnyCodec::expecting`].
pub(crate) type AnyResponse = Box<dyn Any + Send + Sync>;

/// Sends a request that is already encoded, and decodes the response.
#[derive(Clone, Copy)]
pub(crate) struct AnyCodec {
    decode: fn(&mut DecodeBuf<'_>) -> Result<AnyResponse, DecodeError>,
}

impl AnyCodec {
    pub(crate) fn expecting<R: Message + Default + Send + 'static>() -> AnyCodec {
        AnyCodec { decode: |buffer| Ok(Box::new(R::decode(buffer)?)) }
    }

    /// Returns a codec whose response is the [`Bytes`] of the message.
    pub(crate) fn without_decoding() -> AnyCodec {
        AnyCodec { decode: |buffer| Ok(Box::new(buffer.copy_to_bytes(buffer.remaining()))) }
    }

    /// Expects a [`RangeResponse`].
    pub(crate) const RANGE: AnyCodec = AnyCodec {
        decode: |buffer| {
            Ok(Box::new(match buffer.remaining() {
                ..SHARED_MIN_BYTES => RangeResponse::decode(buffer)?,
                length => RangeResponse::decode_shared(buffer.copy_to_bytes(length))?,
            }))
        },
    };
}

impl Codec for AnyCodec {
    type Encode = Bytes;
    type Decode = AnyResponse;
    type Encoder = AnyCodec;
    type Decoder = AnyCodec;

    fn encoder(&mut self) -> AnyCodec {
        *self
    }

    fn decoder(&mut self) -> AnyCodec {
        *self
    }
}

impl Encoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, request: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&request);
        Ok(())
    }
}

impl Decoder for AnyCodec {
    type Item = AnyResponse;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyResponse>, Status> {
        (self.decode)(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
