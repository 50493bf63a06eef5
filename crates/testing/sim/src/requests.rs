//! Random requests of a [`Shape`]. Most of them use the same few keys, so that they conflict.

use std::cmp::Ordering;

use api::{
    authpb::{Permission, UserAddOptions},
    etcdserverpb::{
        AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
        AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
        AuthUserDeleteRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
        CompactionRequest, Compare, DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest,
        LeaseRevokeRequest, PutRequest, RangeRequest, RequestHeader, RequestOp, TxnRequest,
        compare::TargetUnion, request_op::Request,
    },
    range::prefix_end,
};
use bytes::Bytes;
use rand::{RngExt, rngs::StdRng};

use crate::shape::{self, Shape};

const DEPTH_MAX: u32 = 3;
/// The default of `--max-txn-ops`.
const TXN_OPS_MAX: usize = 128;
/// Random lease IDs range from 1 to this.
const LEASES: i64 = 4;
/// The first ID of the leases that [`setup`] grants.
const SETUP_LEASES: i64 = 1 << 40;

/// Returns a request that passes the services' validation, for a key space at `revision`.
pub fn request(rng: &mut StdRng, shape: &Shape, revision: i64, id: u64) -> InternalRaftRequest {
    let mut request = InternalRaftRequest {
        header: Some(RequestHeader { id, ..RequestHeader::default() }),
        ..InternalRaftRequest::default()
    };
    match rng.random_range(0..100) {
        0..3 if !shape.crowd.is_empty() => {
            let first = rng.random_range(0..shape.crowd.len());
            let count = rng.random_range(1..=TXN_OPS_MAX).min(shape.crowd.len() - first);
            request.txn = Some(put_all(rng, &shape.crowd[first..first + count]));
        }
        0..30 => request.put = Some(put(rng, shape)),
        30..40 => request.delete_range = Some(delete_range(rng, shape)),
        40..75 => request.txn = Some(valid_txn(rng, shape, revision)),
        75..85 => request.range = Some(range(rng, shape, revision)),
        85..88 => request.compaction = Some(compaction(rng, revision)),
        88..95 => request.lease_grant = Some(lease_grant(rng)),
        _ => request.lease_revoke = Some(LeaseRevokeRequest { id: lease_id(rng) }),
    }
    request
}

/// Returns a random user and an auth revision, which is usually `revision` and sometimes older.
pub fn sender(rng: &mut StdRng, shape: &Shape, revision: u64) -> (String, u64) {
    let user = if rng.random_bool(0.25) { String::new() } else { shape.user(rng) };
    let stale = if rng.random_bool(0.2) { rng.random_range(0..3) } else { 0 };
    let revision = if user.is_empty() { 0 } else { revision.saturating_sub(stale) };
    (user, revision)
}

/// Returns a change of users, roles or permissions. Authentication is enabled about half of the
/// time.
pub fn auth_change(rng: &mut StdRng, shape: &Shape) -> InternalRaftRequest {
    let mut request = InternalRaftRequest::default();
    let user = shape.user(rng);
    let role = shape.role(rng);
    let root = || "root".to_owned();
    match rng.random_range(0..100) {
        0..12 => request.auth_enable = Some(AuthEnableRequest {}),
        12..18 => request.auth_disable = Some(AuthDisableRequest {}),
        18..30 => {
            let options = Some(UserAddOptions { no_password: true });
            let name = if rng.random() { root() } else { user };
            request.auth_user_add =
                Some(AuthUserAddRequest { name, options, ..AuthUserAddRequest::default() });
        }
        30..33 => request.auth_user_delete = Some(AuthUserDeleteRequest { name: user }),
        33..50 => {
            let (user, role) = if rng.random() { (root(), root()) } else { (user, role) };
            request.auth_user_grant_role = Some(AuthUserGrantRoleRequest { user, role });
        }
        50..54 => {
            request.auth_user_revoke_role = Some(AuthUserRevokeRoleRequest { name: user, role });
        }
        54..64 => request.auth_role_add = Some(AuthRoleAddRequest { name: role }),
        64..67 => request.auth_role_delete = Some(AuthRoleDeleteRequest { role }),
        67..94 => {
            let (key, range_end) = span(rng, shape);
            // A range always gets the same type. If it had several permissions, the one that a
            // further grant changes would depend on etcd's sort order, which the model does not
            // know.
            let perm_type =
                i32::from(key.iter().chain(&range_end).fold(0, |sum, byte| sum ^ byte) % 3);
            let perm = Some(Permission { perm_type, key, range_end });
            request.auth_role_grant_permission =
                Some(AuthRoleGrantPermissionRequest { name: role, perm });
        }
        _ => {
            let (key, range_end) = span(rng, shape);
            request.auth_role_revoke_permission =
                Some(AuthRoleRevokePermissionRequest { role, key, range_end });
        }
    }
    request
}

