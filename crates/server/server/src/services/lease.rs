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
        ResponseHeader,
    },
    ids::LeaseId,
};
use apply::Response as Applied;
use futures_util::{Stream, future::BoxFuture};
use member_runtime::{
    auth::Caller,
    handle::Handle,
    operations::leases::{self, Leases, Queue, Renewed},
    telemetry::trace::{self, Span},
};
use tokio::time::{Sleep, sleep};

use super::{Messages, Result};

/// Pause between two looks at leases whose end is on its way.
const UNDECIDED_PAUSE: Duration = Duration::from_millis(200);

/// The results for the first of the leases to renew, and the header for answers.
type Renewal = Result<(ResponseHeader, Vec<Renewed>)>;

/// The answers of one stream of renewals, in the order of its requests. These are taken as they come:
/// while some wait for their renewal, the others gather. There is no task but the connection's.
///
/// A lease whose end is on its way holds up no other: its answer comes when that is decided.
pub(crate) struct KeepAlives {
    client: Arc<Client>,
    span: Option<Span>,
    requests: Messages<LeaseKeepAliveRequest>,
    /// The end of the requests, if they have ended: `Err` for a failure.
    end: Option<Result<()>>,
    queue: Queue,
    /// Until when leases whose end is on its way are left alone.
    pause: Option<Pin<Box<Sleep>>>,
    renewing: Option<BoxFuture<'static, Renewal>>,
    stopping: BoxFuture<'static, ()>,
    ended: bool,
}

/// The state that a stream shares with its renewals.
struct Client {
    member: Handle,
    leases: Leases,
    caller: Caller,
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
            Poll::Ready(Some(Err(failure))) => {
                let failures = &self.client.member.observers().metrics().requests.stream_failures;
                failures.with_label_values(&["receive", "lease-keepalive"]).inc();
                self.end = Some(Err(failure));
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
            let header = self.client.member.status().header(0);
            if let Some(renewed) = leases::renew_at_once(&self.client.leases, &ids) {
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
                        return Poll::Ready(Some(Err(failure)));
                    }
                }
                continue;
            }
            // Most come one at a time, and need not wait: only what does is worth looking for more.
            if !this.queue.has_waiting() {
                this.take_request(cx);
            }
            if this.client.member.status().progress().stopping() {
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
        // A positive id: the sign bit is cleared.
        request.id = (member.proposer().next_id() & (u64::MAX >> 1)) as i64;
    }
    let span = trace::child("lease_grant", || trace::grant(&request));
    let lease_grant = Some(request);
    let request = InternalRaftRequest { lease_grant, ..Default::default() };
    match trace::within(span, member.admission().propose(caller, request)).await? {
        Applied::LeaseGrant(mut response) => {
            member.status().complete_header(&mut response.header);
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
    match trace::within(span, member.admission().propose(caller, request)).await? {
        Applied::LeaseRevoke(mut response) => {
            member.status().complete_header(&mut response.header);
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
    let status = member.status().clone();
    let stopping = Box::pin(async move { status.progress().wait_stopping().await });
    Ok(KeepAlives {
        client: Arc::new(Client {
            member: member.clone(),
            leases: member.into(),
            caller: caller.clone(),
        }),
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
    let seen = member.auth().may_see_lease(caller, &request).await?;
    let mut response = leases::time_to_live(&member.into(), request).await?;
    member.auth().still_seen(seen)?;
    response.header = Some(member.status().header(0));
    Ok(response)
}

pub(crate) async fn list(
    member: &Handle,
    caller: &Caller,
    _: LeaseLeasesRequest,
) -> Result<LeaseLeasesResponse> {
    let ids = member.status().shared().lessor().lock().leases();
    member.auth().may_list_leases(caller, &ids).await?;
    let leases = ids.into_iter().map(|id| LeaseStatus { id: id.0 }).collect();
    Ok(LeaseLeasesResponse { header: Some(member.status().header(0)), leases })
}

/// Renews leases, some of the first ones at least. The header is taken before the renewals, as in etcd.
async fn renew(client: Arc<Client>, ids: Vec<LeaseId>) -> Renewal {
    let Client { member, leases, caller } = &*client;
    let header = member.status().header(0);
    let begin = |id: &LeaseId| trace::child("lease_renew", || trace::id_only(id.0));
    let _spans: Vec<Span> = ids.iter().map_while(begin).collect();
    let who = member.auth().identify(caller).await?;
    let permit = |id| member.auth().may_renew(who.as_ref(), id);
    Ok((header, leases::renew(leases, &ids, permit).await?))
}
