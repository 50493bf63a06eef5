//! The write transaction, which publishes all changes of one entry atomically.

use std::{ops::ControlFlow, sync::Arc};

use api::{
    event::{Changes, Event, EventKind},
    ids::{LeaseId, Revision},
    kv::RawKeyValue,
    range::KeyRange,
};
use backend::{
    Bucket, Op,
    schema::{
        key::RevisionKey,
        revision::{Record, RowBuilder},
    },
};
use bytes::Bytes;
use parking_lot::MutexGuard;

use super::{PIECE_KEYS, Store, read::View};
use crate::{
    KeyMeta, Meter, RangeQuery, RangeResult, ReadError,
    deletions::{self, Listing, Run},
    index::{Bounds, Wanted},
    raw::{self, Parts},
};

impl Store {
    /// Begins the transaction of one entry, which appends its backend operations to `ops`. There is
    /// only one writer, and a second concurrent one panics.
    pub fn write<'a>(&'a self, ops: &'a mut Vec<Op>) -> WriteTxn<'a> {
        let writer = self.writer.try_lock().expect("the store has one writer at a time");
        let main = self.revision() + 1;
        WriteTxn {
            store: self,
            ops,
            main,
            count: 0,
            events: Vec::new(),
            listing: self.listing(),
            runs: Vec::new(),
            run: None,
            writer,
        }
    }
}

/// The changes of one entry. It must be finished with [`WriteTxn::end`]. Dropping it with changes
/// panics, because they are already in the key index.
pub struct WriteTxn<'a> {
    store: &'a Store,
    ops: &'a mut Vec<Op>,
    /// The main revision of its changes.
    main: i64,
    /// The number of changes.
    count: i64,
    events: Vec<Event>,
    listing: Listing,
    /// The deletions that are not in `events`: the complete runs, and the one that may still grow.
    runs: Vec<Arc<Run>>,
    run: Option<Run>,
    writer: MutexGuard<'a, RowBuilder>,
}

