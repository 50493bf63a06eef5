//! The stored form of segments. A *pack* is a sequence of parts. Each part is a segment in its
//! envelope (compressed, and possibly encrypted), preceded by an unencrypted label.
//!
//! Packs are checked and merged by their labels, one part at a time. That needs no secret key, no
//! decompression and little memory, however large they are.

use std::io::{self, Read, Write};

use api::ids::RaftIndex;
use bytes::{Buf, Bytes};

use crate::names::{Object, Segment};

/// The start of a label: the header of a 24-byte zstd skippable frame.
const MAGIC: [u8; 8] = [0x5b, 0x2a, 0x4d, 0x18, 24, 0, 0, 0];
/// The magic bytes of zstd and age. An object that starts with them is one segment without a label.
const BARE: [&[u8]; 2] = [b"\x28\xb5\x2f\xfd", b"age-"];
const LABEL_BYTES: usize = 32;
/// The length of a label without its trailing checksum.
const SUMMED_BYTES: usize = LABEL_BYTES - 4;
/// The size limit of a part, with or without its envelope. Members write parts a hundred times
/// smaller.
pub const PART_BYTES_MAX: u64 = 512 << 20;
/// The most memory that is reserved for an unverified length. It is enough for a full segment.
const RESERVED_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug, thiserror::Error)]
pub enum PackError {
    #[error("segment {0} is corrupt: {1}")]
    Corrupt(Segment, &'static str),
    /// An I/O error, which does not imply that the pack is corrupt.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Returns the stored form of a sealed object. A segment becomes a pack of one part, and any other
/// object is unchanged.
pub fn stored(name: &str, sealed: Bytes) -> Bytes {
    let Some(Object::Segment(_, segment)) = Object::parse(name) else { return sealed };
    labelled(segment, sealed.into()).into()
}

fn labelled(segment: Segment, mut sealed: Vec<u8>) -> Vec<u8> {
    let bytes = u32::try_from(sealed.len()).expect("pack: a segment is below 4 GiB");
    let first = segment.first.0.to_le_bytes();
    let last = segment.last.0.to_le_bytes();
    let label = [&MAGIC[..], &first, &last, &bytes.to_le_bytes()].concat();
    let crc = checksum(&label, &sealed);
    sealed.splice(..0, label.into_iter().chain(crc.to_le_bytes()));
    sealed
}

fn checksum(label: &[u8], sealed: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&label[..SUMMED_BYTES]), sealed)
}

pub struct Parts<R> {
    name: Segment,
    source: R,
    /// The last entry of the parts so far.
    reached: RaftIndex,
    /// The last part, with its label.
    part: Vec<u8>,
}

impl<R: Read> Parts<R> {
    pub fn new(name: Segment, source: R) -> Parts<R> {
        Parts { name, source, reached: RaftIndex(name.first.0.saturating_sub(1)), part: Vec::new() }
    }

    /// Returns the next segment in its envelope, or `None` once all entries in the pack's name were
    /// read.
    pub fn read(&mut self) -> Result<Option<&[u8]>, PackError> {
        self.part.clear();
        let name = self.name;
        let corrupt = |why| Err(PackError::Corrupt(name, why));
        if !self.take(LABEL_BYTES as u64)? {
            let is_complete = self.part.is_empty() && self.reached == name.last;
            return if is_complete { Ok(None) } else { corrupt("the object is truncated") };
        }

        // An object that starts with an envelope is a single segment without a label.
        if self.reached < name.first && BARE.iter().any(|magic| self.part.starts_with(magic)) {
            self.take(PART_BYTES_MAX)?;
            self.part = labelled(name, std::mem::take(&mut self.part));
            self.reached = name.last;
            return Ok(Some(&self.part[LABEL_BYTES..]));
        }

        let Some(mut label) = self.part.strip_prefix(&MAGIC) else {
            return corrupt("a part has no label");
        };
        let first = RaftIndex(label.get_u64_le());
        let last = RaftIndex(label.get_u64_le());
        let bytes = u64::from(label.get_u32_le());
        let crc = label.get_u32_le();
        if bytes > PART_BYTES_MAX || !self.take(bytes)? {
            return corrupt("a part is truncated");
        }

        let (label, sealed) = self.part.split_at(LABEL_BYTES);
        if checksum(label, sealed) != crc {
            return corrupt("a part does not match its checksum");
        }
        if first.0.saturating_sub(1) > self.reached.0 || last > name.last {
            return corrupt("its entries do not match the index range in its name");
        }

        self.reached = self.reached.max(last);
        Ok(Some(sealed))
    }

