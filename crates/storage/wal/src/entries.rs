//! Reads the entries of a WAL without holding all of them in memory.
//!
//! A WAL can contain gigabytes of entries after its last snapshot record. Reading it therefore
//! returns only those that [`Keep`] selects, and a [`LogOutline`] of all of them, whose size
//! depends on the number of terms alone. [`LogOutline::entries`] reads any of them again, a few at
//! a time.

use std::{collections::VecDeque, path::Path};

use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use prost::Message;
use vfs::Fs;

use crate::{
    Error,
    reader::{Position, Reader},
    record::Kind,
    segment::{self, Segment},
};

/// The most memory that a member's start spends on entries that its backend has applied.
const RESTART_BYTES_MAX: u64 = 16 << 20;

/// Selects the entries that are returned in [`Recovered::entries`](crate::Recovered::entries).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// Every entry after this index is kept.
    after: u64,
    /// The newest of the other entries are kept too, as long as they fit into this much memory.
    earlier_bytes: u64,
}

impl Keep {
    /// Keeps every entry, so that memory grows with the WAL.
    pub const ALL: Keep = Keep::after(RaftIndex(0));
    /// Keeps no entry.
    pub const NONE: Keep = Keep::after(RaftIndex(u64::MAX));

    pub const fn after(index: RaftIndex) -> Keep {
        Keep { after: index.0, earlier_bytes: 0 }
    }

    /// Keeps what a starting member needs: the entries that its backend has not applied, and some
    /// earlier ones for followers that lag slightly. A follower that lags more is sent a snapshot.
    /// `log_bytes_max` is the running member's limit for such entries.
    pub fn for_restart(applied: RaftIndex, log_bytes_max: u64) -> Keep {
        Keep { after: applied.0, earlier_bytes: log_bytes_max.min(RESTART_BYTES_MAX) }
    }
}

/// The entries that a [`Keep`] has selected so far.
pub(crate) struct Kept {
    keep: Keep,
    pub(crate) entries: VecDeque<Entry>,
    /// The memory of the entries up to `keep.after`.
    earlier_bytes: u64,
}

impl Kept {
    pub(crate) fn new(keep: Keep) -> Kept {
        Kept { keep, entries: VecDeque::new(), earlier_bytes: 0 }
    }

    /// Removes the entries from `index` on.
    pub(crate) fn truncate(&mut self, index: u64) {
        while let Some(removed) = self.entries.pop_back_if(|last| last.index >= index) {
            self.earlier_bytes -= self.weight(&removed);
        }
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        debug_assert!(
            self.entries.back().is_none_or(|last| last.index + 1 == entry.index),
            "kept entries are consecutive"
        );
        self.earlier_bytes += self.weight(&entry);
        self.entries.push_back(entry);
        while self.earlier_bytes > self.keep.earlier_bytes {
            let oldest = self.entries.pop_front().expect("only kept entries are counted");
            self.earlier_bytes -= self.weight(&oldest);
        }
    }

    fn weight(&self, entry: &Entry) -> u64 {
        if entry.index <= self.keep.after { memory_of(entry) as u64 } else { 0 }
    }
}

fn memory_of(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.len()
}

/// The indexes and terms of all entries after the snapshot at which a WAL was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOutline {
    snapshot: (RaftIndex, Term),
    /// The index of the last entry, or of the snapshot if there is none.
    last: u64,
    /// The first entry of each run of entries with the same term.
    terms: Vec<(u64, Term)>,
    /// The records that overwrote earlier entries, with their indexes. Both parts are ascending,
    /// because an overwrite replaces any earlier one at a higher index.
    overwrites: Vec<(Position, u64)>,
    overwritten: u64,
}

impl LogOutline {
    pub(crate) fn new(snapshot: (RaftIndex, Term)) -> LogOutline {
        LogOutline { snapshot, last: snapshot.0.0, ..LogOutline::default() }
    }

    /// Returns the index and term of the last entry, or of the snapshot if no entry follows it.
    pub fn last(&self) -> (RaftIndex, Term) {
        (RaftIndex(self.last), self.terms.last().map_or(self.snapshot.1, |run| run.1))
    }

    /// Returns the number of entries after the snapshot.
    pub fn count(&self) -> u64 {
        self.last - self.snapshot.0.0
    }

    /// Returns the highest index among the entries after the snapshot that were overwritten, or 0.
    pub fn overwritten(&self) -> RaftIndex {
        RaftIndex(self.overwritten)
    }

