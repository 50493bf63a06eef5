//! The Usage service, which etcd does not have: load, sizes, watchers, writers and prefix quotas. With
//! authentication enabled, it requires the root role.

use std::sync::Arc;

use api::{
    etcdserverpb::{AlarmRequest, InternalRaftRequest},
    oxetcdpb::{
        QuotasRequest, QuotasResponse, SetQuotaRequest, TopRequest, TopResponse, WatchersRequest,
        WatchersResponse, WritersRequest, WritersResponse, usage_server::Usage,
    },
    prefix,
};
use go_text::quote::{escape, quote};
use member_runtime::{
    admission::{Reader, checks::Admission},
    auth::{Authenticator, Caller},
    handle::Handle,
    status::MemberStatus,
    telemetry::usage::Reports,
};
use tonic::{Request, Response, Status};

/// The most revisions in one request for writers.
const REVISIONS_MAX: usize = 1000;

/// Serves `Usage`.
#[derive(Clone)]
pub(crate) struct UsageService {
    status: Arc<MemberStatus>,
    admission: Arc<Admission>,
    auth: Arc<Authenticator>,
    reader: Arc<Reader>,
    reports: Reports,
}

impl From<&Handle> for UsageService {
    fn from(handle: &Handle) -> UsageService {
        UsageService {
            status: handle.status().clone(),
            admission: handle.admission().clone(),
            auth: handle.auth().clone(),
            reader: handle.reader().clone(),
            reports: handle.into(),
        }
    }
}

impl UsageService {
    /// Returns the message of a request that comes from an administrator.
    async fn of_admin<T>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let (caller, message) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        Ok((caller, message))
    }

    /// Checks a change against the quotas that this member knows.
    fn check(&self, request: &SetQuotaRequest) -> Result<(), Status> {
        let pattern = request.quota.as_ref().map_or(&[][..], |quota| &quota.pattern);
        let invalid = |why| {
            Status::invalid_argument(format!("oxetcd: invalid quota for {}: {why}", quote(pattern)))
        };
        prefix::check_pattern(pattern).map_err(invalid)?;
        let membership = self.status.shared().membership();
        if !request.remove {
            return membership.check_quota(request).map_err(invalid);
        }
        if membership.quotas().iter().any(|quota| quota.pattern == pattern) {
            return Ok(());
        }
        Err(Status::not_found(format!(
            "oxetcd: no quota for {} was set at run time; to lift the quota of a flag, set it to 0",
            quote(pattern)
        )))
    }
}

#[tonic::async_trait]
impl Usage for UsageService {
    async fn top(&self, request: Request<TopRequest>) -> Result<Response<TopResponse>, Status> {
        self.of_admin(request).await?;
        Ok(Response::new(self.reports.top().await))
    }

    async fn watchers(
        &self,
        request: Request<WatchersRequest>,
    ) -> Result<Response<WatchersResponse>, Status> {
        let (_, request) = self.of_admin(request).await?;
        Ok(Response::new(self.reports.watchers(request.limit).await))
    }

    async fn writers(
        &self,
        request: Request<WritersRequest>,
    ) -> Result<Response<WritersResponse>, Status> {
        let (_, WritersRequest { revisions }) = self.of_admin(request).await?;
        if revisions.len() > REVISIONS_MAX {
            let message = format!("oxetcd: a request may name at most {REVISIONS_MAX} revisions");
            return Err(Status::invalid_argument(message));
        }
        Ok(Response::new(self.reports.writers(&revisions)))
    }

    async fn quotas(
        &self,
        request: Request<QuotasRequest>,
    ) -> Result<Response<QuotasResponse>, Status> {
        self.of_admin(request).await?;
        Ok(Response::new(self.reports.counted_quotas().await))
    }

    async fn set_quota(
        &self,
        request: Request<SetQuotaRequest>,
    ) -> Result<Response<QuotasResponse>, Status> {
        let pattern = request.get_ref().quota.clone().unwrap_or_default().pattern;
        // The audit record of a refused change names its prefix.
        let note =
            |_: &Status| _ = member_runtime::admission::calls::note(|call| call.touches(&pattern));
        let (caller, request) = self.of_admin(request).await.inspect_err(note)?;
        self.reader.linearizable().await?;
        self.check(&request).inspect_err(note)?;
        let (quota, removed) = (request.quota.clone().unwrap_or_default(), request.remove);
        // etcd exits on an entry without a request that it knows. It takes this one for a listing of
        // alarms, which changes nothing.
        let (alarm, set_quota) = (Some(AlarmRequest::default()), Some(request));
        let request = InternalRaftRequest { alarm, set_quota, ..Default::default() };
        self.admission.propose(&caller, request).await?;
        let prefix = &*escape(&quota.pattern);
        tracing::info!(prefix, limit = quota.limit, removed, "changed a prefix quota");
        Ok(Response::new(self.reports.counted_quotas().await))
    }
}
