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

mod seek;

use std::sync::Arc;

use api::{
    event::Event,
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::Entry,
};
use apply::{Context, Effect, OpenError, Shared, StateMachine};
use backend::{Backend, Bucket, Window, image};
use bytes::Bytes;
use member_core::store::Parts;
use mvcc::{HashKv, RecentLimits};

use self::seek::{Found, Seek};
use crate::{
    buffers::{Buffers, ROW_BYTES},
    names::Timeline,
    plan::{Nearest, Plan, PlanError, Point, Reason, Target},
    segment::{Frame, Joint, Mark, Segment, TOLERANCE_MS},
};

/// The most revisions that one step of a compaction examines.
const COMPACTION_BATCH: usize = 10_000;

/// The members' settings that affect how entries are applied, from the `info.json` of a full
/// backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    pub max_learners: usize,
    /// Whether lease checkpoints are stored regardless of the cluster version.
    pub store_checkpoints: bool,
}

impl Default for Rules {
    /// Returns the settings of a member without flags.
    fn default() -> Rules {
        Rules { max_learners: 1, store_checkpoints: false }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("cannot open the snapshot of the full backup: {0}")]
    Open(#[from] OpenError),
    /// The segments do not determine the state that was asked for.
    #[error(transparent)]
    Target(#[from] PlanError),
    #[error(transparent)]
    Storage(#[from] backend::Error),
    #[error(
        "the snapshot of the full backup ends at entry {found}, but its name has entry {expected}"
    )]
    OtherFullBackup { found: RaftIndex, expected: RaftIndex },
    #[error("the segment belongs to cluster {found}, expected cluster {expected}")]
    OtherCluster { found: ClusterId, expected: ClusterId },
    #[error("entries {from} to {to} are missing")]
    Missing { from: RaftIndex, to: RaftIndex },
    /// A segment does not continue from the last applied entry.
    #[error(
        "the segments are not contiguous: the previous one ends with {expected}, but the next \
         one follows {found}"
    )]
    OtherEntry { expected: Joint, found: Joint },
    #[error("entry {index} is corrupt: {what}")]
    Entry { index: RaftIndex, what: String },
    /// The restored key space differs from that of the members.
    #[error(
        "hash mismatch after entry {index}: the restored data has hash {:08x}, but the cluster \
         recorded {:08x} at revision {}",
        found.hash, expected.hash, expected.revision
    )]
    Hash { index: RaftIndex, found: HashKv, expected: HashKv },
}

impl ReplayError {
    /// Returns whether the backup is corrupt, as opposed to a local failure or a release that is
    /// too old.
    pub fn is_corruption(&self) -> bool {
        match self {
            ReplayError::Storage(error) | ReplayError::Open(OpenError::Storage(error)) => {
                error.is_corruption()
            }
            ReplayError::Open(OpenError::OlderThanCluster(_)) => false,
            _ => true,
        }
    }
}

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
    /// Set if a target time was found with the coarse timestamps of an earlier release. The state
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
    image: &backend::bbolt::Db<S>,
) -> Result<(), backend::Error> {
    let v2 = image::import_v2(image)?.into_iter().flatten();
    backend.replace(&mut image::import(image).chain(v2))
}

