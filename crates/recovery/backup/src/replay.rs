//! Replays a backup: applies the entries of its segments to a full backup with the members' own
//! state machine, up to the target.
//!
//! The caller fills a backend with the snapshot of the full backup ([`fill`]), opens a [`Replay`]
//! over it, and passes it the segments of the [`Plan`] in order. Changes are committed in batches,
//! so memory is bounded. The hashes that members recorded are compared as they occur.
//! [`Replay::finish`] succeeds only if the backend holds the requested state.
//!
//! Write access to the object storage is enough to forge a segment, so every entry is validated
//! before it is applied.

mod error;
mod seek;
mod state;

use std::sync::Arc;

use api::{
    event::Event,
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use backend::{Backend, snapshot};
use mvcc::HashKv;

pub use self::{error::ReplayError, state::Rules};
use self::{
    seek::{Found, Seek},
    state::State,
};
use crate::{
    buffers::Buffers,
    names::Timeline,
    plan::{Nearest, Plan, PlanError, Point, Reason, Target},
    segment::{Frame, Joint, Mark, Segment, TOLERANCE_MS},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The last entry that was applied.
    pub index: RaftIndex,
    pub term: Term,
    pub revision: i64,
    /// The time of the last timestamp, or the target time once it is reached, in Unix milliseconds.
    pub time_ms: u64,
    pub entries: u64,
    /// The number of recorded hashes that were compared and matched.
    pub hashes: u64,
    /// Whether the target is reached, so that no further entries are applied.
    pub is_reached: bool,
    /// Set if a target time was found with timestamps that are [`Mark::sampled`]. The state
    /// may then have writes from up to [`crate::segment::SAMPLING_MS`] after the target, which this
    /// earlier point lacks.
    pub coarse_after: Option<Point>,
}

/// The changes that one entry made to the key space.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The entry. The state before the change is the one after the preceding index.
    pub index: RaftIndex,
    pub revision: i64,
    /// When the leader received the write, in Unix milliseconds.
    pub time_ms: u64,
    /// Whether that time is right to within [`TOLERANCE_MS`]. Otherwise it is an estimate.
    pub is_time_exact: bool,
    /// The puts and deletes, as a watcher would receive them.
    pub events: &'a [Event],
}

/// Replaces the contents of a backend with the snapshot of a full backup. An invalid row is an
/// error, and leaves the backend unchanged.
pub fn fill<S: backend::bbolt::Source>(
    backend: &dyn Backend,
    db: &backend::bbolt::Db<S>,
) -> Result<(), backend::Error> {
    let v2 = snapshot::import_v2(db)?.into_iter().flatten();
    backend.replace(&mut snapshot::import(db).chain(v2))
}

pub struct Replay {
    state: State,
    timeline: Timeline,
    target: Target,
    /// The last entry of the plan, and the latest time at which it is known to have been the last
    /// one.
    end: (RaftIndex, u64),
    /// The revision that the cluster had reached by that entry, or a lower one.
    end_revision: i64,
    /// The search for a target time, unless that is the time of the full backup.
    seek: Option<Seek>,
    at: Joint,
    pub progress: Progress,
}

impl Replay {
    /// Starts with a backend that holds the snapshot of the plan's full backup.
    pub fn open(
        backend: Arc<dyn Backend>,
        rules: Rules,
        plan: &Plan,
        buffers: Buffers,
    ) -> Result<Replay, ReplayError> {
        let Plan { timeline, full_backup, target, .. } = *plan;
        let state = State::open(backend, rules, plan, buffers.replay_bytes)?;

        let index = full_backup.index;
        let term = full_backup.term;
        let progress = Progress {
            index,
            term,
            revision: state.shared.store.revision(),
            time_ms: full_backup.time_ms,
            entries: 0,
            hashes: 0,
            is_reached: false,
            coarse_after: None,
        };
        let seek = match target {
            Target::Time(time_ms) if time_ms != full_backup.time_ms => Some(Seek::new(
                time_ms,
                plan.trusted_ms,
                Point::of_full_backup(timeline, &full_backup),
                term,
            )),
            _ => None,
        };

        let at = Joint { index, term, crc: None };
        let end = (plan.end(), plan.idle_ms);
        let end_revision = plan.end_revision();
        let mut replay = Replay { state, timeline, target, end, end_revision, seek, at, progress };
        replay.progress.is_reached = replay.is_at_target();
        Ok(replay)
    }

    pub fn point(&self) -> Point {
        let Progress { index, revision, time_ms, .. } = self.progress;
        Point { timeline: self.timeline, index, revision, time_ms }
    }

