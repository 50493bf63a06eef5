//! Writes entries and snapshots to the WAL in an order that can be recovered after any crash.
//!
//! A *ready* is one numbered batch of Raft's output. Each job produces these steps:
//!
//! ```text
//! Persist (any number)   one write and sync -> Persisted
//! SyncCommit             one write and sync, which it shares with adjacent Persist jobs
//! Restore                .snap file -> SnapshotFileWritten, WAL record -> SnapshotRecorded
//!   and the next Persist one write and sync -> Persisted, sync -> Restored, and a purge is due
//! RecordSnapshot         none, but its .snap file is due
//! Done with that file    WAL record -> Released, and a purge is due
//! Done with a purge      -> Purged
//! ```
//!
//! Each step changes the disk once, so that the simulator can crash a member between any two of
//! them. The work that is due is a [`Chore`], which the caller runs during the later jobs. While
//! the disk is nearly full, chores are steps instead, so that writes cannot outrun the purges.
//!
//! Invariants:
//! - Readies and snapshots from the leader become durable in the order in which they were
//!   submitted. A local snapshot may be recorded later, or not at all if a newer one supersedes it.
//! - A `.snap` file is durable before its record is written.
//! - A snapshot record, and a commit index that covers it, are durable before any file that it
//!   supersedes is deleted.
//! - The backend installs a snapshot from the leader only when a restart would open the WAL at that
//!   snapshot. The record takes effect only with the commit index of the following ready.

mod chores;

use std::{error::Error, path::PathBuf, sync::Arc};

use api::{
    ids::{RaftIndex, Term},
    raftpb::{Entry, HardState, Snapshot, SnapshotMetadata},
    walpb,
};
use mutants::{Mutant, is_on};
use vfs::Fs;
use wal::{Preparation, Prepared, Stats, Wal};

use self::chores::Work;
pub use self::chores::{Chore, Done, Purged};
use crate::apply::At;

const FILE_FAILED: &str = "failed to write a snapshot file";
const RECORD_FAILED: &str = "failed to record a snapshot in the WAL";

#[derive(Debug)]
pub struct PersistRequest {
    pub ready: u64,
    /// The term, vote and commit index, if one of them has changed.
    pub hard_state: Option<HardState>,
    pub entries: Vec<Entry>,
    /// The total size of the entries' data.
    pub bytes: usize,
    /// Whether the ready must be synced even if it changes only the commit index.
    pub must_sync: bool,
    /// Whether the job may stay queued until another WAL job follows it, or the WAL is closed. Such
    /// a job changes only the commit index, which the WAL would buffer until then anyway.
    pub can_wait: bool,
}

/// A job for the [`WalWriter`]. The token `T` is returned when a restore has finished.
pub enum WalJob<T> {
    Persist(PersistRequest),
    /// Make a buffered commit index durable.
    SyncCommit,
    /// Record a local Raft snapshot. The backend already contains everything up to it.
    RecordSnapshot(Box<Snapshot>),
    /// Restart the WAL after a snapshot from the leader. Raft's next ready must follow this job.
    Restore(Box<Snapshot>, T),
    /// Accept the next segment, which was prepared in the background.
    Prepared(Prepared),
    /// Accept the result of the running [`Chore`].
    Done(Done),
}

pub enum WalStep<T> {
    /// Everything up to this ready is durable.
    Persisted {
        /// The last of the readies that shared this sync.
        ready: u64,
        /// The total size of their entries' data.
        bytes: usize,
    },
    SnapshotFileWritten,
    /// The disk had no space for the file of a local snapshot, so the WAL keeps its entries.
    SnapshotSkipped,
    /// The same, because the member's directories are no longer at their paths.
    SnapshotRefused,
    /// A snapshot from the leader has arrived while the file of a local one was being written.
    SnapshotSuperseded,
    /// A snapshot from the leader is recorded in the WAL. It takes effect with the next ready.
    SnapshotRecorded,
    /// A restart will open the WAL at this local snapshot, so earlier segments are no longer
    /// needed.
    Released(At),
    /// A snapshot from the leader has taken effect in the WAL, and the backend may now install it.
    Restored(RaftIndex, T),
    Purged(Purged),
}

/// The number of files of each kind to retain. 0 retains all of them.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    pub segments: usize,
    pub snapshots: usize,
}

