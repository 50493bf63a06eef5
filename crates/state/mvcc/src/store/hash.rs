//! `HashKV`, a checksum of the history that does not depend on the progress of compactions.
//!
//! It is the CRC-32C of the `key` bucket's name, followed by the keys and values of its rows in
//! order. It covers every revision above the compact revision, up to the requested one. At or below
//! the compact revision, it covers only the versions that are still the newest of their key at the
//! requested revision. A compaction (see `compact`) computes its hash with the previous compact
//! revision, and reads little more than what has changed since ([`pass`]). The newest of those
//! hashes are [`remembered`].

mod pass;
mod remembered;
mod spans;
mod survey;

use std::{iter::Peekable, ops::ControlFlow, sync::atomic::Ordering};

use api::{
    event::{Event, EventKind},
    ids::Revision,
};
use backend::{
    Bucket, Error, ReadTx, ValueOrDigest,
    schema::key::{self, RevisionKey},
};
use parking_lot::RwLock;

pub(super) use self::{
    pass::{Pass, PassStep},
    remembered::Hashes,
    survey::Survey,
};
use super::{PIECE_KEYS, Store};
use crate::{
    ReadError,
    index::{Bounds, Index, Wanted},
    raw::Parts,
    runs::{Merge, Runs},
};

/// The number of compaction hashes that are cached.
pub(super) const REMEMBERED_MAX: usize = thresholds::COMPACTIONS_REMEMBERED;
const INVALID_KEY: Error = Error::Corrupt { bucket: "key", what: "a key is not a valid revision" };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The compact revision with which it was computed, or -1 if there was no compaction.
    pub compact_revision: i64,
    /// The main revision up to which history is hashed.
    pub revision: i64,
}

impl Store {
    /// Hashes the history up to main revision `revision`, where 0 means the current one and a
    /// negative one hashes nothing. Uncommitted revisions are read from the ring, so no flush is
    /// needed. At the revision of a compaction, it returns that compaction's hash, even if the
    /// compaction has not computed it yet. A compaction during the scan does not affect the result.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, ReadError> {
        loop {
            let previous = self.hashes_from(revision);
            if let Some(hash) = self.remembered_hash(revision)? {
                return Ok(hash);
            }

            let generation = self.generations.now();
            let current = self.revision();
            let compacted = self.compact_revision();
            if revision < 0 {
                return Ok(Hasher::new(revision, compacted, Runs::default()).finish());
            }
            let kept = match previous {
                Some(previous) => Kept::of_compaction(revision, previous),
                None => Kept::new(self.resolve(revision, current)?, compacted),
            };

            // This must not wait for a replacement, which may itself wait for the read transaction.
            let is_undisturbed = || {
                self.generations.now() == generation
                    && self.compact_revision() == compacted
                    && self.hashes_from(revision) == previous
            };
            if self.generations.changed_since(generation) {
                continue;
            }
            match self.hash_of(kept, &is_undisturbed) {
                Ok(Some(hash)) => return Ok(hash),
                Err(error) if is_undisturbed() => return Err(error),
                _ => {}
            }
        }
    }

    /// Returns a hasher for the rows of an open read transaction that is at `revision` and has the
    /// compact revision `compacted`. Returns `None` if the store has been compacted since.
    pub fn hasher(&self, revision: i64, compacted: i64) -> Option<Hasher> {
        let generation = self.generations.now();
        let is_covered = revision <= self.revision() && self.compact_revision() == compacted;
        let mut kept = is_covered.then(|| Kept::new(revision, compacted))?;
        while !kept.step(&self.index) {}
        // A replacement may be waiting for the caller's transaction, so this must not wait for one.
        let is_undisturbed = generation.is_multiple_of(2)
            && self.generations.now() == generation
            && self.compact_revision() == compacted;
        is_undisturbed.then(|| kept.hasher())
    }

    /// Sets whether compactions compute the hash at their revision, as etcd's do. It is on by
    /// default.
    pub fn hash_compactions(&self, on: bool) {
        self.hash_compactions.store(on, Ordering::Relaxed);
    }

    /// Returns `None` if a compaction or a replacement has interfered.
    fn hash_of(
        &self,
        mut kept: Kept,
        is_undisturbed: &dyn Fn() -> bool,
    ) -> Result<Option<HashKv>, ReadError> {
        let at = kept.at;
        while !kept.step(&self.index) {}
        let mut hasher = kept.hasher();

        // This is read before the read transaction is opened, so that together they cover every
        // revision.
        let uncommitted = self.recent.read().uncommitted();
        let tx = self.backend.read()?;
        if !is_undisturbed() {
            return Ok(None);
        }

        let newest = hasher.scan(&*tx, at)?;
        drop(tx);

        let unscanned = newest.main + 1..=at;
        for changes in uncommitted.iter().filter(|it| unscanned.contains(&it.revision)) {
            self.each_page(changes, |events| events.iter().for_each(|it| hasher.add_event(it)))?;
            // Unlisted events are read from the store as it is now.
            if changes.unlisted.is_some() && !is_undisturbed() {
                return Ok(None);
            }
        }
        Ok(Some(hasher.finish()))
    }
}

