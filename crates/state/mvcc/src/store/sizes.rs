//! Keeps [`Sizes`] equal to the rows that the backend has once everything is committed.
//!
//! The index does not know the sizes of values, so the background count and compactions read them
//! from the backend. A version counts until a compaction issues the deletion of its row, which is
//! while it is in the index or in `Store::removing`. Both hold the lock of the latter, so that the
//! count never adds a version whose removal was already skipped.

use std::{
    borrow::Cow,
    collections::VecDeque,
    ops::{ControlFlow, Deref},
    sync::{Arc, atomic::Ordering},
};

use api::{
    event::{Changes, EventKind},
    ids::Revision,
    kv::RawKeyValue,
    range::KeyRange,
};
use backend::{
    Access, Bucket, Error, ReadTx,
    schema::{
        key::{self, RevisionKey},
        revision,
    },
};
use bytes::Bytes;
use parking_lot::MutexGuard;

use super::{Store, compact::Removed};
use crate::{
    deletions::{Run, row_bytes},
    index::Bounds,
    raw,
    sizes::{Change, SizeStep, Sizes},
};

/// The size of bbolt's header for each row, which the backend quota counts too.
const ELEMENT_BYTES: usize = 16;
/// A step of the count ends once it has read this many bytes.
const STEP_BYTES_MAX: usize = 2 << 20;
/// A step of a compaction ends once it has read this many bytes. Their pages are then still cached
/// when the rows are deleted.
const SUBTRACTED_BYTES_MAX: u64 = 16 << 20;

/// A version that the count has found in the `revision` bucket.
struct Stored {
    key: Vec<u8>,
    revision: Revision,
    deleted: bool,
}

/// A row of the `key` bucket.
struct Row<'t> {
    value: Cow<'t, [u8]>,
    /// The size that the quota counts for it.
    size: u64,
}

impl Row<'_> {
    fn key(&self) -> Option<Cow<'_, [u8]>> {
        let decoded = || Some(raw::key(&RawKeyValue(self.value.to_vec().into()))?.to_vec().into());
        raw::leading_key(&self.value).map(Cow::Borrowed).or_else(decoded)
    }
}

/// Returns `None` if the row is corrupt or missing.
fn read_row(tx: &dyn ReadTx, revision: Revision, deleted: bool) -> Result<Option<Row<'_>>, Error> {
    let stored = RevisionKey::new(revision, deleted);
    let value = match tx.get(Bucket::Key, &stored) {
        Err(error) if error.is_corruption() => None,
        value => value?,
    };
    Ok(value.map(|value| Row { size: (ELEMENT_BYTES + stored.len() + value.len()) as u64, value }))
}

impl Store {
    /// Returns the number of keys that a pass over a range visits. It includes the deleted keys
    /// that lie between live ones and are not compacted yet.
    pub fn entries_in(&self, range: &KeyRange) -> usize {
        let mut total = 0;
        let mut rest = Some(Bounds::from(range));
        while let Some(bounds) = rest {
            let entries;
            (entries, rest) = self.index.read().entries(&bounds);
            total += entries;
        }
        total
    }

    /// Returns the sizes by prefix. Writes wait while the result is held.
    pub fn sizes(&self) -> impl Deref<Target = Sizes> {
        self.sizes.lock()
    }

    /// Tracks sizes from now on, for all keys and for each of `patterns` ([`api::prefix`]). The
    /// groups of keys and each pattern with a wildcard use about `table_bytes` of memory at most.
    /// The versions that exist already are counted by [`Store::count_sizes`].
    pub fn track_sizes(&self, patterns: impl IntoIterator<Item = Bytes>, table_bytes: usize) {
        let patterns = patterns.into_iter().collect();
        let mut sizes = self.sizes.lock();
        sizes.track(patterns, table_bytes, self.revision());
    }

    /// Starts a new count if prefixes that did not fit in memory deserve to be listed individually.
    /// Returns whether it did.
    pub fn refine_sizes(&self) -> bool {
        let mut sizes = self.sizes.lock();
        let is_coarse = sizes.is_coarse();
        if is_coarse {
            sizes.recount(self.revision());
        }
        is_coarse
    }

    /// Counts up to `batch` versions. It reads from the disk, so the apply thread must not call it.
    pub fn count_sizes(&self, batch: usize) -> Result<SizeStep, Error> {
        let removing = self.removing.lock();
        let step = self.count_batch(batch, &removing);
        // The caller's next step would otherwise overtake a compaction that waits.
        MutexGuard::unlock_fair(removing);
        step
    }

