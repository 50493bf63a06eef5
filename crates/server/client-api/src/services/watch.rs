//! The Watch service. One stream carries many watchers (`docs/internals/spec/grpc.md`, section 5).
//!
//! A task for each stream checks its requests and passes them to the watch hub. The replies to
//! those requests and the hub's events share one queue, which [`Responses`] reads.

mod large;
mod memory;
mod permissions;
mod subscription;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use api::{
    error::Error,
    etcdserverpb::{WatchRequest, WatchResponse, watch_request::RequestUnion},
    range::KeyRange,
};
use futures_util::{Stream, StreamExt as _};
use member_runtime::{
    auth::Caller,
    common::RpcError,
    handle::Handle,
    reads::Payer,
    telemetry::{
        metrics::sent::SentEvents,
        trace::{self, Span},
        usage::WatchStream,
    },
    watchers::Item,
};
use tokio::sync::oneshot;
use watch::{
    delivery::Delivery,
    request::{Action, StreamState},
    response,
};

pub(super) use self::subscription::Subscription;
use self::{
    large::Sending, memory::WatcherMemory, permissions::Permissions, subscription::Commands,
};
use super::{Messages, Result, stricter};
use crate::redirect::Redirect;

type Part = super::Part<WatchResponse>;

pub(crate) async fn watch(
    member: &Handle,
    caller: &Caller,
    requests: Messages<WatchRequest>,
    redirect: &Option<Arc<Redirect>>,
) -> Result<Responses> {
    let payer = Payer::current().expect("a watch stream is a call");
    let subscription = Subscription::open(member);
    let commands = subscription.commands.clone();
    let account = WatchStream::new(member.observers().clone(), commands.stream);
    let permissions = Arc::new(Permissions::new(member, caller));
    let tracked = permissions.clone();
    let caller = caller.clone();
    let memory = WatcherMemory::new(payer.connection.clone());
    let redirect = redirect.clone().filter(|it| it.requires_leader);
    let tracker = redirect.clone();

    let (end, ended) = oneshot::channel();
    // The task runs until the client disconnects or the member stops.
    executor::spawn(trace::within(trace::current(), async move {
        let failure = tokio::select! {
            end = serve_requests(
                &commands, &caller, requests, memory, account, tracker, &tracked,
            ) => end,
            () = commands.outlet.closed() => return,
            () = commands.member.progress().wait_stopping() => Error::Stopped.into(),
        };
        let _ = end.send(failure);
    }));

    Ok(Responses {
        member: member.clone(),
        subscription,
        ended: Some(ended),
        fragments: VecDeque::new(),
        payer,
        large: None,
        dropped: HashSet::new(),
        permissions,
        redirect,
        sent: SentEvents::default(),
    })
}

