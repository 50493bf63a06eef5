//! Reads a WAL's metadata, its last hard state, and the entries after a snapshot.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use api::{
    ids::{RaftIndex, Term},
    raftpb::{Entry, HardState},
    walpb::{Metadata, Record, Snapshot},
};
use bytes::Bytes;
use prost::Message;
use vfs::Fs;

use crate::{
    Error, Repaired, Wal,
    entries::{Keep, Kept, LogOutline},
    reader::{FlippedBit, Position, Reader},
    record::Kind,
    segment::{self, Segment},
};

/// The contents of a WAL after the snapshot at which it was read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovered {
    pub metadata: Metadata,
    /// The last saved hard state, or zeros if there is none.
    pub hard_state: HardState,
    /// The index and term before the first of `entries`: those of the snapshot, or of the last
    /// entry that was not kept.
    pub start: (RaftIndex, Term),
    /// The entries that [`Keep`] selected, without gaps up to the end of the WAL. Overwritten
    /// entries are left out, but those above `hard_state.commit` may still be overwritten.
    pub entries: Vec<Entry>,
    /// The indexes and terms of all entries after the snapshot, from which they can be read again.
    pub outline: LogOutline,
    /// The part that was cut off the end, if the last write was torn.
    pub repaired: Option<Repaired>,
    /// The segment and offset of each length word that had a flipped bit. They were corrected while
    /// reading, and [`Wal::open`] has also corrected them on disk.
    pub flipped: Vec<(PathBuf, u64)>,
}

/// Accumulates the state that a sequence of records describes.
pub(crate) struct Collector<'a> {
    at: &'a Snapshot,
    /// The encoded metadata, which later segments must repeat byte for byte.
    pub(crate) metadata: Option<Bytes>,
    pub(crate) hard_state: HardState,
    kept: Kept,
    outline: LogOutline,
    /// The index of the last entry, or of a later snapshot with a higher index.
    pub(crate) last_index: u64,
    snapshot_seen: bool,
    /// A position up to which the writer is known to have synced.
    pub(crate) synced: Option<Position>,
    pub(crate) flipped: Vec<FlippedBit>,
}

impl<'a> Collector<'a> {
    pub(crate) fn new(at: &'a Snapshot, keep: Keep) -> Collector<'a> {
        Collector {
            at,
            metadata: None,
            hard_state: HardState::default(),
            kept: Kept::new(keep),
            outline: LogOutline::new((RaftIndex(at.index), Term(at.term))),
            last_index: 0,
            snapshot_seen: false,
            synced: None,
            flipped: Vec::new(),
        }
    }

    pub(crate) fn read(&mut self, reader: &mut Reader<'_>) -> Result<(), Error> {
        // A save writes entries and then other records, and nothing follows unless its sync has
        // succeeded. So each run of entries shows that the previous run is on the disk.
        let mut entries_end = None;
        let mut is_in_run = false;
        let mut first_segment = None;
        while let Some((kind, record)) = reader.next_until_torn()? {
            first_segment.get_or_insert_with(|| reader.record_end().segment);
            if kind == Kind::Entry {
                let previous = entries_end.replace(reader.record_end());
                if !is_in_run {
                    self.synced = previous;
                }
            }
            is_in_run = kind == Kind::Entry;
            self.take(kind, record, reader)?;
        }
        self.flipped = reader.take_flipped();

        // If the first segment begins with zeros, no checksum links it to the next. Without a later
        // entry, only the name of that one shows the gap.
        match first_segment.filter(|_| self.outline.count() == 0) {
            Some(name) if name.first_index.saturating_sub(1) > self.at.index => {
                Err(Error::EntriesMissing(name.to_string()))
            }
            _ => Ok(()),
        }
    }

    fn take(&mut self, kind: Kind, record: Record, reader: &Reader<'_>) -> Result<(), Error> {
        let invalid = |source| reader.invalid(source);
        match kind {
            Kind::Crc => {}
            Kind::Metadata => {
                if self.metadata.as_ref().is_some_and(|known| *known != record.data) {
                    return Err(Error::MetadataConflict);
                }
                self.metadata = Some(record.data);
            }
            Kind::State => self.hard_state = HardState::decode(record.data).map_err(invalid)?,
            Kind::Entry => {
                self.entry(Entry::decode(record.data).map_err(invalid)?, reader.record_end())?;
            }
            // One flipped bit in its type turns the metadata into a snapshot at the member's ID.
            Kind::Snapshot if self.metadata.as_ref() == Some(&record.data) => {}
            Kind::Snapshot => self.snapshot(&Snapshot::decode(record.data).map_err(invalid)?)?,
        }
        Ok(())
    }

    fn snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        self.last_index = self.last_index.max(snapshot.index);
        if snapshot.index == self.at.index {
            if snapshot.term != self.at.term {
                return Err(Error::SnapshotMismatch);
            }
            self.snapshot_seen = true;
        }
        Ok(())
    }

