//! The format of a segment: consecutive Raft entries, with timestamps and hashes of the key space between
//! them. `docs/internals/backup-format.md` specifies the bytes.
//!
//! **Invariants**
//! - A timestamp or a hash refers to its position: after the preceding entry, and before the next one.
//! - A [`Segment`] that was read is intact: its checksum, its counts and the order of its frames are valid.
//!   It may still be forged, so a replay validates each entry.
//! - A segment contains no password and no token ([`without_secrets`]).

mod reader;
mod secrets;
mod writer;

use std::fmt;

use api::{
    ids::{ClusterId, RaftIndex, Term},
    raftpb::Entry,
};
use mvcc::HashKv;

pub use reader::{Frames, Segment, SegmentError};
pub use secrets::without_secrets;
pub use writer::Writer;

/// A restore to a point in time may be off by this much, by the leader's clock.
pub const TOLERANCE_MS: u64 = 10;
/// The interval of timestamps that are not [`Mark::precise`].
pub const SAMPLING_MS: u64 = 100;
/// A clock that goes back by more than this starts a new timeline, so that a time occurs only once in each.
pub const CLOCK_STEP_MS: u64 = 1_000;

/// The first bytes of a segment.
const MAGIC: &[u8; 8] = b"oxetcdbk";
/// The version of the format after them.
const VERSION: u32 = 1;
/// Length of everything before the first frame.
const HEADER_BYTES: usize = 48;
/// A kind and a length stand before the content of a frame.
const FRAME_HEADER_BYTES: usize = 5;
/// Length of the checksum at the end.
const CRC_BYTES: usize = 4;

/// Kinds of frames.
mod kind {
    /// A raft entry.
    pub(super) const ENTRY: u8 = b'e';
    /// A mark of time.
    pub(super) const MARK: u8 = b't';
    /// A hash of the store.
    pub(super) const HASH: u8 = b'h';
    /// The last frame.
    pub(super) const END: u8 = b'z';
}

/// An entry as others must find it to go on after it. Raft gives an index and a term to one entry only; the
/// checksum tells clusters apart that began anew under their old id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Joint {
    /// The index of the entry.
    pub index: RaftIndex,
    /// Its term; 0 if nobody knows it.
    pub term: Term,
    /// CRC-32C of its data, without secrets. `None` if nobody knows it: the log begins after the
    /// entry.
    pub crc: Option<u32>,
}

impl Joint {
    /// The joint that an entry is.
    pub fn of(entry: &Entry) -> Joint {
        let crc = Some(crc32c::crc32c(&without_secrets(&entry.data)));
        Joint { index: RaftIndex(entry.index), term: Term(entry.term), crc }
    }

    /// Whether both can be the same entry: nothing that both know differs.
    pub fn fits(&self, other: &Joint) -> bool {
        let crcs = self.crc.zip(other.crc);
        let is_known = self.term > Term(0) && other.term > Term(0);
        self.index == other.index
            && (self.term == other.term || !is_known)
            && crcs.is_none_or(|(a, b)| a == b)
    }
}

impl fmt::Display for Joint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} of term {}", self.index, self.term)?;
        self.crc.map_or(Ok(()), |crc| write!(f, " ({crc:08x})"))
    }
}

/// A timestamp. The writes in the entries before it were sent before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Unix milliseconds.
    pub time_ms: u64,
    /// Whether the entries before it also contain every write that was acknowledged before its time. Only the
    /// leader that created the entries can know that.
    pub exact: bool,
    /// Whether it records when entries were appended. Earlier releases sampled the commit index every
    /// [`SAMPLING_MS`] instead, and kept only the last sample of each index.
    pub precise: bool,
}

/// What a segment consists of.
#[derive(Clone, Debug, PartialEq)]
pub enum Frame {
    /// An entry that raft has committed.
    Entry(Entry),
    /// A moment.
    Mark(Mark),
    /// The hash that a member had at a revision which the entries before it have reached.
    Hash(HashKv),
}

impl Frame {
    /// Returns the timestamp, if the frame is one.
    pub fn mark(&self) -> Option<Mark> {
        match self {
            Frame::Mark(mark) => Some(*mark),
            _ => None,
        }
    }
}

/// What a segment says of itself before its first frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster whose entries it has.
    pub cluster: ClusterId,
    /// The entry before its first one.
    pub before: Joint,
}

#[cfg(test)]
mod tests;
