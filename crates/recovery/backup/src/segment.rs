//! The format of a segment: consecutive Raft entries, with timestamps and hashes of the key space
//! between them. `docs/internals/backup-format.md` specifies the bytes.
//!
//! **Invariants**
//! - A timestamp or a hash refers to its position: after the preceding entry, and before the next
//!   one.
//! - A [`Segment`] that was read is intact: its checksum, its counts and the order of its frames
//!   are valid. It may still be forged, so a replay validates each entry.
//! - A segment contains no password and no token ([`without_secrets`]).

mod reader;
mod secrets;
mod writer;

use std::fmt;

use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use mvcc::HashKv;

pub use reader::{Segment, SegmentError};
pub use secrets::without_secrets;
pub use writer::Writer;

/// A restore to a point in time may be off by this much, by the leader's clock.
pub const TOLERANCE_MS: u64 = 10;
/// The interval of timestamps that are [`Mark::sampled`].
pub const SAMPLING_MS: u64 = 100;
/// A clock that goes back by more than this starts a new timeline, so that a time occurs only once
/// in each.
pub const CLOCK_STEP_MS: u64 = 1_000;

const MAGIC: &[u8; 8] = b"oxetcdbk";
const VERSION: u32 = 1;
/// The number of bytes before the first frame.
const HEADER_BYTES: usize = 48;
/// Each frame starts with its kind and its length.
const FRAME_HEADER_BYTES: usize = 5;
const CRC_BYTES: usize = 4;

mod kind {
    pub(super) const ENTRY: u8 = b'e';
    pub(super) const MARK: u8 = b't';
    pub(super) const HASH: u8 = b'h';
    pub(super) const END: u8 = b'z';
}

/// Identifies the entry at which two segments, or a segment and a Raft log, must connect. An index
/// and a term identify an entry within one cluster. The checksum distinguishes clusters that
/// restarted empty under the same ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Joint {
    pub index: RaftIndex,
    /// 0 if it is unknown.
    pub term: Term,
    /// The CRC-32C of the entry's data without secrets. It is `None` if the log begins after the
    /// entry.
    pub crc: Option<u32>,
}

impl Joint {
    pub fn of(entry: &Entry) -> Joint {
        let crc = Some(crc32c::crc32c(&without_secrets(&entry.data)));
        Joint { index: RaftIndex(entry.index), term: Term(entry.term), crc }
    }

    /// Returns whether both can be the same entry. Fields that are unknown on either side are not
    /// compared.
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
    /// Whether the entries before it also contain every write that was acknowledged before its
    /// time. Only the leader that created the entries can know that.
    pub exact: bool,
    /// Whether it is the last sample of its index, from samples of the commit index every
    /// [`SAMPLING_MS`], instead of the time at which the entry was appended.
    pub sampled: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Frame {
    Entry(Entry),
    Mark(Mark),
    /// A member's hash of the key space, at a revision that the preceding entries have reached.
    Hash(HashKv),
}

impl Frame {
    pub fn mark(&self) -> Option<Mark> {
        match self {
            Frame::Mark(mark) => Some(*mark),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
