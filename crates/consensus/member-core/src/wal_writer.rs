//! Writes entries and snapshots to the WAL in an order that can be recovered after any crash.
//!
//! A *ready* is one numbered batch of Raft's output. Each job produces these steps:
//!
//! ```text
//! Persist (any number)   one write and sync -> Persisted
//! SyncCommit             one write and sync, which it shares with adjacent Persist jobs
//! RecordSnapshot         .snap file -> SnapshotFileWritten, WAL record -> Released
//! Restore                .snap file -> SnapshotFileWritten, WAL record -> SnapshotRecorded
//!   and the next Persist one write and sync -> Persisted, sync -> Restored
//! ```
//!
//! Each step changes the disk once, so that the simulator can crash a member between any two of
//! them.
//!
//! Invariants:
//! - Jobs become durable in the order in which they were submitted.
//! - A snapshot record, and a commit index that covers it, are durable before any file that it
//!   supersedes is deleted.
//! - The backend installs a snapshot from the leader only when a restart would open the WAL at that
//!   snapshot. The record takes effect only with the commit index of the following ready.

use std::{error::Error, path::PathBuf, sync::Arc};

use api::{
    ids::RaftIndex,
    raftpb::{Entry, HardState, Snapshot, SnapshotMetadata},
    walpb,
};
use mutants::{Mutant, is_on};
use vfs::{File, Fs};
use wal::{Preparation, Prepared, Stats, Wal};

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
    /// A snapshot from the leader is recorded in the WAL. It takes effect with the next ready.
    SnapshotRecorded,
    /// A restart will open the WAL at this snapshot, so earlier segments are no longer needed.
    Released(RaftIndex, Purged),
    /// A snapshot from the leader has taken effect in the WAL, and the backend may now install it.
    Restored(RaftIndex, Purged, T),
}

/// The old files that were deleted after a snapshot.
#[derive(Default)]
pub struct Purged {
    /// Deleted segments that are still open. Closing them frees their blocks, which takes too long
    /// for the thread that writes the WAL.
    pub open: Vec<Box<dyn File>>,
    pub segments: usize,
    pub snapshots: usize,
    /// The error that stopped the purge. It is tried again after the next snapshot.
    pub error: Option<Box<dyn Error + Send + Sync>>,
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
    restoring: Option<(RaftIndex, T)>,
}

/// The next step of a job that has several. Only a snapshot from the leader has a token.
enum NextStep<T> {
    Write(Box<Snapshot>, Option<T>),
    Record(walpb::Snapshot, Option<T>),
    Follow(RaftIndex, T),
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
        let batch = Batch::default();
        let next = None;
        let restoring = None;
        WalWriter { wal, fs, snap_dir, keep, is_shrunk: false, batch, next, restoring }
    }

    /// Takes the next step, or returns `None` when all jobs are finished. Consecutive
    /// [`WalJob::Persist`] jobs share one write and one sync (group commit). After an error the
    /// member must stop.
    pub fn step(
        &mut self,
        jobs: &mut impl Iterator<Item = WalJob<T>>,
    ) -> Result<Option<WalStep<T>>, WalError> {
        if let Some(next) = self.next.take() {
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
                    let Some((index, token)) = self.restoring.take() else { continue };
                    NextStep::Follow(index, token)
                }
                WalJob::RecordSnapshot(snapshot) => NextStep::Write(snapshot, None),
                WalJob::Restore(snapshot, token) => NextStep::Write(snapshot, Some(token)),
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
        self.wal.preparation()
    }

    /// Retains this entry and all later ones, even if a restart would not need them, because a
    /// backup has not uploaded them yet. `None` removes the hold.
    pub fn hold_from(&mut self, index: Option<RaftIndex>) {
        self.wal.hold_from(index);
    }

    /// Switches to segments of `segment_bytes`. With `is_shrunk`, it also deletes every segment as
    /// soon as neither a restart nor a backup needs it, unless all are to be kept. The WAL then
    /// reuses a small amount of space, so that a member with a nearly full disk can still write.
    pub fn shrink(&mut self, is_shrunk: bool, segment_bytes: u64) -> Result<Purged, WalError> {
        self.is_shrunk = is_shrunk;
        self.wal.suspend_padding(is_shrunk);
        self.wal.set_segment_bytes(segment_bytes).attempt("failed to resize the WAL segment")?;
        let mut purged = Purged::default();
        purged.error = self.purge(&mut purged).err();
        Ok(purged)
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

    fn resume(&mut self, next: NextStep<T>) -> Result<WalStep<T>, WalError> {
        match next {
            NextStep::Write(snapshot, token) => self.write_snapshot_file(*snapshot, token),
            NextStep::Record(record, token) => self.record_snapshot(&record, token),
            NextStep::Follow(index, token) => {
                // A ready that only changes the commit index is written without a sync.
                self.wal.sync().attempt("failed to sync the WAL")?;
                Ok(WalStep::Restored(index, self.release(index), token))
            }
        }
    }

    fn write_snapshot_file(
        &mut self,
        snapshot: Snapshot,
        token: Option<T>,
    ) -> Result<WalStep<T>, WalError> {
        let saved = wal::snap::save(&*self.fs, &self.snap_dir, &snapshot);
        // A local snapshot only shortens the WAL, so the member can do without it.
        if token.is_none() && saved.as_ref().is_err_and(wal::snap::Error::is_disk_full) {
            return Ok(WalStep::SnapshotSkipped);
        }
        saved.attempt("failed to write a snapshot file")?;

        let SnapshotMetadata { index, term, conf_state } = snapshot.metadata.unwrap_or_default();
        self.next = Some(NextStep::Record(walpb::Snapshot { index, term, conf_state }, token));
        Ok(WalStep::SnapshotFileWritten)
    }

    fn record_snapshot(
        &mut self,
        record: &walpb::Snapshot,
        token: Option<T>,
    ) -> Result<WalStep<T>, WalError> {
        if token.is_none() {
            // A restart ignores a record above the commit index. After a crash, that index can be
            // behind the backend until a leader commits another entry.
            self.wal.raise_commit(record.index).attempt("failed to write to the WAL")?;
        }
        self.wal.save_snapshot(record).attempt("failed to record a snapshot in the WAL")?;

        let index = RaftIndex(record.index);
        let Some(token) = token else {
            return Ok(WalStep::Released(index, self.release(index)));
        };
        self.restoring = Some((index, token));
        Ok(WalStep::SnapshotRecorded)
    }

    /// Deletes the files that are not needed to open the WAL at `index`.
    fn release(&mut self, index: RaftIndex) -> Purged {
        let beyond = is_on(Mutant::LogReleasedBeyondStore);
        self.wal.release_to(if beyond { RaftIndex(u64::MAX) } else { index });
        let mut purged = Purged::default();
        if let Err(error) = self.purge(&mut purged) {
            purged.error = Some(error);
        }
        purged
    }

    fn purge(&mut self, purged: &mut Purged) -> Result<(), Box<dyn Error + Send + Sync>> {
        if self.keep.snapshots > 0 {
            for name in wal::snap::list(&*self.fs, &self.snap_dir)?.iter().skip(self.keep.snapshots)
            {
                self.fs.remove(&self.snap_dir.join(name))?;
                purged.snapshots += 1;
            }
        }
        if self.keep.segments > 0 {
            purged.segments = match self.is_shrunk {
                // The next write may need the space.
                true => self.wal.purge(1, drop)?,
                false => self.wal.purge(self.keep.segments, |file| purged.open.push(file))?,
            };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
