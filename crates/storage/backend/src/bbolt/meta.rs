//! The meta record, which locates the root bucket and gives the number of pages.

use crate::bbolt::{
    Error,
    page::{HEADER_BYTES, Header, META, u32_at, u64_at},
};

pub const META_BYTES: usize = 64;
/// The freelist's page ID if the file has no freelist, as in all files of etcd.
pub const NO_FREELIST: u64 = u64::MAX;

pub(crate) const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const CHECKSUM_AT: usize = 56;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    pub page_size: u32,
    /// The root page of the root bucket.
    pub root: u64,
    /// The root bucket's sequence, which is unused.
    pub sequence: u64,
    /// First page of the freelist, or [`NO_FREELIST`].
    pub freelist: u64,
    /// The number of pages. All page IDs are below it.
    pub high_water: u64,
    /// The transaction that wrote the record.
    pub txid: u64,
}

impl Meta {
    /// Decodes a record. The checks run in bbolt's order, so that the errors match.
    pub(crate) fn decode(bytes: &[u8; META_BYTES]) -> Result<Meta, Error> {
        if u32_at(bytes, 0) != MAGIC {
            return Err(Error::Invalid);
        }
        if u32_at(bytes, 4) != VERSION {
            return Err(Error::VersionMismatch);
        }
        if u64_at(bytes, CHECKSUM_AT) != fnv1a(&bytes[..CHECKSUM_AT]) {
            return Err(Error::Checksum);
        }
        Ok(Meta {
            page_size: u32_at(bytes, 8),
            root: u64_at(bytes, 16),
            sequence: u64_at(bytes, 24),
            freelist: u64_at(bytes, 32),
            high_water: u64_at(bytes, 40),
            txid: u64_at(bytes, 48),
        })
    }

    pub(crate) fn encode(&self) -> [u8; META_BYTES] {
        let mut bytes = [0; META_BYTES];
        bytes[..4].copy_from_slice(&MAGIC.to_le_bytes());
        bytes[4..8].copy_from_slice(&VERSION.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.page_size.to_le_bytes());
        let numbers = [self.root, self.sequence, self.freelist, self.high_water, self.txid];
        for (number, at) in numbers.into_iter().zip((16..).step_by(8)) {
            bytes[at..at + 8].copy_from_slice(&number.to_le_bytes());
        }
        let checksum = fnv1a(&bytes[..CHECKSUM_AT]);
        bytes[CHECKSUM_AT..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    pub(crate) fn encode_page(&self, id: u64) -> Vec<u8> {
        let header = Header { id, flags: META, count: 0, overflow: 0 };
        let mut page = vec![0; self.page_size as usize];
        page[..HEADER_BYTES].copy_from_slice(&header.encode());
        page[HEADER_BYTES..HEADER_BYTES + META_BYTES].copy_from_slice(&self.encode());
        page
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
