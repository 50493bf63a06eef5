//! The response to a range as the member has encoded it, which the proxy caches and passes on.

use api::etcdserverpb::{RangeResponse, ResponseHeader};
use bytes::Bytes;
use client::error::Error;
use prost::{DecodeError, Message};
use tonic::Status;

/// A shorter message is copied, because it shares a larger buffer, which the cache would keep.
const SHARED_MIN_BYTES: usize = 64 << 10;
/// The number and wire type of the field `header`.
const HEADER_KEY: u8 = 0x0a;

#[derive(Clone)]
pub(crate) struct EncodedRange {
    pub(crate) header: Option<ResponseHeader>,
    pub(crate) message: Bytes,
}

impl EncodedRange {
    pub(crate) fn new(mut message: Bytes) -> Result<EncodedRange, Error> {
        // etcd and oxetcd encode the header first. Skipping the other fields would load them all.
        let header = message.strip_prefix(&[HEADER_KEY]).map(Message::decode_length_delimited);
        let header = header.transpose().map_err(malformed)?;
        if message.len() < SHARED_MIN_BYTES {
            message = Bytes::copy_from_slice(&message);
        }
        Ok(EncodedRange { header, message })
    }

    pub(crate) fn of(response: &RangeResponse) -> EncodedRange {
        EncodedRange { header: response.header, message: response.encode_to_vec().into() }
    }

    pub(crate) fn decode(self) -> Result<RangeResponse, Error> {
        RangeResponse::decode_shared(self.message).map_err(malformed)
    }
}

fn malformed(error: DecodeError) -> Error {
    Status::internal(error.to_string()).into()
}

#[cfg(test)]
mod tests {
    use api::kv::KeyValue;

    use super::*;

    #[test]
    fn only_a_large_response_keeps_its_buffer() {
        for bytes in [10, SHARED_MIN_BYTES] {
            let header = Some(ResponseHeader { revision: 7, ..ResponseHeader::default() });
            let kv = KeyValue { value: vec![1; bytes].into(), ..KeyValue::default() };
            let response = RangeResponse { header, kvs: vec![kv.to_raw()], more: true, count: 2 };
            let message = EncodedRange::of(&response).message;

            let encoded = EncodedRange::new(message.clone()).unwrap();
            assert_eq!(encoded.header, header);
            assert_eq!(encoded.message.as_ptr() == message.as_ptr(), bytes == SHARED_MIN_BYTES);
            assert_eq!(encoded.decode().unwrap(), response);
            assert!(EncodedRange::new(message.slice(..3)).is_err());
        }
    }
}
