//! Lease: grant and revoke through raft, the rest as `leases` has it (`docs/internals/spec/grpc.md`,
//! section 6).

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use api::{
    etcdserverpb::{
        InternalRaftRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
        LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
        LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
        ResponseHeader, lease_server::Lease,
    },
    ids::LeaseId,
};
use apply::Response as Applied;
use futures_core::Stream;
use member_runtime::telemetry::trace::Span;
use tokio::time::{Sleep, sleep};
use tonic::{Request, Response, Status, Streaming};

use member_runtime::{
    admission::{Proposer, checks::Admission},
    auth::{Authenticator, Caller},
    common::Failure,
    handle::Handle,
    operations::leases::{self, Leases, Queue, Renewed},
    status::MemberStatus,
    telemetry::Observers,
};

/// Serves `Lease`.
#[derive(Clone)]
pub(crate) struct LeaseService {
    status: Arc<MemberStatus>,
    admission: Arc<Admission>,
    auth: Arc<Authenticator>,
    leases: Leases,
    observers: Arc<Observers>,
    proposer: Arc<Proposer>,
}

impl From<&Handle> for LeaseService {
    fn from(handle: &Handle) -> LeaseService {
        LeaseService {
            status: handle.status().clone(),
            admission: handle.admission().clone(),
            auth: handle.auth().clone(),
            leases: Leases::from(handle),
            observers: handle.observers().clone(),
            proposer: handle.proposer().clone(),
        }
    }
}

/// Pause between two looks at leases whose end is on its way.
const UNDECIDED_PAUSE: Duration = Duration::from_millis(200);

/// The results for the first of the leases to renew, and the header for answers.
type Renewal = Result<(ResponseHeader, Vec<Renewed>), Failure>;

/// The answers of one stream of renewals, in the order of its requests. These are taken as they come:
/// while some wait for their renewal, the others gather. There is no task but the connection's.
///
/// A lease whose end is on its way holds up no other: its answer comes when that is decided.
pub(crate) struct KeepAlives {
    ports: Arc<LeaseService>,
    caller: Arc<Caller>,
    span: Option<Span>,
    requests: Streaming<LeaseKeepAliveRequest>,
    /// The end of the requests, if they have ended: `Err` for a failure.
    end: Option<Result<(), Status>>,
    queue: Queue,
    /// Until when leases whose end is on its way are left alone.
    pause: Option<Pin<Box<Sleep>>>,
    renewing: Option<Pin<Box<dyn Future<Output = Renewal> + Send>>>,
    stopping: Pin<Box<dyn Future<Output = ()> + Send>>,
    ended: bool,
}

impl KeepAlives {
    /// Takes the next request, if it has come. False if nothing was taken.
    fn take_request(&mut self, cx: &mut Context<'_>) -> bool {
        if self.end.is_some() || self.queue.is_full() {
            return false;
        }
        match Pin::new(&mut self.requests).poll_next(cx) {
            Poll::Pending => return false,
            Poll::Ready(Some(Ok(request))) => self.queue.push(LeaseId(request.id)),
            Poll::Ready(None) => self.end = Some(Ok(())),
            Poll::Ready(Some(Err(status))) => {
                let failures = &self.ports.observers.metrics().requests.stream_failures;
                failures.with_label_values(&["receive", "lease-keepalive"]).inc();
                self.end = Some(Err(status));
            }
        }
        true
    }

    /// Begins to renew what is due. False if nothing is.
    fn begin(&mut self, cx: &mut Context<'_>) -> bool {
        if self.queue.has_undecided() && self.pause.is_none() {
            self.pause = Some(Box::pin(sleep(UNDECIDED_PAUSE)));
        }
        let is_time = self.pause.as_mut().is_some_and(|pause| pause.as_mut().poll(cx).is_ready());
        if is_time {
            self.pause = None;
        }
        let ids = self.queue.next(is_time);
        if ids.is_empty() {
            return false;
        }
        // With a span each renewal has one of its own.
        if self.span.is_none() {
            let header = self.ports.status.header(0);
            if let Some(renewed) = leases::renew_at_once(&self.ports.leases, &ids) {
                self.queue.settle(header, &renewed);
                return true;
            }
        }
        let renewal = keep_alive(self.ports.clone(), self.caller.clone(), ids);
        self.renewing =
            Some(Box::pin(member_runtime::telemetry::trace::within(self.span.clone(), renewal)));
        true
    }
}

