//! The identity of the data in a snapshot or a backend.
//!
//! It covers what decides the result of a later entry: the revision, the compaction revision, the
//! readable history, the leases, the users and the roles. It omits what the members of a healthy
//! cluster may store differently, and what a restore replaces:
//!
//! - The Raft index and term, the members, the alarms and the versions.
//! - The rows that an unfinished compaction has yet to delete.
//! - The TTL of a lease, which each member raises to its own minimum and checkpoints.
//! - Password hashes, which each member of etcd 3.4 salts itself. A new password raises the
//!   revision of the auth store.
//!
//! **Invariant:** the digest of given data never changes, because the members of one cluster may be
//! restored by different releases.

use std::collections::BTreeMap;

use api::{
    authpb::{Role, User},
    kv::KeyValue,
};
use backend::{Bucket, Digest, schema::key};
use prost::Message;
use sha1::{Digest as _, Sha1};

/// The rows of an empty store's bucket `auth`, which some releases write and others leave out.
const AUTH_DEFAULTS: [&[u8]; 3] = [&[0], &0u64.to_be_bytes(), &1u64.to_be_bytes()];

/// Receives the rows of the [`StateId::BUCKETS`], in that order and sorted by key.
#[derive(Default)]
pub struct StateId {
    /// The revision of the last compaction, whether or not that has finished.
    compacted: i64,
    last_row: i64,
    /// The hash of each key that exists at the compaction revision, with the hash of its row. This
    /// takes less memory than a member's index of the same keys.
    kept: BTreeMap<u64, u64>,
    /// The sum of the hashes of all other rows.
    sum: u64,
}

impl StateId {
    pub const BUCKETS: [Bucket; 6] = [
        Bucket::Meta,
        Bucket::Key,
        Bucket::Lease,
        Bucket::Auth,
        Bucket::AuthUsers,
        Bucket::AuthRoles,
    ];

    /// Adds a row. It does not validate it.
    pub fn add(&mut self, bucket: Bucket, key: &[u8], value: &[u8]) {
        match bucket {
            Bucket::Meta if matches!(key, b"scheduledCompactRev" | b"finishedCompactRev") => {
                let mark = key::decode(value).map_or(0, |(revision, _)| revision.main);
                self.compacted = self.compacted.max(mark);
            }
            Bucket::Meta => {}
            Bucket::Auth if AUTH_DEFAULTS.contains(&value) => {}
            Bucket::Key => self.add_revision(key, value),
            Bucket::Lease => self.count(bucket, key, b""),
            Bucket::AuthUsers => self.count(bucket, key, &rights_of_user(value)),
            Bucket::AuthRoles => self.count(bucket, key, &rights_of_role(value)),
            _ => self.count(bucket, key, value),
        }
    }

    fn add_revision(&mut self, stored: &[u8], value: &[u8]) {
        let Some((revision, is_tombstone)) = key::decode(stored) else { return };
        self.last_row = revision.main;
        if revision.main > self.compacted {
            return self.count(Bucket::Key, stored, value);
        }

        let name = KeyValue::decode(value).unwrap_or_default().key;
        // The row with which an earlier restore has raised the revision has no key.
        if is_tombstone || name.is_empty() {
            self.kept.remove(&hash(&[&name]));
        } else {
            self.kept.insert(hash(&[&name]), hash_row(Bucket::Key, stored, value));
        }
    }

    fn count(&mut self, bucket: Bucket, key: &[u8], value: &[u8]) {
        self.sum = self.sum.wrapping_add(hash_row(bucket, key, value));
    }

    pub fn revision(&self) -> i64 {
        self.last_row.max(self.compacted).max(1)
    }

    /// Returns the revision of the last row, to which etcd's tool adds its `--bump-revision`.
    pub fn last_row(&self) -> i64 {
        self.last_row
    }

    pub fn digest(&self) -> u64 {
        let sum = self.kept.values().fold(self.sum, |sum, row| sum.wrapping_add(*row));
        hash(&[&self.revision().to_be_bytes(), &self.compacted.to_be_bytes(), &sum.to_be_bytes()])
    }
}

fn rights_of_user(value: &[u8]) -> Vec<u8> {
    let User { mut roles, options, .. } = User::decode(value).unwrap_or_default();
    roles.sort();
    User { roles, options: options.filter(|it| it.no_password), ..User::default() }.encode_to_vec()
}