/// A disk failure. Nothing may be written to the WAL afterwards, and the member must stop.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {error}")]
pub struct WalError {
    pub what: &'static str,
    pub error: Box<dyn Error + Send + Sync>,
}

trait Attempt<T> {
    fn attempt(self, what: &'static str) -> Result<T, WalError>;
}

impl<T, E: Error + Send + Sync + 'static> Attempt<T> for Result<T, E> {
    fn attempt(self, what: &'static str) -> Result<T, WalError> {
        self.map_err(|error| WalError { what, error: error.into() })
    }
}

/// Executes [`WalJob`]s on a member's WAL and its `.snap` files.
pub struct WalWriter<T> {
    wal: Wal,
    fs: Arc<dyn Fs>,
    snap_dir: PathBuf,
    keep: Keep,
    /// Whether the WAL is kept as small as possible. See [`WalWriter::shrink`].
    is_shrunk: bool,
    /// The readies that will share the next sync.
    batch: Batch,
    next: Option<NextStep<T>>,
    /// The snapshot from the leader that takes effect with the next ready.
    restoring: Option<(At, T)>,
    /// The index of the last snapshot from the leader.
    restored: RaftIndex,
    /// The last snapshot that has taken effect since the start.
    released: Option<At>,
    /// The newest local snapshot, until its chore has been concluded.
    unwritten: Option<Box<Snapshot>>,
    is_purge_due: bool,
    is_chore_running: bool,
    /// Whether [`WalWriter::take_back_chores`] was called.
    is_closing: bool,
}

/// The next step of a job that has several.
enum NextStep<T> {
    Write(Box<Snapshot>, T),
    Record(walpb::Snapshot, T),
    Follow(At, T),
    Run(Chore),
    Conclude(Done),
}

#[derive(Default)]
struct Batch {
    ready: Option<u64>,
    hard_state: Option<HardState>,
    entries: Vec<Entry>,
    bytes: usize,
    /// Whether the batch is synced even if it changes only the commit index.
    must_sync: bool,
}

impl Batch {
    fn add(&mut self, request: PersistRequest) {
        let PersistRequest { ready, hard_state, entries, bytes, must_sync, .. } = request;
        self.ready = Some(ready);
        self.must_sync |= must_sync;
        self.bytes += bytes;
        if hard_state.is_some() {
            self.hard_state = hard_state;
        }
        if self.entries.is_empty() {
            self.entries = entries;
        } else {
            self.entries.extend(entries);
        }
    }
}

impl<T> WalWriter<T> {
    /// Creates a writer without pending work. The directory `snap_dir` must exist.
    pub fn new(wal: Wal, fs: Arc<dyn Fs>, snap_dir: PathBuf, keep: Keep) -> WalWriter<T> {
        WalWriter {
            wal,
            fs,
            snap_dir,
            keep,
            is_shrunk: false,
            batch: Batch::default(),
            next: None,
            restoring: None,
            restored: RaftIndex(0),
            released: None,
            unwritten: None,
            is_purge_due: false,
            is_chore_running: false,
            is_closing: false,
        }
    }

    /// Takes the next step, or returns `None` when all jobs are finished. Consecutive
    /// [`WalJob::Persist`] jobs share one write and one sync (group commit). After an error the
    /// member must stop.
    pub fn step(
        &mut self,
        jobs: &mut impl Iterator<Item = WalJob<T>>,
    ) -> Result<Option<WalStep<T>>, WalError> {
        if let Some(next) = self.next.take().or_else(|| self.own_chore()) {
            return self.resume(next).map(Some);
        }

        for job in jobs {
            let next = match job {
                WalJob::Prepared(prepared) => {
                    self.wal.prepared(prepared);
                    continue;
                }
                WalJob::SyncCommit => {
                    self.batch.must_sync = true;
                    continue;
                }
                WalJob::Persist(request) => {
                    self.batch.add(request);
                    let Some((at, token)) = self.restoring.take() else { continue };
                    NextStep::Follow(at, token)
                }
                WalJob::RecordSnapshot(snapshot) => {
                    let Some(next) = self.accept_snapshot(snapshot) else { continue };
                    next
                }
                WalJob::Restore(snapshot, token) => NextStep::Write(snapshot, token),
                WalJob::Done(done) => NextStep::Conclude(done),
            };

            // Earlier readies must be durable first.
            let Some(persisted) = self.persist()? else { return self.resume(next).map(Some) };
            self.next = Some(next);
            return Ok(Some(persisted));
        }

        self.persist()
    }