    /// Adds an entry, which overwrites any at or after its index (Raft paper, figure 7). Unlike
    /// etcd, this also drops those entries if the snapshot covers the new entry but not them.
    fn entry(&mut self, entry: Entry, position: Position) -> Result<(), Error> {
        self.last_index = entry.index;
        if entry.index.saturating_sub(1) > self.outline.last().0.0 {
            return Err(Error::SliceOutOfRange {
                snapshot_index: self.at.index,
                snapshot_term: self.at.term,
                index: entry.index,
                term: entry.term,
                entries: self.outline.count() as usize,
            });
        }
        self.outline.truncate(entry.index, position);
        self.kept.truncate(entry.index);
        if entry.index > self.at.index {
            self.outline.push(&entry);
            self.kept.push(entry);
        }
        Ok(())
    }

    /// Searches all segments for the snapshot record if the selected ones lack it, and returns
    /// whether that was necessary. A snapshot from another member can be saved long before the
    /// entries up to its index, if a crash lost the hard state that covers it and another leader
    /// then sent those entries.
    pub(crate) fn look_back(&mut self, fs: &dyn Fs, dir: &Path) -> Result<bool, Error> {
        if self.snapshot_seen {
            return Ok(false);
        }
        let segments = segment::open_for_read(fs, dir, &segment::list(fs, dir)?)?;
        let (snapshots, ..) = snapshots(&segments);
        let wanted = (self.at.index, self.at.term);
        self.snapshot_seen = snapshots.iter().any(|known| (known.index, known.term) == wanted);
        Ok(true)
    }

    /// Returns the result and the encoded metadata. Fails if the snapshot or the metadata was not
    /// found.
    pub(crate) fn finish(mut self) -> Result<(Recovered, Bytes), Error> {
        // Terms never decrease along a log. If the first entry's term is lower than the snapshot's,
        // the entries belong to a log that a snapshot from another member has replaced. A member
        // that kept them could vote for a candidate that lacks committed entries.
        let first_term = self.outline.term(RaftIndex(self.at.index.saturating_add(1)));
        if first_term.is_some_and(|term| term.0 < self.at.term) {
            self.outline = LogOutline::new((RaftIndex(self.at.index), Term(self.at.term)));
            self.kept.truncate(0);
        }

        if !self.snapshot_seen {
            return Err(Error::SnapshotNotFound);
        }
        let raw = self.metadata.ok_or(Error::MetadataNotFound)?;
        let metadata = Metadata::decode(raw.clone()).map_err(|source| Error::InvalidRecord {
            file: "metadata".to_owned(),
            position: 0,
            source,
        })?;

        let Collector { hard_state, kept, outline, flipped, .. } = self;
        let entries = Vec::from(kept.entries);
        debug_assert!(
            entries.last().is_none_or(|last| last.index == outline.last().0.0),
            "the kept entries reach the end of the WAL"
        );
        let start = RaftIndex(outline.last().0.0 - entries.len() as u64);
        let start = (start, outline.term(start).expect("the kept entries follow the snapshot"));

        let flipped =
            flipped.iter().map(|bit| (PathBuf::from(bit.segment.to_string()), bit.position));
        let flipped = flipped.collect();
        Ok((
            Recovered { metadata, hard_state, start, entries, outline, repaired: None, flipped },
            raw,
        ))
    }
}

impl Wal {
    /// Calls [`Wal::read_keeping`] with [`Keep::ALL`]. This is only for a WAL that is known to be
    /// small.
    pub fn read_only(fs: &dyn Fs, dir: &Path, at: &Snapshot) -> Result<Recovered, Error> {
        Wal::read_keeping(fs, dir, at, Keep::ALL)
    }

    /// Reads a WAL from one of its snapshots without locking or changing it. It ignores a
    /// [`Wal::torn_tail`].
    pub fn read_keeping(
        fs: &dyn Fs,
        dir: &Path,
        at: &Snapshot,
        keep: Keep,
    ) -> Result<Recovered, Error> {
        let names = segment::select(fs, dir, at.index)?;
        let segments = segment::open_for_read(fs, dir, &names)?;
        let mut collector = Collector::new(at, keep);
        collector.read(&mut Reader::new(&segments))?;
        collector.look_back(fs, dir)?;
        Ok(collector.finish()?.0)
    }

