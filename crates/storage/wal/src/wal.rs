//! Appends to a WAL. `create.rs` creates it, `open.rs` opens it, and `tail.rs` writes to its last
//! segment.

mod blocks;
mod create;
mod invariants;
mod open;
mod tail;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use api::{
    ids::RaftIndex,
    raftpb::{Entry, HardState},
    walpb,
};
use bytes::Bytes;
use mutants::{Mutant, is_on};
use vfs::Fs;

use crate::{
    Error,
    error::{Attempt, is_displaced},
    prepare::{Preparation, Prepared},
    purge::Purge,
    record::Encoder,
    segment::{self, Segment},
};

pub use open::LockedWal;

/// Records that need no sync are buffered until they reach this size.
const UNSYNCED_BYTES_MAX: usize = thresholds::WAL_UNSYNCED_BYTES_MAX;

/// After a large write, the buffer shrinks back to this capacity.
const BUFFER_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The size that is reserved for each segment. A write that reaches it is followed by a new
    /// segment.
    pub segment_bytes: u64,
    /// Whether segments are synced. Without syncs (`--unsafe-no-fsync`), a power loss can lose
    /// saved entries.
    pub sync: bool,
    /// Whether zeros are written ahead of the records where that makes syncs cheaper (see
    /// `wal/src/wal/blocks.rs`).
    pub zero_fill: bool,
}

impl Default for Options {
    /// Returns etcd's settings: synced segments of 64,000,000 bytes.
    fn default() -> Options {
        Options { segment_bytes: 64_000_000, sync: true, zero_fill: true }
    }
}

/// The counters of a WAL since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub syncs: u64,
    pub entries: u64,
    /// The number of bytes written to segments, including headers and padding.
    pub bytes: u64,
    /// The number of segments that were started because the previous one was full.
    pub segments_cut: u64,
}

/// A WAL that is open for appending. It locks all segments from the snapshot at which it was
/// opened.
pub struct Wal {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    options: Options,
    /// The encoded metadata from the first segment.
    metadata: Bytes,
    /// The open and locked segments, oldest first. There is at least one, and the last one is
    /// written to.
    segments: Vec<Segment>,
    /// The offset in the last segment at which the encoder's buffer will be written.
    offset: u64,
    /// After a refused cut, the offset at which the next one is tried. Otherwise it is 0.
    retry_cut_at: u64,
    /// Whether records have been written since the last sync.
    has_unsynced: bool,
    blocks: blocks::Blocks,
    encoder: Encoder,
    hard_state: HardState,
    /// The index of the last saved entry, or of a later snapshot with a higher index.
    last_index: u64,
    prepared: Option<Prepared>,
    /// A token that is alive while a segment is being prepared.
    preparation_token: Weak<()>,
    /// Whether a preparation was started since the last segment began.
    has_tried_preparation: bool,
    pub stats: Stats,
    /// Entries from this index on are retained, even if a restart would not need them.
    held_from: Option<RaftIndex>,
    /// The first write error. Nothing may be written after it.
    poison: Option<String>,
}

