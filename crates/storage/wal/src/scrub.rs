//! Verifies the segments that are no longer written, and removes corrupt ones that are obsolete.
//!
//! oxetcd starts from the newest snapshot record, and does not read earlier segments. etcd verifies
//! all of them, and refuses to start if one is corrupt.

use std::{io::ErrorKind, path::Path, slice};

use api::ids::RaftIndex;
use vfs::{Fs, OpenMode};

use crate::{
    Error, Wal,
    error::Attempt,
    reader::{Position, Reader},
    segment::{self, Name},
};

/// A pass over a WAL that may be written and purged meanwhile.
#[derive(Default)]
pub struct Scrub {
    /// The next record, or `None` before a pass.
    next: Option<Position>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Scrubbed {
    Unfinished,
    Intact,
    Corrupt(CorruptSegment),
}

/// A segment that etcd cannot read. It is displayed as its file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CorruptSegment(Name);

impl std::fmt::Display for CorruptSegment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl Scrub {
    /// Reads about `bytes` more. The pass ends at the last segment, or at a corrupt one. An error
    /// says nothing about the WAL's contents.
    pub fn step(&mut self, fs: &dyn Fs, dir: &Path, bytes: u64) -> Result<Scrubbed, Error> {
        self.step_in(fs, dir, &segment::list(fs, dir)?, bytes)
    }

    /// Of the last of `names`, only the checksum that links it to the previous one is verified.
    fn step_in(
        &mut self,
        fs: &dyn Fs,
        dir: &Path,
        names: &[Name],
        bytes: u64,
    ) -> Result<Scrubbed, Error> {
        let resumed = self.next.take().filter(|next| names.contains(&next.segment));
        let start = resumed.unwrap_or_else(|| Position::start_of(names[0], 0));
        let at = names.partition_point(|name| *name < start.segment);
        let segments = segment::open_for_read(fs, dir, slice::from_ref(&start.segment))?;
        let mut reader = Reader::resume(&segments, &start);

        loop {
            let read = reader.next();
            // etcd does not correct a length word.
            let is_flipped = !reader.take_flipped().is_empty();
            let following = names.get(at + 1);
            match (read, following) {
                // The previous segment has lost its end.
                (Err(Error::SegmentCrcMismatch), _) if at > 0 && reader.offset == 0 => {
                    return Ok(Scrubbed::Corrupt(CorruptSegment(names[at - 1])));
                }
                (_, None) => return Ok(Scrubbed::Intact),
                // On SMB, the WAL's own locks deny reading its last segments.
                (Err(Error::Io { source, .. }), _)
                    if source.kind() == ErrorKind::PermissionDenied =>
                {
                    return Ok(Scrubbed::Intact);
                }
                (Err(error @ Error::Io { .. }), _) => return Err(error),
                (Ok(Some(_)), _) if !is_flipped => {}
                (Ok(None), Some(following)) if reader.offset > 0 => {
                    self.next = Some(Position::start_of(*following, reader.crc));
                    return Ok(Scrubbed::Unfinished);
                }
                _ => return Ok(Scrubbed::Corrupt(CorruptSegment(start.segment))),
            }

            if reader.offset - start.offset >= bytes {
                self.next = reader.position();
                return Ok(Scrubbed::Unfinished);
            }
        }
    }
}

impl CorruptSegment {
    /// Removes this segment and all earlier ones. Returns `false` if the WAL still needs it, or if
    /// it may have the entry `held_from` or a later one.
    pub fn remove(
        self,
        fs: &dyn Fs,
        dir: &Path,
        held_from: Option<RaftIndex>,
    ) -> Result<bool, Error> {
        if let Some(held) = held_from {
            let is_later = |name: &Name| *name > self.0 && name.first_index <= held.0;
            if !segment::list(fs, dir)?.iter().any(is_later) {
                return Ok(false);
            }
        }

        // An open WAL locks what it needs until a later snapshot record is durable.
        match segment::open_locked(fs, &dir.join(self.0.to_string()), OpenMode::Write) {
            Err(Error::Locked(_)) => return Ok(false),
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                return Ok(true);
            }
            other => drop(other?),
        }

        let mut obsolete = up_to_snapshot(fs, dir)?;
        obsolete.pop();
        if !obsolete.contains(&self.0) {
            return Ok(false);
        }

        for name in obsolete.iter().filter(|name| **name <= self.0) {
            let path = dir.join(name.to_string());
            fs.remove(&path).attempt("remove", &path)?;
            // Each deletion is synced, so that a crash cannot leave a gap between segments.
            fs.sync_dir(dir).attempt("sync", dir)?;
        }
        Ok(true)
    }
}

impl Wal {
    /// Verifies the segments that opening the WAL does not read, and returns the last corrupt one.
    pub fn last_corrupt_segment(fs: &dyn Fs, dir: &Path) -> Result<Option<CorruptSegment>, Error> {
        let mut names = up_to_snapshot(fs, dir)?;
        let mut scrub = Scrub::default();
        let mut last = None;
        while names.len() > 1 {
            match scrub.step_in(fs, dir, &names, u64::MAX)? {
                Scrubbed::Unfinished => {}
                Scrubbed::Intact => break,
                Scrubbed::Corrupt(segment) => {
                    names.retain(|name| *name > segment.0);
                    last = Some(segment);
                }
            }
        }
        Ok(last)
    }
}

/// Returns the obsolete segments, and then the first one that a start needs.
fn up_to_snapshot(fs: &dyn Fs, dir: &Path) -> Result<Vec<Name>, Error> {
    let records = Wal::newest_snapshots(fs, dir)?;
    let newest = records.iter().map(|record| record.index).max().ok_or(Error::SnapshotNotFound)?;
    let needed = segment::select(fs, dir, newest)?[0];
    let mut names = segment::list(fs, dir)?;
    names.retain(|name| *name <= needed);
    Ok(names)
}