    /// Reads a corrupt WAL up to its first unreadable record, from the newest snapshot that is not
    /// above `applied`. The unread part may have overwritten entries that are not known to be
    /// committed.
    pub fn read_prefix(fs: &dyn Fs, dir: &Path, applied: RaftIndex) -> Result<Recovered, Error> {
        let all = segment::open_for_read(fs, dir, &segment::list(fs, dir)?)?;
        let mut records = all.chunks(1).rev().flat_map(|one| snapshots(one).0.into_iter().rev());
        let at = records.find(|record| record.index <= applied.0).ok_or(Error::SnapshotNotFound)?;
        let segments = segment::open_for_read(fs, dir, &segment::select(fs, dir, at.index)?)?;
        let mut collector = Collector { snapshot_seen: true, ..Collector::new(&at, Keep::NONE) };
        // The caller knows that the WAL is corrupt.
        let _ = collector.read(&mut Reader::new(&segments));
        Ok(collector.finish()?.0)
    }

    /// Returns the snapshot records up to the last commit index, in the order in which they were
    /// saved. Every record of the WAL is verified.
    pub fn valid_snapshots(fs: &dyn Fs, dir: &Path) -> Result<Vec<Snapshot>, Error> {
        // A running server may purge old segments between listing and opening them.
        const ATTEMPTS: usize = 3;
        let mut attempt = 1;
        let segments = loop {
            let names = segment::list(fs, dir)?;
            match segment::open_for_read(fs, dir, &names) {
                Err(Error::Io { source, .. })
                    if source.kind() == ErrorKind::NotFound && attempt < ATTEMPTS =>
                {
                    attempt += 1;
                }
                other => break other?,
            }
        };
        let (mut snapshots, commit, end) = snapshots(&segments);
        end?;
        let commit = commit.unwrap_or(0);
        snapshots.retain(|snapshot| snapshot.index <= commit);
        Ok(snapshots)
    }

    /// Works like [`Wal::valid_snapshots`], but returns only the records of the newest segment that
    /// has any. A WAL is opened at one of these. Earlier segments that are not read are not
    /// verified either.
    pub fn newest_snapshots(fs: &dyn Fs, dir: &Path) -> Result<Vec<Snapshot>, Error> {
        let names = segment::list(fs, dir)?;
        let mut commit = None;
        for name in names.iter().rev() {
            let Ok(segment) = segment::open_for_read(fs, dir, std::slice::from_ref(name)) else {
                break;
            };
            let (mut snapshots, last_commit, end) = snapshots(&segment);
            // A segment that ends early is noticed when the WAL is read from the snapshot.
            if end.is_err() {
                break;
            }
            commit = commit.or(last_commit);
            snapshots.retain(|snapshot| Some(snapshot.index) <= commit);
            if !snapshots.is_empty() {
                return Ok(snapshots);
            }
        }
        // This reports any corruption that stopped the search.
        Wal::valid_snapshots(fs, dir)
    }

    /// Returns the member and cluster IDs from any segment whose header is intact. This identifies
    /// a WAL whose other records are corrupt.
    pub fn owner(fs: &dyn Fs, dir: &Path) -> Result<Metadata, Error> {
        let segments = segment::open_for_read(fs, dir, &segment::list(fs, dir)?)?;
        let mut outcome = Err(Error::MetadataNotFound);
        for segment in segments.chunks(1) {
            let mut reader = Reader::new(segment);
            while let Ok(Some((kind, record))) = reader.next() {
                if kind == Kind::Metadata {
                    match Metadata::decode(record.data).map_err(|source| reader.invalid(source)) {
                        Ok(metadata) => return Ok(metadata),
                        error => outcome = error,
                    }
                    break;
                }
            }
        }
        outcome
    }
}

/// Returns all snapshot records, the last commit index, and the error that stopped reading, if any.
pub(crate) fn snapshots(segments: &[Segment]) -> (Vec<Snapshot>, Option<u64>, Result<(), Error>) {
    let mut reader = Reader::new(segments);
    let mut snapshots = Vec::new();
    let mut commit = None;
    let end = loop {
        let decoded = match reader.next_until_torn() {
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
            Ok(Some((Kind::Snapshot, record))) => {
                Snapshot::decode(record.data).map(|snapshot| snapshots.push(snapshot))
            }
            Ok(Some((Kind::State, record))) => {
                HardState::decode(record.data).map(|state| commit = Some(state.commit))
            }
            Ok(Some(_)) => Ok(()),
        };
        if let Err(source) = decoded {
            break Err(reader.invalid(source));
        }
    };
    (snapshots, commit, end)
}
