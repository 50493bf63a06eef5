//! Removes passwords and tokens from entries before they are uploaded.

use bytes::Bytes;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field};

/// The field number of `InternalRaftRequest.authenticate`.
const AUTHENTICATE: u32 = 1012;

/// Returns an entry's data with any `authenticate` request emptied. A login changes nothing in the
/// backend, so the entry keeps its effect. Other data, including invalid protobuf, is returned
/// unchanged. Only the field keys are decoded.
pub fn without_secrets(data: &Bytes) -> Bytes {
    let Some(logins) = find_logins(data) else { return data.clone() };
    if logins.is_empty() {
        return data.clone();
    }
    let mut clean = Vec::with_capacity(data.len());
    let mut from = 0;
    for (start, end) in logins {
        clean.extend_from_slice(&data[from..start]);
        encode_key(AUTHENTICATE, WireType::LengthDelimited, &mut clean);
        encode_varint(0, &mut clean);
        from = end;
    }
    clean.extend_from_slice(&data[from..]);
    clean.into()
}

/// Returns the byte ranges of the `authenticate` fields, or `None` if the data is not valid
/// protobuf.
fn find_logins(data: &Bytes) -> Option<Vec<(usize, usize)>> {
    let mut logins = Vec::new();
    let mut rest = &data[..];
    while !rest.is_empty() {
        let start = data.len() - rest.len();
        let (tag, wire) = decode_key(&mut rest).ok()?;
        if wire == WireType::LengthDelimited {
            // Nearly all fields have this type, so they are skipped without prost.
            let bytes = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            rest = rest.get(bytes..)?;
        } else {
            skip_field(wire, tag, &mut rest, Default::default()).ok()?;
        }
        if tag == AUTHENTICATE {
            logins.push((start, data.len() - rest.len()));
        }
    }
    Some(logins)
}
