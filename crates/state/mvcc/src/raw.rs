//! Encodes and inspects `mvccpb.KeyValue` messages without building the decoded form.

use api::kv::RawKeyValue;
use bytes::{BufMut, Bytes};
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint, encoded_len_varint};

/// The fields of a key-value to encode. Zero values are omitted, as in protobuf.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Parts<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    pub(crate) version: i64,
    pub(crate) value: &'a [u8],
    pub(crate) lease: i64,
}

impl Parts<'_> {
    /// Encodes the message. Spare capacity would stay in memory as long as the ring holds it.
    pub(crate) fn encode(&self) -> RawKeyValue {
        let mut out = Vec::with_capacity(self.encoded_len());
        self.put(&mut out);
        RawKeyValue(out.into())
    }

    #[inline]
    pub(crate) fn encoded_len(&self) -> usize {
        let key = self.key.len();
        let value = self.value.len();
        let numbers = [
            key as i64,
            self.create_revision,
            self.mod_revision,
            self.version,
            value as i64,
            self.lease,
        ];
        // Each field has a one-byte tag.
        let heads = numbers.iter().filter(|number| **number != 0);
        heads.map(|number| 1 + encoded_len_varint(*number as u64)).sum::<usize>() + key + value
    }

    #[inline]
    pub(crate) fn put(&self, out: &mut impl BufMut) {
        put_bytes(1, self.key, out);
        put_number(2, self.create_revision, out);
        put_number(3, self.mod_revision, out);
        put_number(4, self.version, out);
        put_bytes(5, self.value, out);
        put_number(6, self.lease, out);
    }
}

#[inline]
fn put_number(tag: u32, value: i64, out: &mut impl BufMut) {
    if value != 0 {
        put_head(tag, WireType::Varint, value as u64, out);
    }
}

#[inline]
fn put_bytes(tag: u32, bytes: &[u8], out: &mut impl BufMut) {
    if !bytes.is_empty() {
        put_head(tag, WireType::LengthDelimited, bytes.len() as u64, out);
        out.put_slice(bytes);
    }
}

#[inline]
fn put_head(tag: u32, kind: WireType, number: u64, out: &mut impl BufMut) {
    encode_key(tag, kind, out);
    encode_varint(number, out);
}

/// Returns the key of an encoded key-value without copying it, or `None` if the message is
/// malformed.
pub(crate) fn key(raw: &RawKeyValue) -> Option<Bytes> {
    match leading_key(&raw.0) {
        Some(key) => Some(raw.0.slice_ref(key)),
        None => Some(raw.decode().ok()?.key),
    }
}

/// Borrows the key of an encoded key-value, if it is the first field, as it normally is.
pub(crate) fn leading_key(value: &[u8]) -> Option<&[u8]> {
    const KEY_TAG: u8 = 0x0a;
    let mut rest = value.strip_prefix(&[KEY_TAG])?;
    let length = decode_varint(&mut rest).ok()?;
    rest.get(..usize::try_from(length).ok()?)
}

/// Returns the length of the key and the value together, without decoding the message.
pub fn key_and_value_bytes(raw: &RawKeyValue) -> usize {
    let mut rest = &raw.0[..];
    let mut total = 0;
    // Each field is a tag of one byte and a number, which is a length for the key and the value.
    while let Some(tag) = rest.split_off_first()
        && let Ok(number) = decode_varint(&mut rest)
    {
        if *tag & 7 == WireType::LengthDelimited as u8 {
            total += rest.split_off(..number as usize).map_or(0, <[u8]>::len);
        }
    }
    total
}

/// Works like [`key`], but faster, for a message from [`Parts::encode`] whose key length is known.
pub(crate) fn key_of_encoded(raw: &RawKeyValue, key_len: usize) -> Bytes {
    if key_len == 0 {
        return Bytes::new();
    }
    let start = 1 + encoded_len_varint(key_len as u64);
    raw.0.slice(start..start + key_len)
}

#[cfg(test)]
mod tests {
    use api::kv::KeyValue;

    use super::*;

    #[test]
    fn encodes_as_the_message_does() {
        let long = vec![b'k'; 300];
        for key in [&b""[..], b"key", &long] {
            for (number, value) in [(0, &b""[..]), (5, b"value"), (i64::MAX, b"v"), (-1, b"")] {
                let parts = Parts {
                    key,
                    create_revision: number,
                    mod_revision: number,
                    version: number,
                    value,
                    lease: number,
                };
                let message = KeyValue {
                    key: Bytes::copy_from_slice(key),
                    create_revision: number,
                    mod_revision: number,
                    version: number,
                    value: Bytes::copy_from_slice(value),
                    lease: number,
                };
                let raw = parts.encode();
                assert_eq!(raw, message.to_raw());
                assert_eq!(parts.encoded_len(), raw.0.len());
                assert_eq!(super::key(&raw).unwrap(), key);
                assert_eq!(key_of_encoded(&raw, key.len()), key);
                assert_eq!(key_and_value_bytes(&raw), key.len() + value.len());
            }
        }
        let odd = RawKeyValue(Bytes::from_static(b"\x10\x05\x0a\x01k"));
        assert_eq!(key(&odd).unwrap(), "k");
        assert_eq!(key(&RawKeyValue(Bytes::from_static(b"\x0a\x05k"))), None);
    }
}
