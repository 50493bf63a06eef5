//! Lets a scan that needs only the lengths and checksums of values do without their bytes.

use crate::crc;

/// The length and the CRC-32C of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub bytes: u32,
    pub crc: u32,
}

impl Digest {
    pub fn of(value: &[u8]) -> Digest {
        Digest { bytes: value.len() as u32, crc: crc::append(0, value) }
    }
}

/// A value, or the digest of one that has been validated before.
#[derive(Clone, Copy, Debug)]
pub enum ValueOrDigest<'a> {
    Value(&'a [u8]),
    Digest(Digest),
}

impl ValueOrDigest<'_> {
    pub fn bytes(self) -> usize {
        match self {
            ValueOrDigest::Value(value) => value.len(),
            ValueOrDigest::Digest(digest) => digest.bytes as usize,
        }
    }

    /// Continues a CRC-32C with `key` and then the value.
    #[inline]
    pub fn append_to(self, crc: u32, key: &[u8]) -> u32 {
        match self {
            ValueOrDigest::Value(value) => crc::append_row(crc, key, value),
            ValueOrDigest::Digest(digest) => {
                crc::join(crc::append(crc, key), digest.crc, digest.bytes.into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_continues_a_checksum_as_its_value_does() {
        for bytes in [0_u32, 1, 2, 255, 15_000, (1 << 21) - 1] {
            let value = Vec::from_iter((0..bytes).map(|n| (n % 251) as u8));
            for crc in [0, 1, 0x1234_5678, u32::MAX] {
                let found = ValueOrDigest::Digest(Digest::of(&value)).append_to(crc, b"");
                assert_eq!(found, crc32c::crc32c_append(crc, &value), "{bytes}");
            }
        }
    }
}
