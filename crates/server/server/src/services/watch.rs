//! Watch: one stream carries many watchers (`docs/internals/spec/grpc.md`, section 5). Requests are judged
//! here, the watch thread does the rest; what it delivers and what is replied here share one queue.

pub(super) mod large;
mod memory;
mod rights;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Instant,
};

use api::{
    error::Error,
    etcdserverpb::{WatchRequest, WatchResponse, watch_request::RequestUnion, watch_server::Watch},
    range::KeyRange,
};
use futures_core::Stream;
use futures_util::{StreamExt as _, stream::BoxStream};
use member_runtime::telemetry::trace::Span;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};
use watch::{
    delivery::{Delivery, StreamId, WatcherKey},
    request::{Action, StreamState},
    response,
};

use self::{large::Sending, memory::WatcherMemory, rights::Rights};
use member_runtime::{
    admission::calls::{self, Connection},
    auth::{Authenticator, Caller},
    common::{Failure, Inbox},
    handle::Handle,
    status::MemberStatus,
    telemetry::{Observers, metrics::sent::SentEvents, usage::WatchStream},
    threads::{Item, Outlet, WatchCommand},
};

pub(crate) use large::Part;

/// The streams of one listener that may measure a piece of a large revision at the same time.
const MEASURING_MAX: usize = 2;

/// Serves `Watch`.
#[derive(Clone)]
pub(crate) struct WatchService {
    status: Arc<MemberStatus>,
    auth: Arc<Authenticator>,
    observers: Arc<Observers>,
    watch: Arc<Inbox<WatchCommand>>,
    measuring: Arc<Semaphore>,
}

impl From<&Handle> for WatchService {
    fn from(handle: &Handle) -> WatchService {
        WatchService {
            status: handle.status().clone(),
            auth: handle.auth().clone(),
            observers: handle.observers().clone(),
            watch: handle.watch().clone(),
            measuring: Arc::new(Semaphore::new(MEASURING_MAX)),
        }
    }
}

/// Numbers streams; the numbers never leave the process.
static NEXT_STREAM: AtomicU64 = AtomicU64::new(1);

/// A stream of its own for each caller.
pub(super) fn next_stream() -> StreamId {
    StreamId(NEXT_STREAM.fetch_add(1, Ordering::Relaxed))
}

#[tonic::async_trait]
impl Watch for WatchService {
    type WatchStream = Responses;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Responses>, Status> {
        let stream = next_stream();
        let (outlet, items) = Outlet::new(self.status.limits().watch_stream_max);
        let (end, ended) = oneshot::channel();
        self.watch.push_always(WatchCommand::Open(stream, outlet.clone()));
        let (caller, requests) = Caller::split(request);
        let account = WatchStream::new(self.observers.clone(), stream);
        let connection = calls::note(|call| call.connection().clone()).expect("a stream is a call");
        let input = Input { caller, connection: connection.clone(), requests, account };
        let work = serve(self.clone(), stream, input, outlet.clone(), end);
        executor::spawn(member_runtime::telemetry::trace::within(
            member_runtime::telemetry::trace::current(),
            work,
        ));
        Ok(Response::new(Responses {
            ports: self.clone(),
            stream,
            outlet,
            items,
            ended: Some(ended),
            fragments: VecDeque::new(),
            connection,
            large: None,
            dropped: HashSet::new(),
            sent: SentEvents::new(self.observers.metrics()),
        }))
    }
}

/// The client's side of a stream, and who the client is.
struct Input {
    caller: Caller,
    connection: Arc<Connection>,
    requests: Streaming<WatchRequest>,
    account: WatchStream,
}

/// Serves a stream until the client is gone or the member stops.
async fn serve(
    ports: WatchService,
    stream: StreamId,
    input: Input,
    outlet: Arc<Outlet>,
    end: oneshot::Sender<Status>,
) {
    let status = tokio::select! {
        status = serve_requests(&ports, stream, input, &outlet) => status,
        () = outlet.closed() => return,
        () = ports.status.progress().wait_stopping() => Failure::from(Error::Stopped).into(),
    };
    let _gone = end.send(status);
}