/// Returns the requests that fill a new cluster: the crowd, large roles, and leases that expire
/// together.
pub fn setup(rng: &mut StdRng, shape: &Shape) -> Vec<InternalRaftRequest> {
    let mut requests = Vec::new();
    let nothing = InternalRaftRequest::default;
    for keys in shape.crowd.chunks(TXN_OPS_MAX) {
        requests.push(InternalRaftRequest { txn: Some(put_all(rng, keys)), ..nothing() });
    }
    for (name, bytes) in &shape.large_roles {
        let auth_role_add = Some(AuthRoleAddRequest { name: name.clone() });
        requests.push(InternalRaftRequest { auth_role_add, ..nothing() });
        let count = rng.random_range(1..20);
        for number in 0..count {
            // No other request uses these keys.
            let key = format!("/{number}/{}", "p".repeat(bytes / count)).into();
            let perm = Some(Permission { perm_type: 0, key, range_end: Bytes::new() });
            let grant = AuthRoleGrantPermissionRequest { name: name.clone(), perm };
            requests
                .push(InternalRaftRequest { auth_role_grant_permission: Some(grant), ..nothing() });
        }
    }
    for number in 0..shape.leases {
        let lease_grant = Some(LeaseGrantRequest { id: SETUP_LEASES + number as i64, ttl: 5 });
        requests.push(InternalRaftRequest { lease_grant, ..nothing() });
    }
    requests
}

