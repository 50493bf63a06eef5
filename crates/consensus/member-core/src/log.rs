//! The log on the disk: saves readies and snapshots in the one order that every crash can be recovered
//! from.
//!
//! ```text
//! readies that wait          one write, one sync -> Saved
//! a snapshot cut here        .snap file -> Written -> record in the log -> Released: segments before it may go
//! a snapshot of the leader   .snap file -> Written -> record in the log -> Recorded
//!   and the ready after it   one write, one sync -> Saved -> Restored: the store may follow
//! ```
//!
//! Each step changes the disk once, so that the simulator can stop a member between any two of them.
//!
//! Invariants:
//! - What was given first is durable first.
//! - A record stands in the log before anything that it makes superfluous goes.
//! - The store follows a snapshot of the leader once the log is sure to be opened there: the record
//!   counts only with the commit index of the ready after it.

use std::{error::Error, fmt, path::PathBuf, sync::Arc};

use api::{
    ids::RaftIndex,
    raftpb::{Entry, HardState, Snapshot},
    walpb,
};
use mutants::{Mutant, is_on};
use vfs::Fs;
use wal::{Preparation, Prepared, Stats, Wal};

/// A ready of raft that is to be durable.
#[derive(Debug)]
pub struct Save {
    /// Its number.
    pub ready: u64,
    /// Changed term, vote or commit.
    pub hard_state: Option<HardState>,
    /// Entries to append.
    pub entries: Vec<Entry>,
    /// Bytes of their data.
    pub bytes: usize,
}

/// Work for the log, done in the order in which it is given. `T` comes back when a restore is done.
pub enum LogJob<T> {
    /// Makes a ready durable.
    Save(Save),
    /// Records a snapshot that was cut here. The store has everything up to it.
    Snapshot(Box<Snapshot>),
    /// Begins anew after a snapshot of the leader. The ready that raft gives out after it must follow.
    Restore(Box<Snapshot>, T),
    /// Takes the next segment, which was prepared aside.
    Prepared(Prepared),
}

/// A step that was taken.
pub enum LogDone<T> {
    /// Everything up to this ready is durable.
    Saved {
        /// The last of the readies that shared the sync.
        ready: u64,
        /// Bytes of the data of their entries.
        bytes: usize,
    },
    /// The `.snap` file of a snapshot is durable.
    Written,
    /// A snapshot of the leader is in the log. It counts with the next ready.
    Recorded,
    /// The log will be opened at this snapshot: nothing before it is needed.
    Released(RaftIndex, Purged),
    /// A snapshot of the leader is recorded: the store may follow.
    Restored(RaftIndex, Purged, T),
}

/// Files that went because newer ones are enough.
#[derive(Debug, Default)]
pub struct Purged {
    /// Segments of the log.
    pub segments: usize,
    /// `.snap` files.
    pub snapshots: usize,
    /// Why no more of them went. They are tried again after the next snapshot.
    pub error: Option<Box<dyn Error + Send + Sync>>,
}

/// Files kept of each kind; 0 keeps all.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// Segments of the log.
    pub segments: usize,
    /// `.snap` files.
    pub snapshots: usize,
}

/// The disk failed: nothing may be written to the log after this, and the member must stop.
#[derive(Debug)]
pub struct LogError {
    /// The operation that failed.
    pub what: &'static str,
    /// Why it failed.
    pub error: Box<dyn Error + Send + Sync>,
}

impl fmt::Display for LogError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.error)
    }
}

impl Error for LogError {}

trait Attempt<T> {
    fn attempt(self, what: &'static str) -> Result<T, LogError>;
}

impl<T, E: Error + Send + Sync + 'static> Attempt<T> for Result<T, E> {
    fn attempt(self, what: &'static str) -> Result<T, LogError> {
        self.map_err(|error| LogError { what, error: error.into() })
    }
}

/// The log of a member and its `.snap` files.
pub struct Log<T> {
    wal: Wal,
    fs: Arc<dyn Fs>,
    snap_dir: PathBuf,
    keep: Keep,
    /// Readies that share the next sync.
    gathered: Gathered,
    /// The remaining steps of the current job.
    then: Option<Then<T>>,
    /// The snapshot of the leader that the next ready makes count.
    restoring: Option<(RaftIndex, T)>,
}

