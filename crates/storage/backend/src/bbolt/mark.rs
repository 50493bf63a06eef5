//! The mark that dates the database which a reversible member keeps for etcd.
//!
//! It is in the unused part of meta page 1, so no hash of rows covers it. It cannot outlive its
//! data: bbolt's first commit rewrites that page, and its snapshots get new meta pages.
//!
//! ```text
//! mark    | "oxetcd:1" | Unix milliseconds u64 | CRC-32C of all before, u32
//! ```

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
    use crate::{Backend, image::Image, mem::MemBackend};

    #[test]
    fn a_stored_mark_is_read_unless_it_is_corrupt_or_bbolt_has_committed() {
        let (empty, mut file) = (MemBackend::new(), Vec::<u8>::new());
        let mut append = |chunk: bytes::Bytes| std::io::Write::write_all(&mut file, &chunk);
        Image::plan(&*empty.read().unwrap()).unwrap().write(&mut append).unwrap();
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