impl Stream for KeepAlives {
    type Item = Result<LeaseKeepAliveResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(answer) = this.queue.answer() {
                return Poll::Ready(Some(Ok(answer)));
            }
            if this.ended {
                return Poll::Ready(None);
            }
            if let Some(renewing) = &mut this.renewing {
                let Poll::Ready(renewal) = renewing.as_mut().poll(cx) else {
                    while this.take_request(cx) {}
                    return Poll::Pending;
                };
                this.renewing = None;
                match renewal {
                    Ok((header, renewed)) => this.queue.settle(header, &renewed),
                    Err(failure) => {
                        this.ended = true;
                        return Poll::Ready(Some(Err(failure.into())));
                    }
                }
                continue;
            }
            // Most come one at a time, and need not wait: only what does is worth looking for more.
            if !this.queue.has_waiting() {
                this.take_request(cx);
            }
            if this.ports.status.progress().stopping() {
                this.ended = true;
            } else if !this.begin(cx) {
                if this.queue.has_undecided() || this.end.is_none() {
                    ready!(this.stopping.as_mut().poll(cx));
                }
                this.ended = true;
                if let Some(Err(status)) = this.end.take() {
                    return Poll::Ready(Some(Err(status)));
                }
            }
        }
    }
}

#[tonic::async_trait]
impl Lease for LeaseService {
    type LeaseKeepAliveStream = KeepAlives;

    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let (caller, mut request) = Caller::split(request);
        while request.id == 0 {
            // A positive id: the sign bit is cleared.
            request.id = (self.proposer.next_id() & (u64::MAX >> 1)) as i64;
        }
        let span = member_runtime::telemetry::trace::child("lease_grant", || {
            member_runtime::telemetry::trace::grant(&request)
        });
        let lease_grant = Some(request);
        let request = InternalRaftRequest { lease_grant, ..Default::default() };
        match member_runtime::telemetry::trace::within(
            span,
            self.admission.propose(&caller, request),
        )
        .await?
        {
            Applied::LeaseGrant(mut response) => {
                self.status.complete_header(&mut response.header);
                Ok(Response::new(response))
            }
            other => unreachable!("a grant was answered by {other:?}"),
        }
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let span = member_runtime::telemetry::trace::child("lease_revoke", || {
            member_runtime::telemetry::trace::id_only(request.id)
        });
        let lease_revoke = Some(request);
        let request = InternalRaftRequest { lease_revoke, ..Default::default() };
        match member_runtime::telemetry::trace::within(
            span,
            self.admission.propose(&caller, request),
        )
        .await?
        {
            Applied::LeaseRevoke(mut response) => {
                self.status.complete_header(&mut response.header);
                Ok(Response::new(response))
            }
            other => unreachable!("a revoke was answered by {other:?}"),
        }
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<KeepAlives>, Status> {
        let (caller, requests) = Caller::split(request);
        let status = self.status.clone();
        let stopping = Box::pin(async move { status.progress().wait_stopping().await });
        Ok(Response::new(KeepAlives {
            ports: Arc::new(self.clone()),
            caller: Arc::new(caller),
            span: member_runtime::telemetry::trace::current(),
            requests,
            end: None,
            queue: Queue::default(),
            pause: None,
            renewing: None,
            stopping,
            ended: false,
        }))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let seen = self.auth.may_see_lease(&caller, &request).await?;
        let mut response = leases::time_to_live(&self.leases, request).await?;
        self.auth.still_seen(seen)?;
        response.header = Some(self.status.header(0));
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let (caller, _) = Caller::split(request);
        let ids = self.status.shared().lessor().lock().leases();
        self.auth.may_list_leases(&caller, &ids).await?;
        let leases = ids.into_iter().map(|id| LeaseStatus { id: id.0 }).collect();
        Ok(Response::new(LeaseLeasesResponse { header: Some(self.status.header(0)), leases }))
    }
}

/// Renews leases, some of the first ones at least. The header is taken before the renewals, as in etcd.
async fn keep_alive(ports: Arc<LeaseService>, caller: Arc<Caller>, ids: Vec<LeaseId>) -> Renewal {
    let header = ports.status.header(0);
    let begin = |id: &LeaseId| {
        member_runtime::telemetry::trace::child("lease_renew", || {
            member_runtime::telemetry::trace::id_only(id.0)
        })
    };
    let _spans: Vec<Span> = ids.iter().map_while(begin).collect();
    let who = ports.auth.identify(&caller).await?;
    let permit = |id| ports.auth.may_renew(who.as_ref(), id);
    Ok((header, leases::renew(&ports.leases, &ids, permit).await?))
}
