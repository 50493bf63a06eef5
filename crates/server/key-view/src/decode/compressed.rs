//! Values that kube-apiserver compressed, in the format of Kubernetes 1.38.
//!
//! A frame is `\0k8s`, an algorithm byte, the little-endian CRC-32C of all its other bytes, and a
//! body. With algorithm 0 the body is the value itself. With algorithm 1 it is the length of the
//! value in LEB128, followed by a raw DEFLATE stream.

use std::{borrow::Cow, io::Read};

use flate2::bufread::DeflateDecoder;

const MAGIC: &[u8] = b"\0k8s";
/// The format allows three bytes for the length, which keeps an inflated value below 2 MiB.
const LENGTH_BYTES_MAX: usize = 3;

/// Returns the value inside a frame, or any other value unchanged. An error says why a frame cannot
/// be decoded. Its body must not be shown then, because it may contain a Secret.
pub(super) fn unframed(value: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    let Some([algorithm, rest @ ..]) = value.strip_prefix(MAGIC) else { return Ok(value.into()) };
    let (checksum, body) = rest.split_first_chunk().ok_or("the header is incomplete")?;
    let expected = crc32c::crc32c_append(crc32c::crc32c(&value[..=MAGIC.len()]), body);
    if u32::from_le_bytes(*checksum) != expected {
        return Err("the checksum does not match".into());
    }
    let inner = match algorithm {
        0 => Cow::from(body),
        1 => inflate(body)?.into(),
        other => return Err(format!("unknown algorithm {other}")),
    };
    if inner.starts_with(MAGIC) { Err("nested frames".into()) } else { Ok(inner) }
}

fn inflate(body: &[u8]) -> Result<Vec<u8>, String> {
    let last = body.iter().take(LENGTH_BYTES_MAX).position(|byte| *byte < 0x80);
    let (length, stream) = body.split_at(last.ok_or("the length is missing or 2 MiB or more")? + 1);
    let length = length.iter().rfold(0, |high, byte| (high << 7) | u64::from(byte & 0x7f));
    let mut value = Vec::new();
    match DeflateDecoder::new(stream).take(length + 1).read_to_end(&mut value) {
        Ok(read) if read as u64 == length => Ok(value),
        Ok(_) => Err(format!("the data does not have the declared length of {length} bytes")),
        Err(_) => Err("the data is corrupt".into()),
    }
}