    fn count_batch(&self, batch: usize, removing: &VecDeque<Removed>) -> Result<SizeStep, Error> {
        let position =
            self.sizes.lock().counting.as_ref().map(|it| (it.number, it.through, it.cursor));
        let Some((number, through, cursor)) = position else { return Ok(SizeStep::Done) };
        if !self.recent.read().is_committed(through) {
            return Ok(SizeStep::Blocked);
        }

        let tx = self.backend.read()?;
        let (versions, mut next) = read_versions(&*tx, cursor, through, batch.max(1))?;
        let mut counted = Vec::new();
        let mut bytes = 0;
        let pruned = self.pruned.load(Ordering::Acquire);
        for version in self.loading(versions, Access::Scan, |version| version.revision) {
            if bytes >= STEP_BYTES_MAX as u64 {
                next = Some(version.revision);
                break;
            }
            if version.revision.main > pruned
                || self.index.read().has(&version.key, version.revision)
                || removing.binary_search_by_key(&version.revision, Removed::revision).is_ok()
            {
                let row = read_row(&*tx, version.revision, version.deleted)?;
                let size = row.map_or(0, |row| row.size);
                bytes += size;
                counted.push((version.key, size));
            }
        }
        drop(tx);

        let mut sizes = self.sizes.lock();
        let Some(ledger) = sizes.counting.as_mut().filter(|ledger| ledger.number == number) else {
            return Ok(SizeStep::Advanced);
        };
        for (key, size) in counted {
            ledger.change(&key, Change::Add(size));
        }
        let Some(next) = next else {
            sizes.finish();
            return Ok(SizeStep::Done);
        };
        ledger.cursor = next;
        Ok(SizeStep::Advanced)
    }

    /// Adds the events of a transaction to the sizes and makes its revision the current one. One
    /// lock covers both, so that a new ledger counts each revision exactly once.
    pub(super) fn publish(&self, changes: &Changes, runs: &[Arc<Run>]) {
        debug_assert_eq!(changes.revision, self.revision() + 1, "revisions are consecutive");
        let mut sizes = self.sizes.lock();
        if sizes.is_tracked() {
            let mut add = |key: &[u8], revision, row: usize| {
                sizes.change(key, revision, Change::Add((ELEMENT_BYTES + row) as u64));
            };
            for event in changes.events.iter() {
                let row = match event.kind {
                    EventKind::Put => key::KEY_BYTES + event.kv.0.len(),
                    EventKind::Delete => row_bytes(&event.key),
                };
                add(&event.key, event.revision, row);
            }
            for run in runs {
                run.map(|key, revision, _| add(key, revision, row_bytes(key)));
            }
        }
        self.current.store(changes.revision, Ordering::Release);
    }

    /// Subtracts the first of `versions`, whose rows the caller must then delete. Returns their
    /// number, which is at least one if there is any.
    pub(super) fn subtract_sizes(&self, versions: &[Removed]) -> Result<usize, Error> {
        if versions.is_empty() || !self.sizes.lock().is_tracked() {
            return Ok(versions.len());
        }

        let tx = self.backend.read()?;
        let mut subtracted = 0;
        let mut bytes = 0;
        let mut is_exact = true;
        for version in self.loading(versions.to_vec(), Access::Scan, Removed::revision) {
            if let Some(row) = read_row(&*tx, version.revision(), version.deleted)?
                && let Some(key) = row.key()
            {
                self.sizes.lock().change(&key, version.revision(), Change::Remove(row.size));
                bytes += row.size;
            } else {
                is_exact = false;
            }

            subtracted += 1;
            if bytes >= SUBTRACTED_BYTES_MAX {
                break;
            }
        }

        if !is_exact {
            let mut sizes = self.sizes.lock();
            sizes.recount(self.revision());
        }
        Ok(subtracted)
    }
}

/// Reads up to `limit` versions from `from` to the main revision `through`. Also returns the
/// revision of the next one, if there is one.
fn read_versions(
    tx: &dyn ReadTx,
    from: Revision,
    through: i64,
    limit: usize,
) -> Result<(Vec<Stored>, Option<Revision>), Error> {
    let mut versions = Vec::new();
    let mut next = None;
    let mut bytes = 0;
    let mut intact = true;

    tx.scan(Bucket::Revision, &RevisionKey::new(from, false), &mut |stored, value| {
        let Some(((revision, deleted), record)) = key::decode(stored).zip(revision::decode(value))
        else {
            intact = false;
            return ControlFlow::Break(());
        };

        if revision.main > through {
            return ControlFlow::Break(());
        }
        if versions.len() == limit || bytes >= STEP_BYTES_MAX {
            next = Some(revision);
            return ControlFlow::Break(());
        }

        bytes += record.key.len();
        versions.push(Stored { key: record.key.to_vec(), revision, deleted });
        ControlFlow::Continue(())
    })?;

    let what = "invalid revision or revision record";
    intact
        .then_some((versions, next))
        .ok_or(Error::Corrupt { bucket: Bucket::Revision.name(), what })
}