/// Handles requests until one cannot be read, or the client must log in again. A client that closes
/// only its side of the stream keeps its watchers. The larger steps have their own boxes, which an
/// idle stream does not keep.
async fn serve_requests(
    commands: &Commands,
    caller: &Caller,
    mut requests: Messages<WatchRequest>,
    mut memory: WatcherMemory,
    account: WatchStream,
    redirect: Option<Arc<Redirect>>,
    permissions: &Permissions,
) -> RpcError {
    let member = &commands.member;
    let mut state = StreamState::new();
    let mut spans = Spans::default();
    let mut auth_changes = member.status.events.watch_auth_changes();
    let mut is_open = true;

    loop {
        let lost = match permissions.take_lost() {
            Ok(lost) => lost,
            Err(failure) => return failure,
        };
        for watch_id in lost {
            let revision = member.status.shared.store.revision();
            for action in state.forbid(watch_id, revision, Error::PermissionDenied) {
                spans.follow(&action, &None);
                permissions.follow(&action, "", 0);
                memory.follow(&action);
                Box::pin(commands.execute(action)).await;
            }
        }

        let message = tokio::select! {
            message = requests.next(), if is_open => message,
            _ = auth_changes.changed() => continue,
        };

        match message {
            Some(Ok(request)) => {
                let span = spans.begin(&request);
                let since = member.status.shared.auth_changes();
                // The stream's credentials are checked again for each watcher that it creates.
                let creates = matches!(request.request_union, Some(RequestUnion::CreateRequest(_)));
                let who = match creates {
                    true => Box::pin(member.auth.identify(caller)).await,
                    false => Ok(None),
                };
                let name =
                    who.as_ref().ok().and_then(|who| who.as_ref()).map(|who| who.user.clone());
                let user = name.unwrap_or_default();
                if let Some(RequestUnion::CreateRequest(create)) = &request.request_union
                    && let Ok(who) = &who
                {
                    stricter::check_watcher(member, &memory.connection, who.as_ref(), create);
                }

                let revision = member.status.shared.store.revision();
                let permit = |range: &KeyRange| {
                    let checked = who.and_then(|who| {
                        let auth = member.status.shared.auth();
                        Ok(auth.check_read(&who.unwrap_or_default(), range)?)
                    });
                    let checked =
                        checked.map_err(refusal_error).and_then(|()| memory.reserve(range));
                    account.watches(&user, range, checked.err());
                    checked
                };

                let actions = state.handle(request, revision, permit);
                if let Some(redirect) = &redirect {
                    actions.iter().for_each(|action| redirect.watchers.lock().follow(action));
                }
                for action in actions {
                    spans.follow(&action, &span);
                    permissions.follow(&action, &user, since);
                    memory.follow(&action);
                    Box::pin(commands.execute(action)).await;
                }
            }
            None => is_open = false,
            Some(Err(failure)) => {
                let failures = &member.observers().metrics.requests.stream_failures;
                failures.with_label_values(&["receive", "watch"]).inc();
                return failure;
            }
        }
    }
}

/// The trace spans of a stream's watchers. Each lasts until its watcher is canceled or the stream
/// closes.
#[derive(Default)]
struct Spans(HashMap<i64, Span>);

impl Spans {
    /// Begins the span of a new watcher, if the stream is traced.
    fn begin(&self, request: &WatchRequest) -> Option<Span> {
        let Some(RequestUnion::CreateRequest(create)) = &request.request_union else {
            return None;
        };
        trace::child("watch", || trace::watcher(create))
    }

    fn follow(&mut self, action: &Action, span: &Option<Span>) {
        match (action, span) {
            (Action::Create { watch_id, .. }, Some(span)) => {
                self.0.insert(*watch_id, span.clone());
            }
            (Action::Cancel { watch_id }, _) => drop(self.0.remove(watch_id)),
            _ => {}
        }
    }
}

/// Returns the error that a refused watcher reports. Anything but these three becomes "permission
/// denied".
fn refusal_error(failure: RpcError) -> Error {
    let reported = [Error::InvalidAuthToken, Error::AuthOldRevision, Error::UserEmpty];
    let found = reported.into_iter().find(|error| RpcError::from(*error) == failure);
    found.unwrap_or(Error::PermissionDenied)
}

/// The response stream. Replies and events share one queue, so a watcher's `created` response
/// precedes its events, and no event follows its cancellation.
pub(crate) struct Responses {
    member: Handle,
    subscription: Subscription,
    /// Receives the error that closes the stream. It is `None` once it has resolved.
    ended: Option<oneshot::Receiver<RpcError>>,
    /// The remaining fragments of a response.
    fragments: VecDeque<WatchResponse>,
    payer: Payer,
    /// The rest of a large revision.
    large: Option<Messages<Part>>,
    /// The watchers that were canceled in place of a large revision. As after a compaction, they
    /// keep their IDs until the client cancels them, but nothing more is sent for them.
    dropped: HashSet<i64>,
    permissions: Arc<Permissions>,
    redirect: Option<Arc<Redirect>>,
    sent: SentEvents,
}