/// Reads requests until one is broken. A client that only ends its side of the stream keeps its
/// watchers: this then never returns.
async fn serve_requests(
    ports: &WatchService,
    stream: StreamId,
    input: Input,
    outlet: &Outlet,
) -> Status {
    let Input { caller, connection, mut requests, account } = input;
    let mut memory = WatcherMemory::new(connection);
    let mut state = StreamState::new();
    let mut spans = Spans::default();
    let mut rights = Rights::new(ports);
    loop {
        let message = tokio::select! {
            message = requests.message() => message,
            lost = rights.lost(ports) => {
                let revision = ports.status.shared().store().revision();
                for (watch_id, refusal) in lost {
                    for action in state.forbid(watch_id, revision, refusal) {
                        spans.follow(&action, &None);
                        rights.follow(&action, "");
                        memory.follow(&action);
                        execute(ports, stream, action, outlet).await;
                    }
                }
                continue;
            }
        };
        match message {
            Ok(Some(request)) => {
                let span = spans.begin(&request);
                // The stream's credentials are judged at each watcher that it creates.
                let creates = matches!(request.request_union, Some(RequestUnion::CreateRequest(_)));
                let who = match creates {
                    true => ports.auth.identify(&caller).await,
                    false => Ok(None),
                };
                let known_as =
                    who.as_ref().ok().and_then(|who| who.as_ref()).map(|who| who.user.clone());
                let user = known_as.unwrap_or_default();
                let revision = ports.status.shared().store().revision();
                let permit = |range: &KeyRange| {
                    let judged = who.and_then(|who| {
                        let auth = ports.status.shared().auth();
                        Ok(auth.check_read(&who.unwrap_or_default(), range)?)
                    });
                    let judged = judged.map_err(known).and_then(|()| memory.reserve(range));
                    account.watches(&user, range, judged.err());
                    judged
                };
                for action in state.handle(request, revision, permit) {
                    spans.follow(&action, &span);
                    rights.follow(&action, &user);
                    memory.follow(&action);
                    execute(ports, stream, action, outlet).await;
                }
            }
            Ok(None) => std::future::pending().await,
            Err(status) => {
                let failures = &ports.observers.metrics().requests.stream_failures;
                failures.with_label_values(&["receive", "watch"]).inc();
                return status;
            }
        }
    }
}

/// The spans of watchers: each lasts until its watcher is cancelled, or the stream ends.
#[derive(Default)]
struct Spans(HashMap<i64, Span>);

