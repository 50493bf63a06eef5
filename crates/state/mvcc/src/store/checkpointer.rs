//! Writes index checkpoints in steps, concurrently with writes and compactions. `checkpoint/mod.rs`
//! explains why they are correct, and `checkpoint/rules.rs` decides when they are due.

use std::{mem, sync::atomic::Ordering, time::Duration};

use backend::schema::meta;

use super::Store;
use crate::{
    checkpoint::{
        CheckpointDir, CheckpointError, file, removals,
        rules::{self, CheckpointRules},
        seal::Seal,
    },
    index::{Bounds, Encoder, Wanted},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointStep {
    /// The store has no checkpoint and does not need one.
    Unused,
    /// The checkpoint is recent enough.
    Current,
    /// A block, or a part of one, was written.
    Wrote {
        /// Whether the index grows faster than it is written.
        is_late: bool,
    },
    /// The file is complete, and is waiting for a backend commit or for a compaction to finish.
    Waiting,
    /// The next start uses the new checkpoint.
    Sealed {
        /// The main revision at which the checkpoint was started.
        revision: i64,
        /// The length of its file.
        bytes: u64,
    },
}

impl CheckpointStep {
    /// Returns the pause after a step that `took` this long. Writing leaves two thirds of the time
    /// to clients.
    pub fn pause(self, took: Duration) -> Duration {
        match self {
            CheckpointStep::Unused => rules::PAUSE_UNUSED,
            CheckpointStep::Wrote { is_late: true } => Duration::ZERO,
            CheckpointStep::Wrote { .. } => (2 * took).clamp(rules::PAUSE_MIN, rules::PAUSE_MAX),
            _ => rules::PAUSE_MAX,
        }
    }
}

/// Keeps a store's checkpoint up to date. Create at most one during the lifetime of a store.
pub struct Checkpointer {
    dir: CheckpointDir,
    rules: CheckpointRules,
    /// The store's generation, to which the following fields refer.
    generation: u64,
    sealed: Option<Seal>,
    /// The index's change count when the last checkpoint was started, even if that failed.
    begun_at: Option<i64>,
    phase: Phase,
    /// The bytes per version in the last file, even if it is unfinished.
    version_bytes: u64,
    /// Whether the files and rows have been removed.
    is_clean: bool,
}

enum Phase {
    Idle,
    Writing(Box<Writing>),
    Written(Seal, Marks),
}

struct Writing {
    file: file::Writer,
    /// The chunk that is being written, and the keys after it.
    encoder: Encoder,
    rest: Option<Bounds>,
    versions: u64,
    /// The number of versions in the index when the file was begun.
    versions_before: u64,
    block: Vec<u8>,
    marks: Marks,
}

/// The revisions that decide when a file may be sealed, and which removal records may then be
/// deleted.
#[derive(Clone, Copy)]
struct Marks {
    /// The newest revision in the file, which the backend must have.
    newest: i64,
    /// The last compaction that the file may reflect, which must have finished in the backend.
    pruned: i64,
    /// The last compaction that finished before the file was started. Its removal records are not
    /// needed.
    finished: i64,
}

type StepResult = Result<CheckpointStep, CheckpointError>;

impl Checkpointer {
    /// Continues from the checkpoint from which the store was opened, if any.
    pub fn new(store: &Store, dir: CheckpointDir, rules: CheckpointRules) -> Checkpointer {
        let (sealed, begun_at) = store.opened_from.unzip();
        let phase = Phase::Idle;
        Checkpointer {
            dir,
            rules,
            generation: 0,
            sealed,
            begun_at,
            phase,
            version_bytes: 0,
            is_clean: false,
        }
    }

    /// Runs one step, which blocks on the disk. `free_bytes` is the free disk space. After an error
    /// the store has no checkpoint until the next one would have been due.
    pub fn step(&mut self, store: &Store, free_bytes: u64) -> StepResult {
        self.try_step(store, free_bytes).inspect_err(|_| {
            let _best_effort = self.discard(store);
        })
    }

    fn try_step(&mut self, store: &Store, free_bytes: u64) -> StepResult {
        let generation = store.generations.now();
        if mem::replace(&mut self.generation, generation) != generation {
            // A snapshot has replaced the backend, and its seal with it.
            self.begun_at = None;
            self.abandon(store);
        }

        let index = store.index.read();
        let versions = index.versions();
        let changes = index.changes();
        drop(index);

        // A store that has a checkpoint reports why it loses it.
        let is_short = free_bytes < rules::FREE_BYTES_MIN;
        if is_short && store.records_removals.load(Ordering::Acquire) {
            return Err(CheckpointError::NoSpace);
        }
        if is_short || versions < self.rules.versions_min / 2 {
            self.discard(store)?;
            return Ok(CheckpointStep::Unused);
        }

        let since = self.begun_at.map_or(i64::MAX, |begun_at| changes - begun_at);
        let is_wanted = self.sealed.is_some()
            || self.rules.wants_first(versions, self.version_bytes, free_bytes);
        match mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle if is_wanted && since >= self.rules.interval(versions) => {
                self.begun_at = Some(changes);
                self.begin(store, versions)?;
                Ok(CheckpointStep::Wrote { is_late: false })
            }
            Phase::Idle if self.sealed.is_some() => Ok(CheckpointStep::Current),
            Phase::Idle => self.discard(store).map(|()| CheckpointStep::Unused),
            Phase::Writing(writing) => {
                // The changes are additions plus removals, and the growth is their difference.
                let growth = versions as i64 - writing.versions_before as i64;
                let is_late =
                    self.rules.is_late(versions, writing.versions, since.midpoint(growth));
                self.write(store, writing)?;
                Ok(CheckpointStep::Wrote { is_late })
            }
            Phase::Written(seal, marks) => self.seal(store, seal, marks),
        }
    }

    fn begin(&mut self, store: &Store, versions_before: u64) -> Result<(), CheckpointError> {
        self.is_clean = false;
        // This is set before the index is read, so that the removal of any version in the file is
        // recorded.
        store.records_removals.store(true, Ordering::Release);
        let finished = meta::read_finished_compact(&*store.backend.read()?)?.unwrap_or(-1);
        let revision = store.revision();
        let is_second = self.sealed.is_some_and(|sealed| !sealed.is_second);
        self.phase = Phase::Writing(Box::new(Writing {
            file: file::Writer::open(&self.dir, is_second, revision)?,
            encoder: Encoder::default(),
            rest: Some(Bounds::all()),
            versions: 0,
            versions_before,
            block: Vec::new(),
            marks: Marks { newest: revision, pruned: -1, finished },
        }));
        Ok(())
    }

    /// Writes a block, or the next part of one that ends with a long history.
    fn write(&mut self, store: &Store, mut writing: Box<Writing>) -> Result<(), CheckpointError> {
        let bytes_max = self.rules.step_bytes_max();
        writing.block.clear();
        if writing.encoder.is_done() {
            while writing.block.len() < self.rules.step_bytes
                && let Some(bounds) = &writing.rest
            {
                let piece = store.index.read().piece(bounds, Wanted::All, 1);
                writing.encoder = piece.encoder(self.rules.chunk_keys);
                writing.rest = piece.rest;
                writing.marks.newest = writing.marks.newest.max(writing.encoder.newest());
                writing.versions += writing.encoder.write(bytes_max, &mut writing.block);
            }
            writing.marks.pruned = store.pruned.load(Ordering::Acquire);
        } else {
            writing.versions += writing.encoder.write(bytes_max, &mut writing.block);
        }

        let ends_block = writing.encoder.is_done();
        writing.file.append(&writing.block, ends_block)?;
        self.version_bytes = writing.file.bytes().div_ceil(writing.versions.max(1));
        self.phase = match ends_block && writing.rest.is_none() {
            true => Phase::Written(writing.file.finish(&self.dir)?, writing.marks),
            false => Phase::Writing(writing),
        };
        Ok(())
    }

    /// Commits the seal, if the backend has caught up with the file.
    fn seal(&mut self, store: &Store, seal: Seal, marks: Marks) -> StepResult {
        let unreplaced = store.generations.hold(self.generation);
        let is_committed = store.recent.read().is_committed(marks.newest);
        let tx = store.backend.read()?;
        let finished = meta::read_finished_compact(&*tx)?.unwrap_or(-1);
        if unreplaced.is_none() || !is_committed || finished < marks.pruned {
            self.phase = Phase::Written(seal, marks);
            return Ok(CheckpointStep::Waiting);
        }
        let mut ops = removals::forget(&*tx, marks.finished)?;
        drop(tx);
        ops.push(seal.put());
        store.backend.commit(&ops)?;
        self.sealed = Some(seal);

        // The records of a compaction that ran meanwhile remain. If a start would not load that
        // many, the next checkpoint is due at once.
        if removals::Removals::count(&*store.backend.read()?, seal)?.is_none() {
            self.begun_at = None;
        }
        Ok(CheckpointStep::Sealed { revision: seal.revision, bytes: seal.bytes })
    }

    fn abandon(&mut self, store: &Store) {
        self.sealed = None;
        self.phase = Phase::Idle;
        store.records_removals.store(false, Ordering::Release);
    }

    /// Removes the files and rows. This is tried only once, because leftovers are harmless.
    fn discard(&mut self, store: &Store) -> Result<(), CheckpointError> {
        if mem::replace(&mut self.is_clean, true) {
            return Ok(());
        }
        self.abandon(store);
        let removed = file::remove(&self.dir);
        let ops = removals::forget(&*store.backend.read()?, i64::MAX)?;
        if !ops.is_empty() {
            store.backend.commit(&ops)?;
        }
        Ok(removed?)
    }
}
