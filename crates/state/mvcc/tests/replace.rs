//! Tests replacing a store with a later state while readers run.

#![allow(clippy::disallowed_methods, reason = "tests may use threads")]

use std::sync::Arc;

use crate::common::Member;
use api::{ids::Revision, range::KeyRange};
use backend::{Backend, Bucket, Op, mem::MemBackend};
use bytes::Bytes;
use mvcc::{Meter, RangeQuery, ReadError, RecentLimits, Value};

fn dump(backend: &dyn Backend) -> Vec<Op> {
    backend::mem::dump(backend, &Bucket::ALL).unwrap()
}

fn all() -> RangeQuery {
    RangeQuery::new(KeyRange::From(Bytes::from_static(b"\0")))
}

/// Returns a member that caches no committed revisions.
fn member() -> Member {
    let nothing = RecentLimits { bytes: 0, revisions: 0 };
    Member::open_with(Arc::new(MemBackend::new()), nothing)
}

/// Returns a lagging member and its leader, which has compacted most of the member's revisions.
fn laggard_and_leader() -> (Member, Member) {
    let mut laggard = member();
    let mut leader = member();
    for i in 0..20 {
        let key = format!("k{}", i % 5);
        let value = format!("v{i}");
        laggard.put(&key, &value);
        leader.put(&key, &value);
    }
    for i in 20..60 {
        leader.put(&format!("k{}", i % 7), &format!("v{i}"));
    }
    leader.delete("k0", "");
    leader.compact(40).unwrap();
    leader.settle();
    laggard.flush();
    (laggard, leader)
}

#[test]
fn a_replaced_store_equals_the_leaders() {
    let (mut laggard, leader) = laggard_and_leader();
    let ops = dump(&*leader.backend);
    let replaced =
        laggard.store.replace(ops.into_iter().map(Ok), |ops| laggard.backend.replace(ops)).unwrap();
    assert!(replaced.attachments.is_empty() && replaced.unfinished_compaction.is_none());
    assert_eq!(laggard.store.revision(), leader.store.revision());
    assert_eq!(laggard.store.compact_revision(), 40);
    let ours = laggard.store.range(&all());
    let theirs = leader.store.range(&all());
    assert_eq!(ours.unwrap().kvs, theirs.unwrap().kvs);
    assert_eq!(laggard.store.hash_kv(0).unwrap(), leader.store.hash_kv(0).unwrap());
    let events = |member: &Member| member.store.events(41, 1000, 1 << 20).unwrap();
    assert_eq!(events(&laggard).len(), events(&leader).len());
    assert!(laggard.store.events(30, 10, 1000).is_err());
    laggard.applied = 1000;
    laggard.put("new", "after");
    let range = KeyRange::Single("new".into());
    let revision = leader.store.revision() + 1;
    let result = laggard.store.range(&RangeQuery::new(range)).unwrap();
    assert_eq!((result.kvs.len(), result.revision), (1, revision));
}

#[test]
fn readers_wait_for_the_index_swap() {
    let (laggard, leader) = laggard_and_leader();
    let ops = dump(&*leader.backend);
    let store = Arc::new(laggard.store);
    let backend = laggard.backend.clone();
    let mut readers = Vec::new();
    store
        .replace(ops.into_iter().map(Ok), |ops| {
            let before = store.range(&all()).unwrap();
            assert_eq!(before.kvs.len(), 5);
            backend.replace(ops).unwrap();
            // Now the index is old and the backend is new, so the rows that the index refers to are
            // gone.
            for _ in 0..4 {
                let store = store.clone();
                readers.push(std::thread::spawn(move || {
                    let range = store.range(&all()).unwrap();
                    let value =
                        store.values(&[Revision { main: 21, sub: 0 }], 0).unwrap().remove(0);
                    (range, value, store.hash_kv(0).unwrap(), store.events(45, 100, 1 << 20))
                }));
            }
            Ok(())
        })
        .unwrap();
    for reader in readers {
        let (range, value, hash, events) = reader.join().unwrap();
        assert_eq!(range.revision, leader.store.revision());
        assert!(value.is_none());
        assert_eq!(hash, leader.store.hash_kv(0).unwrap());
        assert_eq!(events.unwrap()[0].revision, 45);
    }
}

#[test]
fn a_cursor_continues_after_a_replacement_only_if_its_revision_is_still_there() {
    for is_compacted in [false, true] {
        let mut laggard = member();
        let mut leader = member();
        for i in 0..20 {
            for member in [&mut leader].into_iter().chain((i < 10).then_some(&mut laggard)) {
                member.put(&format!("k{}", i % 5), &format!("v{i}"));
            }
        }
        if is_compacted {
            leader.compact(20).unwrap();
        }
        leader.settle();
        laggard.flush();
        let store = &laggard.store;
        let meter = &mut Meter::up_to(usize::MAX);
        let expected = store.range(&all()).unwrap().kvs.into_iter().map(Value::Plain);
        let _pin = store.pin(0).unwrap();
        let query = RangeQuery { pinned: true, ..all() };
        let mut cursor = store.cursor(&query, meter).unwrap().unwrap();
        let first = cursor.read(store, 1, meter).unwrap();
        let ops = dump(&*leader.backend).into_iter().map(Ok);
        store.replace(ops, |ops| laggard.backend.replace(ops)).unwrap();
        match cursor.read(store, usize::MAX, meter) {
            Ok(rest) => assert!(!is_compacted && first.into_iter().chain(rest).eq(expected)),
            Err(error) => assert!(is_compacted && matches!(error, ReadError::Compacted)),
        }
    }
}
