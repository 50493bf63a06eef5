//! Compaction: forgetting what no read can ask for any more.
//!
//! Invariants:
//! - The compact revision rises as soon as the entry is applied. Nothing is removed before the
//!   backend has `scheduledCompactRev`, and with it every revision up to there.
//! - Phases: history since the last compaction is hashed, for `HashKV` serves that later; the index is
//!   walked under short locks, and what goes is noted; then that is deleted from the backend in the
//!   order of revisions, so that whole pages come free. Only the hash reads long values.
//! - `finishedCompactRev` goes with the last delete. A crash before it leaves the scheduled mark, and
//!   the compaction begins again when the store is opened.
//! - One runs, a few wait. Each has the hash that it would have if the one before had finished first,
//!   so that it does not depend on how fast a member is.

use std::{collections::VecDeque, iter::Peekable, sync::atomic::Ordering};

use api::ids::Revision;
use backend::{
    Error, Op,
    schema::{key, meta},
};
use bytes::Bytes;
use parking_lot::{Mutex, RwLockWriteGuard};

use super::{
    Store,
    hash::{HashKv, Hasher, Kept, REMEMBERED_MAX},
};
use crate::{
    ReadError,
    checkpoint::removals,
    runs::{Merge, Runs},
    sizes::Stored,
};

/// Locks of the index taken in one step: about a million keys when nothing is to be removed.
const LOCKS_MAX: usize = 128;
/// Pieces of the index that one step walks to choose what is hashed. They take about as long as hashing
/// a default batch.
const KEEP_PIECES: usize = 8;
/// Compactions that may wait; of more the oldest is left out, for the next removes what it would. Only
/// the hashes of so many are kept.
const WAITING_MAX: usize = REMEMBERED_MAX;

/// How far a compaction has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    /// Step again, after a pause.
    More,
    /// Nothing is left to do; also said when there was nothing.
    Done,
}

/// What a step did for the oldest unfinished compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// Nothing: there is no compaction, the backend does not have its `scheduledCompactRev` yet, or an
    /// older revision is pinned.
    Idle,
    /// The compaction needs more steps.
    Advanced,
    /// The compaction at this revision is finished once the step's operations are committed. Later
    /// compactions may still be queued.
    Finished(i64),
}

/// The compactions that wait, and the one that runs.
#[derive(Default)]
pub(super) struct State {
    queue: Mutex<Queue>,
    /// Held for a whole step.
    job: Mutex<Option<Job>>,
}

#[derive(Default)]
struct Queue {
    /// By ascending revision.
    waiting: VecDeque<Request>,
    running: Option<Request>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Request {
    revision: i64,
    /// The compact revision before.
    previous: i64,
    /// Whether its hash is still to come.
    hashed: bool,
}

pub(super) struct Job {
    request: Request,
    phase: Phase,
    /// Pieces of the phase that are done.
    pieces: usize,
}

/// How a job goes on after a piece of a phase.
enum Turn {
    /// With more of the phase.
    Again,
    Next(Phase),
    Over,
}

enum Phase {
    /// Choosing what is hashed.
    Keep(Kept),
    /// Hashing, from this revision on.
    Hash(Hasher, Revision),
    /// Removing from the index, from this key on; what has been removed from it so far.
    Index(Bytes, Runs<Removed>),
    /// Deleting from the backend what is left of that.
    Delete(Peekable<Merge<Removed>>),
}

/// A revision that goes, packed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Removed {
    main: i64,
    sub: u32,
    deleted: bool,
}

impl Phase {
    /// The beginning of removing.
    fn of_index() -> Phase {
        Phase::Index(Bytes::new(), Runs::new())
    }
}

impl State {
    /// The state at the opening of a store.
    pub(super) fn resume(unfinished: Option<i64>) -> State {
        let request = |revision| Request { revision, previous: -1, hashed: false };
        let queue = Queue { waiting: unfinished.map(request).into_iter().collect(), running: None };
        State { queue: Mutex::new(queue), job: Mutex::default() }
    }

    /// Keeps steps away while the guard lives.
    pub(super) fn lock_job(&self) -> parking_lot::MutexGuard<'_, Option<Job>> {
        self.job.try_lock().expect("no step of a compaction runs beside a replacement")
    }

    /// Forgets what waited and ran: the store was replaced.
    pub(super) fn begin_anew(&self, unfinished: Option<i64>) {
        *self.queue.lock() = State::resume(unfinished).queue.into_inner();
    }
}