impl Responses {
    fn complete(&self, mut response: WatchResponse) -> WatchResponse {
        let revision = response.header.map_or(0, |header| header.revision);
        let mut header = self.member.status.header_without_revision();
        header.revision = revision;
        response.header = Some(header);
        response
    }

    fn publish(&mut self) {
        self.sent.publish(&self.member.observers().metrics);
    }

    /// Converts a delivery to a response. If that is fragmented, returns the first fragment and
    /// queues the others.
    fn unpack(&mut self, delivery: Delivery) -> WatchResponse {
        self.member.observers().usage.delivered(&delivery);
        let fragmented = matches!(delivery, Delivery::Events { fragment: true, .. });
        let metrics = &self.member.observers().metrics;
        let _timed = match &delivery {
            Delivery::Events { events, .. } => {
                self.sent.add(events.len(), metrics);
                None
            }
            Delivery::Progress { .. } => Some(metrics.sends.progress.start_timer()),
            Delivery::Large { .. } | Delivery::Compacted { .. } => None,
        };
        let whole = self.complete(response::response(delivery));
        if !fragmented {
            return whole;
        }
        let limit = self.member.status.limits.grpc_bytes_max;
        self.fragments = response::fragment(whole, limit).into();
        self.fragments.pop_front().expect("a response has at least one part")
    }
}

impl Stream for Responses {
    type Item = Result<Part>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Part>>> {
        let this = self.get_mut();
        if let Some(fragment) = this.fragments.pop_front() {
            return Poll::Ready(Some(Ok(Part::Whole(fragment))));
        }

        if let Some(ended) = &mut this.ended
            && let Poll::Ready(failure) = Pin::new(ended).poll(cx)
        {
            this.ended = None;
            if let Ok(failure) = failure {
                return Poll::Ready(Some(Err(failure)));
            }
        }

        let response = loop {
            if let Some(large) = &mut this.large {
                let part = ready!(large.poll_next_unpin(cx));
                match &part {
                    Some(Ok(Part::Whole(notice))) if notice.canceled => {
                        this.dropped.insert(notice.watch_id);
                        return Poll::Ready(part);
                    }
                    Some(_) => return Poll::Ready(part),
                    None => this.large = None,
                }
            }

            let Poll::Ready(item) = this.subscription.poll_item(cx) else {
                this.publish();
                return Poll::Pending;
            };

            let metrics = &this.member.observers().metrics;
            match item {
                Item::Corrupt => {
                    return Poll::Ready(Some(Err(Error::Corrupt.into())));
                }
                Item::Delivery(delivery)
                    if this.dropped.contains(&delivery.watch_id())
                        || !this.permissions.allows(delivery.watch_id()) =>
                {
                    metrics.events_taken.inc_by(delivery.count() as u64);
                }
                Item::Delivery(Delivery::Large { watch_id, events }) => {
                    this.sent.add(events.count, metrics);
                    this.redirect.iter().for_each(|it| it.watchers.lock().sent_in_parts(watch_id));
                    let large = events.clone();
                    let empty =
                        this.complete(response::response(Delivery::Large { watch_id, events }));
                    let member = this.member.clone();
                    let payer = this.payer.clone();
                    this.large = Some(Sending { member, payer, large, empty }.parts());
                }
                Item::Delivery(delivery) => break this.unpack(delivery),
                Item::Reply(response) => {
                    let began = Instant::now();
                    if response.canceled {
                        this.dropped.remove(&response.watch_id);
                        this.permissions.cancelled(response.watch_id);
                    }
                    let response = this.complete(*response);
                    metrics.sends.control.observe(began.elapsed().as_secs_f64());
                    break response;
                }
            }
        };

        if let Some(redirect) = &this.redirect {
            redirect.watchers.lock().sent(&response);
        }
        Poll::Ready(Some(Ok(Part::Whole(response))))
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        self.publish();
    }
}
