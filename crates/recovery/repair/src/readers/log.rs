//! A stopped member's WAL, read without modifying it and without holding its entries in memory.

use std::path::{Path, PathBuf};

use api::{
    ids::{ClusterId, MemberId, RaftIndex, Term},
    walpb,
};
use vfs::Fs;
use wal::{Keep, LogOutline, Wal};

use crate::reports::Position;

/// The Raft log that a start would read from a WAL.
pub struct Log<'a> {
    fs: &'a dyn Fs,
    dir: PathBuf,
    outline: LogOutline,
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    /// The index of the newest snapshot.
    pub first: RaftIndex,
    pub last: Position,
    /// The highest term that the member has seen.
    pub term: Term,
    /// The commit index in the WAL, which is written lazily.
    pub(crate) commit: RaftIndex,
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
            cluster: ClusterId(read.metadata.cluster_id),
            member: MemberId(read.metadata.node_id),
            first: RaftIndex(index.0 - read.outline.count()),
            last: Position { term, index },
            term: term.max(Term(read.hard_state.term)),
            commit: RaftIndex(read.hard_state.commit),
        }
    }

    /// Reads the entries after an index, a few at a time.
    pub fn entries(&self, after: RaftIndex) -> wal::Entries<'_> {
        self.outline.entries(self.fs, &self.dir, after)
    }

    /// Returns the position of an entry or of the newest snapshot, or `None` for any other index.
    pub fn position(&self, index: RaftIndex) -> Option<Position> {
        self.outline.term(index).map(|term| Position { term, index })
    }
}