pub struct Replay {
    machine: StateMachine,
    shared: Shared,
    window: Window,
    /// The memory of pending changes at which they are committed.
    batch_bytes: usize,
    backend: Arc<dyn Backend>,
    timeline: Timeline,
    target: Target,
    /// The last entry of the plan, and the latest time at which it is known to have been the last
    /// one.
    end: (RaftIndex, u64),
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
        let batch_bytes = buffers.replay_bytes;
        let config = apply::Config {
            max_learners: rules.max_learners,
            store_checkpoints: rules.store_checkpoints,
            recent: RecentLimits { bytes: batch_bytes, ..RecentLimits::default() },
            ..apply::Config::new(MemberId(0), timeline.cluster)
        };
        let (machine, (found, _)) = StateMachine::open(backend.clone(), config)?;
        if found != full_backup.index {
            return Err(ReplayError::OtherFullBackup { found, expected: full_backup.index });
        }
        let shared = machine.shared();
        // Hashing a compaction reads every value, and nothing here uses the result.
        shared.store.hash_compactions(false);
        let index = full_backup.index;
        let term = full_backup.term;
        let progress = Progress {
            index,
            term,
            revision: shared.store.revision(),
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
        let window = Window::new();
        let at = Joint { index, term, crc: None };
        let end = (plan.end(), plan.idle_ms);
        let mut replay = Replay {
            machine,
            shared,
            window,
            batch_bytes,
            backend,
            timeline,
            target,
            end,
            seek,
            at,
            progress,
        };
        replay.progress.is_reached = replay.is_at_target();
        replay.compact()?;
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
        self.shared.store.hash_kv(revision).map_err(|error| match error {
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
        self.parts().flush(|_in_backup| ())?;
        Ok(self.progress)
    }

    fn take(
        &mut self,
        entry: Entry,
        joint: Joint,
        (time_ms, is_time_exact): (u64, bool),
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<(), ReplayError> {
        // Whatever the state machine keeps of the entry would otherwise keep its whole segment.
        let entry = &Entry { data: Bytes::copy_from_slice(&entry.data), ..entry };
        let index = joint.index;
        self.machine.check(entry).map_err(|what| ReplayError::Entry { index, what })?;
        let unix_ns = time_ms.saturating_mul(1_000_000).try_into().unwrap_or(i64::MAX);
        // No stored value depends on a clock. Leases have their full TTL after a restore.
        let context = Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns };
        let applied = self.machine.apply(entry, context);
        if let Some(changes) = &applied.changes {
            let revision = changes.revision;
            let observed = self.shared.store.each_page(changes, |events| {
                observe(&Change { index, revision, time_ms, is_time_exact, events });
            });
            observed.expect("the newest revision is in memory");
        }
        if let Some(seek) = &mut self.seek
            && applied.ops.iter().any(|op| is_restored(op.bucket()))
        {
            seek.wrote();
        }
        let revision = self.shared.store.revision();
        self.window.append(applied.ops, (index, joint.term), revision);
        self.at = joint;
        let Progress { entries, .. } = self.progress;
        self.progress =
            Progress { index, term: joint.term, revision, entries: entries + 1, ..self.progress };
        self.progress.is_reached = self.is_at_target();
        if applied.effects.iter().any(|effect| matches!(effect, Effect::Compact { .. })) {
            self.compact()?;
        }

        // Each counted operation has a second row in the `revision` bucket.
        let overhead = 2 * ROW_BYTES * self.window.pending_ops();
        if self.window.pending_bytes() + overhead >= self.batch_bytes {
            self.parts().flush(|_in_backup| ())?;
        }
        Ok(())
    }

    /// Runs any scheduled compaction to its end.
    fn compact(&mut self) -> Result<(), ReplayError> {
        // The pages that deletions change stay in memory until the commit.
        let deletions = self.batch_bytes.div_ceil(thresholds::PAGE_BYTES / 4).min(COMPACTION_BATCH);
        while self.shared.store.compacting().is_some() {
            // The first step waits for the mark of the compaction to be committed.
            self.parts().flush(|_in_backup| ())?;
            self.parts().compact(COMPACTION_BATCH, deletions)?;
        }
        Ok(())
    }

    /// Compares a recorded hash, unless there has been a compaction since. It may be for an earlier
    /// revision, because a member continues to apply entries while it computes one.
    fn compare(&mut self, expected: HashKv) -> Result<(), ReplayError> {
        let index = self.at.index;
        let kept =
            self.shared.store.compact_revision().max(0).saturating_add(1)..self.progress.revision;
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

    fn parts(&self) -> Parts<'_> {
        Parts { store: &self.shared.store, window: &self.window, backend: &*self.backend }
    }
}

/// Returns whether clients of a restored cluster can see the contents of a bucket. A restore
/// replaces the members and compacts the history.
fn is_restored(bucket: Bucket) -> bool {
    !matches!(bucket, Bucket::Meta | Bucket::Cluster | Bucket::Members | Bucket::MembersRemoved)
}

#[cfg(test)]
mod tests;
