//! The intentional differences between versions of etcd. Any other difference is a bug.

use api::{etcdserverpb as pb, kv::KeyValue};
use tonic::Code;

use super::{
    normalise::for_each_range,
    op::{Failure, Op, Outcome},
};
use crate::client::decode_one;

/// The major and minor version.
pub type Version = (u32, u32);

/// An intentional difference.
pub struct Known {
    pub name: &'static str,
    /// Why the responses differ.
    pub reason: &'static str,
    /// The version that introduced the change.
    since: Version,
    /// Removes this difference from two responses. The first is that of the older server.
    allow: fn(&Op, &mut Outcome, &mut Outcome),
}

pub const KNOWN: &[Known] = &[
    Known {
        name: "invalid sort option",
        reason: "3.6 refuses sort orders and targets that have no name; 3.5 takes them for none",
        since: (3, 6),
        allow: allow_sort_option,
    },
    Known {
        name: "keys_only lease",
        reason: "3.7 answers keys_only from its index, which knows no lease",
        since: (3, 7),
        allow: allow_keys_only_lease,
    },
    Known {
        name: "hash_revision",
        reason: "HashKVResponse has this field since 3.6",
        since: (3, 6),
        allow: allow_hash_revision,
    },
    Known {
        name: "order of checks in a transaction",
        reason: "3.5 looks at all puts first and then at all ranges, 3.6 at one operation after the \
                 other, so the first error found may be another",
        since: (3, 6),
        allow: allow_check_order,
    },
];

/// Compares two responses, allowing for known differences. Returns the names of those that
/// occurred, or else the two responses with the known differences removed.
pub fn compare(
    op: &Op,
    versions: (Version, Version),
    left: &Outcome,
    right: &Outcome,
) -> Result<Vec<&'static str>, Box<(Outcome, Outcome)>> {
    if left == right {
        return Ok(Vec::new());
    }
    let mut left = left.clone();
    let mut right = right.clone();
    let mut met = Vec::new();
    for known in KNOWN {
        let older = versions.0.min(versions.1);
        let newer = versions.0.max(versions.1);
        if older >= known.since || newer < known.since {
            continue;
        }
        let before = (left.clone(), right.clone());
        if versions.0 <= versions.1 {
            (known.allow)(op, &mut left, &mut right);
        } else {
            (known.allow)(op, &mut right, &mut left);
        }
        if before != (left.clone(), right.clone()) {
            met.push(known.name);
        }
    }
    if left == right { Ok(met) } else { Err(Box::new((left, right))) }
}

fn allow_sort_option(op: &Op, older: &mut Outcome, newer: &mut Outcome) {
    let Op::Range(request) = op else { return };
    let named = (0..=2).contains(&request.sort_order) && (0..=4).contains(&request.sort_target);
    let refused = Outcome::Error(Failure {
        code: Code::InvalidArgument,
        message: "etcdserver: invalid sort option".to_owned(),
    });
    if !named && *newer == refused {
        *older = refused;
    }
}

fn allow_keys_only_lease(op: &Op, older: &mut Outcome, newer: &mut Outcome) {
    match (op, older, newer) {
        (
            Op::Range(request) | Op::RangeStream(request),
            Outcome::Range(older),
            Outcome::Range(newer),
        ) => forget_leases(request, older, newer),
        (Op::Txn(request), Outcome::Txn(older), Outcome::Txn(newer)) => {
            let mut responses = Vec::new();
            for_each_range(request, newer, &mut |_, response| responses.push(response.clone()));
            let mut responses = responses.iter();
            for_each_range(request, older, &mut |request, older| {
                if let Some(newer) = responses.next() {
                    forget_leases(request, older, newer);
                }
            });
        }
        _ => {}
    }
}

/// Removes the leases from the older response if the newer one has none.
fn forget_leases(
    request: &pb::RangeRequest,
    older: &mut pb::RangeResponse,
    newer: &pb::RangeResponse,
) {
    let by_value = request.sort_target == pb::range_request::SortTarget::Value as i32;
    let none_in_newer = newer.kvs.iter().all(|kv| decode_one(kv).lease == 0);
    if request.keys_only && !by_value && none_in_newer {
        for kv in &mut older.kvs {
            *kv = KeyValue { lease: 0, ..decode_one(kv) }.to_raw();
        }
    }
}

fn allow_hash_revision(op: &Op, older: &mut Outcome, newer: &mut Outcome) {
    let (Op::HashKv(request), Outcome::HashKv(older), Outcome::HashKv(newer)) = (op, older, newer)
    else {
        return;
    };
    let current = newer.header.map_or(0, |header| header.revision);
    let expected = if request.revision == 0 { current } else { request.revision };
    if older.hash_revision == 0 && newer.hash_revision == expected {
        older.hash_revision = expected;
    }
}

/// Both transactions fail, but one because of a put and the other because of a range.
fn allow_check_order(op: &Op, older: &mut Outcome, newer: &mut Outcome) {
    const OF_PUTS: &[&str] =
        &["etcdserver: key not found", "etcdserver: requested lease not found"];
    const OF_RANGES: &[&str] = &[
        "etcdserver: mvcc: required revision is a future revision",
        "etcdserver: mvcc: required revision has been compacted",
    ];
    let (Op::Txn(_), Outcome::Error(put), Outcome::Error(range)) = (op, &*older, &*newer) else {
        return;
    };
    if OF_PUTS.contains(&put.message.as_str()) && OF_RANGES.contains(&range.message.as_str()) {
        *older = newer.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Version = (3, 5);
    const NEW: Version = (3, 7);

    fn hash(hash: u32, hash_revision: i64) -> Outcome {
        Outcome::HashKv(pb::HashKvResponse { hash, hash_revision, ..Default::default() })
    }

    #[test]
    fn a_known_difference_is_allowed_only_between_its_versions() {
        let op = Op::HashKv(pb::HashKvRequest { revision: 7 });
        let met = compare(&op, (OLD, NEW), &hash(1, 0), &hash(1, 7)).unwrap();
        assert_eq!(met, ["hash_revision"]);
        let met = compare(&op, (NEW, OLD), &hash(1, 7), &hash(1, 0)).unwrap();
        assert_eq!(met, ["hash_revision"]);
        assert!(compare(&op, (NEW, NEW), &hash(1, 0), &hash(1, 7)).is_err());
        assert!(compare(&op, (OLD, OLD), &hash(1, 0), &hash(1, 7)).is_err());
    }

    #[test]
    fn a_known_difference_hides_no_other_difference() {
        let op = Op::HashKv(pb::HashKvRequest { revision: 7 });
        assert!(compare(&op, (OLD, NEW), &hash(1, 0), &hash(2, 7)).is_err());
        assert!(compare(&op, (OLD, NEW), &hash(1, 0), &hash(1, 8)).is_err());
    }
}
