//! The mark that dates the database which a reversible member keeps for etcd.
//!
//! It is in the unused part of meta page 1, so no hash of rows covers it. It cannot outlive its
//! data: bbolt's first commit rewrites that page, and its snapshots get new meta pages.
//!
//! ```text
//! mark    | "oxetcd:1" | Unix milliseconds u64 | CRC-32C of all before, u32
//! then    | CRC-32C of the file with zeros in place of these 24 bytes, u32
//! ```

use std::borrow::Cow;

use crate::bbolt::{Db, PAGE_BYTES, Source, page::u64_at};

const MAGIC: &[u8; 8] = b"oxetcd:1";
const MARK_BYTES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// A time at which the file had every write that its member had applied.
    pub unix_ms: u64,
}

impl Mark {
    /// The position in the file, which is in another sector than the meta record.
    pub const OFFSET: u64 = PAGE_BYTES as u64 + 512;

    pub fn encode(self) -> [u8; MARK_BYTES] {
        let mut bytes = [0; MARK_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..16].copy_from_slice(&self.unix_ms.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..16]);
        bytes[16..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }
}

/// The checksum of the first bytes of a marked file. bbolt has none for its data pages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Checksum {
    /// The number of bytes that were added.
    pub bytes: u64,
    computed: u32,
    /// The mark and the checksum that the file contains.
    stored: [u8; MARK_BYTES + 4],
}

impl Checksum {
    pub const OFFSET: u64 = Mark::OFFSET + MARK_BYTES as u64;

    /// Adds the next bytes of the file.
    pub fn add(&mut self, chunk: &[u8]) {
        let mut chunk = Cow::Borrowed(chunk);
        for (offset, stored) in (Mark::OFFSET..).zip(&mut self.stored) {
            if let Some(at) = offset.checked_sub(self.bytes).filter(|at| *at < chunk.len() as u64) {
                *stored = std::mem::take(&mut chunk.to_mut()[at as usize]);
            }
        }
        self.computed = crate::crc::append(self.computed, &chunk);
        self.bytes += chunk.len() as u64;
    }

    pub fn encode(self) -> [u8; 4] {
        self.computed.to_le_bytes()
    }

    /// Returns whether the file contradicts its checksum. One without a mark has none.
    pub fn is_wrong(self) -> bool {
        self.stored.starts_with(MAGIC) && self.stored[MARK_BYTES..] != self.encode()
    }
}

impl<S: Source> Db<S> {
    /// Returns the file's mark, unless bbolt has committed to it since.
    pub fn mark(&self) -> Option<Mark> {
        let mut bytes = [0; MARK_BYTES];
        self.source.read_at(Mark::OFFSET, &mut bytes).ok()?;
        let mark = Mark { unix_ms: u64_at(&bytes, 8) };
        (mark.encode() == bytes && self.is_unmodified()).then_some(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Backend, mem::MemBackend, snapshot::DbSnapshot};

    #[test]
    fn a_stored_mark_is_read_unless_it_is_corrupt_or_bbolt_has_committed() {
        let empty = MemBackend::new();
        let mut file = Vec::<u8>::new();
        let mut append = |chunk: bytes::Bytes| std::io::Write::write_all(&mut file, &chunk);
        DbSnapshot::plan(&*empty.read().unwrap()).unwrap().write(&mut append).unwrap();
        assert_eq!(Db::open(&file).unwrap().mark(), None);

        file[4608..4628].copy_from_slice(b"oxetcd:1\x01\x02\0\0\0\0\0\0\x67\xde\x01\x6f");
        let mut db = Db::open(file.clone()).unwrap();
        assert_eq!(db.mark(), Some(Mark { unix_ms: 513 }));
        db.meta.txid += 1;
        assert_eq!(db.mark(), None);
        file[4617] ^= 1;
        assert_eq!(Db::open(&file).unwrap().mark(), None);
    }
}
