//! Replaces the whole store in place with a later state, which a member does to install a snapshot
//! from the leader.
//!
//! Readers continue meanwhile, and see the old state until the backend commits. Revisions that both
//! states have are identical, so the old index over the new backend can only miss rows. A reader
//! that misses one, or that combines several reads, detects the replacement, waits for its short
//! final phase, and retries.

use std::sync::atomic::{AtomicU64, Ordering};

use api::ids::{LeaseId, Revision};
use backend::{
    Bucket, Error, Op,
    schema::{key, meta, revision},
};
use bytes::Bytes;
use mutants::{Mutant, is_on};
use parking_lot::{Mutex, MutexGuard};

use super::Store;
use crate::{
    index::{Index, Loader},
    recent::Recent,
};

#[derive(Debug)]
pub struct Replaced {
    /// The live keys that have a lease, in key order.
    pub attachments: Vec<(LeaseId, Bytes)>,
    /// The revision of a compaction that is unfinished in the new state.
    pub unfinished_compaction: Option<i64>,
}

/// A sequence lock for replacements. The count is odd from just before the backend commits until
/// the index has been swapped.
#[derive(Default)]
pub(super) struct Generations {
    count: AtomicU64,
    /// Held while the count is odd.
    swapping: Mutex<()>,
    /// Held during the whole replacement.
    replacing: Mutex<()>,
}

impl Generations {
    /// Returns the current generation, which a read saves when it starts.
    pub(super) fn now(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Blocks replacements until the guard is dropped. Returns `None` if one has started since
    /// `then`.
    pub(super) fn hold(&self, then: u64) -> Option<MutexGuard<'_, ()>> {
        self.replacing.try_lock().filter(|_| self.now() == then)
    }

    /// Whether a read that started at generation `then` may have seen two states. It waits for a
    /// swap in progress.
    pub(super) fn changed_since(&self, then: u64) -> bool {
        let now = self.now();
        if now % 2 == 1 {
            drop(self.swapping.lock());
        }
        then % 2 == 1 || now != then
    }
}

/// Passes operations to the backend, and builds the new index from them.
struct IndexingOps<'a, I> {
    ops: I,
    store: &'a Store,
    loader: Option<Loader>,
    last: Option<Revision>,
    built: Option<(Index, Vec<(i64, Bytes)>)>,
    swapping: Option<MutexGuard<'a, ()>>,
}

impl<I> IndexingOps<'_, I> {
    fn observe(&mut self, op: &Op) -> Result<(), Error> {
        let Op::Put { bucket: Bucket::Revision, key: stored, value } = op else { return Ok(()) };
        let corrupt = |what| Error::Corrupt { bucket: Bucket::Revision.name(), what };
        let read = key::decode(stored).zip(revision::decode(value));
        let Some(((revision, deleted), record)) = read else {
            return Err(corrupt("invalid revision or revision record"));
        };
        if self.last.is_some_and(|last| revision <= last) {
            return Err(corrupt("revisions are not in ascending order"));
        }
        self.last = Some(revision);
        let loader = self.loader.as_mut().expect("operations end once");
        loader.add(revision, deleted, &record);
        Ok(())
    }

    /// Called after the last operation, just before the backend commits.
    fn end(&mut self) {
        if let Some(loader) = self.loader.take() {
            self.built = Some(loader.finish());
            self.swapping = Some(self.store.generations.swapping.lock());
            self.store.generations.count.fetch_add(1, Ordering::AcqRel);
        }
    }
}

impl<I: Iterator<Item = Result<Op, Error>>> Iterator for IndexingOps<'_, I> {
    type Item = Result<Op, Error>;

    fn next(&mut self) -> Option<Result<Op, Error>> {
        match self.ops.next() {
            None => {
                self.end();
                None
            }
            Some(Ok(op)) => Some(self.observe(&op).map(|()| op)),
            error => error,
        }
    }
}

impl Store {
    /// Replaces the contents with `ops`, which must describe a later state of the same history,
    /// with revisions in ascending order. `commit` must atomically replace the backend's contents
    /// with the operations that it receives.
    ///
    /// It must not run concurrently with writes or compaction steps. After an error the member must
    /// stop.
    pub fn replace(
        &self,
        ops: impl Iterator<Item = Result<Op, Error>>,
        commit: impl FnOnce(&mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error>,
    ) -> Result<Replaced, Error> {
        let _writer = self.writer.try_lock().expect("the store has one writer at a time");
        let _replacing = self.generations.replacing.lock();
        let mut job = self.compaction.lock_job();
        let mut removing = self.removing.lock();

        let mut indexing = IndexingOps {
            ops,
            store: self,
            loader: Some(Loader::default()),
            last: None,
            built: None,
            swapping: None,
        };
        commit(&mut indexing)?;
        // A backend that stopped reading early would have committed only part of the state.
        let (index, attached) =
            indexing.built.take().expect("the backend takes all operations before it commits");

        let tx = self.backend.read()?;
        let scheduled = meta::read_scheduled_compact(&*tx)?.unwrap_or(-1);
        let finished = meta::read_finished_compact(&*tx)?.unwrap_or(-1);
        drop(tx);
        let compacted = scheduled.max(finished);
        let current = index.newest_loaded().max(compacted);
        let unfinished_compaction = (scheduled > finished).then_some(scheduled);

        // As in a compaction, revisions become unreadable before their versions disappear.
        self.compacted.store(compacted, Ordering::Release);
        self.pins.oldest.store(compacted, Ordering::Release);
        let old = std::mem::replace(&mut *self.index.write(), index);
        {
            let mut recent = self.recent.write();
            if !is_on(Mutant::WatchersOfOldStore) {
                *recent = Recent::new(current, recent.limits);
            }
        }
        self.current.store(current, Ordering::Release);

        self.sizes.lock().replaced(current);
        self.hashes.lock().forget_spans();
        *job = None;
        *removing = Default::default();
        self.pruned.store(-1, Ordering::Release);
        self.compaction.reset(unfinished_compaction);

        // Readers continue before the old index is freed, which can take long.
        self.generations.count.fetch_add(1, Ordering::AcqRel);
        drop(indexing);
        drop(old);

        let attachments = attached.into_iter().map(|(lease, key)| (LeaseId(lease), key)).collect();
        Ok(Replaced { attachments, unfinished_compaction })
    }
}