    /// Returns the term of an entry or of the snapshot, or `None` for any other index.
    pub fn term(&self, index: RaftIndex) -> Option<Term> {
        let runs = &self.terms[..self.terms.partition_point(|run| run.0 <= index.0)];
        let is_known = (self.snapshot.0.0..=self.last).contains(&index.0);
        is_known.then(|| runs.last().map_or(self.snapshot.1, |run| run.1))
    }

    /// Reads the entries after `after` from the WAL in `dir`, up to [`LogOutline::last`]. Entries
    /// that were overwritten are left out. No file is opened before the first entry is requested.
    pub fn entries<'a>(&'a self, fs: &'a dyn Fs, dir: &'a Path, after: RaftIndex) -> Entries<'a> {
        let after = after.max(self.snapshot.0).0;
        Entries { outline: self, fs, dir, after, source: None, batch: VecDeque::new() }
    }

    /// Removes the entries from `index` on, because of the record that ends at `position`.
    pub(crate) fn truncate(&mut self, index: u64, position: Position) {
        let last = index.saturating_sub(1).max(self.snapshot.0.0);
        if last < self.last {
            self.overwritten = self.overwritten.max(self.last);
            self.last = last;
            self.terms.truncate(self.terms.partition_point(|run| run.0 < index));
            self.overwrites.truncate(self.overwrites.partition_point(|known| known.1 < index));
            self.overwrites.push((position, index));
        }
    }

    /// Appends the entry that follows the last one.
    pub(crate) fn push(&mut self, entry: &Entry) {
        debug_assert_eq!(entry.index, self.last + 1, "an outline has no gap");
        self.last = entry.index;
        if self.terms.last().is_none_or(|run| run.1.0 != entry.term) {
            self.terms.push((entry.index, Term(entry.term)));
        }
    }

    /// Returns whether a later record overwrote the entry that ends at `position`.
    fn is_overwritten(&self, index: u64, position: &Position) -> bool {
        let later = self.overwrites.partition_point(|known| known.0 <= *position);
        self.overwrites.get(later).is_some_and(|overwrite| overwrite.1 <= index)
    }
}

/// An iterator over the entries of a WAL, from [`LogOutline::entries`]. It ends after an error.
pub struct Entries<'a> {
    outline: &'a LogOutline,
    fs: &'a dyn Fs,
    dir: &'a Path,
    /// The index of the last entry that was read.
    after: u64,
    /// The remaining segments, and the position in the first of them.
    source: Option<(Vec<Segment>, Position)>,
    batch: VecDeque<Entry>,
}

impl Entries<'_> {
    fn read_batch(&mut self) -> Result<(), Error> {
        let (mut segments, position) = match self.source.take() {
            Some((segments, position)) => (segments, Some(position)),
            None => {
                let names = segment::select(self.fs, self.dir, self.after)?;
                (segment::open_for_read(self.fs, self.dir, &names)?, None)
            }
        };
        let mut reader = match &position {
            Some(position) => Reader::resume(&segments, position),
            None => Reader::new(&segments),
        };

        let mut bytes = 0;
        while bytes < thresholds::WAL_READ_BYTES && self.after < self.outline.last {
            let (kind, record) = reader.next()?.ok_or(Error::Changed)?;
            if kind != Kind::Entry {
                continue;
            }

            let entry = Entry::decode(record.data).map_err(|source| reader.invalid(source))?;
            if entry.index <= self.after
                || self.outline.is_overwritten(entry.index, &reader.record_end())
            {
                continue;
            }

            let term = self.outline.term(RaftIndex(entry.index));
            if entry.index != self.after + 1 || term != Some(Term(entry.term)) {
                return Err(Error::Changed);
            }

            self.after = entry.index;
            bytes += memory_of(&entry);
            self.batch.push_back(entry);
        }

        let position = reader.record_end();
        segments.retain(|segment| segment.name >= position.segment);
        self.source = Some((segments, position));
        Ok(())
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, Error>;

    fn next(&mut self) -> Option<Result<Entry, Error>> {
        if self.batch.is_empty()
            && self.after < self.outline.last
            && let Err(error) = self.read_batch()
        {
            self.batch.clear();
            self.after = self.outline.last;
            return Some(Err(error));
        }
        self.batch.pop_front().map(Ok)
    }
}
