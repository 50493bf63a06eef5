//! `mvccpb.KeyValue` in its two forms: decoded, and as the bytes that are stored and sent.
//!
//! A key-value is encoded once, when it is put. Responses and events then carry those bytes, which
//! are decoded only when a field is needed.

use bytes::{Buf, BufMut, Bytes};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, skip_field},
};

use crate::etcdserverpb::RangeResponse;

/// One version of one key (`mvccpb.KeyValue`).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyValue {
    /// The key, which is never empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Revision of the put that began this generation of the key.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// Revision of this version.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// The number of puts in this generation, starting at 1.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value, which the server does not interpret.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease that the key is attached to, or 0.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

impl KeyValue {
    /// Returns the encoded form.
    pub fn to_raw(&self) -> RawKeyValue {
        RawKeyValue(self.encode_to_vec().into())
    }
}

/// An encoded [`KeyValue`]. As a field of another message, its bytes are copied unchanged.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct RawKeyValue(pub Bytes);

impl RawKeyValue {
    /// Decodes the key-value.
    pub fn decode(&self) -> Result<KeyValue, DecodeError> {
        KeyValue::decode(self.0.clone())
    }

    /// Returns the key without decoding the rest. It is empty unless it is the first field, where
    /// etcd and oxetcd put it.
    pub fn leading_key(&self) -> &[u8] {
        let [0x0a, rest @ ..] = &self.0[..] else { return &[] };
        let mut rest = rest;
        let length = prost::decode_length_delimiter(&mut rest).unwrap_or(0);
        rest.get(..length).unwrap_or_default()
    }
}

impl std::fmt::Debug for RawKeyValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.decode() {
            Ok(kv) => kv.fmt(f),
            Err(_) => write!(f, "RawKeyValue({:?})", self.0),
        }
    }
}

impl Message for RawKeyValue {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    /// Appends the field with its tag, because protobuf merges messages by concatenating them.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        let mut out = Vec::with_capacity(self.0.len() + 32);
        out.extend_from_slice(&self.0);
        prost::encoding::encode_key(tag, wire_type, &mut out);
        match wire_type {
            WireType::Varint => {
                prost::encoding::encode_varint(prost::encoding::decode_varint(buf)?, &mut out);
            }
            WireType::LengthDelimited => {
                let mut field = Bytes::new();
                prost::encoding::bytes::merge(wire_type, &mut field, buf, ctx)?;
                prost::encoding::encode_varint(field.len() as u64, &mut out);
                out.extend_from_slice(&field);
            }
            _ => {
                out.truncate(self.0.len());
                skip_field(wire_type, tag, buf, ctx)?;
            }
        }
        self.0 = out.into();
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

impl RangeResponse {
    /// The field number of `kvs`.
    pub const KVS: u32 = 2;

    /// Decodes a response without copying its key-values. Each keeps all of `message` allocated.
    pub fn decode_shared(mut message: Bytes) -> Result<RangeResponse, DecodeError> {
        let mut response = RangeResponse::default();
        while !message.is_empty() {
            let (tag, wire_type) = prost::encoding::decode_key(&mut message)?;
            let context = DecodeContext::default();
            if tag == RangeResponse::KVS {
                let kv = response.kvs.push_mut(RawKeyValue::default());
                prost::encoding::bytes::merge(wire_type, &mut kv.0, &mut message, context)?;
            } else {
                response.merge_field(tag, wire_type, &mut message, context)?;
            }
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_key_values_point_into_their_message() {
        let kv = KeyValue { key: "k".into(), value: "v".into(), lease: 7, ..KeyValue::default() };
        let kvs = vec![kv.to_raw(); 2];
        let sent = RangeResponse { header: Some(Default::default()), kvs, more: true, count: 3 };
        let message = Bytes::from(sent.encode_to_vec());
        let got = RangeResponse::decode_shared(message.clone()).unwrap();
        assert_eq!(got, sent);
        assert!(got.kvs.iter().all(|kv| message.as_ptr_range().contains(&kv.0.as_ptr())));
        RangeResponse::decode_shared(message.slice(..6)).unwrap_err();
    }

    #[test]
    fn raw_survives_the_wire_inside_another_message() {
        let kv = KeyValue {
            key: "k".into(),
            create_revision: 2,
            mod_revision: i64::MAX,
            version: 3,
            value: vec![0, 255].into(),
            lease: -7,
        };
        let sent = crate::etcdserverpb::PutResponse { header: None, prev_kv: Some(kv.to_raw()) };
        let bytes = sent.encode_to_vec();
        let got = crate::etcdserverpb::PutResponse::decode(&bytes[..]).unwrap();
        assert_eq!(got, sent);
        assert_eq!(got.prev_kv.unwrap().decode().unwrap(), kv);
    }
}
