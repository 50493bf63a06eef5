//! Entries of a log that somebody else is writing, as they are committed.
//!
//! A record that stands in the log may still be overwritten: what a leader without a quorum has appended
//! goes when another one leads. So an entry is given out only once the log itself, or the owner of the
//! member, says that it is committed:
//!
//! - a state record tells a commit index, and stands behind everything up to it;
//! - the last applied entry, by index and term, is what a member has in its log when it applies it.
//!   If the log reads so, then everything before it is what the cluster agreed on, too.
//!
//! What is read lies before the last synced record, where nobody writes any more.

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

/// The outcome of reading on.
#[derive(Debug, PartialEq)]
pub enum Followed {
    /// Committed entries, without gaps; none when there is nothing new.
    Entries(Vec<Entry>),
    /// The log does not have the next entry any more, or never had it: a snapshot of the leader took
    /// its place.
    Gone,
}

/// Reads on in a log, from one entry to the next.
pub struct Follower {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    /// The next entry to give out.
    next: RaftIndex,
    /// Where to read on; `None` before the first time.
    position: Option<Position>,
    /// Entries from `next` on that were read.
    read: VecDeque<Entry>,
    /// How many of them are known to be committed, and the bytes of their data.
    committed: usize,
    committed_bytes: usize,
}

impl Follower {
    /// Reads the log in `dir` from the entry `from` on, which is not 0.
    pub fn new(fs: Arc<dyn Fs>, dir: &Path, from: RaftIndex) -> Follower {
        let (dir, read) = (dir.to_owned(), VecDeque::new());
        Follower { fs, dir, next: from, position: None, read, committed: 0, committed_bytes: 0 }
    }

    /// The next entry to be given out.
    pub fn next(&self) -> RaftIndex {
        self.next
    }

    /// Gives out committed entries up to `to`, and no more once their data has `bytes_max` bytes.
    /// `applied` is the last entry that the member has applied, or is about to, with its term.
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
        if !self.has_enough(applied, bytes_max) && !self.read_on(applied, bytes_max)? {
            return Ok(Followed::Gone);
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        while self.committed > 0 && bytes < bytes_max && self.next <= to {
            let entry = self.read.pop_front().expect("committed entries are read");
            self.committed -= 1;
            self.next = self.next.next();
            bytes += entry.data.len();
            entries.push(entry);
        }
        self.committed_bytes -= bytes;
        Ok(Followed::Entries(entries))
    }

    /// Whether nothing has to be read for the next answer.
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

    /// Everything up to `index` is committed.
    fn commit(&mut self, index: u64) {
        while let Some(entry) = self.read.get(self.committed).filter(|entry| entry.index <= index) {
            self.committed_bytes += entry.data.len();
            self.committed += 1;
        }
    }

    /// Reads records until there is enough, or no more. False if the next entry is not to be had.
    fn read_on(&mut self, applied: (RaftIndex, Term), bytes_max: usize) -> Result<bool, Error> {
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
        let mut follows = true;
        while follows && !self.has_enough(applied, bytes_max) {
            match reader.next() {
                Ok(Some((kind, record))) => follows = self.take(kind, record, &reader)?,
                // The rest is being written.
                Ok(None) | Err(Error::UnexpectedEof { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        self.position = reader.position();
        Ok(follows)
    }

    /// Takes a record. False if the log does not go on from entry to entry.
    fn take(&mut self, kind: Kind, record: Record, reader: &Reader<'_>) -> Result<bool, Error> {
        let invalid = |source| reader.invalid(source);
        match kind {
            Kind::Crc | Kind::Metadata => {}
            Kind::State => {
                let state = HardState::decode(record.data).map_err(invalid)?;
                self.commit(state.commit);
            }
            Kind::Snapshot => {
                let at = Snapshot::decode(record.data).map_err(invalid)?;
                // One that was cut here stands behind its entries. One of the leader takes the place of
                // entries that are missing, or that nobody agreed on.
                let is_cut_here = |entry: &Entry| entry.term == at.term;
                return Ok(at.index < self.next.0 || self.entry(at.index).is_some_and(is_cut_here));
            }
            Kind::Entry => {
                let entry = Entry::decode(record.data).map_err(invalid)?;
                return Ok(self.push(entry));
            }
        }
        Ok(true)
    }

    /// An entry takes the place of the one of its index and of all after it.
    fn push(&mut self, entry: Entry) -> bool {
        let Some(place) = entry.index.checked_sub(self.next.0) else {
            self.read.clear();
            return self.committed == 0;
        };
        let place = usize::try_from(place).unwrap_or(usize::MAX);
        if place < self.committed || place > self.read.len() {
            return false;
        }
        self.read.truncate(place);
        self.read.push_back(entry);
        true
    }
}

#[cfg(test)]
mod tests;
