//! The proxy's Watch service. The watchers of its streams share upstream watches (`broadcast.rs`).

use std::{
    collections::{HashMap, VecDeque},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
};

use api::{
    error::Error as Etcd,
    etcdserverpb::{
        RangeRequest, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
        watch_request::RequestUnion, watch_server::Watch,
    },
};
use bytes::Bytes;
use futures_core::Stream;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};

use super::{
    broadcast::{Broadcasts, WatchedRange},
    caller::Caller,
    leader::Leader,
    progress::{Attempt, Progress},
    receiver::{NO_WATCH, Outlet, Receiver, Waiting},
    upstream::{Reply, Upstream, known, status},
};

static NEXT_STREAM: AtomicU64 = AtomicU64::new(1);

#[derive(Clone)]
pub(crate) struct WatchProxy {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) broadcasts: Arc<Broadcasts>,
    pub(crate) leader: Leader,
    /// The size from which a response is split, for watchers that accept fragments.
    pub(crate) fragment_bytes: usize,
}

#[tonic::async_trait]
impl Watch for WatchProxy {
    type WatchStream = Responses;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Reply<Responses> {
        let caller = Caller::of(request.metadata());
        if caller.requires_leader && !self.leader.is_known().await {
            return Err(status(known(Etcd::NoLeader)));
        }
        let (end, ended) = oneshot::channel();
        let stream = NEXT_STREAM.fetch_add(1, Ordering::Relaxed);
        let (outlet, responses) = Outlet::new(stream);
        let served =
            Served { proxy: self.clone(), caller, outlet, watchers: HashMap::new(), next_id: 0 };
        tokio::spawn(served.run(request.into_inner(), end));
        Ok(Response::new(Responses {
            responses,
            fragment_bytes: self.fragment_bytes,
            fragments: VecDeque::new(),
            ended: Some(ended),
        }))
    }
}

/// One client's stream.
struct Served {
    proxy: WatchProxy,
    caller: Caller,
    outlet: Arc<Outlet>,
    watchers: HashMap<i64, WatchedRange>,
    next_id: i64,
}

impl Served {
    /// Serves the stream until its client disconnects or stops reading, or until a leader that it
    /// requires is lost.
    async fn run(mut self, requests: Streaming<WatchRequest>, mut end: oneshot::Sender<Status>) {
        let leader = self.proxy.leader.clone();
        let outlet = self.outlet.clone();
        let requires_leader = self.caller.requires_leader;
        let status = tokio::select! {
            status = self.requests(requests) => Some(status),
            () = leader.lost(), if requires_leader => Some(status(known(Etcd::NoLeader))),
            () = outlet.overrun.notified() => {
                tracing::error!("closing a watch stream because the client is not reading its responses");
                Some(Status::unavailable("the proxy closed the watch stream because the client did \
                    not read its responses in time"))
            }
            () = outlet.logged_out.notified() => {
                Some(Status::unavailable("the proxy closed the watch stream because its client has \
                    to log in again"))
            }
            () = end.closed() => None,
        };
        for (id, watched) in std::mem::take(&mut self.watchers) {
            self.proxy.broadcasts.remove(&watched, self.outlet.stream, id).await;
        }
        if let Some(status) = status {
            let _gone = end.send(status);
        }
    }