    /// Lends the WAL for reading only, because every write must keep the order of the jobs.
    pub fn wal(&self) -> &Wal {
        &self.wal
    }

    pub fn stats(&self) -> Stats {
        self.wal.stats
    }

    /// Returns the task that prepares the next segment, unless that has been started already.
    pub fn preparation(&mut self) -> Option<Preparation> {
        if self.is_closing { None } else { self.wal.preparation() }
    }

    /// Returns the chore that is due, unless one is running. Its result must be passed back as
    /// [`WalJob::Done`]. This is called after the last step.
    pub fn chore(&mut self) -> Option<Chore> {
        if self.is_chore_running {
            return None;
        }
        let work = match std::mem::take(&mut self.is_purge_due) {
            true => self.purge(),
            false => Work::WriteSnapshot(self.unwritten.clone()?),
        };
        self.is_chore_running = true;
        Some(Chore { fs: self.fs.clone(), snap_dir: self.snap_dir.clone(), work })
    }

    /// Makes the following steps finish all chores, before the WAL is closed. The last one that was
    /// handed out must have ended. If its result has not arrived, it is repeated.
    pub fn take_back_chores(&mut self) {
        self.is_closing = true;
        self.is_purge_due |= std::mem::take(&mut self.is_chore_running);
    }

    /// Retains this entry and all later ones, even if a restart would not need them, because a
    /// backup has not uploaded them yet. `None` removes the hold.
    pub fn hold_from(&mut self, index: Option<RaftIndex>) {
        self.wal.hold_from(index);
    }

    /// Switches to segments of `segment_bytes`. With `is_shrunk`, it also deletes every segment as
    /// soon as neither a restart nor a backup needs it, unless all are to be kept. The WAL then
    /// reuses a small amount of space, so that a member with a nearly full disk can still write.
    pub fn shrink(&mut self, is_shrunk: bool, segment_bytes: u64) -> Result<(), WalError> {
        self.is_shrunk = is_shrunk;
        self.is_purge_due = true;
        self.wal.suspend_padding(is_shrunk);
        self.wal.set_segment_bytes(segment_bytes).attempt("failed to resize the WAL segment")
    }

    pub fn is_shrunk(&self) -> bool {
        self.is_shrunk
    }

    /// Returns whether the WAL is being kept small and a Raft snapshot would release a segment.
    pub fn needs_snapshot(&self) -> bool {
        self.is_shrunk && self.keep.segments > 0 && self.wal.locked_segments() > 1
    }

    /// Writes and syncs any buffered data, and closes the WAL.
    pub fn close(self) -> Result<(), wal::Error> {
        self.wal.close()
    }

    fn persist(&mut self) -> Result<Option<WalStep<T>>, WalError> {
        const FAILED: &str = "failed to write to the WAL";
        let Batch { ready, mut hard_state, entries, bytes, must_sync } =
            std::mem::take(&mut self.batch);
        if is_on(Mutant::VoteForgotten) {
            hard_state = hard_state.map(|state| HardState { vote: 0, ..state });
        }
        let syncs = self.wal.stats.syncs;
        if ready.is_some() {
            self.wal.save(hard_state.as_ref(), &entries).attempt(FAILED)?;
        }
        // The WAL itself syncs entries and votes.
        if must_sync && entries.is_empty() && self.wal.stats.syncs == syncs {
            self.wal.sync().attempt(FAILED)?;
        }
        Ok(ready.map(|ready| WalStep::Persisted { ready, bytes }))
    }

    /// Returns the step for a chore that is due, if the writer has to run it itself.
    fn own_chore(&mut self) -> Option<NextStep<T>> {
        if self.is_shrunk || self.is_closing { self.chore().map(NextStep::Run) } else { None }
    }