impl Wal {
    pub fn exists(fs: &dyn Fs, dir: &Path) -> Result<bool, Error> {
        match segment::list(fs, dir) {
            Ok(_) => Ok(true),
            Err(Error::FileNotFound) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn new(
        fs: Arc<dyn Fs>,
        dir: &Path,
        options: Options,
        metadata: Bytes,
        segments: Vec<Segment>,
    ) -> Wal {
        Wal {
            fs,
            dir: dir.to_owned(),
            options,
            metadata,
            segments,
            offset: 0,
            retry_cut_at: 0,
            has_unsynced: false,
            blocks: blocks::Blocks::default(),
            encoder: Encoder::new(0),
            hard_state: HardState::default(),
            last_index: 0,
            prepared: None,
            preparation_token: Weak::new(),
            has_tried_preparation: false,
            stats: Stats::default(),
            held_from: None,
            poison: None,
        }
    }

    /// Appends entries and then the hard state in one write. It syncs before returning if there are
    /// entries, a new term or a new vote. A new commit index alone is buffered until a later write,
    /// because Raft can always learn it again.
    pub fn save(&mut self, hard_state: Option<&HardState>, entries: &[Entry]) -> Result<(), Error> {
        let hard_state = hard_state.filter(|state| **state != HardState::default());
        if hard_state.is_none() && entries.is_empty() {
            return self.check();
        }

        self.guarded(|wal| {
            let mut must_sync = !entries.is_empty() && !is_on(Mutant::AckBeforeSync);
            must_sync |= hard_state.is_some_and(|state| {
                (state.term, state.vote) != (wal.hard_state.term, wal.hard_state.vote)
            });
            wal.buffer(hard_state, entries);

            let buffered = wal.encoder.buffer.len();
            if wal.offset + buffered as u64 >= wal.options.segment_bytes.max(wal.retry_cut_at) {
                wal.cut()
            } else if is_on(Mutant::VoteNotSynced) && must_sync && entries.is_empty() {
                wal.stats.syncs += 1;
                wal.flush()
            } else if must_sync {
                wal.pad();
                wal.flush()?;
                wal.sync_tail()
            } else if buffered >= UNSYNCED_BYTES_MAX {
                wal.flush()
            } else {
                Ok(())
            }
        })
    }

    fn buffer(&mut self, hard_state: Option<&HardState>, entries: &[Entry]) {
        for entry in entries {
            assert!(
                entry.index <= self.last_index.saturating_add(1),
                "entry {} would leave a gap in the log after {}",
                entry.index,
                self.last_index
            );
            self.encoder.entry(entry);
            self.last_index = entry.index;
        }
        self.stats.entries += entries.len() as u64;

        if let Some(state) = hard_state {
            self.encoder.state(state);
            self.hard_state = *state;
        }
    }

    /// Buffers a commit index, unless the last hard state already covers it.
    pub fn raise_commit(&mut self, commit: u64) -> Result<(), Error> {
        let raised =
            (self.hard_state.commit < commit).then_some(HardState { commit, ..self.hard_state });
        self.save(raised.as_ref(), &[])
    }

    /// Appends and syncs a snapshot record, which states that the entries up to it are stored
    /// elsewhere.
    pub fn save_snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<(), Error> {
        if snapshot.index > 0 && snapshot.conf_state.is_none() {
            return Err(Error::MissingConfState { index: snapshot.index, term: snapshot.term });
        }
        self.guarded(|wal| {
            wal.encoder.snapshot(snapshot);
            wal.last_index = wal.last_index.max(snapshot.index);
            wal.flush()?;
            wal.sync_tail()
        })
    }

    /// Writes and syncs anything that [`Wal::save`] has buffered.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.guarded(|wal| {
            wal.flush()?;
            wal.sync_tail()
        })
    }

    /// Unlocks the segments that are not needed to open the WAL at a snapshot of this index, so
    /// that [`Wal::purge`] can delete them. The snapshot and a hard state that covers it must be
    /// durable. For a snapshot from another member, call [`Wal::sync`] first.
    pub fn release_to(&mut self, index: RaftIndex) {
        let above = self.segments.iter().position(|segment| segment.name.first_index >= index.0);
        let released = above.unwrap_or(self.segments.len()).saturating_sub(1);
        self.segments.drain(..released);
    }

    /// Protects this entry and all later ones from purges. With `None`, only locked segments are
    /// protected.
    pub fn hold_from(&mut self, index: Option<RaftIndex>) {
        self.held_from = index;
    }

    /// Changes the size of the current segment and of later ones. Space that the current one has
    /// reserved beyond the new size is released.
    pub fn set_segment_bytes(&mut self, bytes: u64) -> Result<(), Error> {
        self.options.segment_bytes = bytes;
        self.guarded(Wal::trim_tail)
    }

    /// Returns the number of segments that a restart would read, which [`Wal::purge`] cannot
    /// remove.
    pub fn locked_segments(&self) -> usize {
        self.segments.len()
    }

    /// Returns the task that deletes segments, oldest first, until `keep` remain. It stops at a
    /// segment that any process has locked, or that [`Wal::hold_from`] protects now.
    pub fn purge(&self, keep: usize) -> Result<Purge, Error> {
        self.check()?;
        Ok(Purge {
            fs: Arc::clone(&self.fs),
            dir: self.dir.clone(),
            keep,
            oldest_locked: self.segments[0].name,
            held_from: self.held_from,
        })
    }

    /// Returns the task that prepares the next segment, at most once for each segment. Without it,
    /// or if it fails, the write that fills a segment creates the next one itself, which takes
    /// longer.
    pub fn preparation(&mut self) -> Option<Preparation> {
        if self.has_tried_preparation
            || self.prepared.is_some()
            || self.preparation_token.strong_count() > 0
            || self.poison.is_some()
        {
            return None;
        }
        self.has_tried_preparation = true;
        let token = Arc::new(());
        self.preparation_token = Arc::downgrade(&token);
        let fs = Arc::clone(&self.fs);
        let dir = self.dir.clone();
        Some(Preparation { fs, dir, options: self.options.clone(), token })
    }

    /// Accepts the next segment from a [`Preparation`] of this WAL.
    pub fn prepared(&mut self, prepared: Prepared) {
        let token = Arc::downgrade(&prepared.token);
        assert!(self.preparation_token.ptr_eq(&token), "a segment prepared for another log");
        self.prepared = Some(prepared);
    }

    /// Writes and syncs any buffered records, deletes a prepared segment, and unlocks all segments.
    pub fn close(mut self) -> Result<(), Error> {
        self.sync()?;
        let Some(prepared) = self.prepared.take() else { return Ok(()) };
        match self.fs.remove(&prepared.path) {
            Err(error) if is_displaced(&error) => Ok(()),
            removed => removed.attempt("remove", &prepared.path),
        }
    }

    fn check(&self) -> Result<(), Error> {
        self.poison.as_ref().map_or(Ok(()), |first| Err(Error::Poisoned(first.clone())))
    }

    /// Runs a write. If it fails, every later write fails too.
    fn guarded(&mut self, act: impl FnOnce(&mut Wal) -> Result<(), Error>) -> Result<(), Error> {
        self.check()?;
        let result = act(self);
        if let Err(error) = &result {
            self.poison = Some(error.to_string());
        }
        result
    }
}

#[cfg(test)]
mod tests;
