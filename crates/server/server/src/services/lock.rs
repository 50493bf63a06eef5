//! The Lock service. Each name has at most one holder, and waiters get it in the order of their
//! requests (`docs/internals/spec/grpc.md`, section 10).

use api::{
    error::Code,
    etcdserverpb::{TxnRequest, response_op::Response as OpResponse},
    v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse},
};
use bytes::Bytes;
use member_runtime::{auth::Caller, handle::Handle};

use super::{
    Result, failure,
    session::{
        Contender, Session, created_at, first, first_created, get, prefix_of, put_op, range_op,
        session_key,
    },
};

pub(crate) async fn lock(
    member: &Handle,
    caller: &Caller,
    request: LockRequest,
) -> Result<LockResponse> {
    let session = Session::new(member, caller);
    let lease = session.lease(request.lease).await?;
    let prefix = prefix_of(&request.name);
    let key = session_key(&prefix, lease);
    let response = session
        .txn(TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: vec![put_op(&key, Bytes::new(), lease), range_op(first_created(&prefix))],
            failure: vec![range_op(get(&key)), range_op(first_created(&prefix))],
        })
        .await?;
    let found = |at: usize| match &response.responses[at].response {
        Some(OpResponse::ResponseRange(range)) => first(range),
        _ => None,
    };
    let revision = response.header.map_or(0, |header| header.revision);
    // A session that repeats its request already has its key.
    let created = found(0).map_or(revision, |own| own.create_revision);
    if found(1).is_none_or(|owner| owner.create_revision == created) {
        return Ok(LockResponse { header: response.header, key });
    }
    let header = Contender::new(&session, prefix, &key, created).wait().await?;
    let header = header.ok_or_else(|| failure(Code::Unknown, "mutex: session is expired"))?;
    Ok(LockResponse { header: Some(header), key })
}

pub(crate) async fn unlock(
    member: &Handle,
    caller: &Caller,
    request: UnlockRequest,
) -> Result<UnlockResponse> {
    let session = Session::new(member, caller);
    let header = session.delete(request.key).await?;
    Ok(UnlockResponse { header })
}
