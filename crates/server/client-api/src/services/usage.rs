//! The Usage service, which etcd does not have: load, sizes, watchers, writers and prefix quotas.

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
use member_runtime::{auth::Caller, calls, handle::Handle, reports};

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

pub(crate) async fn top(member: &Handle, _: &Caller, _: TopRequest) -> Result<TopResponse> {
    Ok(reports::usage::top(member).await)
}

pub(crate) async fn watchers(
    member: &Handle,
    _: &Caller,
    request: WatchersRequest,
) -> Result<WatchersResponse> {
    Ok(reports::usage::watchers(member, request.limit).await)
}

pub(crate) async fn writers(
    member: &Handle,
    _: &Caller,
    request: WritersRequest,
) -> Result<WritersResponse> {
    let revisions = request.revisions;
    if revisions.len() > REVISIONS_MAX {
        let message = format!("oxetcd: a request may name at most {REVISIONS_MAX} revisions");
        return Err(failure(Code::InvalidArgument, message));
    }
    Ok(reports::usage::writers(member, &revisions))
}

pub(crate) async fn quotas(
    member: &Handle,
    _: &Caller,
    _: QuotasRequest,
) -> Result<QuotasResponse> {
    Ok(reports::usage::counted_quotas(member).await)
}

/// Names the prefix in the audit record, in case the change is refused.
pub(crate) async fn before_set_quota(_: &Handle, request: &SetQuotaRequest) -> Result<()> {
    calls::note(|call| call.touches(&request.quota.clone().unwrap_or_default().pattern));
    Ok(())
}

pub(crate) async fn set_quota(
    member: &Handle,
    caller: &Caller,
    request: SetQuotaRequest,
) -> Result<QuotasResponse> {
    // This write does not wait for readiness, and a forming cluster may be abandoned.
    if let Some(reason) = member.monitoring.findings().unready {
        return Err(failure(Code::Unavailable, reason));
    }
    member.reader.linearizable().await?;
    check(member, &request)?;
    let quota = request.quota.clone().unwrap_or_default();
    let removed = request.remove;
    // etcd exits on an entry without a request that it knows. It takes this one for a listing of
    // alarms, which changes nothing.
    let alarm = Some(AlarmRequest::default());
    let set_quota = Some(request);
    let request = InternalRaftRequest { alarm, set_quota, ..Default::default() };
    member.admission.propose(caller, request).await?;
    let prefix = &*escape(&quota.pattern);
    tracing::info!(prefix, limit = quota.limit, removed, "changed a prefix quota");
    Ok(reports::usage::counted_quotas(member).await)
}