    /// Reads the next segment that has an entry after `index`. The parts before it are checked but
    /// not returned, so that a restore does not need the keys that they were encrypted for.
    pub fn read_after(&mut self, index: RaftIndex) -> Result<Option<&[u8]>, PackError> {
        while self.read()?.is_some() {
            if self.reached > index {
                return Ok(Some(&self.part[LABEL_BYTES..]));
            }
        }
        Ok(None)
    }

    /// Appends `bytes` from the source to the part. Returns `false` if the source ends early.
    fn take(&mut self, bytes: u64) -> io::Result<bool> {
        self.part.reserve_exact(bytes.min(RESERVED_BYTES_MAX) as usize);
        Ok((&mut self.source).take(bytes).read_to_end(&mut self.part)? as u64 == bytes)
    }
}

/// Checks the packs of a chain, and writes them as one. Parts without a new entry are omitted.
pub fn merge<R: Read>(
    chain: &[Segment],
    mut open: impl FnMut(Segment) -> io::Result<R>,
    target: &mut dyn Write,
) -> Result<(), PackError> {
    let mut written = RaftIndex(0);
    let mut part = Vec::new();
    for name in chain {
        let mut parts = Parts { part, ..Parts::new(*name, open(*name)?) };
        while parts.read()?.is_some() {
            if parts.reached > written {
                target.write_all(&parts.part)?;
                written = parts.reached;
            }
        }
        part = parts.part;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, Term};

    use super::*;
    use crate::names::Timeline;

    /// Entries 1 to 5 in three parts, in version 1 of the format.
    const PACK_V1: &[u8] = include_bytes!("../testdata/pack-v1");

    fn name(first: u64, last: u64) -> Segment {
        let first = RaftIndex(first);
        let last = RaftIndex(last);
        Segment { first, last, term: Term(1), crc: 0, revision: 1, time_ms: 0 }
    }

    fn single(name: Segment) -> io::Result<io::Cursor<Bytes>> {
        let object = Object::Segment(Timeline { start_ms: 1, cluster: ClusterId(1) }, name);
        let content = format!("{} to {}", name.first, name.last);
        Ok(io::Cursor::new(stored(&object.to_string(), content.into())))
    }

    fn is_corrupt(name: Segment, pack: &[u8]) -> bool {
        matches!(merge(&[name], |_| Ok(pack), &mut io::sink()), Err(PackError::Corrupt(..)))
    }

    #[test]
    fn a_merge_writes_format_1_without_repeated_parts() {
        let mut pack = Vec::new();
        merge(&[name(1, 2), name(2, 2), name(2, 4), name(5, 5)], single, &mut pack).unwrap();
        assert_eq!(pack, PACK_V1);
        let mut parts = Parts::new(name(1, 5), PACK_V1);
        for content in ["1 to 2", "2 to 4", "5 to 5"] {
            assert_eq!(parts.read().unwrap(), Some(content.as_bytes()));
        }
        assert_eq!(parts.read().unwrap(), None);
    }

    #[test]
    fn parts_before_the_wanted_entry_are_skipped() {
        let mut parts = Parts::new(name(1, 5), PACK_V1);
        assert_eq!(parts.read_after(RaftIndex(2)).unwrap(), Some(&b"2 to 4"[..]));
        assert_eq!(parts.read_after(RaftIndex(5)).unwrap(), None);
    }

    #[test]
    fn every_truncation_and_every_changed_byte_is_detected() {
        for at in 0..PACK_V1.len() {
            assert!(is_corrupt(name(1, 5), &PACK_V1[..at]), "cut at {at}");
            let mut changed = PACK_V1.to_vec();
            changed[at] ^= 1;
            assert!(is_corrupt(name(1, 5), &changed), "changed at {at}");
        }
    }

    #[test]
    fn a_segment_without_a_label_gets_one_in_a_merge() {
        let bare = &b"age-encryption.org/v1 and all that follows it"[..];
        let mut pack = Vec::new();
        merge(&[name(3, 4)], |_| Ok(bare), &mut pack).unwrap();
        assert!(pack.starts_with(&MAGIC));
        assert_eq!(Parts::new(name(3, 4), &pack[..]).read().unwrap(), Some(bare));
    }

    #[test]
    fn a_gap_and_a_wrong_name_are_found() {
        let mut pack = Vec::new();
        merge(&[name(1, 2), name(4, 5)], single, &mut pack).unwrap();
        assert!(is_corrupt(name(1, 5), &pack));
        assert!(is_corrupt(name(1, 4), PACK_V1) && is_corrupt(name(1, 6), PACK_V1));
    }
}
