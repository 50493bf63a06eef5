//! The names of the objects in a backup.
//!
//! ```text
//! v1/<timeline>/base/<index>-<term>-<revision>-<time>/db
//! v1/<timeline>/base/<index>-<term>-<revision>-<time>/info.json
//! v1/<timeline>/base/<index>-<term>-<revision>-<time>/{checked,restored}-<time>
//! v1/<timeline>/log/<first>-<last>-<term>-<crc>-<revision>-<time>
//! v1/<timeline>/idle/<index>-<time>
//! ```
//!
//! Numbers are lowercase hexadecimal of fixed width, so names sort in the order of their values. A
//! listing alone shows what can be restored and whether a Raft log continues it, so there is no
//! index object that could be lost. Objects with other names are ignored.

use std::fmt;

use api::ids::{ClusterId, RaftIndex, Term};

/// The prefix of all names, which is the version of the format.
pub const ROOT: &str = "v1/";

/// A timeline: an unbroken series of full backups and segments of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Timeline {
    /// When it began, in Unix milliseconds.
    pub start_ms: u64,
    pub cluster: ClusterId,
}

/// A full backup: a snapshot of the backend after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FullBackup {
    /// The last entry in the snapshot.
    pub index: RaftIndex,
    pub term: Term,
    pub revision: i64,
    /// When it was taken, in Unix milliseconds. Every write in it was sent before this time.
    pub time_ms: u64,
}

/// The name of a segment, which holds consecutive entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Segment {
    pub first: RaftIndex,
    pub last: RaftIndex,
    /// The term of the last entry.
    pub term: Term,
    /// The CRC-32C of the last entry's data, as in [`crate::segment::Joint`].
    pub crc: u32,
    /// A lower bound for the revision after the last entry.
    pub revision: i64,
    /// The time of its last exact timestamp in Unix milliseconds, or 0 if it has none. The state at
    /// any time up to then is in this segment or before it.
    pub time_ms: u64,
}

impl Segment {
    /// Whether its name tells Raft logs apart. A new leader's first entry has no data, so a fork
    /// can have the same one. The newest such name therefore survives cuts and merges.
    pub(crate) fn is_distinctive(&self) -> bool {
        self.crc != 0
    }
}

/// An empty object which records that a full backup and the segments after it were verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Verification {
    /// When the verification began, in Unix milliseconds.
    pub time_ms: u64,
    pub full_backup: FullBackup,
    /// Whether it was a test restore. Without the secret key, only checksums can be compared.
    pub is_restored: bool,
}

/// An idle marker: an empty object which records that the Raft log still ended at an entry at some
/// time. It distinguishes a cluster without writes from one whose writes were not uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Idle {
    pub index: RaftIndex,
    /// The time, in Unix milliseconds.
    pub time_ms: u64,
}