/// A transaction that puts a small value in each of these keys.
fn put_all(rng: &mut StdRng, keys: &[Bytes]) -> TxnRequest {
    let put = |key: &Bytes| {
        let key = key.clone();
        let value = shape::small_value(rng);
        let put = PutRequest { key, value, ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    TxnRequest { success: keys.iter().map(put).collect(), ..TxnRequest::default() }
}

pub fn range(rng: &mut StdRng, shape: &Shape, revision: i64) -> RangeRequest {
    let (key, range_end) = span(rng, shape);
    let bound = |rng: &mut StdRng| match rng.random_bool(0.1) {
        true => rng.random_range(1..=revision + 1),
        false => 0,
    };
    RangeRequest {
        key,
        range_end,
        limit: if rng.random_bool(0.4) { rng.random_range(-1..5) } else { 0 },
        revision: read_revision(rng, revision),
        sort_order: if rng.random_bool(0.4) { rng.random_range(0..3) } else { 0 },
        sort_target: if rng.random_bool(0.4) { rng.random_range(0..5) } else { 0 },
        serializable: rng.random(),
        keys_only: rng.random_bool(0.2),
        count_only: rng.random_bool(0.1),
        min_mod_revision: bound(rng),
        max_mod_revision: bound(rng),
        min_create_revision: bound(rng),
        max_create_revision: bound(rng),
    }
}

fn read_revision(rng: &mut StdRng, revision: i64) -> i64 {
    match rng.random_range(0..10) {
        0..6 => 0,
        6 => revision + rng.random_range(0..2),
        7 => -1,
        _ => rng.random_range(1..=revision),
    }
}

/// Returns a key and a range end: a single key, a prefix, an interval, or all keys from one on.
///
/// The end is never before the start. Whether a user may read such a range depends on how etcd
/// searches its permissions, which the model does not know. The `conformance` package compares that
/// with etcd.
pub fn span(rng: &mut StdRng, shape: &Shape) -> (Bytes, Bytes) {
    let start = shape.key(rng);
    let end = match rng.random_range(0..10) {
        0..5 => Bytes::new(),
        5..7 => prefix_end(&start),
        7..9 => {
            let other = shape.key(rng);
            return match start.cmp(&other) {
                Ordering::Less => (start, other),
                Ordering::Equal => (start, Bytes::new()),
                Ordering::Greater => (other, start),
            };
        }
        _ => Bytes::from_static(b"\0"),
    };
    (start, end)
}

pub fn lease_id(rng: &mut StdRng) -> i64 {
    rng.random_range(1..=LEASES)
}

fn put(rng: &mut StdRng, shape: &Shape) -> PutRequest {
    let ignore_value = rng.random_bool(0.1);
    let ignore_lease = rng.random_bool(0.1);
    let key = shape.key(rng);
    PutRequest {
        value: if ignore_value { Bytes::new() } else { shape.value(rng, &key) },
        key,
        lease: if !ignore_lease && rng.random_bool(0.3) { lease_id(rng) } else { 0 },
        prev_kv: rng.random_bool(0.3),
        ignore_value,
        ignore_lease,
    }
}

fn delete_range(rng: &mut StdRng, shape: &Shape) -> DeleteRangeRequest {
    let (key, range_end) = span(rng, shape);
    DeleteRangeRequest { key, range_end, prev_kv: rng.random_bool(0.3) }
}

fn compaction(rng: &mut StdRng, revision: i64) -> CompactionRequest {
    CompactionRequest { revision: rng.random_range(0..=revision + 1), physical: rng.random() }
}

fn lease_grant(rng: &mut StdRng) -> LeaseGrantRequest {
    let ttl = if rng.random_bool(0.05) { 9_000_000_001 } else { rng.random_range(-1..100) };
    LeaseGrantRequest { id: lease_id(rng), ttl }
}

/// Returns a write transaction that passes the services' validation.
fn valid_txn(rng: &mut StdRng, shape: &Shape, revision: i64) -> TxnRequest {
    loop {
        let txn = txn(rng, shape, revision, DEPTH_MAX);
        if apply::validate::check_txn(&txn, TXN_OPS_MAX).is_ok() && !apply::txn::is_read_only(&txn)
        {
            return txn;
        }
    }
}

fn txn(rng: &mut StdRng, shape: &Shape, revision: i64, depth: u32) -> TxnRequest {
    let compares = rng.random_range(0..3);
    TxnRequest {
        compare: (0..compares).map(|_| compare(rng, shape, revision)).collect(),
        success: ops(rng, shape, revision, depth),
        failure: ops(rng, shape, revision, depth),
    }
}

fn ops(rng: &mut StdRng, shape: &Shape, revision: i64, depth: u32) -> Vec<RequestOp> {
    let count = rng.random_range(0..4);
    (0..count).map(|_| RequestOp { request: Some(op(rng, shape, revision, depth)) }).collect()
}

fn op(rng: &mut StdRng, shape: &Shape, revision: i64, depth: u32) -> Request {
    match rng.random_range(0..10) {
        0..4 => Request::RequestPut(put(rng, shape)),
        4..6 => Request::RequestDeleteRange(delete_range(rng, shape)),
        6..8 if depth > 0 => Request::RequestTxn(txn(rng, shape, revision, depth - 1)),
        _ => Request::RequestRange(range(rng, shape, revision)),
    }
}

fn compare(rng: &mut StdRng, shape: &Shape, revision: i64) -> Compare {
    let (key, range_end) = span(rng, shape);
    let number = if rng.random() { rng.random_range(0..3) } else { rng.random_range(0..=revision) };
    let target_union = match rng.random_range(0..6) {
        0 => Some(TargetUnion::Version(number)),
        1 => Some(TargetUnion::CreateRevision(number)),
        2 => Some(TargetUnion::ModRevision(number)),
        3 => Some(TargetUnion::Value(shape::small_value(rng))),
        4 => Some(TargetUnion::Lease(rng.random_range(0..=LEASES))),
        _ => None,
    };
    let matching = match &target_union {
        Some(TargetUnion::CreateRevision(_)) => 1,
        Some(TargetUnion::ModRevision(_)) => 2,
        Some(TargetUnion::Value(_)) => 3,
        Some(TargetUnion::Lease(_)) => 4,
        Some(TargetUnion::Version(_)) | None => 0,
    };
    // Occasionally the target does not match the value, or the target or the result is unknown.
    let target = if rng.random_bool(0.9) { matching } else { rng.random_range(0..6) };
    let result = if rng.random_bool(0.95) { rng.random_range(0..4) } else { 9 };
    Compare { result, target, key, range_end, target_union }
}
