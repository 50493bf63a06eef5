//! Describes the deletions of a large transaction without holding their keys.
//!
//! A few bytes of an entry can delete millions of keys, and a committed entry cannot be refused.
//! The key index has their tombstones anyway, so their events and rows are generated from it, one
//! run at a time.
//!
//! Invariant: a tombstone stays in the index until its rows are committed, because a compaction
//! removes nothing before the backend has its revision, and a snapshot discards the window first.

use std::{ops::ControlFlow, sync::Arc};

use api::{
    event::{Event, EventKind, Unlisted},
    ids::Revision,
    range::{KeyRange, prefix_end},
};
use backend::{
    Bucket, Generated, Op,
    schema::{
        key::{self, RevisionKey},
        revision::Record,
    },
};
use parking_lot::RwLock;
use prost::encoding::encoded_len_varint;

use crate::{
    index::{Bounds, Entry, Index, Wanted},
    raw::{self, Parts},
};

/// The memory of the events at which a run ends.
const RUN_BYTES: usize = 64 << 10;
/// The length to which the bounds of a run are cut, so that long keys are not all copied.
const BOUND_BYTES: usize = 2048;

/// Returns the event of a deletion.
pub(crate) fn event(key: &[u8], revision: Revision, prev: Option<Revision>) -> Event {
    let kv = Parts { key, mod_revision: revision.main, ..Parts::default() }.encode();
    Event { kind: EventKind::Delete, key: raw::key_of_encoded(&kv, key.len()), kv, revision, prev }
}

/// Returns the length of a tombstone's row in the `key` bucket.
pub(crate) fn row_bytes(key: &[u8]) -> usize {
    let field = if key.is_empty() { 0 } else { 1 + encoded_len_varint(key.len() as u64) };
    key::TOMBSTONE_BYTES + field + key.len()
}

/// Decides which deletions of a transaction are listed as events.
pub(crate) struct Listing {
    /// The memory that further events may take.
    left: usize,
    pub(crate) unlisted: Option<Box<Unlisted>>,
}

impl Listing {
    pub(crate) fn new(bytes: usize) -> Listing {
        Listing { left: bytes, unlisted: None }
    }

    /// Counts a deletion, and returns whether it is listed.
    pub(crate) fn lists(&mut self, key: &[u8]) -> bool {
        self.left = self.left.saturating_sub(size_of::<Event>() + key.len());
        if self.left == 0 {
            self.unlisted.get_or_insert_default().add(key);
        }
        self.left > 0
    }
}

/// Deletions of ascending keys, with consecutive sub revisions.
pub(crate) struct Run {
    index: Arc<RwLock<Index>>,
    pub(crate) first: Revision,
    keys: Unlisted,
    /// The length of the rows in the `key` bucket.
    bytes: usize,
}

impl Run {
    pub(crate) fn new(index: &Arc<RwLock<Index>>, first: Revision) -> Run {
        Run { index: index.clone(), first, keys: Unlisted::default(), bytes: 0 }
    }

    /// Returns the sub revision after the last deletion.
    pub(crate) fn end(&self) -> i64 {
        self.first.sub + self.keys.count as i64
    }

    pub(crate) fn takes(&self, key: &[u8]) -> bool {
        *key > *self.keys.highest && self.bytes + size_of::<Event>() * self.keys.count < RUN_BYTES
    }

    pub(crate) fn add(&mut self, key: &[u8]) {
        self.keys.add(key);
        self.bytes += row_bytes(key);
    }

    pub(crate) fn close(mut self) -> Arc<Run> {
        for key in [&mut self.keys.lowest, &mut self.keys.highest] {
            *key = key[..key.len().min(BOUND_BYTES)].to_vec();
        }
        Arc::new(self)
    }

    /// Converts each deletion that has not been compacted.
    pub(crate) fn map<T>(
        &self,
        mut convert: impl FnMut(&[u8], Revision, &Entry<'_>) -> T,
    ) -> Vec<T> {
        let mut all = Vec::with_capacity(self.keys.count);
        let _finished = self.visit(|revision, entry, buffer| {
            all.push(convert(entry.key_in(buffer), revision, entry));
            ControlFlow::Continue(())
        });
        all
    }

    /// Passes on the events from `from` on, and builds no more than `take` accepts.
    pub(crate) fn events_from(
        &self,
        from: Revision,
        mut take: impl FnMut(Event) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.visit(|revision, entry, buffer| match revision >= from {
            true => take(event(entry.key_in(buffer), revision, entry.replaced_by(revision))),
            false => ControlFlow::Continue(()),
        })
    }

    /// Visits each deletion that has not been compacted, with a buffer for its key.
    fn visit(
        &self,
        mut visit: impl FnMut(Revision, &Entry<'_>, &mut Vec<u8>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut rest = Some(self.bounds());
        let mut buffer = Vec::new();
        let mut flow = ControlFlow::Continue(());

        while let Some(bounds) = rest {
            let wanted = Wanted::LiveSince(self.first.main - 1);
            let piece = self.index.read().piece(&bounds, wanted, thresholds::RANGE_PIECE_KEYS);
            rest = piece.walk(|entry| {
                let revisions = entry.versions_through(self.first.main).map(|it| it.revision());
                let own =
                    revisions.take_while(|it| *it >= self.first).find(|it| it.sub < self.end());
                if let Some(revision) = own {
                    flow = visit(revision, entry, &mut buffer);
                }
                flow
            });
        }
        flow
    }

    /// Returns bounds that contain all keys of the run, even if the highest one was cut.
    fn bounds(&self) -> Bounds {
        let Unlisted { lowest, highest, .. } = &self.keys;
        let end = if highest.len() < BOUND_BYTES {
            [highest, &[0][..]].concat().into()
        } else {
            prefix_end(highest)
        };
        Bounds::from(&KeyRange::new(lowest.clone().into(), end))
    }

    /// Returns the operation that stores the tombstones in one of their two buckets.
    pub(crate) fn op(self: &Arc<Run>, bucket: Bucket) -> Op {
        let run = self.clone();
        let count = self.keys.count;
        let generate = Box::new(move || {
            let rows = run.map(|key, revision, _| {
                let value = match bucket {
                    Bucket::Key => Parts { key, ..Parts::default() }.encode().0,
                    _ => Record { key, create_revision: 0, version: 0, lease: 0 }.encode(),
                };
                Op::Put { bucket, key: RevisionKey::new(revision, true).to_bytes(), value }
            });
            assert_eq!(rows.len(), count, "the index has the tombstones that are not committed");
            rows
        });
        let first_key = RevisionKey::new(self.first, true).to_bytes();
        Op::Generated(Arc::new(Generated { bucket, first_key, count, bytes: self.bytes, generate }))
    }
}