    /// Applies the entries of a segment that follow the last applied one, up to the target, and
    /// passes their changes to `observe`. After an error, the backend must be discarded.
    pub fn apply(
        &mut self,
        segment: &Segment,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<Progress, ReplayError> {
        let found = segment.cluster;
        let expected = self.timeline.cluster;
        if found != expected {
            return Err(ReplayError::OtherCluster { found, expected });
        }
        if self.progress.is_reached {
            return Ok(self.progress);
        }

        let mut before = segment.before;
        if before.index > self.at.index {
            let from = self.at.index.next();
            let to = before.index;
            return Err(ReplayError::Missing { from, to });
        }

        // Segments may overlap, so the frames before the last applied entry are passed over.
        let mut marks = segment.frames().filter_map(|frame| frame.mark()).peekable();
        let mut previous = None;
        for frame in segment.frames() {
            if before.index == self.at.index && !before.fits(&self.at) {
                return Err(ReplayError::OtherEntry { expected: self.at, found: before });
            }
            if self.progress.is_reached {
                break;
            }

            match frame {
                Frame::Entry(entry) => {
                    before = Joint::of(&entry);
                    if before.index > self.at.index {
                        let next = marks.peek().copied();
                        if self.stop_at_full_backup_time(next) {
                            break;
                        }
                        let time = self.time_between(previous, next);
                        self.take(entry, before, time, observe)?;
                    }
                }
                Frame::Mark(mark) => {
                    previous = marks.next();
                    if before.index == self.at.index {
                        self.pass(mark)?;
                    }
                }
                Frame::Hash(hash) if before.index == self.at.index => self.compare(hash)?,
                Frame::Hash(_) => {}
            }
        }
        Ok(self.progress)
    }

    /// The time of a full backup can always be restored. The state is that of the full backup, with
    /// the later entries that a timestamp shows to be from before that time: a deposed leader does
    /// not have them. `next` is the timestamp after the next entry. Returns whether the replay has
    /// stopped.
    fn stop_at_full_backup_time(&mut self, next: Option<Mark>) -> bool {
        if let (Target::Time(time_ms), None) = (self.target, self.seek)
            && next.is_none_or(|next| next.time_ms > time_ms)
        {
            self.progress.is_reached = true;
            self.progress.time_ms = time_ms;
        }
        self.progress.is_reached
    }

    /// Returns the time of an entry between two timestamps, and whether it is exact.
    fn time_between(&self, previous: Option<Mark>, next: Option<Mark>) -> (u64, bool) {
        let Some(next) = next.filter(|next| !next.sampled) else {
            return (self.progress.time_ms, false);
        };
        let is_close = |mark: Mark| mark.exact && next.time_ms - mark.time_ms <= TOLERANCE_MS;
        (next.time_ms, next.exact && previous.is_some_and(is_close))
    }

    fn pass(&mut self, mark: Mark) -> Result<(), ReplayError> {
        self.progress.time_ms = self.progress.time_ms.max(mark.time_ms);
        let here = Point { time_ms: mark.time_ms, ..self.point() };
        let (Some(seek), Target::Time(target_ms)) = (&mut self.seek, self.target) else {
            return Ok(());
        };
        match seek.pass(mark, here, self.at.term) {
            None => return Ok(()),
            Some(Found::Not(reason, nearest)) => return Err(self.unreachable(reason, nearest)),
            Some(Found::Coarse(before)) => self.progress.coarse_after = Some(before),
            Some(Found::Exact) => {}
        }
        self.progress.is_reached = true;
        self.progress.time_ms = target_ms;
        Ok(())
    }

    fn is_at_target(&self) -> bool {
        self.target == Target::Revision(self.progress.revision)
            || self.target == Target::Index(self.progress.index)
    }

    fn unreachable(&self, reason: Reason, nearest: Nearest) -> ReplayError {
        PlanError::Unreachable { target: self.target, reason, nearest: Box::new(nearest) }.into()
    }

    pub fn hash(&self) -> Result<HashKv, ReplayError> {
        self.hash_at(0)
    }

    fn hash_at(&self, revision: i64) -> Result<HashKv, ReplayError> {
        let index = self.at.index;
        self.state.shared.store.hash_kv(revision).map_err(|error| match error {
            mvcc::ReadError::Storage(error) => ReplayError::Storage(error),
            other => ReplayError::Entry { index, what: other.to_string() },
        })
    }

    /// Commits the pending changes after the last segment. Fails unless the backend then holds the
    /// target.
    pub fn finish(mut self) -> Result<Progress, ReplayError> {
        let (end, idle_ms) = self.end;
        self.stop_at_full_backup_time(None);
        if !self.progress.is_reached && self.at.index == end && idle_ms > 0 {
            self.pass(Mark { time_ms: idle_ms, exact: true, sampled: false })?;
        }
        self.progress.is_reached |= self.target == Target::Latest && self.at.index >= end;
        if !self.progress.is_reached {
            let here = self.point();
            let only_here = Nearest { before: Some(here), after: None };
            let nearest = self.seek.map_or(only_here, |seek| seek.nearest(here));
            return Err(self.unreachable(Reason::TooLate, nearest));
        }

        let Progress { index, revision: found, .. } = self.progress;
        if index >= end && found < self.end_revision && self.target != Target::Index(index) {
            return Err(ReplayError::Revision { index, found, expected: self.end_revision });
        }
        self.state.commit()?;
        Ok(self.progress)
    }

    fn take(
        &mut self,
        entry: Entry,
        joint: Joint,
        (time_ms, is_time_exact): (u64, bool),
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<(), ReplayError> {
        let Joint { index, term, .. } = joint;
        let is_visible = self.state.apply(entry, time_ms, |revision, events| {
            observe(&Change { index, revision, time_ms, is_time_exact, events });
        })?;
        if let Some(seek) = self.seek.as_mut().filter(|_| is_visible) {
            seek.wrote();
        }

        self.at = joint;
        let revision = self.state.shared.store.revision();
        let entries = self.progress.entries + 1;
        self.progress = Progress { index, term, revision, entries, ..self.progress };
        self.progress.is_reached = self.is_at_target();
        Ok(())
    }

    /// Compares a recorded hash, unless there has been a compaction since. It may be for an earlier
    /// revision, because a member continues to apply entries while it computes one.
    fn compare(&mut self, expected: HashKv) -> Result<(), ReplayError> {
        let index = self.at.index;
        let kept = self.state.shared.store.compact_revision().max(0).saturating_add(1)
            ..self.progress.revision;
        let found = match expected.revision {
            revision if revision == self.progress.revision => self.hash()?,
            revision if kept.contains(&revision) => self.hash_at(revision)?,
            _ => return Ok(()),
        };
        if found.compact_revision != expected.compact_revision {
            return Ok(());
        }
        if found.hash != expected.hash {
            return Err(ReplayError::Hash { index, found, expected });
        }
        self.progress.hashes += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
