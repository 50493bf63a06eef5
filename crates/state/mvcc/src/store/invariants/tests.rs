//! Damages each part of a store and its rows, which the structural check must notice.

use std::sync::Arc;

use backend::{
    mem::MemBackend,
    schema::{
        key::RevisionKey,
        revision::{Record, RowBuilder},
    },
};

use super::*;
use crate::{RecentLimits, raw::Parts, recent::Recent, sizes::Change};

struct Member {
    store: Store,
    window: Window,
}

/// Returns a member that has revisions 2 to 4 in its backend, and 5 in its ring and its window.
fn member() -> Member {
    let limits = RecentLimits { revisions: 0, ..RecentLimits::default() };
    let store = Store::open_with(Arc::new(MemBackend::new()), limits).unwrap().store;
    let window = Window::new();

    for key in ["a", "b", "b", "c"] {
        window.flush(&*store.backend).unwrap();
        store.committed(store.revision());

        let mut ops = Vec::new();
        let mut txn = store.write(&mut ops);
        txn.put(key.into(), Bytes::new(), LeaseId(0));
        txn.end();
        window.append_background(ops);
    }
    Member { store, window }
}

fn at(main: i64) -> Revision {
    Revision { main, sub: 0 }
}

/// Returns the rows of a put that creates a key.
fn creation(main: i64, key: &[u8], lease: i64) -> [Op; 2] {
    let kv = Parts { key, create_revision: main, version: 1, lease, ..Parts::default() }.encode();
    let record = Record { key, create_revision: main, version: 1, lease };
    RowBuilder::default().rows(RevisionKey::new(at(main), false), kv.0, &record)
}

impl Member {
    fn commit(&self, ops: &[Op]) {
        self.store.backend.commit(ops).unwrap();
    }

    fn queue_deletion(&self, main: i64) {
        self.window.append_background(key::delete(at(main), false).into());
    }

    fn count_sizes_and(&self, change: Change) {
        self.window.flush(&*self.store.backend).unwrap();
        self.store.committed(5);
        self.store.track_sizes([], 1 << 20);
        self.store.count_sizes(100).unwrap();
        self.store.sizes.lock().change(b"z/z/z", at(5), change);
    }

    fn check(&self) -> Checked {
        self.store.check_invariants(&self.window)
    }
}

#[test]
fn a_damaged_store_fails_the_check() {
    invariant::assert_detects(
        member,
        Member::check,
        &[
            ("a revision is compacted before it is removed", |it| it.store.pruned = 3.into()),
            ("live keys are counted", |it| it.store.index.write().keys += 1),
            ("the ring leads to the current revision", |it| it.store.current = 6.into()),
            ("only committed revisions are evicted", |it| {
                it.store.recent = Recent::new(4, RecentLimits::default()).into()
            }),
            ("the ring counts its memory", |it| it.store.recent.write().bytes += 1),
            ("the backend has what is committed", |it| it.store.committed(5)),
            ("compactions lead to the compact revision", |it| it.store.compaction.reset(Some(3))),
            ("a compaction leaves nothing behind", |it| it.store.compacted = 4.into()),
            ("the sizes count every row once", |it| it.count_sizes_and(Change::Add(1))),
            ("the sizes of prefixes add up", |it| it.count_sizes_and(Change::Remove(1))),
        ],
    );
}

#[test]
fn rows_that_differ_from_the_store_fail_the_check() {
    invariant::assert_detects(
        member,
        Member::check,
        &[
            ("a row decodes", |it| it.commit(&[key::put(&"short".into(), Bytes::new())])),
            ("a row is written once", |it| it.commit(&creation(5, b"c", 0))),
            ("a row is deleted once", |it| it.queue_deletion(1)),
            ("both buckets describe the same changes", |it| it.commit(&creation(2, b"z", 0)[..1])),
            ("a recent event has its row", |it| it.queue_deletion(5)),
            ("a start would find the current revision", |it| it.commit(&creation(6, b"z", 0))),
            ("a version has its row", |it| it.queue_deletion(3)),
            ("a version has its row", |it| it.commit(&creation(2, b"z", 0))),
            ("a key knows its lease", |it| it.commit(&creation(2, b"a", 7))),
            ("a row is in the index or being deleted", |it| it.commit(&creation(1, b"z", 0))),
        ],
    );
}