impl Store {
    /// Begins a compaction at main revision `revision`: reads below fail from now on. The removing
    /// is done by [`Store::compaction_step`]. Apply thread only.
    pub fn compact(&self, revision: i64, ops: &mut Vec<Op>) -> Result<(), ReadError> {
        let _writer = self.writer.try_lock().expect("the store has one writer at a time");
        let previous = self.compact_revision();
        if revision <= previous {
            return Err(ReadError::Compacted);
        }
        if revision > self.revision() {
            return Err(ReadError::Future);
        }
        self.compacted.store(revision, Ordering::Release);
        ops.push(meta::put_scheduled_compact(revision));
        let mut queue = self.compaction.queue.lock();
        if queue.waiting.len() == WAITING_MAX {
            queue.waiting.pop_front();
        }
        let hashed = self.hash_compactions.load(Ordering::Relaxed);
        queue.waiting.push_back(Request { revision, previous, hashed });
        Ok(())
    }

    /// The revision of the newest compaction that has not finished.
    pub fn compacting(&self) -> Option<i64> {
        let queue = self.compaction.queue.lock();
        queue.waiting.back().or(queue.running.as_ref()).map(|request| request.revision)
    }

    /// Returns whether a compaction is queued and has not begun.
    pub fn has_waiting_compaction(&self) -> bool {
        !self.compaction.queue.lock().waiting.is_empty()
    }

    /// The compact revision before the compaction at `revision`, if the hash of that is still to come.
    pub(super) fn hashes_from(&self, revision: i64) -> Option<i64> {
        let queue = self.compaction.queue.lock();
        let mut requests = queue.running.iter().chain(&queue.waiting);
        let request = requests.find(|request| request.revision == revision && request.hashed)?;
        Some(request.previous)
    }

    /// Runs [`Store::advance_compaction`], and returns whether any compaction is left.
    pub fn compaction_step(
        &self,
        batch_limit: usize,
        out: &mut Vec<Op>,
    ) -> Result<Compaction, Error> {
        self.advance_compaction(batch_limit, batch_limit, out)?;
        Ok(if self.compacting().is_some() { Compaction::More } else { Compaction::Done })
    }

    /// Advances the oldest unfinished compaction. A step hashes about `batch_limit` revisions, removes
    /// as many from the index, or deletes `deletions` of them from the backend. The operations that it
    /// adds to `out` must be committed in the order of the steps, but may be in any order with those of
    /// entries. It may read from the disk, so the apply thread must not call it.
    pub fn advance_compaction(
        &self,
        batch_limit: usize,
        deletions: usize,
        out: &mut Vec<Op>,
    ) -> Result<CompactionStep, Error> {
        let mut running = self.compaction.job.lock();
        if running.is_none() {
            *running = self.next_job()?;
        }
        let Some(job) = &mut *running else { return Ok(CompactionStep::Idle) };
        loop {
            let limit = if matches!(job.phase, Phase::Delete(_)) { deletions } else { batch_limit };
            let turn = self.phase_step(job, limit.max(1), out)?;
            job.pieces += 1;
            match turn {
                Turn::Again => return Ok(CompactionStep::Advanced),
                Turn::Next(phase) => job.phase = phase,
                Turn::Over => {
                    let revision = job.request.revision;
                    self.compaction.queue.lock().running = None;
                    *running = None;
                    return Ok(CompactionStep::Finished(revision));
                }
            }
            // The next phase starts at once if this one took a single piece, so a small store is
            // compacted in one step.
            if std::mem::take(&mut job.pieces) > 1 {
                return Ok(CompactionStep::Advanced);
            }
        }
    }

