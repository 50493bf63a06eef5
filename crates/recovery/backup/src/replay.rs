//! From a base and segments to the store as it was: the entries go through the state machine of the
//! members, up to the target.
//!
//! The caller fills a backend with the image of the base ([`fill`]), opens a [`Replay`] over it and gives it one
//! segment after another, as [`crate::plan::Plan`] lists them. What waits in memory is bounded: changes are
//! committed in batches. Hashes that members noted on the way are compared.
//!
//! A segment may have been made up by whoever can write to the bucket. So every entry is looked at before
//! the state machine takes it.

use std::sync::Arc;

use api::{
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::Entry,
};
use apply::{Context, Effect, OpenError, Shared, StateMachine};
use backend::{Backend, Window, image};
use member_core::store::Parts;
use mvcc::HashKv;

use crate::{
    names::Base,
    plan::Target,
    segment::{Frame, Joint, Segment},
};

/// Changes are committed when so many bytes of them wait. Each commit syncs: larger ones are faster, and
/// twice as much is in memory.
const BATCH_BYTES: usize = 16 << 20;
/// Or so many of them: small ones cost more than their bytes.
const BATCH_OPS: usize = 100_000;
/// Revisions that a step of a compaction looks at.
const COMPACTION_BATCH: usize = 10_000;

/// What members were told by their flags, and what decides about entries: `info.json` of a base says it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// `--max-learners`.
    pub max_learners: usize,
    /// Whether checkpoints of leases are stored whatever the version of the cluster is.
    pub store_checkpoints: bool,
}

impl Default for Rules {
    /// Those of members without flags.
    fn default() -> Rules {
        Rules { max_learners: 1, store_checkpoints: false }
    }
}

/// Why a restore cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The image of the base cannot be opened as a store.
    #[error("cannot open the snapshot of the full backup: {0}")]
    Open(#[from] OpenError),
    /// The backend failed.
    #[error(transparent)]
    Storage(#[from] backend::Error),
    /// The image is not of the entry that the name of the base says.
    #[error(
        "the snapshot of the full backup ends at entry {found}, but its name has entry {expected}"
    )]
    OtherBase {
        /// The entry that the image has.
        found: RaftIndex,
        /// The entry that the name has.
        expected: RaftIndex,
    },
    /// A segment belongs to another cluster.
    #[error("the segment belongs to cluster {found}, expected cluster {expected}")]
    OtherCluster {
        /// Of the segment.
        found: ClusterId,
        /// Of the backup.
        expected: ClusterId,
    },
    /// A segment begins after entries that are missing.
    #[error("entries {from} to {to} are missing")]
    Missing {
        /// The first of them.
        from: RaftIndex,
        /// The last.
        to: RaftIndex,
    },
    /// A segment has another entry where it should join.
    #[error(
        "the segments are not contiguous: the previous one ends with {expected}, but the next \
         one follows {found}"
    )]
    OtherEntry {
        /// The last entry that was applied.
        expected: Joint,
        /// What the segment has in its place.
        found: Joint,
    },
    /// No member ever wrote such an entry.
    #[error("entry {index} is corrupt: {what}")]
    Entry {
        /// The entry.
        index: RaftIndex,
        /// What is wrong with it.
        what: String,
    },
    /// The store differs from what members had.
    #[error(
        "hash mismatch after entry {index}: the restored data has hash {:08x}, but the cluster \
         recorded {:08x} at revision {}",
        found.hash, expected.hash, expected.revision
    )]
    Hash {
        /// The entry.
        index: RaftIndex,
        /// What was computed here.
        found: HashKv,
        /// What is in the segment.
        expected: HashKv,
    },
}

/// How far a restore is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The last entry that was applied.
    pub index: RaftIndex,
    /// Its term.
    pub term: Term,
    /// The revision of the store.
    pub revision: i64,
    /// The last moment whose writes are known to be in, in unix milliseconds.
    pub time_ms: u64,
    /// Entries that were applied.
    pub entries: u64,
    /// Hashes that were compared, and were equal.
    pub hashes: u64,
    /// Whether the target is reached: what follows is not applied any more.
    pub is_reached: bool,
    /// Of a moment: whether it is certain that everything that was acknowledged until then is in. If not,
    /// something that was acknowledged within the second before may be missing.
    pub is_exact: bool,
}

/// Fills a backend with the image of a base, and nothing else. What is read may be wrong: the first row that
/// no member writes ends it, and nothing has changed.
pub fn fill<S: bbolt::Source>(
    backend: &dyn Backend,
    image: &bbolt::Db<S>,
) -> Result<(), backend::Error> {
    let v2 = image::import_v2(image)?.into_iter().flatten();
    backend.replace(&mut image::import(image).chain(v2))
}

/// A restore under way.
pub struct Replay {
    machine: StateMachine,
    shared: Shared,
    window: Window,
    backend: Arc<dyn Backend>,
    cluster: ClusterId,
    target: Target,
    at: Joint,
    progress: Progress,
}