    /// Handles requests one at a time, so that progress is never reported while a watcher is being
    /// created or canceled.
    async fn requests(&mut self, mut requests: Streaming<WatchRequest>) -> Status {
        let upstream = self.proxy.upstream.clone();
        let mut progress = Progress::new(upstream, self.caller.clone(), self.outlet.clone());
        let mut open = true;
        loop {
            let request = tokio::select! {
                request = requests.message(), if open => request,
                attempt = progress.next_attempt() => {
                    if self.report_progress(&attempt) {
                        progress.finish();
                    }
                    continue;
                }
            };
            match request {
                Ok(Some(request)) => match request.request_union {
                    Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
                    Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id).await,
                    Some(RequestUnion::ProgressRequest(_)) => {
                        // As in etcd, a stream without watchers gets no response.
                        if let Some(watched) = self.watchers.values().next() {
                            progress.request(&watched.key);
                        }
                    }
                    None => tracing::error!("not supported request type by gRPC proxy"),
                },
                // A client may close its side of the stream and continue to read.
                Ok(None) => open = false,
                Err(status) => return status,
            }
        }
    }

    /// Tries to respond to a progress request, and returns whether it did.
    fn report_progress(&self, attempt: &Attempt) -> bool {
        let broadcasts = &self.proxy.broadcasts;
        if attempt.ask_members {
            broadcasts.request_progress(self.outlet.stream, &self.watchers);
        }
        broadcasts.report_progress(&self.outlet, &self.watchers, attempt.wanted)
    }

    async fn create(&mut self, request: WatchCreateRequest) {
        if request.start_revision < 0 {
            return self.refuse(Etcd::Compacted.message().to_owned()).await;
        }
        if let Err(error) = self.permit(&request).await {
            return self.refuse(error.to_string()).await;
        }
        let key = request.key.clone();
        let end = request.range_end.clone();
        if !end.is_empty() && end <= key && end.as_ref() != b"\0" {
            return self.refuse(String::new()).await;
        }
        let Some(id) = self.assign_id(request.watch_id) else {
            return self.refuse(::watch::request::DUPLICATE_ID.to_owned()).await;
        };

        let requires_leader = self.caller.requires_leader;
        let watched = WatchedRange { key, end, identity: self.caller.identity(), requires_leader };
        self.watchers.insert(id, watched.clone());
        let receiver = Receiver::new(self.outlet.clone(), id, &request);
        self.proxy.broadcasts.add(&watched, &self.caller, receiver);
    }

    /// Returns the requested ID unless it is in use, or the next unused one for 0.
    fn assign_id(&mut self, requested: i64) -> Option<i64> {
        if requested == 0 {
            let id = (self.next_id..).find(|id| !self.watchers.contains_key(id))?;
            self.next_id = id + 1;
            return Some(id);
        }

        let is_served = |it| self.proxy.broadcasts.serves(it, self.outlet.stream, requested);
        (!self.watchers.get(&requested).is_some_and(is_served)).then_some(requested)
    }

    /// Checks that the caller may read the range. The cluster checks only the first watcher of a
    /// shared watch.
    async fn permit(&self, request: &WatchCreateRequest) -> Result<(), client::error::Error> {
        let (key, range_end) = match request.key.is_empty() {
            true => (Bytes::from_static(b"\0"), Bytes::from_static(b"\0")),
            false => (request.key.clone(), request.range_end.clone()),
        };
        let probe = RangeRequest {
            key,
            range_end,
            serializable: true,
            count_only: true,
            limit: 1,
            ..RangeRequest::default()
        };
        self.proxy.upstream.range(&self.caller, probe).await.map(drop)
    }

    async fn refuse(&self, reason: String) {
        let response = WatchResponse {
            header: Some(ResponseHeader::default()),
            watch_id: NO_WATCH,
            created: true,
            canceled: true,
            cancel_reason: reason,
            ..WatchResponse::default()
        };
        self.outlet.send(response).await;
    }

    async fn cancel(&mut self, id: i64) {
        let Some(watched) = self.watchers.remove(&id) else { return };
        let header = self.proxy.broadcasts.remove(&watched, self.outlet.stream, id).await;
        let response =
            WatchResponse { header, watch_id: id, canceled: true, ..WatchResponse::default() };
        self.outlet.send(response).await;
    }
}

/// The response stream of a client.
pub(crate) struct Responses {
    responses: mpsc::Receiver<Waiting>,
    fragment_bytes: usize,
    /// The remaining fragments of a response. No other response is sent between them.
    fragments: VecDeque<WatchResponse>,
    /// Receives the status that closes the stream. It is `None` once that has been sent.
    ended: Option<oneshot::Receiver<Status>>,
}

impl Stream for Responses {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(ended) = &mut self.ended else { return Poll::Ready(None) };
        if let Poll::Ready(status) = Pin::new(ended).poll(cx) {
            self.ended = None;
            return Poll::Ready(status.ok().map(Err));
        }
        if self.fragments.is_empty() {
            let Some((mut response, _)) = ready!(self.responses.poll_recv(cx)) else {
                return Poll::Ready(None);
            };
            if !std::mem::take(&mut response.fragment) {
                return Poll::Ready(Some(Ok(response)));
            }
            self.fragments = ::watch::response::fragment(response, self.fragment_bytes).into();
        }
        Poll::Ready(self.fragments.pop_front().map(Ok))
    }
}
