//! Tests of the data that remains in a backend after its corrupt rows are dropped.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use api::{ids::LeaseId, range::KeyRange};
use backend::{Backend, Bucket, Op, mem::MemBackend};
use bytes::Bytes;
use mvcc::{Compaction, RangeQuery, Store};

use crate::readers::salvage::{Error, survey};

/// One revision each. A change without a value deletes its key.
const HISTORY: [(&str, Option<&str>); 8] = [
    ("overwritten", Some("1")),
    ("recreated", Some("2")),
    ("overwritten", Some("3")),
    ("recreated", None),
    ("deleted", Some("4")),
    ("recreated", Some("5")),
    ("deleted", None),
    ("newest", Some("6")),
];

fn open(backend: &MemBackend) -> Store {
    Store::open(Arc::new(backend.clone())).unwrap().store
}

/// Returns a backend with the history, and the row key of each change.
fn written() -> (MemBackend, Vec<Vec<u8>>) {
    let backend = MemBackend::new();
    let mut rows = Vec::new();
    let store = open(&backend);
    for (key, value) in HISTORY {
        let mut ops = Vec::new();
        let mut txn = store.write(&mut ops);
        if let Some(value) = value {
            txn.put(key.into(), value.into(), LeaseId(0));
        } else {
            txn.delete_range(&KeyRange::Single(key.into()));
        }
        txn.end();
        backend.commit(&ops).unwrap();
    }
    let mut collect = |key: &[u8], _: &[u8]| {
        rows.push(key.to_vec());
        ControlFlow::Continue(())
    };
    backend.read().unwrap().scan(Bucket::Key, b"", &mut collect).unwrap();
    (backend, rows)
}

fn content(store: &Store) -> BTreeMap<Bytes, Bytes> {
    let all = RangeQuery::new(KeyRange::new("a".into(), "z".into()));
    let kvs = store.range(&all).unwrap().kvs;
    kvs.iter().map(|kv| kv.decode().unwrap()).map(|kv| (kv.key, kv.value)).collect()
}

fn compact(store: &Store, backend: &MemBackend) {
    let mut ops = Vec::new();
    store.compact(store.revision(), &mut ops).unwrap();
    let is_done = (0..100).any(|_| {
        backend.commit(&std::mem::take(&mut ops)).unwrap();
        store.compaction_step(100, &mut ops).unwrap() == Compaction::Done
    });
    assert!(is_done);
    backend.commit(&ops).unwrap();
}

#[test]
fn any_one_or_two_corrupt_rows_cost_only_the_values_in_them() {
    let (whole, keys) = written();
    let rows = || (0..HISTORY.len()).flat_map(|at| [(Bucket::Key, at), (Bucket::Revision, at)]);
    for corrupt in rows().flat_map(|one| rows().map(move |other| [one, other])) {
        let backend = whole.fork();
        for (bucket, at) in corrupt {
            assert!(backend.corrupt_row(bucket, &keys[at]));
        }
        let salvage = survey(&backend).unwrap();
        backend.commit(&salvage.ops).unwrap();
        assert!(survey(&backend).unwrap().rows.is_empty(), "{corrupt:?}");

        let report = salvage.rows.join("\n");
        let mut expected = BTreeMap::new();
        for (at, (key, value)) in HISTORY.into_iter().enumerate() {
            let is_lost = corrupt.contains(&(Bucket::Key, at));
            if is_lost && corrupt.contains(&(Bucket::Revision, at)) {
                assert!(report.contains("may return to its previous value"), "{report}");
                continue;
            }
            if is_lost && value.is_some() {
                assert!(report.contains(&format!("value of key \"{key}\" is lost")), "{report}");
            }
            match value.filter(|_| !is_lost) {
                Some(value) => expected.insert(Bytes::from(key), Bytes::from(value)),
                None => expected.remove(key.as_bytes()),
            };
        }
        let store = open(&backend);
        assert_eq!(content(&store), expected, "{corrupt:?}");
        compact(&store, &backend);
        assert_eq!(content(&open(&backend)), expected, "{corrupt:?}, compacted");
    }
}

#[test]
fn a_row_with_the_key_of_a_later_revision_is_not_dropped_in_its_place() {
    for bucket in [Bucket::Key, Bucket::Revision] {
        // This is what a scan sees if the key of the first row has become that of the second.
        let (backend, keys) = written();
        backend.commit(&[Op::Delete { bucket, key: keys[0].clone().into() }]).unwrap();
        assert!(backend.corrupt_row(bucket, &keys[1]));
        assert!(matches!(survey(&backend), Err(Error::Essential(_))), "{bucket:?}");
    }
}

#[test]
fn rows_that_the_cluster_depends_on_are_never_dropped() {
    for (bucket, key, is_essential) in [
        (Bucket::AuthUsers, "root", true),
        (Bucket::AuthRoles, "root", true),
        (Bucket::Auth, "authEnabled", true),
        (Bucket::Meta, "consistent_index", true),
        (Bucket::MembersRemoved, "1", true),
        // The other row of this revision is not found, so the row's own key is corrupt.
        (Bucket::Key, "no revision", true),
        (Bucket::AuthUsers, "guest", false),
        (Bucket::Lease, "lease id", false),
    ] {
        let (backend, _) = written();
        backend.commit(&[Op::Put { bucket, key: key.into(), value: "value".into() }]).unwrap();
        assert!(backend.corrupt_row(bucket, key.as_bytes()));
        match survey(&backend) {
            Ok(salvage) => {
                assert!(!is_essential, "{:?}", salvage.rows);
                assert_eq!(salvage.ops, [Op::Delete { bucket, key: key.into() }]);
            }
            Err(error) => assert!(is_essential && matches!(error, Error::Essential(_)), "{error}"),
        }
    }
}

#[test]
fn the_root_user_is_not_dropped_under_a_corrupt_name() {
    let bucket = Bucket::AuthUsers;
    let user = |name: &'static str| Op::Put { bucket, key: name.into(), value: "value".into() };
    let (backend, _) = written();
    backend.commit(&[backend::schema::auth::put_enabled(true), user("roov")]).unwrap();
    assert!(backend.corrupt_row(bucket, b"roov"));
    assert!(matches!(survey(&backend), Err(Error::Essential(_))));

    backend.commit(&[user("root")]).unwrap();
    assert_eq!(survey(&backend).unwrap().ops, [Op::Delete { bucket, key: "roov".into() }]);
}