/// Returns the hash of no rows.
fn empty_hash() -> u32 {
    crc32c::crc32c(Bucket::Key.name().as_bytes())
}

/// Consumes the `selected` revisions up to `revision`, and returns whether it is one of them.
#[inline]
fn advance_to(selected: &mut Peekable<Merge>, revision: Revision) -> bool {
    while selected.peek().is_some_and(|next| *next <= revision) {
        if selected.next() == Some(revision) {
            return true;
        }
    }
    false
}

/// Selects, in steps, the revisions at or below the compact revision that are hashed. Those are the
/// newest version of each key at `at`. If no key exists at `at`, they are the versions that the
/// compaction has kept.
struct Kept {
    at: i64,
    compacted: i64,
    /// Whether a key that is deleted at `at` counts as existing. It does in a compaction's hash.
    counts_deletes: bool,
    any: bool,
    found: Runs,
    /// The revisions that the compaction has kept.
    left: Runs,
    rest: Option<Bounds>,
}

impl Kept {
    /// Creates the selection for a hash at `at` of a store whose compact revision is `compacted`.
    fn new(at: i64, compacted: i64) -> Kept {
        Kept {
            at,
            compacted,
            counts_deletes: false,
            any: false,
            found: Runs::default(),
            left: Runs::default(),
            // Before the first compaction, there is nothing to select.
            rest: (compacted > 0).then(Bounds::all),
        }
    }

    /// Creates the selection for the hash of a compaction at `at` that follows one at `previous`.
    fn of_compaction(at: i64, previous: i64) -> Kept {
        Kept { counts_deletes: true, ..Kept::new(at, previous) }
    }

    /// Walks the next piece of the index, and returns whether it was the last.
    fn step(&mut self, index: &RwLock<Index>) -> bool {
        let Some(bounds) = self.rest.take() else { return true };
        let oldest = if self.compacted < 0 { self.at } else { self.at.min(self.compacted) };
        // The keys that were deleted in that revision matter too.
        let piece = index.read().piece(&bounds, Wanted::LiveSince(oldest - 1), PIECE_KEYS);

        self.rest = piece.walk(|entry| {
            let compacted = self.compacted;
            // A delete that precedes a put at the compact revision is in the index only until it is
            // pruned.
            let newest =
                |main| if main == compacted { entry.at(main) } else { entry.hashed_at(main) };
            let old = |main| newest(main).filter(|version| version.main <= compacted);
            self.any |=
                newest(self.at).is_some() || (self.counts_deletes && entry.is_deleted_in(self.at));
            if let Some(version) = old(self.at) {
                self.found.push(version.revision());
            }
            if self.any {
                self.left = Runs::default();
            } else if let Some(version) = old(compacted) {
                self.left.push(version.revision());
            }
            ControlFlow::Continue(())
        });
        self.rest.is_none()
    }

