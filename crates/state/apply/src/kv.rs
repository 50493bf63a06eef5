//! Applies Range, Put and DeleteRange, both on their own and in a transaction, and Compact.
//!
//! This module also keeps keys and leases consistent: a put attaches its key to the lease that it
//! names, and a delete detaches the key.
//!
//! A corrupt row stops the member only if it would decide a write ([`value_at`]). If only the
//! response needs the row, the write takes effect as on all other members, and the client receives
//! an error.

use api::{
    error::Error,
    etcdserverpb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse,
    },
    ids::{LeaseId, Revision},
    kv::{KeyValue, RawKeyValue},
    range::KeyRange,
};
use bytes::Bytes;
use mvcc::{RangeQuery, RangeResult, ReadError, WriteTxn};
use parking_lot::Mutex;

use crate::{
    ApplyError, Response, Shared,
    deferred::Reads,
    outcome::{Effect, Effects, header},
};

const NO_LEASE: LeaseId = LeaseId(0);

/// See [`crate::StateMachine::stop_with`].
pub(crate) type Stop = fn(&ReadError) -> !;

/// Reads a range that was proposed through Raft.
pub(crate) fn range(shared: &Shared, request: &RangeRequest) -> Result<Response, ApplyError> {
    let result = shared.store.range(&RangeQuery::from(request))?;
    Ok(Response::Range(range_response(result)))
}

pub(crate) fn put(
    shared: &Shared,
    request: &PutRequest,
    mut reads: Reads,
    stop: Stop,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    check_lease(&shared.lessor, request)?;
    let mut txn = shared.store.write(&mut out.ops);
    if needs_previous(request) && txn.key_meta(&request.key).is_none() {
        return Err(Error::KeyNotFound.into());
    }
    let response = put_in(&mut txn, &shared.lessor, request, &mut reads, stop);
    out.changes = txn.end();
    Ok(reads.respond(&shared.store, Response::Put(response?)))
}

pub(crate) fn delete_range(
    shared: &Shared,
    request: &DeleteRangeRequest,
    mut reads: Reads,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    let mut txn = shared.store.write(&mut out.ops);
    let response = delete_in(&mut txn, &shared.lessor, request, &mut reads);
    out.changes = txn.end();
    Ok(reads.respond(&shared.store, Response::DeleteRange(response?)))
}

/// Starts a compaction. Earlier revisions become unreadable at once, and their space is freed
/// later.
pub(crate) fn compact(
    shared: &Shared,
    request: &CompactionRequest,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    shared.store.compact(request.revision, &mut out.ops)?;
    let revision = request.revision;
    let physical = request.physical;
    out.effects.push(Effect::Compact { revision, physical });
    let header = header(shared.store.revision());
    Ok(Response::Compaction(CompactionResponse { header }))
}

/// Returns whether a put keeps the previous value or lease, in which case the key must exist.
pub(crate) fn needs_previous(request: &PutRequest) -> bool {
    request.ignore_value || request.ignore_lease
}

pub(crate) fn check_lease(
    lessor: &Mutex<::lease::Lessor>,
    request: &PutRequest,
) -> Result<(), Error> {
    let id = LeaseId(request.lease);
    if id == NO_LEASE || lessor.lock().contains(id) {
        return Ok(());
    }
    Err(Error::LeaseNotFound)
}

/// Sets a key within a transaction. The caller has already made every check that can reject it, so
/// the put takes effect even if reading the previous value for the response fails.
pub(crate) fn put_in(
    txn: &mut WriteTxn<'_>,
    lessor: &Mutex<::lease::Lessor>,
    request: &PutRequest,
    reads: &mut Reads,
    stop: Stop,
) -> Result<PutResponse, ReadError> {
    let previous = request.prev_kv.then(|| RangeQuery::new(KeyRange::Single(request.key.clone())));
    let previous = reads.next(txn, previous);
    let before = if needs_previous(request) { txn.key_meta(&request.key) } else { None };
    assert!(
        before.is_some() || !needs_previous(request),
        "apply: a put that keeps what was before is checked before the first write"
    );
    let value = match &before {
        Some(meta) if request.ignore_value => value_at(txn, meta.modified, stop),
        _ => request.value.clone(),
    };
    let lease = match &before {
        Some(meta) if request.ignore_lease => meta.lease,
        _ => LeaseId(request.lease),
    };
    let replaced = txn.put(request.key.clone(), value, lease);
    move_lease(lessor, &request.key, replaced.map_or(NO_LEASE, |meta| meta.lease), lease);
    Ok(PutResponse { header: header(txn.revision()), prev_kv: previous?.kvs.pop() })
}

/// Deletes keys within a transaction. They are deleted even if reading their values for the
/// response fails.
pub(crate) fn delete_in(
    txn: &mut WriteTxn<'_>,
    lessor: &Mutex<::lease::Lessor>,
    request: &DeleteRangeRequest,
    reads: &mut Reads,
) -> Result<DeleteRangeResponse, ReadError> {
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let previous = reads.next(txn, request.prev_kv.then(|| RangeQuery::new(range.clone())));
    let deleted =
        txn.delete_each(&range, |key, meta| move_lease(lessor, key, meta.lease, NO_LEASE));
    let prev_kvs = previous?.kvs;
    Ok(DeleteRangeResponse { header: header(txn.revision()), deleted, prev_kvs })
}

pub(crate) fn range_response(result: RangeResult) -> RangeResponse {
    RangeResponse {
        header: header(result.revision),
        kvs: result.kvs,
        more: result.more,
        count: result.count,
    }
}

/// Moves a key from one lease to another. Most keys have no lease, and then the lessor is not
/// locked.
fn move_lease(lessor: &Mutex<::lease::Lessor>, key: &[u8], from: LeaseId, to: LeaseId) {
    if from == to {
        return;
    }
    let mut lessor = lessor.lock();
    if from != NO_LEASE {
        lessor.detach(from, key);
    }
    if to != NO_LEASE {
        lessor.attach(to, key);
    }
}

/// Reads the key-value at a revision from the key index.
fn stored(txn: &WriteTxn<'_>, revision: Revision) -> Result<RawKeyValue, ReadError> {
    let what = "the backend has no value for a revision in the key index";
    let missing = || backend::Error::Corrupt { bucket: backend::Bucket::Key.name(), what };
    Ok(txn.value(revision)?.ok_or_else(missing)?)
}

/// Reads the value at a revision from the key index, for a decision on which all members must
/// agree. If it cannot be read, this member stops rather than diverge from the others.
fn value_at(txn: &WriteTxn<'_>, revision: Revision, stop: Stop) -> Bytes {
    let kv = stored(txn, revision).and_then(|raw| decode(&raw));
    kv.unwrap_or_else(|error| stop(&error)).value
}

/// Decodes a key-value from the store. One of backend format 1 has passed no checksum.
pub(crate) fn decode(raw: &RawKeyValue) -> Result<KeyValue, ReadError> {
    let bucket = backend::Bucket::Key.name();
    let what = "a key-value does not decode";
    raw.decode().map_err(|_| backend::Error::Corrupt { bucket, what }.into())
}