    /// Makes the file of a local snapshot due, in place of an older one that has not been begun.
    fn accept_snapshot(&mut self, snapshot: Box<Snapshot>) -> Option<NextStep<T>> {
        let record = record_of(&snapshot);
        if is_on(Mutant::RecordBeforeSnapshotFile) {
            let _ignored = self.wal.save_snapshot(&record);
        }
        if is_on(Mutant::PurgeBeforeRecord) {
            self.wal.release_to(RaftIndex(record.index));
            self.is_purge_due = true;
        }
        self.unwritten = Some(snapshot);
        self.own_chore()
    }

    fn resume(&mut self, next: NextStep<T>) -> Result<WalStep<T>, WalError> {
        match next {
            NextStep::Write(snapshot, token) => {
                let record = record_of(&snapshot);
                self.restored = RaftIndex(record.index);
                self.unwritten = None;
                wal::snap::save(&*self.fs, &self.snap_dir, &snapshot).attempt(FILE_FAILED)?;
                self.next = Some(NextStep::Record(record, token));
                Ok(WalStep::SnapshotFileWritten)
            }
            NextStep::Record(record, token) => {
                self.wal.save_snapshot(&record).attempt(RECORD_FAILED)?;
                self.restoring = Some(((RaftIndex(record.index), Term(record.term)), token));
                Ok(WalStep::SnapshotRecorded)
            }
            NextStep::Follow(at, token) => {
                // A ready that only changes the commit index is written without a sync.
                self.wal.sync().attempt("failed to sync the WAL")?;
                self.release(at);
                Ok(WalStep::Restored(at.0, token))
            }
            NextStep::Run(chore) => match chore.run() {
                done @ Done::SnapshotFile(_, Ok(())) => {
                    self.next = Some(NextStep::Conclude(done));
                    Ok(WalStep::SnapshotFileWritten)
                }
                done => self.conclude(done),
            },
            NextStep::Conclude(done) => self.conclude(done),
        }
    }

    fn conclude(&mut self, done: Done) -> Result<WalStep<T>, WalError> {
        self.is_chore_running = false;
        let (record, saved) = match done {
            Done::SnapshotFile(record, saved) => (record, saved),
            Done::Purged(purged) => return Ok(WalStep::Purged(purged)),
        };
        self.unwritten.take_if(|newest| record_of(newest).index == record.index);

        // A local snapshot only shortens the WAL, so the member can do without it.
        if saved.as_ref().is_err_and(wal::snap::Error::is_disk_full) {
            return Ok(WalStep::SnapshotSkipped);
        }
        if saved.as_ref().is_err_and(wal::snap::Error::is_displaced) {
            return Ok(WalStep::SnapshotRefused);
        }
        saved.attempt(FILE_FAILED)?;
        // A restart opens the WAL at its last record, even if an earlier one has a higher index.
        if record.index <= self.restored.0 && !is_on(Mutant::SupersededSnapshotRecorded) {
            return Ok(WalStep::SnapshotSuperseded);
        }

        // A restart ignores a record above the commit index. After a crash, that index can be
        // behind the backend until a leader commits another entry.
        self.wal.raise_commit(record.index).attempt("failed to write to the WAL")?;
        self.wal.save_snapshot(&record).attempt(RECORD_FAILED)?;
        let at = (RaftIndex(record.index), Term(record.term));
        self.release(at);
        Ok(WalStep::Released(at))
    }

    /// Lets a purge delete the files that are not needed to open the WAL at `at`.
    fn release(&mut self, at: At) {
        let beyond = is_on(Mutant::LogReleasedBeyondStore);
        self.wal.release_to(if beyond { RaftIndex(u64::MAX) } else { at.0 });
        self.released = Some(at);
        self.is_purge_due = true;
    }

    fn purge(&self) -> Work {
        let Keep { segments, snapshots } = self.keep;
        let recorded = self.released.map(|(index, term)| wal::snap::name(term, index));
        let kept = if self.is_shrunk { 1 } else { segments };
        Work::Purge {
            snapshots: recorded.filter(|_| snapshots > 0).map(|name| (name, snapshots)),
            // A WAL that has failed deletes nothing.
            segments: self.wal.purge(kept).ok().filter(|_| segments > 0),
        }
    }
}

fn record_of(snapshot: &Snapshot) -> walpb::Snapshot {
    let SnapshotMetadata { index, term, conf_state } =
        snapshot.metadata.clone().unwrap_or_default();
    walpb::Snapshot { index, term, conf_state }
}

#[cfg(test)]
mod tests;