impl Idle {
    fn parse(text: &str) -> Option<Idle> {
        let mut fields = Fields(Some(text));
        let idle = Idle { index: fields.index()?, time_ms: fields.next(12)? };
        fields.end(idle)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Object {
    /// The snapshot of a full backup.
    Snapshot(Timeline, FullBackup),
    /// The metadata of a full backup. It is written after the snapshot, and completes the full
    /// backup.
    Info(Timeline, FullBackup),
    Segment(Timeline, Segment),
    Verification(Timeline, Verification),
    Idle(Timeline, Idle),
}

impl Object {
    /// Parses an object name. Returns `None` if it is none of these.
    pub fn parse(name: &str) -> Option<Object> {
        let mut parts = name.strip_prefix(ROOT)?.split('/');
        let timeline = Timeline::parse(parts.next()?)?;
        let kind = parts.next()?;
        let rest = parts.next()?;
        let file = parts.next();
        if parts.next().is_some() {
            return None;
        }
        match (kind, file) {
            ("base", Some("db")) => Some(Object::Snapshot(timeline, FullBackup::parse(rest)?)),
            ("base", Some("info.json")) => Some(Object::Info(timeline, FullBackup::parse(rest)?)),
            ("base", Some(file)) => {
                Some(Object::Verification(timeline, Verification::parse(rest, file)?))
            }
            ("idle", None) => Some(Object::Idle(timeline, Idle::parse(rest)?)),
            ("log", None) => Some(Object::Segment(timeline, Segment::parse(rest)?)),
            _ => None,
        }
    }

    pub fn timeline(&self) -> Timeline {
        match self {
            Object::Snapshot(timeline, _)
            | Object::Info(timeline, _)
            | Object::Segment(timeline, _)
            | Object::Idle(timeline, _)
            | Object::Verification(timeline, _) => *timeline,
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::Snapshot(timeline, full_backup) => {
                write!(f, "{}{full_backup}/db", timeline.full_backup_prefix())
            }
            Object::Info(timeline, full_backup) => {
                write!(f, "{}{full_backup}/info.json", timeline.full_backup_prefix())
            }
            Object::Segment(timeline, segment) => write!(f, "{}{segment}", timeline.log_prefix()),
            Object::Idle(timeline, Idle { index, time_ms }) => {
                write!(f, "{}{:016x}-{time_ms:012x}", timeline.idle_prefix(), index.0)
            }
            Object::Verification(timeline, Verification { time_ms, full_backup, is_restored }) => {
                let kind = if *is_restored { "restored" } else { "checked" };
                write!(f, "{}{full_backup}/{kind}-{time_ms:012x}", timeline.full_backup_prefix())
            }
        }
    }
}

impl Timeline {
    /// Returns the prefix of all objects of the timeline.
    pub fn prefix(&self) -> String {
        format!("{ROOT}{self}/")
    }

    /// Returns the prefix of the timeline's full backups and their verification markers.
    pub fn full_backup_prefix(&self) -> String {
        format!("{ROOT}{self}/base/")
    }

    /// Returns the prefix of the timeline's idle markers.
    pub fn idle_prefix(&self) -> String {
        format!("{ROOT}{self}/idle/")
    }

    /// Returns the prefix of the timeline's segments.
    pub fn log_prefix(&self) -> String {
        format!("{ROOT}{self}/log/")
    }

    /// Parses the timeline name that operators see.
    pub fn parse(text: &str) -> Option<Timeline> {
        let mut fields = Fields(Some(text));
        let timeline =
            Timeline { start_ms: fields.next(12)?, cluster: ClusterId(fields.next(16)?) };
        fields.end(timeline)
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:012x}-{:016x}", self.start_ms, self.cluster.0)
    }
}

impl FullBackup {
    fn parse(text: &str) -> Option<FullBackup> {
        let mut fields = Fields(Some(text));
        let full_backup = FullBackup {
            index: fields.index()?,
            term: Term(fields.next(16)?),
            revision: fields.next(16)?.try_into().ok()?,
            time_ms: fields.next(12)?,
        };
        fields.end(full_backup)
    }
}

impl fmt::Display for FullBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FullBackup { index, term, revision, time_ms } = self;
        write!(f, "{:016x}-{:016x}-{revision:016x}-{time_ms:012x}", index.0, term.0)
    }
}

impl Verification {
    fn parse(full_backup: &str, file: &str) -> Option<Verification> {
        let restored = file.strip_prefix("restored-");
        let mut fields = Fields(restored.or(file.strip_prefix("checked-")));
        let time_ms = fields.next(12)?;
        let full_backup = FullBackup::parse(full_backup)?;
        fields.end(Verification { time_ms, full_backup, is_restored: restored.is_some() })
    }
}

impl Segment {
    pub fn covers(&self, other: &Segment) -> bool {
        self.first <= other.first && other.last <= self.last
    }

    fn parse(text: &str) -> Option<Segment> {
        let mut fields = Fields(Some(text));
        let segment = Segment {
            first: fields.index()?,
            last: fields.index()?,
            term: Term(fields.next(16)?),
            crc: fields.next(8)?.try_into().ok()?,
            revision: fields.next(16)?.try_into().ok()?,
            time_ms: fields.next(12)?,
        };
        let in_order = RaftIndex(0) < segment.first && segment.first <= segment.last;
        fields.end(segment).filter(|_| in_order)
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Segment { first, last, term, crc, revision, time_ms } = self;
        write!(
            f,
            "{:016x}-{:016x}-{:016x}-{crc:08x}-{revision:016x}-{time_ms:012x}",
            first.0, last.0, term.0
        )
    }
}

/// Reads hexadecimal numbers of fixed width, separated by dashes.
struct Fields<'a>(Option<&'a str>);

impl Fields<'_> {
    fn next(&mut self, width: usize) -> Option<u64> {
        let text = self.0?;
        let (digits, rest) = text.split_at_checked(width)?;
        self.0 = match rest {
            "" => None,
            rest => Some(rest.strip_prefix('-')?),
        };
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        digits.bytes().all(is_digit).then(|| u64::from_str_radix(digits, 16).ok())?
    }

    /// Reads a Raft index. `u64::MAX` is rejected, because no entry could follow it.
    fn index(&mut self) -> Option<RaftIndex> {
        self.next(16).filter(|index| *index < u64::MAX).map(RaftIndex)
    }

    /// Returns `value` if the whole text was read.
    fn end<T>(self, value: T) -> Option<T> {
        self.0.is_none().then_some(value)
    }
}

#[cfg(test)]
mod tests;
