//! Packs: segments as they are stored. A pack is a row of parts, each a segment in its envelope behind a
//! label that is not encrypted.
//!
//! Packs are checked and merged by their labels, one part at a time. That takes no secret key, no
//! compression and little memory, however large they are.

use std::io::{self, Read, Write};

use api::ids::RaftIndex;
use bytes::{Buf, Bytes};

use crate::names::{Object, Segment};

/// The beginning of a label: a frame of 24 bytes that zstd passes over.
const MAGIC: [u8; 8] = [0x5b, 0x2a, 0x4d, 0x18, 24, 0, 0, 0];
/// The beginnings of envelopes, zstd's and age's. An object may be one segment without a label.
const BARE: [&[u8]; 2] = [b"\x28\xb5\x2f\xfd", b"age-"];
/// Length of a label.
const LABEL_BYTES: usize = 32;
/// Length of a label without the checksum at its end.
const SUMMED_BYTES: usize = LABEL_BYTES - 4;
/// Bytes that a part may have, with or without its envelope. Members make them a hundred times smaller.
pub const PART_BYTES_MAX: u64 = 512 << 20;
/// Room that is reserved on the word of a label: enough for a full segment.
const RESERVED_BYTES_MAX: u64 = 8 << 20;

/// Why a pack cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// The pack of this name is not what was stored.
    #[error("segment {0} is corrupt: {1}")]
    Damaged(Segment, &'static str),
    /// Reading or writing failed, which says nothing of the pack.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Makes the object of a name from its sealed content: a segment becomes a pack of one part.
pub fn stored(name: &str, sealed: Bytes) -> Bytes {
    let Some(Object::Segment(_, segment)) = Object::parse(name) else { return sealed };
    labelled(segment, sealed.into()).into()
}

fn labelled(segment: Segment, mut sealed: Vec<u8>) -> Vec<u8> {
    let bytes = u32::try_from(sealed.len()).expect("pack: a segment is below 4 GiB");
    let (first, last) = (segment.first.0.to_le_bytes(), segment.last.0.to_le_bytes());
    let label = [&MAGIC[..], &first, &last, &bytes.to_le_bytes()].concat();
    let crc = checksum(&label, &sealed);
    sealed.splice(..0, label.into_iter().chain(crc.to_le_bytes()));
    sealed
}

fn checksum(label: &[u8], sealed: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&label[..SUMMED_BYTES]), sealed)
}

/// Reads the parts of a pack.
pub struct Parts<R> {
    name: Segment,
    source: R,
    /// The last entry of the parts so far.
    reached: RaftIndex,
    /// The last part, with its label.
    part: Vec<u8>,
}

impl<R: Read> Parts<R> {
    /// Begins with the first part of the pack of this name.
    pub fn new(name: Segment, source: R) -> Parts<R> {
        Parts { name, source, reached: RaftIndex(name.first.0.saturating_sub(1)), part: Vec::new() }
    }

    /// Reads the next segment, in its envelope; `None` once all entries that the name promises have come.
    pub fn read(&mut self) -> Result<Option<&[u8]>, PackError> {
        self.part.clear();
        let name = self.name;
        let damaged = |why| Err(PackError::Damaged(name, why));
        if !self.take(LABEL_BYTES as u64)? {
            let is_whole = self.part.is_empty() && self.reached == name.last;
            return if is_whole { Ok(None) } else { damaged("the object is truncated") };
        }
        if self.reached < name.first && BARE.iter().any(|magic| self.part.starts_with(magic)) {
            self.take(PART_BYTES_MAX)?;
            (self.part, self.reached) = (labelled(name, std::mem::take(&mut self.part)), name.last);
            return Ok(Some(&self.part[LABEL_BYTES..]));
        }
        let Some(mut label) = self.part.strip_prefix(&MAGIC) else {
            return damaged("a part has no label");
        };
        let (first, last) = (RaftIndex(label.get_u64_le()), RaftIndex(label.get_u64_le()));
        let (bytes, crc) = (u64::from(label.get_u32_le()), label.get_u32_le());
        if bytes > PART_BYTES_MAX || !self.take(bytes)? {
            return damaged("a part is truncated");
        }
        let (label, sealed) = self.part.split_at(LABEL_BYTES);
        if checksum(label, sealed) != crc {
            return damaged("a part does not match its checksum");
        }
        if first.0.saturating_sub(1) > self.reached.0 || last > name.last {
            return damaged("its entries do not match the index range in its name");
        }
        self.reached = self.reached.max(last);
        Ok(Some(sealed))
    }

