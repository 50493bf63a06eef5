//! A stopped member's WAL, read without modifying it and without holding its entries in memory.

use std::path::{Path, PathBuf};

use api::{ids::RaftIndex, walpb};
use vfs::Fs;
use wal::{Keep, LogOutline, Wal};

use crate::reports::Position;

/// The Raft log that a start would read from a WAL.
pub struct Log<'a> {
    fs: &'a dyn Fs,
    dir: PathBuf,
    outline: LogOutline,
    pub(crate) owner: walpb::Metadata,
    /// The index of the newest snapshot.
    pub first: u64,
    pub last: Position,
    /// The highest term that the member has seen.
    pub term: u64,
    /// The commit index in the WAL, which is written lazily.
    pub(crate) commit: u64,
}

pub fn newest_snapshot(fs: &dyn Fs, dir: &Path) -> Result<Option<walpb::Snapshot>, wal::Error> {
    Ok(Wal::newest_snapshots(fs, dir)?.into_iter().max_by_key(|record| record.index))
}

impl<'a> Log<'a> {
    /// Reads and verifies the records after the newest snapshot.
    pub fn read(fs: &'a dyn Fs, dir: &Path) -> Result<Log<'a>, wal::Error> {
        let at = newest_snapshot(fs, dir)?.ok_or(wal::Error::SnapshotNotFound)?;
        Ok(Log::of(fs, dir, &Wal::read_keeping(fs, dir, &at, Keep::NONE)?))
    }

    pub fn of(fs: &'a dyn Fs, dir: &Path, read: &wal::Recovered) -> Log<'a> {
        let (index, term) = read.outline.last();
        Log {
            fs,
            dir: dir.to_owned(),
            outline: read.outline.clone(),
            owner: read.metadata,
            first: index.0 - read.outline.count(),
            last: Position { term: term.0, index: index.0 },
            term: term.0.max(read.hard_state.term),
            commit: read.hard_state.commit,
        }
    }

    /// Reads the entries after an index, a few at a time.
    pub fn entries(&self, after: u64) -> wal::Entries<'_> {
        self.outline.entries(self.fs, &self.dir, RaftIndex(after))
    }

    /// Returns the position of an entry or of the newest snapshot, or `None` for any other index.
    pub fn position(&self, index: u64) -> Option<Position> {
        self.outline.term(RaftIndex(index)).map(|term| Position { term: term.0, index })
    }
}