/// The rest of a job with several steps.
enum Then<T> {
    Write(Box<Snapshot>, Option<T>),
    Record(walpb::Snapshot, Option<T>),
    Follow(RaftIndex, T),
}

#[derive(Default)]
struct Gathered {
    ready: Option<u64>,
    hard_state: Option<HardState>,
    entries: Vec<Entry>,
    bytes: usize,
}

impl Gathered {
    fn add(&mut self, save: Save) {
        let Save { ready, hard_state, entries, bytes } = save;
        self.ready = Some(ready);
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

impl<T> Log<T> {
    /// A log with nothing to be written. The directory `snap_dir` exists.
    pub fn new(wal: Wal, fs: Arc<dyn Fs>, snap_dir: PathBuf, keep: Keep) -> Log<T> {
        let (gathered, then, restoring) = (Gathered::default(), None, None);
        Log { wal, fs, snap_dir, keep, gathered, then, restoring }
    }

    /// Takes the next step; `None` when all jobs are done. After an error the member must stop.
    pub fn step(
        &mut self,
        jobs: &mut impl Iterator<Item = LogJob<T>>,
    ) -> Result<Option<LogDone<T>>, LogError> {
        if let Some(then) = self.then.take() {
            return self.go_on(then).map(Some);
        }
        for job in jobs {
            let then = match job {
                LogJob::Prepared(prepared) => {
                    self.wal.prepared(prepared);
                    continue;
                }
                LogJob::Save(save) => {
                    self.gathered.add(save);
                    let Some((index, token)) = self.restoring.take() else { continue };
                    Then::Follow(index, token)
                }
                LogJob::Snapshot(snapshot) => Then::Write(snapshot, None),
                LogJob::Restore(snapshot, token) => Then::Write(snapshot, Some(token)),
            };
            // Older readies first.
            let Some(saved) = self.save()? else { return self.go_on(then).map(Some) };
            self.then = Some(then);
            return Ok(Some(saved));
        }
        self.save()
    }

    /// Numbers of the log since it was opened.
    pub fn stats(&self) -> Stats {
        self.wal.stats()
    }

    /// The work of preparing the next segment, unless it is done or being done.
    pub fn preparation(&mut self) -> Option<Preparation> {
        self.wal.preparation()
    }

    /// From now on the log keeps this entry and everything after it, also what a start does not read;
    /// `None`: nothing but that. For a backup that does not have it yet.
    pub fn hold_from(&mut self, index: Option<RaftIndex>) {
        self.wal.hold_from(index);
    }

    /// Writes and syncs what is left.
    pub fn close(self) -> Result<(), wal::Error> {
        self.wal.close()
    }

    fn save(&mut self) -> Result<Option<LogDone<T>>, LogError> {
        let Some(ready) = self.gathered.ready else { return Ok(None) };
        let Gathered { hard_state, entries, bytes, .. } = std::mem::take(&mut self.gathered);
        let saved = self.wal.save(hard_state.as_ref(), &entries);
        saved.attempt("failed to write to the WAL")?;
        Ok(Some(LogDone::Saved { ready, bytes }))
    }

    fn go_on(&mut self, then: Then<T>) -> Result<LogDone<T>, LogError> {
        match then {
            Then::Write(snapshot, token) => {
                wal::snap::save(&*self.fs, &self.snap_dir, &snapshot)
                    .attempt("failed to write a snapshot file")?;
                let metadata = snapshot.metadata.unwrap_or_default();
                let (index, term, conf_state) =
                    (metadata.index, metadata.term, metadata.conf_state);
                let record = walpb::Snapshot { index, term, conf_state };
                self.then = Some(Then::Record(record, token));
                Ok(LogDone::Written)
            }
            Then::Record(record, token) => {
                self.wal
                    .save_snapshot(&record)
                    .attempt("failed to record a snapshot in the WAL")?;
                let index = RaftIndex(record.index);
                let Some(token) = token else {
                    return Ok(LogDone::Released(index, self.release(index)));
                };
                self.restoring = Some((index, token));
                Ok(LogDone::Recorded)
            }
            Then::Follow(index, token) => {
                // A commit index alone is not synced when it is saved.
                self.wal.sync().attempt("failed to sync the WAL")?;
                Ok(LogDone::Restored(index, self.release(index), token))
            }
        }
    }

    /// Lets go of what a log that is opened at `index` does not read.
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
            purged.segments = self.wal.purge(self.keep.segments)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
