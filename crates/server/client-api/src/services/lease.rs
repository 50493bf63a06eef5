//! The Lease service (`docs/internals/spec/grpc.md`, section 6). Grants and revocations are
//! proposed to Raft, and `member_runtime::operations::leases` handles renewals and TTLs.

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
        ResponseHeader,
    },
    ids::LeaseId,
};
use apply::Response as Applied;
use futures_util::{Stream, future::BoxFuture};
use member_runtime::{
    auth::Caller,
    handle::Handle,
    operations::leases::{self, Queue, Renewed},
    telemetry::trace::{self, Span},
};
use tokio::time::{Sleep, sleep};

use super::{Messages, Result};

/// The interval at which leases with a pending revocation are checked again.
const UNDECIDED_PAUSE: Duration = Duration::from_millis(200);

/// The response header, and the results for the first leases of a batch.
type Renewal = Result<(ResponseHeader, Vec<Renewed>)>;

/// The responses of one keep-alive stream, in the order of its requests. Requests that arrive
/// during a renewal form the next batch. The stream runs in the connection's task.
///
/// A lease with a pending revocation does not delay the others. Its response is sent once the
/// revocation is decided.
pub(crate) struct KeepAlives {
    client: Arc<Client>,
    span: Option<Span>,
    requests: Messages<LeaseKeepAliveRequest>,
    /// Set once the request stream has closed or failed.
    end: Option<Result<()>>,
    queue: Queue,
    /// The timer until leases with a pending revocation are checked again.
    pause: Option<Pin<Box<Sleep>>>,
    renewing: Option<BoxFuture<'static, Renewal>>,
    stopping: BoxFuture<'static, ()>,
    ended: bool,
}

/// The state that a stream shares with its renewals.
struct Client {
    member: Handle,
    caller: Caller,
}

impl KeepAlives {
    /// Queues the next request if it has arrived. Returns false if there was none.
    fn take_request(&mut self, cx: &mut Context<'_>) -> bool {
        if self.end.is_some() || self.queue.is_full() {
            return false;
        }
        match Pin::new(&mut self.requests).poll_next(cx) {
            Poll::Pending => return false,
            Poll::Ready(Some(Ok(request))) => self.queue.push(LeaseId(request.id)),
            Poll::Ready(None) => self.end = Some(Ok(())),
            Poll::Ready(Some(Err(failure))) => {
                let failures = &self.client.member.observers().metrics.requests.stream_failures;
                failures.with_label_values(&["receive", "lease-keepalive"]).inc();
                self.end = Some(Err(failure));
            }
        }
        true
    }

    /// Starts to renew the leases that are due. Returns false if there are none.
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
        // A traced stream needs a span for each renewal, so it skips this shortcut.
        if self.span.is_none() {
            let header = self.client.member.status.header(0);
            if let Some(renewed) = leases::renew_at_once(&self.client.member, &ids) {
                self.queue.settle(header, &renewed);
                return true;
            }
        }
        let renewal = renew(self.client.clone(), ids);
        self.renewing = Some(Box::pin(trace::within(self.span.clone(), renewal)));
        true
    }
}

impl Stream for KeepAlives {
    type Item = Result<LeaseKeepAliveResponse>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(response) = this.queue.next_response() {
                return Poll::Ready(Some(Ok(response)));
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
                        return Poll::Ready(Some(Err(failure)));
                    }
                }
                continue;
            }

            // Most renewals arrive alone and complete at once, so further requests are read only
            // while one waits.
            if !this.queue.has_waiting() {
                this.take_request(cx);
            }

            if this.client.member.status.progress.stopping() {
                this.ended = true;
            } else if !this.begin(cx) {
                if this.queue.has_undecided() || this.end.is_none() {
                    ready!(this.stopping.as_mut().poll(cx));
                }
                this.ended = true;
                if let Some(Err(failure)) = this.end.take() {
                    return Poll::Ready(Some(Err(failure)));
                }
            }
        }
    }
}

pub(crate) async fn grant(
    member: &Handle,
    caller: &Caller,
    mut request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse> {
    while request.id == 0 {
        // Clearing the sign bit keeps the ID positive.
        request.id = (member.proposer.next_id() & (u64::MAX >> 1)) as i64;
    }
    let span = trace::child("lease_grant", || trace::grant(&request));
    let lease_grant = Some(request);
    let request = InternalRaftRequest { lease_grant, ..Default::default() };
    match trace::within(span, member.admission.propose(caller, request)).await? {
        Applied::LeaseGrant(mut response) => {
            member.status.complete_header(&mut response.header);
            Ok(response)
        }
        other => unreachable!("a grant resulted in {other:?}"),
    }
}

pub(crate) async fn revoke(
    member: &Handle,
    caller: &Caller,
    request: LeaseRevokeRequest,
) -> Result<LeaseRevokeResponse> {
    let span = trace::child("lease_revoke", || trace::id_only(request.id));
    let lease_revoke = Some(request);
    let request = InternalRaftRequest { lease_revoke, ..Default::default() };
    match trace::within(span, member.admission.propose(caller, request)).await? {
        Applied::LeaseRevoke(mut response) => {
            member.status.complete_header(&mut response.header);
            Ok(response)
        }
        other => unreachable!("a revoke resulted in {other:?}"),
    }
}

pub(crate) async fn keep_alive(
    member: &Handle,
    caller: &Caller,
    requests: Messages<LeaseKeepAliveRequest>,
) -> Result<KeepAlives> {
    let status = member.status.clone();
    let stopping = Box::pin(async move { status.progress.wait_stopping().await });
    Ok(KeepAlives {
        client: Arc::new(Client { member: member.clone(), caller: caller.clone() }),
        span: trace::current(),
        requests,
        end: None,
        queue: Queue::default(),
        pause: None,
        renewing: None,
        stopping,
        ended: false,
    })
}

pub(crate) async fn time_to_live(
    member: &Handle,
    caller: &Caller,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    let seen = member.auth.may_see_lease(caller, &request).await?;
    let mut response = leases::time_to_live(member, request).await?;
    member.auth.still_seen(seen)?;
    response.header = Some(member.status.header(0));
    Ok(response)
}

pub(crate) async fn list(
    member: &Handle,
    caller: &Caller,
    _: LeaseLeasesRequest,
) -> Result<LeaseLeasesResponse> {
    let ids = member.status.shared.lessor.lock().leases();
    member.auth.may_list_leases(caller, &ids).await?;
    let leases = ids.into_iter().map(|id| LeaseStatus { id: id.0 }).collect();
    Ok(LeaseLeasesResponse { header: Some(member.status.header(0)), leases })
}

/// Renews at least the first of the leases. As in etcd, the header is read before the renewals.
async fn renew(client: Arc<Client>, ids: Vec<LeaseId>) -> Renewal {
    let Client { member, caller } = &*client;
    let header = member.status.header(0);
    let begin = |id: &LeaseId| trace::child("lease_renew", || trace::id_only(id.0));
    let _spans: Vec<Span> = ids.iter().map_while(begin).collect();
    let who = member.auth.identify(caller).await?;
    let permit = |id| member.auth.may_renew(who.as_ref(), id);
    Ok((header, leases::renew(member, &ids, permit).await?))
}
