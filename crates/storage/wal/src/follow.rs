//! Reads committed entries from a WAL while it is being written.
//!
//! An uncommitted entry can still be overwritten by a new leader. An entry is therefore returned
//! only when one of these shows that it is committed:
//!
//! - A later hard state record has a commit index that covers it.
//! - The WAL has an entry at or after it with the index and term that the member has last applied.
//!   By Raft's log matching property, all earlier entries are then committed too.
//!
//! Returned entries lie before the last synced record, where the WAL no longer changes.
//!
//! A snapshot from the leader replaces the entries up to its index, but only with the hard state
//! that commits it. A member that crashes in between ignores the snapshot's record, and may then
//! append those entries after it.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    ids::{RaftIndex, Term},
    raftpb::{Entry, HardState},
    walpb::{Record, Snapshot},
};
use prost::Message;
use vfs::Fs;

use crate::{
    Error,
    reader::{Position, Reader},
    record::Kind,
    segment,
};

/// The result of [`Follower::read`].
#[derive(Debug, PartialEq)]
pub enum Followed {
    /// Committed entries without gaps. It is empty if there is nothing new.
    Entries(Vec<Entry>),
    /// The next entry was purged, or was replaced by a snapshot from the leader.
    Gone,
}

/// Tails a WAL.
pub struct Follower {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    /// The index of the next entry to return.
    next: RaftIndex,
    /// Where to continue reading, or `None` before the first read.
    position: Option<Position>,
    /// The entries from `next` on that have been read but not returned.
    read: VecDeque<Entry>,
    /// How many of those are known to be committed. The next field has the size of their data.
    committed: usize,
    committed_bytes: usize,
    /// The index of a snapshot from the leader, unless a later record shows that it was ignored.
    received: Option<u64>,
}

impl Follower {
    /// Starts reading the WAL in `dir` at index `from`, which must not be 0.
    pub fn new(fs: Arc<dyn Fs>, dir: &Path, from: RaftIndex) -> Follower {
        Follower {
            fs,
            dir: dir.to_owned(),
            next: from,
            position: None,
            read: VecDeque::new(),
            committed: 0,
            committed_bytes: 0,
            received: None,
        }
    }

    /// Returns the index of the next entry that [`Follower::read`] will return.
    pub fn next(&self) -> RaftIndex {
        self.next
    }

    /// Returns committed entries up to `to`, stopping once their data reaches `bytes_max`.
    /// `applied` is the index and term of the last entry that the member has applied or is about to
    /// apply.
    pub fn read(
        &mut self,
        applied: (RaftIndex, Term),
        to: RaftIndex,
        bytes_max: usize,
    ) -> Result<Followed, Error> {
        let to = to.min(applied.0);
        if to < self.next {
            return Ok(Followed::Entries(Vec::new()));
        }
        if !self.has_enough(applied, bytes_max) && !self.read_more(applied, bytes_max)? {
            return Ok(Followed::Gone);
        }

        let mut entries = Vec::new();
        let mut bytes = 0;
        while self.committed > 0 && bytes < bytes_max && self.next <= to {
            let entry = self.read.pop_front().expect("committed entries are read");
            debug_assert_eq!(entry.index, self.next.0, "entries are returned without gaps");
            self.committed -= 1;
            self.next = self.next.next();
            bytes += entry.data.len();
            entries.push(entry);
        }

        self.committed_bytes -= bytes;
        Ok(Followed::Entries(entries))
    }

    /// Whether the buffered entries suffice for the next result.
    fn has_enough(&mut self, applied: (RaftIndex, Term), bytes_max: usize) -> bool {
        let is_last = |entry: &Entry| entry.term == applied.1.0;
        if self.entry(applied.0.0).is_some_and(is_last) {
            self.commit(applied.0.0);
            return true;
        }
        self.committed_bytes >= bytes_max
    }

    fn entry(&self, index: u64) -> Option<&Entry> {
        self.read.get(usize::try_from(index.checked_sub(self.next.0)?).ok()?)
    }

    /// Marks the buffered entries up to `index` as committed.
    fn commit(&mut self, index: u64) {
        while let Some(entry) = self.read.get(self.committed).filter(|entry| entry.index <= index) {
            self.committed_bytes += entry.data.len();
            self.committed += 1;
        }
    }

    /// Reads records until enough are buffered or the WAL ends. Returns false if the next entry is
    /// gone.
    fn read_more(&mut self, applied: (RaftIndex, Term), bytes_max: usize) -> Result<bool, Error> {
        let mut names = segment::list(&*self.fs, &self.dir)?;
        let first = match &self.position {
            Some(position) => names.iter().position(|name| *name == position.segment),
            None => names.iter().rposition(|name| name.first_index <= self.next.0),
        };
        let Some(first) = first else { return Ok(false) };
        names.drain(..first);
        let segments = segment::open_for_read(&*self.fs, &self.dir, &names)?;
        let mut reader = match &self.position {
            Some(position) => Reader::resume(&segments, position),
            None => Reader::new(&segments),
        };
        let mut is_contiguous = true;
        while is_contiguous && !self.has_enough(applied, bytes_max) {
            match reader.next() {
                Ok(Some((kind, record))) => is_contiguous = self.take(kind, record, &reader)?,
                // The rest is still being written.
                Ok(None) | Err(Error::UnexpectedEof { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        self.position = reader.position();
        Ok(is_contiguous)
    }

    /// Processes a record. Returns false if it shows a gap in the entries.
    fn take(&mut self, kind: Kind, record: Record, reader: &Reader<'_>) -> Result<bool, Error> {
        let invalid = |source| reader.invalid(source);
        match kind {
            Kind::Crc | Kind::Metadata => {}
            Kind::State => {
                let state = HardState::decode(record.data).map_err(invalid)?;
                if self.received.is_some_and(|snapshot| snapshot <= state.commit) {
                    return Ok(false);
                }
                self.commit(state.commit);
            }
            Kind::Snapshot => {
                let at = Snapshot::decode(record.data).map_err(invalid)?;
                // A local snapshot follows its entries. A snapshot from the leader replaces entries
                // that are missing or were never committed.
                let is_local = |entry: &Entry| entry.term == at.term;
                if at.index >= self.next.0 && !self.entry(at.index).is_some_and(is_local) {
                    self.received = Some(at.index);
                }
            }
            Kind::Entry => {
                let entry = Entry::decode(record.data).map_err(invalid)?;
                if self.received.is_some_and(|snapshot| snapshot < entry.index) {
                    return Ok(false);
                }
                self.received = None;
                return Ok(self.push(entry));
            }
        }
        Ok(true)
    }

    /// Adds an entry, which overwrites any at or after its index. Returns false if it leaves a gap
    /// or overwrites a committed entry.
    fn push(&mut self, entry: Entry) -> bool {
        let Some(position) = entry.index.checked_sub(self.next.0) else {
            self.read.truncate(self.committed);
            return self.committed == 0;
        };
        let position = usize::try_from(position).unwrap_or(usize::MAX);
        if position < self.committed || position > self.read.len() {
            return false;
        }
        self.read.truncate(position);
        self.read.push_back(entry);
        true
    }
}