impl Replay {
    /// Begins with a backend that holds the image of `base`.
    pub fn open(
        backend: Arc<dyn Backend>,
        cluster: ClusterId,
        rules: Rules,
        base: &Base,
        target: Target,
    ) -> Result<Replay, ReplayError> {
        let config = apply::Config {
            max_learners: rules.max_learners,
            store_checkpoints: rules.store_checkpoints,
            ..apply::Config::new(MemberId(0), cluster)
        };
        let (machine, (found, _)) = StateMachine::open(backend.clone(), config)?;
        if found != base.index {
            return Err(ReplayError::OtherBase { found, expected: base.index });
        }
        let shared = machine.shared();
        // They would read all values for hashes that nobody asks for here.
        shared.store().hash_compactions(false);
        let (index, term) = (base.index, base.term);
        let revision = shared.store().revision();
        let progress = Progress {
            index,
            term,
            revision,
            time_ms: base.time_ms,
            entries: 0,
            hashes: 0,
            is_exact: false,
            is_reached: match target {
                Target::Latest => false,
                Target::Time(wanted) => base.time_ms >= wanted,
                Target::Revision(wanted) => revision >= wanted,
            },
        };
        let (window, at) = (Window::new(), Joint { index, term, crc: None });
        let mut replay = Replay { machine, shared, window, backend, cluster, target, at, progress };
        replay.compact()?;
        Ok(replay)
    }

    /// How far it is.
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Applies what a segment has after the last entry, as far as the target. `tell` hears of progress
    /// with every batch that is committed. After an error the backend is of no use.
    pub fn apply(
        &mut self,
        segment: &Segment,
        tell: &mut dyn FnMut(Progress),
    ) -> Result<Progress, ReplayError> {
        let (found, expected) = (segment.cluster(), self.cluster);
        if found != expected {
            return Err(ReplayError::OtherCluster { found, expected });
        }
        if self.progress.is_reached {
            return Ok(self.progress);
        }
        let mut before = segment.before();
        if before.index > self.at.index {
            let (from, to) = (self.at.index.next(), before.index);
            return Err(ReplayError::Missing { from, to });
        }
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
                        self.take(&entry, before)?;
                        self.flush_if_full(tell)?;
                    }
                }
                _ if before.index < self.at.index => {}
                Frame::Mark(mark) => {
                    self.progress.time_ms = self.progress.time_ms.max(mark.time_ms);
                    if matches!(self.target, Target::Time(wanted) if mark.time_ms >= wanted) {
                        self.progress.is_reached = true;
                        self.progress.is_exact = mark.exact;
                    }
                }
                Frame::Hash(hash) => self.compare(hash)?,
            }
        }
        Ok(self.progress)
    }

    /// The hash of the store as it is now, as `HashKV` has it.
    pub fn hash(&self) -> Result<HashKv, ReplayError> {
        self.hash_at(0)
    }

    fn hash_at(&self, revision: i64) -> Result<HashKv, ReplayError> {
        let index = self.at.index;
        self.shared.store().hash_kv(revision).map_err(|error| match error {
            mvcc::ReadError::Storage(error) => ReplayError::Storage(error),
            other => ReplayError::Entry { index, what: other.to_string() },
        })
    }

    /// Commits what is left. The backend then holds the store after the last entry.
    pub fn finish(self) -> Result<Progress, ReplayError> {
        self.parts().flush()?;
        Ok(self.progress)
    }

    fn take(&mut self, entry: &Entry, joint: Joint) -> Result<(), ReplayError> {
        let index = joint.index;
        self.machine.check(entry).map_err(|what| ReplayError::Entry { index, what })?;
        let unix_ns =
            self.progress.time_ms.saturating_mul(1_000_000).try_into().unwrap_or(i64::MAX);
        // Clocks decide nothing that is stored; leases have all of their time after a restore.
        let context = Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns };
        let applied = self.machine.apply(entry, context);
        let revision = self.shared.store().revision();
        self.window.append(applied.ops, (index, joint.term), revision);
        self.at = joint;
        let Progress { entries, .. } = self.progress;
        self.progress =
            Progress { index, term: joint.term, revision, entries: entries + 1, ..self.progress };
        self.progress.is_reached =
            matches!(self.target, Target::Revision(wanted) if revision >= wanted);
        if applied.effects.iter().any(|effect| matches!(effect, Effect::Compact { .. })) {
            self.compact()?;
        }
        Ok(())
    }

    /// Removes what compactions drop, all of it.
    fn compact(&mut self) -> Result<(), ReplayError> {
        while self.shared.store().compacting().is_some() {
            // The first step waits for the mark of the compaction to be in the store.
            self.parts().flush()?;
            self.parts().compact(COMPACTION_BATCH)?;
        }
        Ok(())
    }

    fn flush_if_full(&mut self, tell: &mut dyn FnMut(Progress)) -> Result<(), ReplayError> {
        if self.window.pending_bytes() >= BATCH_BYTES || self.window.pending_ops() >= BATCH_OPS {
            self.parts().flush()?;
            tell(self.progress);
        }
        Ok(())
    }

    /// Compares a hash, unless a compaction has come since. It may be of an earlier revision: members go on
    /// while they compute one.
    fn compare(&mut self, expected: HashKv) -> Result<(), ReplayError> {
        let index = self.at.index;
        let kept =
            self.shared.store().compact_revision().max(0).saturating_add(1)..self.progress.revision;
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
        Parts { store: self.shared.store(), window: &self.window, backend: &*self.backend }
    }
}

#[cfg(test)]
mod tests;
