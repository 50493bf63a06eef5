//! The Lock service. Each name has at most one holder, and waiters get it in the order of their
//! requests (`docs/internals/spec/grpc.md`, section 10).

use api::{
    error::Code,
    v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse},
};
use member_runtime::{auth::Caller, handle::Handle};

use super::{
    Result, failure,
    session::{Session, contend, prefix_of, session_key},
};

pub async fn lock(member: &Handle, caller: &Caller, request: LockRequest) -> Result<LockResponse> {
    let session = Session::new(member, caller);
    let lease = session.lease(request.lease).await?;
    let prefix = prefix_of(&request.name);
    let key = session_key(&prefix, lease);
    let won = contend(session, &prefix, &key, lease, None).await?;
    let (_, header) = won.ok_or_else(|| failure(Code::Unknown, "mutex: session is expired"))?;
    Ok(LockResponse { header, key })
}

pub async fn unlock(
    member: &Handle,
    caller: &Caller,
    request: UnlockRequest,
) -> Result<UnlockResponse> {
    let session = Session::new(member, caller);
    let header = session.delete(request.key).await?;
    Ok(UnlockResponse { header })
}