impl Spans {
    /// Begins the span of a watcher that is asked for, if the stream is traced.
    fn begin(&self, request: &WatchRequest) -> Option<Span> {
        let Some(RequestUnion::CreateRequest(create)) = &request.request_union else {
            return None;
        };
        member_runtime::telemetry::trace::child("watch", || {
            member_runtime::telemetry::trace::watcher(create)
        })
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

/// The refusals that clients of watches are told; everything else is a missing permission.
fn known(failure: Failure) -> Error {
    let told = [Error::InvalidAuthToken, Error::AuthOldRevision, Error::UserEmpty];
    let found = told.into_iter().find(|error| Failure::from(*error) == failure);
    found.unwrap_or(Error::PermissionDenied)
}

/// Carries out one step, to its end.
async fn execute(ports: &WatchService, stream: StreamId, action: Action, outlet: &Outlet) {
    let (done, wait) = oneshot::channel();
    match action {
        Action::Reply(response) => {
            let _gone = outlet.reply(response).await;
            return;
        }
        Action::Create { watch_id, spec } => {
            let key = WatcherKey { stream, watch_id };
            ports.watch.push_always(WatchCommand::Create(key, Box::new(spec)));
            return;
        }
        Action::Cancel { watch_id } => {
            let key = WatcherKey { stream, watch_id };
            ports.watch.push_always(WatchCommand::Cancel(key, done));
        }
        Action::Progress => ports.watch.push_always(WatchCommand::Progress(stream, done)),
    }
    let _stopped = wait.await;
}

/// The client's side of a stream. Replies and deliveries share one queue: a watcher is made known
/// before the hub learns of it, and nothing of it comes after it was cancelled.
pub(crate) struct Responses {
    ports: WatchService,
    stream: StreamId,
    outlet: Arc<Outlet>,
    items: mpsc::Receiver<Item>,
    /// Resolves to the status that the stream ends with; `None` once it has.
    ended: Option<oneshot::Receiver<Status>>,
    /// The rest of a response that is sent in parts.
    fragments: VecDeque<WatchResponse>,
    connection: Arc<Connection>,
    /// The rest of a large revision.
    large: Option<BoxStream<'static, Result<Part, Status>>>,
    /// The watchers that were canceled in place of a large revision. As after a compaction, they keep their
    /// IDs until the client cancels them, but nothing more is sent for them.
    dropped: HashSet<i64>,
    sent: SentEvents,
}

impl Responses {
    fn complete(&self, mut response: WatchResponse) -> WatchResponse {
        let revision = response.header.map_or(0, |header| header.revision);
        let mut header = self.ports.status.header_without_revision();
        header.revision = revision;
        response.header = Some(header);
        response
    }

    fn publish(&mut self) {
        self.sent.publish(self.ports.observers.metrics());
    }

    /// Turns a delivery into responses; the first is returned, the rest waits in `fragments`.
    fn unpack(&mut self, delivery: Delivery) -> WatchResponse {
        self.ports.observers.usage().delivered(&delivery);
        let fragmented = matches!(delivery, Delivery::Events { fragment: true, .. });
        let metrics = self.ports.observers.metrics();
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
        let limit = self.ports.status.limits().grpc_bytes_max;
        self.fragments = response::fragment(whole, limit).into();
        self.fragments.pop_front().expect("a response has at least one part")
    }

    /// Returns what the stream sends next. It is a [`Part::Piece`] only if the caller `takes_pieces`.
    pub(crate) fn poll_part(
        &mut self,
        cx: &mut Context<'_>,
        takes_pieces: bool,
    ) -> Poll<Option<Result<Part, Status>>> {
        if let Some(fragment) = self.fragments.pop_front() {
            return Poll::Ready(Some(Ok(Part::Response(fragment))));
        }
        if let Some(ended) = &mut self.ended
            && let Poll::Ready(status) = Pin::new(ended).poll(cx)
        {
            self.ended = None;
            if let Ok(status) = status {
                return Poll::Ready(Some(Err(status)));
            }
        }
        let response = loop {
            if let Some(large) = &mut self.large {
                let part = ready!(large.poll_next_unpin(cx));
                match &part {
                    Some(Ok(Part::Response(notice))) if notice.canceled => {
                        self.dropped.insert(notice.watch_id);
                        return Poll::Ready(part);
                    }
                    Some(_) => return Poll::Ready(part),
                    None => self.large = None,
                }
            }
            let item = match self.items.poll_recv(cx) {
                Poll::Ready(Some(item)) => item,
                none => {
                    self.publish();
                    return none.map(|_| None);
                }
            };
            if self.outlet.taken(&item, self.items.len()) {
                self.ports.watch.push_always(WatchCommand::Room(self.stream));
            }
            let metrics = self.ports.observers.metrics();
            match item {
                Item::Damaged => {
                    return Poll::Ready(Some(Err(Failure::from(Error::Corrupt).into())));
                }
                Item::Delivery(delivery) if self.dropped.contains(&delivery.watch_id()) => {
                    metrics.events_taken.inc_by(delivery.count() as u64);
                }
                Item::Delivery(Delivery::Large { watch_id, events }) => {
                    self.sent.add(events.count, metrics);
                    let large = events.clone();
                    let sending = Sending {
                        status: self.ports.status.clone(),
                        connection: self.connection.clone(),
                        measuring: self.ports.measuring.clone(),
                        large,
                        empty: self
                            .complete(response::response(Delivery::Large { watch_id, events })),
                        takes_pieces,
                    };
                    self.large = Some(sending.parts());
                }
                Item::Delivery(delivery) => break self.unpack(delivery),
                Item::Reply(response) => {
                    let began = Instant::now();
                    if response.canceled {
                        self.dropped.remove(&response.watch_id);
                    }
                    let response = self.complete(*response);
                    metrics.sends.control.observe(began.elapsed().as_secs_f64());
                    break response;
                }
            }
        };
        Poll::Ready(Some(Ok(Part::Response(response))))
    }
}

impl Stream for Responses {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_part(cx, false).map_ok(|part| match part {
            Part::Response(response) => response,
            Part::Piece { .. } => unreachable!("pieces were not asked for"),
        })
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        self.publish();
        // Events that will never be sent no longer count as pending.
        self.items.close();
        while let Ok(item) = self.items.try_recv() {
            if let Item::Delivery(delivery) = item {
                self.ports.observers.metrics().events_taken.inc_by(delivery.count() as u64);
            }
        }
        self.ports.watch.push_always(WatchCommand::Close(self.stream));
    }
}
