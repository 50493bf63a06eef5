//! What must not leave the member: the password and the token of a login.

use bytes::Bytes;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field};

/// The field of `InternalRaftRequest` that has a login.
const AUTHENTICATE: u32 = 1012;

/// The data of an entry without what a login holds. A login changes nothing in the store, so an entry
/// without it has the same effect. Data without a login comes back as it is, and so does what is no message
/// at all; nothing is decoded but the keys of fields.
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

/// Where logins begin and end; `None` if this is no message.
fn find_logins(data: &Bytes) -> Option<Vec<(usize, usize)>> {
    let mut logins = Vec::new();
    let mut rest = &data[..];
    while !rest.is_empty() {
        let start = data.len() - rest.len();
        let (tag, wire) = decode_key(&mut rest).ok()?;
        if wire == WireType::LengthDelimited {
            // Nearly all fields: no need to ask prost to pass over them.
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