fn rights_of_role(value: &[u8]) -> Vec<u8> {
    let mut role = Role::decode(value).unwrap_or_default();
    role.key_permission.sort_by_cached_key(Message::encode_to_vec);
    role.encode_to_vec()
}

/// Only a value's checksum is hashed, which is much faster.
fn hash_row(bucket: Bucket, key: &[u8], value: &[u8]) -> u64 {
    let Digest { bytes, crc } = Digest::of(value);
    hash(&[bucket.name().as_bytes(), b"/", key, &bytes.to_be_bytes(), &crc.to_be_bytes()])
}

fn hash(parts: &[&[u8]]) -> u64 {
    let digest = parts.iter().fold(Sha1::new(), |hash, part| hash.chain_update(part)).finalize();
    u64::from_be_bytes(*digest.first_chunk().expect("a SHA-1 digest has 20 bytes"))
}

#[cfg(test)]
mod tests {
    use api::{
        authpb::{Permission, UserAddOptions},
        ids::{RaftIndex, Revision, Term},
        leasepb::Lease,
    };
    use backend::{
        Op,
        schema::{auth, auth_roles, auth_users, lease, meta},
    };

    use super::*;

    /// Returns the digest of the rows that these puts leave.
    fn digest(ops: &[Op]) -> u64 {
        let mut state = StateId::default();
        for wanted in StateId::BUCKETS {
            let rows = BTreeMap::from_iter(ops.iter().filter_map(|op| match op {
                Op::Put { bucket, key, value } if *bucket == wanted => Some((key, value)),
                _ => None,
            }));
            rows.iter().for_each(|(key, value)| state.add(wanted, key, value));
        }
        state.digest()
    }

    /// Returns a put or, without a value, a deletion.
    fn row(main: i64, name: &'static str, value: Option<&'static str>) -> Op {
        let stored = key::RevisionKey::new(Revision { main, sub: 0 }, value.is_none()).to_bytes();
        let kv =
            KeyValue { key: name.into(), value: value.unwrap_or("").into(), ..KeyValue::default() };
        key::put(&stored, kv.encode_to_vec().into())
    }

    fn user(password: &'static str, role: &str, options: Option<UserAddOptions>) -> Op {
        let roles = vec![role.to_owned()];
        auth_users::put(&User { name: "u".into(), password: password.into(), roles, options })
    }

    fn role(ends: [&'static str; 2]) -> Op {
        let grant = |end: &'static str| Permission { range_end: end.into(), ..Default::default() };
        auth_roles::put(&Role { name: "r".into(), key_permission: ends.map(grant).into() })
    }

    #[test]
    fn the_progress_of_a_compaction_does_not_matter() {
        // Some releases keep the last of these rows.
        let deleted = [row(2, "a", Some("1")), row(4, "b", Some("1")), row(5, "b", None)];
        let kept = [row(3, "a", Some("2")), meta::put_scheduled_compact(5)];
        let finished = digest(&[&kept[..], &[meta::put_finished_compact(5)]].concat());
        for done in 0..=deleted.len() {
            assert_eq!(digest(&[&kept, &deleted[done..]].concat()), finished, "{done}");
        }
    }

    #[test]
    fn only_what_members_must_share_changes_the_digest() {
        let base = [
            row(2, "a", Some("1")),
            row(4, "b", Some("1")),
            meta::put_scheduled_compact(2),
            lease::put(&Lease { id: 1, ttl: 2, remaining_ttl: 0 }),
            user("salted", "r", None),
            role(["x", "y"]),
        ];
        let changes =
            |op: &Op| digest(&[&base, std::slice::from_ref(op)].concat()) != digest(&base);

        let alike = [
            meta::put_storage_version("3.7.0"),
            lease::put(&Lease { id: 1, ttl: 3, remaining_ttl: 1 }),
            user("peppered", "r", Some(UserAddOptions::default())),
            role(["y", "x"]),
            auth::put_enabled(false),
            auth::put_revision(1),
        ];
        for op in alike.iter().chain(&meta::put_consistent(RaftIndex(9), Term(3))) {
            assert!(!changes(op), "{op:?}");
        }

        for op in [
            row(2, "a", Some("2")),
            row(4, "b", Some("2")),
            row(5, "b", None),
            meta::put_scheduled_compact(3),
            lease::put(&Lease { id: 2, ttl: 2, remaining_ttl: 0 }),
            user("salted", "root", None),
            role(["x", "z"]),
            auth::put_enabled(true),
            auth::put_revision(2),
        ] {
            assert!(changes(&op), "{op:?}");
        }
    }
}