    fn hasher(&mut self) -> Hasher {
        debug_assert!(self.rest.is_none(), "the whole index is walked first");
        let kept = if self.any { &mut self.found } else { &mut self.left };
        Hasher::new(self.at, self.compacted, std::mem::take(kept))
    }
}

/// A [`HashKv`] that is being computed.
pub struct Hasher {
    crc: u32,
    at: i64,
    compacted: i64,
    /// The selected revisions that have not been passed yet, in ascending order.
    kept: Peekable<Merge>,
}

impl Hasher {
    fn new(at: i64, compacted: i64, kept: Runs) -> Hasher {
        Hasher { crc: empty_hash(), at, compacted, kept: kept.merge().peekable() }
    }

    /// Adds all rows up to the main revision `through`. Returns the revision of the last.
    fn scan(&mut self, tx: &dyn ReadTx, through: i64) -> Result<Revision, Error> {
        let mut newest = Revision::default();
        let mut intact = true;
        tx.scan_with_digests(&RevisionKey::new(newest, false), &mut |stored, value| {
            let Some((revision, _)) = key::decode(stored) else {
                intact = false;
                return ControlFlow::Break(());
            };
            if revision.main > through {
                return ControlFlow::Break(());
            }
            self.add(revision, stored, value);
            newest = revision;
            ControlFlow::Continue(())
        })?;
        if intact { Ok(newest) } else { Err(INVALID_KEY) }
    }

    /// Adds the next row of the `key` bucket.
    pub fn add_row(&mut self, stored: &[u8], value: &[u8]) -> Result<(), Error> {
        let (revision, _) = key::decode(stored).ok_or(INVALID_KEY)?;
        self.add(revision, stored, ValueOrDigest::Value(value));
        Ok(())
    }

    /// Adds the row that the backend will have for an event.
    fn add_event(&mut self, event: &Event) {
        let deleted = event.kind == EventKind::Delete;
        let stored = RevisionKey::new(event.revision, deleted);
        let value = match deleted {
            true => Parts { key: &event.key, ..Parts::default() }.encode(),
            false => event.kv.clone(),
        };
        self.add(event.revision, &stored, ValueOrDigest::Value(&value.0));
    }

    #[inline]
    fn add(&mut self, revision: Revision, key: &[u8], value: ValueOrDigest<'_>) {
        // Tombstones are never selected. That includes one at the compact revision, which only some
        // versions of etcd keep.
        if revision.main > self.compacted || advance_to(&mut self.kept, revision) {
            self.crc = value.append_to(self.crc, key);
        }
    }

    pub fn finish(&self) -> HashKv {
        HashKv { hash: self.crc, compact_revision: self.compacted, revision: self.at }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::ids::LeaseId;
    use backend::{Backend, mem::MemBackend};
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_compaction_after_the_read_transaction_is_open_does_not_disturb_a_hash() {
        let backend = MemBackend::new();
        let store = Store::open(Arc::new(backend.clone())).unwrap().store;
        let commit = |change: &dyn Fn(&mut Vec<backend::Op>)| {
            let mut ops = Vec::new();
            change(&mut ops);
            backend.commit(&ops).unwrap();
            store.committed(store.revision());
        };
        for _ in 0..5 {
            commit(&|ops| {
                let mut txn = store.write(ops);
                let _ = txn.put(Bytes::from("k"), Bytes::from("v"), LeaseId(0));
                let _ = txn.end();
            });
        }
        let expected = store.hash_kv(0).unwrap();
        let check_and_compact = || {
            commit(&|ops| store.compact(5, ops).unwrap());
            for _ in 0..10 {
                commit(&|ops| {
                    let _ = store.compaction_step(100, ops).unwrap();
                });
            }
            true
        };
        assert_eq!(store.hash_of(Kept::new(6, -1), &|| false).unwrap(), None);
        assert_eq!(store.hash_of(Kept::new(6, -1), &check_and_compact).unwrap(), Some(expected));
        assert_ne!(store.hash_kv(0).unwrap().hash, expected.hash);
    }
}