impl WriteTxn<'_> {
    /// Reads a range, including this transaction's changes so far.
    pub fn range(&self, query: &RangeQuery) -> Result<RangeResult, ReadError> {
        let result = self.range_within(query, &mut Meter::up_to(usize::MAX))?;
        Ok(result.expect("the meter has no limit"))
    }

    /// Reads a range like [`WriteTxn::range`], or returns `None` if that exceeds the allowance of
    /// `meter`.
    pub fn range_within(
        &self,
        query: &RangeQuery,
        meter: &mut Meter,
    ) -> Result<Option<RangeResult>, ReadError> {
        self.view().range(query, meter)
    }

    /// Returns a query that gives the same result after this transaction has ended as `query` gives
    /// now.
    pub fn for_later(&self, query: RangeQuery) -> RangeQuery {
        if query.revision > 0 {
            return query;
        }
        let changes_visible = self.changed().then_some(self.count);
        RangeQuery { revision: self.revision(), changes_visible, ..query }
    }

    /// Checks, before anything is executed, that a range in this transaction may read `revision`.
    /// It must be 0, or neither in the future nor compacted.
    pub fn check_revision(&self, revision: i64) -> Result<(), ReadError> {
        match revision {
            0 => Ok(()),
            _ if revision > self.revision() => Err(ReadError::Future),
            _ => self.store.check_readable(revision),
        }
    }

    /// Returns the current version of a key, or `None` if the key does not exist.
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        self.store.index.read().get(key)?.current()
    }

    /// Returns the current versions of the keys in a range, in key order.
    pub fn metas(&self, range: &KeyRange) -> Vec<KeyMeta> {
        let mut metas = Vec::new();
        self.all_current(range, |meta| {
            metas.push(meta);
            true
        });
        metas
    }

    /// Returns whether the current version of every key in a range passes `test`. It visits them in
    /// key order, and stops at the first that fails.
    pub fn all_current(&self, range: &KeyRange, mut test: impl FnMut(KeyMeta) -> bool) -> bool {
        if let KeyRange::Single(key) = range {
            return self.key_meta(key).is_none_or(test);
        }
        let mut rest = Some(Bounds::from(range));
        let mut passed = true;
        while let Some(bounds) = rest {
            let piece = self.store.index.read().piece(&bounds, Wanted::LIVE, PIECE_KEYS);
            rest = piece.walk(|entry| {
                passed = entry.current().is_none_or(&mut test);
                if passed { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
        }
        passed
    }

    /// Returns the key-value that this or an earlier transaction put at `revision`, or `None` if it
    /// has been compacted.
    pub fn value(&self, revision: Revision) -> Result<Option<RawKeyValue>, ReadError> {
        if revision.main < self.main && !self.store.is_in_memory(revision) {
            self.store.prepare([revision].into_iter(), &mut Meter::default());
        }
        Ok(self.view().values(&[revision], 0)?.pop().flatten())
    }

    /// Puts a key with the given lease (0 for none), and returns its previous version.
    pub fn put(&mut self, key: Bytes, value: Bytes, lease: LeaseId) -> Option<KeyMeta> {
        let revision = self.next_revision();
        self.count += 1;
        self.end_run();
        let (before, version) = self.store.index.write().put(&key, revision, lease.0);

        let parts = Parts {
            key: &key,
            create_revision: version.create,
            mod_revision: version.main,
            version: version.version,
            value: &value,
            lease: lease.0,
        };
        let kv = parts.encode();

        let record = Record {
            key: &key,
            create_revision: version.create,
            version: version.version,
            lease: lease.0,
        };
        self.ops.extend(self.writer.rows(RevisionKey::new(revision, false), kv.0.clone(), &record));

        let prev = before.and_then(|before| self.replaced(&key, revision, before));
        self.events.push(Event {
            kind: EventKind::Put,
            // The key shares the buffer of `kv`, so that the event does not keep the request alive.
            key: raw::key_of_encoded(&kv, key.len()),
            kv,
            revision,
            prev,
        });
        before
    }

    /// Deletes the existing keys of a range in key order, and returns their number. Each deletion
    /// has its own sub revision.
    pub fn delete_range(&mut self, range: &KeyRange) -> i64 {
        self.delete_each(range, |_, _| ())
    }

    /// Works like [`WriteTxn::delete_range`], and reports each key with its last version.
    pub fn delete_each(
        &mut self,
        range: &KeyRange,
        mut deleted: impl FnMut(&[u8], KeyMeta),
    ) -> i64 {
        if let KeyRange::Single(key) = range {
            return self.delete(key).inspect(|meta| deleted(key, *meta)).is_some().into();
        }

        let mut rest = Some(Bounds::from(range));
        let mut keys = Vec::new();
        let before = self.count;
        while let Some(bounds) = rest {
            // The piece is dropped before the first deletion, which would otherwise copy its chunk.
            let piece = self.store.index.read().piece(&bounds, Wanted::LIVE, 1);
            rest = piece.walk(|entry| {
                keys.extend(entry.current().map(|meta| (entry.key(), meta)));
                ControlFlow::Continue(())
            });

            for (key, meta) in keys.drain(..) {
                self.delete(&key);
                deleted(&key, meta);
            }
        }
        self.count - before
    }

    /// Returns the revision of this transaction's changes, or the current revision if it has made
    /// none.
    pub fn revision(&self) -> i64 {
        if self.changed() { self.main } else { self.main - 1 }
    }

    pub fn changed(&self) -> bool {
        self.count > 0
    }

    /// Makes the changes visible to readers and returns them, or returns `None` if there are none.
    pub fn end(mut self) -> Option<Changes> {
        if !self.changed() {
            return None;
        }
        self.end_run();
        let count = std::mem::take(&mut self.count);
        let events = std::mem::take(&mut self.events).into();
        let unlisted = self.listing.unlisted.take();
        let changes = Changes { revision: self.main, events, unlisted };
        debug_assert_eq!(changes.count() as i64, count, "each change is an event or in a run");

        self.store.recent.write().push(changes.clone(), self.runs.clone());
        self.store.publish(&changes, &self.runs);
        Some(changes)
    }

    /// Deletes a key if it exists, and returns its last version.
    pub fn delete(&mut self, key: &[u8]) -> Option<KeyMeta> {
        let revision = self.next_revision();
        let before = self.store.index.write().delete(key, revision)?;
        self.count += 1;
        if self.listing.lists(key) {
            let tombstone = Parts { key, ..Parts::default() }.encode();
            let record = Record { key, create_revision: 0, version: 0, lease: 0 };
            self.ops.extend(self.writer.rows(
                RevisionKey::new(revision, true),
                tombstone.0,
                &record,
            ));
            self.events.push(deletions::event(key, revision, self.replaced(key, revision, before)));
        } else {
            if self.run.as_ref().is_some_and(|run| !run.takes(key)) {
                self.end_run();
            }
            let run = self.run.get_or_insert_with(|| Run::new(&self.store.index, revision));
            debug_assert_eq!(run.end(), revision.sub, "a run's sub revisions are consecutive");
            run.add(key);
        }
        Some(before)
    }

    fn end_run(&mut self) {
        if let Some(run) = self.run.take().map(Run::close) {
            self.ops.extend([Bucket::Key, Bucket::Revision].map(|bucket| run.op(bucket)));
            self.runs.push(run);
        }
    }

    /// Returns the revision of the previous value that watchers receive when a change replaces
    /// `before`.
    fn replaced(&self, key: &[u8], revision: Revision, before: KeyMeta) -> Option<Revision> {
        if before.modified.main < self.main {
            return Some(before.modified);
        }
        let index = self.store.index.read();
        index.get(key).and_then(|entry| entry.replaced_by(revision))
    }

    fn next_revision(&self) -> Revision {
        Revision { main: self.main, sub: self.count }
    }

    fn view(&self) -> View<'_> {
        View { store: self.store, current: self.revision(), own: &self.events }
    }
}

impl Drop for WriteTxn<'_> {
    fn drop(&mut self) {
        assert!(
            self.count == 0 || std::thread::panicking(),
            "a write transaction with changes must be ended"
        );
    }
}
