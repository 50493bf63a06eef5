//! Compares roles that have many permissions with the same start key with etcd 3.7.1. The test
//! `rights` of the `conformance` package writes `testdata/roles.txt` and describes its format.

use api::{authpb::Permission, etcdserverpb as pb, ids::RaftIndex, range::KeyRange};
use auth::{AuthStore, Identity, password};
use backend::{Backend, Op, mem::MemBackend};

fn permission(word: &str) -> Permission {
    let (range, kind) = word.rsplit_once(':').unwrap();
    let (key, end) = range.split_once('-').unwrap();
    let key = key.to_owned().into();
    let range_end = end.to_owned().into();
    Permission { perm_type: kind.parse().unwrap(), key, range_end }
}

/// Returns a store with authentication enabled and a user `ada` who has the role `r`.
fn store(ops: &mut Vec<Op>) -> AuthStore {
    let backend = MemBackend::new();
    let mut store = AuthStore::load(&*backend.read().unwrap()).unwrap();
    store.role_add("r", ops).unwrap();
    for (name, role) in [("root", "root"), ("ada", "r")] {
        let hashed_password = password::encode("$2a$04$hash");
        let add =
            pb::AuthUserAddRequest { name: name.into(), hashed_password, ..Default::default() };
        store.user_add(&add, RaftIndex(1), ops).unwrap();
        store.user_grant_role(name, role, ops).unwrap();
    }
    store.enable(ops).unwrap();
    store
}

#[test]
fn permissions_with_one_start_are_kept_and_searched_as_in_etcd() {
    let lines: Vec<&str> = include_str!("../testdata/roles.txt").lines().collect();
    let words = |line: &'static str| line.split_whitespace().skip(1);
    assert!(lines.len() >= 4 * 40);
    for case in lines.as_chunks::<4>().0 {
        let ops = &mut Vec::new();
        let mut store = store(ops);
        for word in words(case[0]) {
            store.role_grant_permission("r", Some(&permission(word)), ops).unwrap();
        }
        let expected: Vec<Permission> = words(case[1]).map(permission).collect();
        assert_eq!(store.role_get("r").unwrap(), expected, "{}", case[0]);
        let ada = Identity { user: "ada".into(), revision: store.revision() };
        for (line, allowed) in [(case[2], true), (case[3], false)] {
            for word in words(line) {
                let (key, end) = word.split_once('-').unwrap();
                let range = KeyRange::new(key.into(), end.into());
                assert_eq!(store.check_read(&ada, &range).is_ok(), allowed, "{word}: {}", case[1]);
            }
        }
    }
}
