//! Writes a segment.

use std::ops::Range;

use api::{
    ids::{ClusterId, RaftIndex},
    raftpb::Entry,
};
use bytes::Bytes;
use mvcc::HashKv;
use prost::Message;

use super::{CRC_BYTES, HEADER_BYTES, Joint, MAGIC, Mark, VERSION, kind, without_secrets};

/// The maximum size of an entry's frame, excluding the entry's data.
const ENTRY_EXTRA_BYTES: usize = 36;

#[derive(Debug)]
pub struct Writer {
    bytes: Vec<u8>,
    /// The last entry. Its checksum is computed on demand, from `last_data`.
    last: Joint,
    last_data: Range<usize>,
    entries: u64,
    /// The time of the last timestamp, or 0 if there is none.
    time_ms: u64,
}

impl Writer {
    /// Starts a segment whose first entry follows `before`.
    pub fn new(cluster: ClusterId, before: Joint) -> Writer {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&u32::from(before.crc.is_some()).to_le_bytes());
        bytes.extend_from_slice(&cluster.0.to_le_bytes());
        bytes.extend_from_slice(&before.index.0.to_le_bytes());
        bytes.extend_from_slice(&before.term.0.to_le_bytes());
        bytes.extend_from_slice(&before.crc.unwrap_or_default().to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        debug_assert_eq!(bytes.len(), HEADER_BYTES);
        Writer { bytes, last: before, last_data: 0..0, entries: 0, time_ms: 0 }
    }

    /// Reserves capacity, so that adding these entries does not reallocate.
    pub fn reserve(&mut self, entries: &[Entry]) {
        self.bytes.reserve(entries.iter().map(|entry| entry.data.len() + ENTRY_EXTRA_BYTES).sum());
    }

    /// Appends an entry, without its secrets.
    ///
    /// # Panics
    /// If it does not follow the last one, or is larger than 4 GiB.
    pub fn entry(&mut self, entry: &Entry) {
        let index = RaftIndex(entry.index);
        let last = self.last;
        assert!(index == last.index.next(), "segment: entry {index} does not follow {last}");
        assert!(entry.term >= last.term.0, "segment: entry {index} has a lower term than {last}");
        let data = without_secrets(&entry.data);
        self.last = Joint { index, term: api::ids::Term(entry.term), crc: None };
        self.entries += 1;
        let entry = Entry { data, ..*entry };
        let bytes = u32::try_from(entry.encoded_len()).expect("segment: entries are below 4 GiB");
        self.bytes.push(kind::ENTRY);
        self.bytes.extend_from_slice(&bytes.to_le_bytes());
        entry.encode(&mut self.bytes).expect("encoding into a vector cannot fail");
        // The data is the last field.
        self.last_data = self.bytes.len() - entry.data.len()..self.bytes.len();
    }

    /// Appends a timestamp. One that is earlier than the previous timestamp is raised to it.
    pub fn mark(&mut self, mark: Mark) {
        self.time_ms = self.time_ms.max(mark.time_ms);
        let mut content = [0; 9];
        content[..8].copy_from_slice(&self.time_ms.to_le_bytes());
        content[8] = u8::from(mark.exact) | u8::from(!mark.sampled) << 1;
        self.frame(kind::MARK, &content);
    }

    /// Appends a hash of the key space as of the last entry.
    pub fn hash(&mut self, hash: HashKv) {
        let mut content = [0; 20];
        content[..8].copy_from_slice(&hash.revision.to_le_bytes());
        content[8..16].copy_from_slice(&hash.compact_revision.to_le_bytes());
        content[16..].copy_from_slice(&hash.hash.to_le_bytes());
        self.frame(kind::HASH, &content);
    }

    /// Returns the last entry, or the one before the segment if it is still empty.
    pub fn last(&self) -> Joint {
        let crc = (self.entries > 0).then(|| crc32c::crc32c(&self.bytes[self.last_data.clone()]));
        Joint { crc: crc.or(self.last.crc), ..self.last }
    }

    pub fn entries(&self) -> u64 {
        self.entries
    }

    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the encoded segment.
    ///
    /// # Panics
    /// If it has no entry.
    pub fn finish(mut self) -> Bytes {
        assert!(self.entries > 0, "segment: at least one entry is required");
        self.frame(kind::END, &self.entries.to_le_bytes());
        self.bytes.reserve_exact(CRC_BYTES);
        let crc = crc32c::crc32c(&self.bytes);
        self.bytes.extend_from_slice(&crc.to_le_bytes());
        self.bytes.into()
    }

    fn frame(&mut self, kind: u8, content: &[u8]) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(&(content.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(content);
    }
}
