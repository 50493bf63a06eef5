//! Applies lease grants, revocations and checkpoints.

use api::{
    etcdserverpb::{
        LeaseCheckpointRequest, LeaseCheckpointResponse, LeaseGrantRequest, LeaseGrantResponse,
        LeaseRevokeRequest, LeaseRevokeResponse,
    },
    ids::LeaseId,
    release::Capability,
};

use crate::{
    ApplyError, Response, Shared,
    outcome::{Effects, header},
};

pub(crate) fn grant(
    shared: &Shared,
    request: &LeaseGrantRequest,
    now_ms: u64,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    let id = LeaseId(request.id);
    let ttl = shared.lessor.lock().grant(id, request.ttl, now_ms, &mut out.ops)?;
    let header = header(shared.store.revision());
    let error = String::new();
    Ok(Response::LeaseGrant(LeaseGrantResponse { header, id: request.id, ttl, error }))
}

/// Removes a lease, and deletes its keys in key order in one revision. Without keys, the revision
/// does not change.
pub(crate) fn revoke(
    shared: &Shared,
    request: &LeaseRevokeRequest,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    let keys = shared.lessor.lock().revoke(LeaseId(request.id), &mut out.ops)?;
    if !keys.is_empty() {
        let mut txn = shared.store.write(&mut out.ops);
        for key in keys {
            txn.delete(&key);
        }
        out.changes = txn.end();
    }
    let header = header(shared.store.revision());
    Ok(Response::LeaseRevoke(LeaseRevokeResponse { header }))
}

/// Records the remaining TTLs of leases, ignoring unknown leases.
pub(crate) fn checkpoint(
    shared: &Shared,
    request: &LeaseCheckpointRequest,
    store_always: bool,
    out: &mut Effects,
) -> Result<Response, ApplyError> {
    let persist = store_always || shared.membership().release().has(Capability::StoredCheckpoints);
    let mut lessor = shared.lessor.lock();
    for checkpoint in &request.checkpoints {
        let id = LeaseId(checkpoint.id);
        let remaining = checkpoint.remaining_ttl;
        lessor.checkpoint(id, remaining, persist, &mut out.ops);
    }
    let header = header(shared.store.revision());
    Ok(Response::LeaseCheckpoint(LeaseCheckpointResponse { header }))
}