    /// Does a piece of the present phase.
    fn phase_step(
        &self,
        job: &mut Job,
        batch_limit: usize,
        out: &mut Vec<Op>,
    ) -> Result<Turn, Error> {
        let revision = job.request.revision;
        Ok(match &mut job.phase {
            Phase::Keep(kept) => match (0..KEEP_PIECES).any(|_| kept.step(&self.index)) {
                true => Turn::Next(Phase::Hash(kept.hasher(), Revision::default())),
                false => Turn::Again,
            },
            Phase::Hash(hasher, from) => match self.hash_step(hasher, *from, batch_limit) {
                Ok(Some(next)) => {
                    *from = next;
                    Turn::Again
                }
                Ok(None) => {
                    self.end_hash(Some(hasher.finish()));
                    Turn::Next(Phase::of_index())
                }
                // Without its hash the compaction goes on: what is damaged may be what it removes.
                Err(error) if error.is_damage() => {
                    self.end_hash(None);
                    Turn::Next(Phase::of_index())
                }
                Err(error) => return Err(error),
            },
            Phase::Index(from, removed) => {
                let _sizing = self.sizing.lock();
                self.pruned.store(revision, Ordering::Release);
                match self.compact_index(from, revision, batch_limit, removed)? {
                    Some(next) => {
                        *from = next;
                        Turn::Again
                    }
                    None => {
                        let removed = std::mem::replace(removed, Runs::new());
                        Turn::Next(Phase::Delete(removed.merge().peekable()))
                    }
                }
            }
            Phase::Delete(removed) => {
                let mut noted = self.notes_removals.load(Ordering::Acquire).then(Vec::new);
                for gone in removed.by_ref().take(batch_limit) {
                    let revision = Revision { main: gone.main, sub: i64::from(gone.sub) };
                    out.extend(key::delete(revision, gone.deleted));
                    if let Some(noted) = &mut noted {
                        noted.push(revision);
                    }
                }
                out.extend(removals::note(revision, &noted.unwrap_or_default()));
                if removed.peek().is_some() {
                    return Ok(Turn::Again);
                }
                out.push(meta::put_finished_compact(revision));
                Turn::Over
            }
        })
    }

    /// Keeps the hash of the compaction that runs, if it has one. `hash_kv` asks in the other order:
    /// it finds the hash, or that it is still to come.
    fn end_hash(&self, hash: Option<HashKv>) {
        if let Some(hash) = hash {
            self.remember_hash(hash);
        }
        if let Some(running) = &mut self.compaction.queue.lock().running {
            running.hashed = false;
        }
    }

    /// Takes what waits, once its mark is in the backend and nothing that it removes is pinned.
    fn next_job(&self) -> Result<Option<Job>, Error> {
        let first = self.compaction.queue.lock().waiting.front().copied();
        let Some(request) = first.filter(|request| !self.pins.block(request.revision)) else {
            return Ok(None);
        };
        let marked = match meta::read_scheduled_compact(&*self.backend.read()?) {
            // It waits for the mark of the next compaction, which takes the place of the damaged one.
            Err(error) if error.is_damage() => None,
            marked => marked?,
        };
        if marked.is_none_or(|marked| marked < request.revision) {
            return Ok(None);
        }
        let mut queue = self.compaction.queue.lock();
        if queue.waiting.front() != Some(&request) {
            return Ok(None);
        }
        queue.running = queue.waiting.pop_front();
        let phase = match request.hashed {
            true => Phase::Keep(Kept::of_compaction(request.revision, request.previous)),
            false => Phase::of_index(),
        };
        Ok(Some(Job { request, phase, pieces: 0 }))
    }

    /// Compacts the index from a key on until about `limit` revisions are removed, or for a while.
    /// Returns where to go on.
    fn compact_index(
        &self,
        from: &[u8],
        main: i64,
        limit: usize,
        removed: &mut Runs<Removed>,
    ) -> Result<Option<Bytes>, Error> {
        let enough = removed.len().saturating_add(limit);
        let mut next = Bytes::copy_from_slice(from);
        let (is_sized, mut sized) = (self.sizes.lock().is_tracked(), Vec::new());
        for _ in 0..LOCKS_MAX {
            let mut index = self.index.write();
            let after = index.compact(&next, main, |entry, version| {
                let deleted = version.deleted;
                removed.push(Removed { main: version.main, sub: version.sub, deleted });
                if is_sized {
                    sized.push(Stored { key: entry.key(), revision: version.revision(), deleted });
                }
            });
            // A waiting put or range gets the lock before this loop takes it again.
            RwLockWriteGuard::unlock_fair(index);
            self.subtract_sizes(&std::mem::take(&mut sized))?;
            let Some(after) = after else { return Ok(None) };
            next = after;
            if removed.len() >= enough {
                break;
            }
        }
        Ok(Some(next))
    }
}