    /// Reads the next segment that has an entry after `index`. The parts before it are checked but not
    /// returned, so that a restore does not need the keys that they were encrypted for.
    pub fn read_after(&mut self, index: RaftIndex) -> Result<Option<&[u8]>, PackError> {
        while self.read()?.is_some() {
            if self.reached > index {
                return Ok(Some(&self.part[LABEL_BYTES..]));
            }
        }
        Ok(None)
    }

    /// Adds bytes of the source to the part; false if it ends before.
    fn take(&mut self, bytes: u64) -> io::Result<bool> {
        self.part.reserve_exact(bytes.min(RESERVED_BYTES_MAX) as usize);
        Ok((&mut self.source).take(bytes).read_to_end(&mut self.part)? as u64 == bytes)
    }
}

/// Checks the packs of a chain, and writes them as one. Parts that bring no new entry are left out.
pub fn merge<R: Read>(
    chain: &[Segment],
    mut open: impl FnMut(Segment) -> io::Result<R>,
    target: &mut dyn Write,
) -> Result<(), PackError> {
    let (mut written, mut part) = (RaftIndex(0), Vec::new());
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
    use crate::names::History;

    /// Entries 1 to 5 in three parts, as version 1 of the format has them.
    const KEPT: &[u8] = include_bytes!("../testdata/pack-v1");

    fn name(first: u64, last: u64) -> Segment {
        let (first, last) = (RaftIndex(first), RaftIndex(last));
        Segment { first, last, term: Term(1), crc: 0, revision: 1, time_ms: 0 }
    }

    fn single(name: Segment) -> io::Result<io::Cursor<Bytes>> {
        let object = Object::Segment(History { start_ms: 1, cluster: ClusterId(1) }, name);
        let content = format!("{} to {}", name.first, name.last);
        Ok(io::Cursor::new(stored(&object.to_string(), content.into())))
    }

    fn is_damaged(name: Segment, pack: &[u8]) -> bool {
        matches!(merge(&[name], |_| Ok(pack), &mut io::sink()), Err(PackError::Damaged(..)))
    }

    #[test]
    fn a_merge_writes_the_kept_format_without_repeated_parts() {
        let mut pack = Vec::new();
        merge(&[name(1, 2), name(2, 2), name(2, 4), name(5, 5)], single, &mut pack).unwrap();
        assert_eq!(pack, KEPT);
        let mut parts = Parts::new(name(1, 5), KEPT);
        for content in ["1 to 2", "2 to 4", "5 to 5"] {
            assert_eq!(parts.read().unwrap(), Some(content.as_bytes()));
        }
        assert_eq!(parts.read().unwrap(), None);
    }

    #[test]
    fn parts_before_the_wanted_entry_are_skipped() {
        let mut parts = Parts::new(name(1, 5), KEPT);
        assert_eq!(parts.read_after(RaftIndex(2)).unwrap(), Some(&b"2 to 4"[..]));
        assert_eq!(parts.read_after(RaftIndex(5)).unwrap(), None);
    }

    #[test]
    fn every_cut_and_every_changed_byte_is_found() {
        for at in 0..KEPT.len() {
            assert!(is_damaged(name(1, 5), &KEPT[..at]), "cut at {at}");
            let mut changed = KEPT.to_vec();
            changed[at] ^= 1;
            assert!(is_damaged(name(1, 5), &changed), "changed at {at}");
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
        assert!(is_damaged(name(1, 5), &pack));
        assert!(is_damaged(name(1, 4), KEPT) && is_damaged(name(1, 6), KEPT));
    }
}
