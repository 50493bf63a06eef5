//! The Usage service, which etcd does not have: load, sizes, watchers, writers and prefix quotas. With
//! authentication enabled, it requires the root role.

use api::{
    error::Code,
    etcdserverpb::{AlarmRequest, InternalRaftRequest},
    oxetcdpb::{
        QuotasRequest, QuotasResponse, SetQuotaRequest, TopRequest, TopResponse, WatchersRequest,
        WatchersResponse, WritersRequest, WritersResponse,
    },
    prefix,
};
use go_text::quote::{escape, quote};
use member_runtime::{
    auth::Caller, calls, common::Failure, handle::Handle, telemetry::usage::reports,
};

use super::{Result, failure};

/// The most revisions in one request for writers.
const REVISIONS_MAX: usize = 1000;

/// Checks a change against the quotas that this member knows.
fn check(member: &Handle, request: &SetQuotaRequest) -> Result<()> {
    let pattern = request.quota.as_ref().map_or(&[][..], |quota| &quota.pattern);
    let invalid = |why| {
        failure(
            Code::InvalidArgument,
            format!("oxetcd: invalid quota for {}: {why}", quote(pattern)),
        )
    };
    prefix::check_pattern(pattern).map_err(invalid)?;
    let membership = member.status.shared.membership();
    if !request.remove {
        return membership.check_quota(request).map_err(invalid);
    }
    if membership.quotas().iter().any(|quota| quota.pattern == pattern) {
        return Ok(());
    }
    Err(failure(
        Code::NotFound,
        format!(
            "oxetcd: no quota for {} was set at run time; to lift the quota of a flag, set it to 0",
            quote(pattern)
        ),
    ))
}

pub(crate) async fn top(member: &Handle, caller: &Caller, _: TopRequest) -> Result<TopResponse> {
    member.auth.require_admin(caller).await?;
    Ok(reports::top(member).await)
}

pub(crate) async fn watchers(
    member: &Handle,
    caller: &Caller,
    request: WatchersRequest,
) -> Result<WatchersResponse> {
    member.auth.require_admin(caller).await?;
    Ok(reports::watchers(member, request.limit).await)
}

pub(crate) async fn writers(
    member: &Handle,
    caller: &Caller,
    request: WritersRequest,
) -> Result<WritersResponse> {
    let revisions = request.revisions;
    member.auth.require_admin(caller).await?;
    if revisions.len() > REVISIONS_MAX {
        let message = format!("oxetcd: a request may name at most {REVISIONS_MAX} revisions");
        return Err(failure(Code::InvalidArgument, message));
    }
    Ok(reports::writers(member, &revisions))
}

pub(crate) async fn quotas(
    member: &Handle,
    caller: &Caller,
    _: QuotasRequest,
) -> Result<QuotasResponse> {
    member.auth.require_admin(caller).await?;
    Ok(reports::counted_quotas(member).await)
}

pub(crate) async fn set_quota(
    member: &Handle,
    caller: &Caller,
    request: SetQuotaRequest,
) -> Result<QuotasResponse> {
    let pattern = request.quota.clone().unwrap_or_default().pattern;
    // The audit record of a refused change names its prefix.
    let note = |_: &Failure| _ = calls::note(|call| call.touches(&pattern));
    member.auth.require_admin(caller).await.inspect_err(note)?;
    member.reader.linearizable().await?;
    check(member, &request).inspect_err(note)?;
    let (quota, removed) = (request.quota.clone().unwrap_or_default(), request.remove);
    // etcd exits on an entry without a request that it knows. It takes this one for a listing of
    // alarms, which changes nothing.
    let (alarm, set_quota) = (Some(AlarmRequest::default()), Some(request));
    let request = InternalRaftRequest { alarm, set_quota, ..Default::default() };
    member.admission.propose(caller, request).await?;
    let prefix = &*escape(&quota.pattern);
    tracing::info!(prefix, limit = quota.limit, removed, "changed a prefix quota");
    Ok(reports::counted_quotas(member).await)
}
