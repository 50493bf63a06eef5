//! Watches that resume after a lost connection, at the first revision that was not delivered.
//!
//! Each watch has its own gRPC stream, so a slow reader does not delay other watches. The stream's
//! HTTP/2 window limits how much is buffered. [`Kv::watch`](crate::Kv::watch) adds decoded events
//! on top of this.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use api::{
    etcdserverpb::{
        ResponseHeader, WatchCreateRequest, WatchProgressRequest, WatchRequest,
        WatchResponse as Message, watch_request::RequestUnion,
    },
    mvccpb::Event,
};
use futures_core::{Stream, future::BoxFuture};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::{client::Client, error::Error, retry::jitter};

/// The capacity of the queue of requests on one stream.
const REQUESTS: usize = 16;
/// The pause before the first attempt to reconnect. It doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// The longest pause between attempts to reconnect.
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// The watch ID of responses that apply to the whole stream, and of rejected watches.
const NO_WATCH: i64 = -1;

/// One response of a watch: the events of one or more revisions, a progress notification, or its
/// end.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WatchResponse {
    /// The cluster, the member, and a revision that is at least that of the last event. oxetcd has
    /// sent all events up to it, whereas etcd may still owe some to a watch that is catching up.
    pub header: ResponseHeader,
    /// The changes, in revision order. The events of one revision are never split across responses.
    pub events: Vec<Event>,
    /// The compaction revision, if the watch ended because its next revision was compacted.
    /// Otherwise 0.
    pub compact_revision: i64,
    /// Whether this is the last response.
    pub canceled: bool,
    /// Why the watch ended, if the reason was not a compaction.
    pub failure: Option<Error>,
    /// Whether this is the response to a progress request, as opposed to a periodic notification.
    pub requested: bool,
}

impl WatchResponse {
    /// Returns why the watch ended, if this is its last response.
    pub fn error(&self) -> Option<Error> {
        if let Some(failure) = &self.failure {
            return Some(failure.clone());
        }
        let etcd = if self.compact_revision != 0 {
            api::error::Error::Compacted
        } else if self.canceled {
            api::error::Error::FutureRev
        } else {
            return None;
        };
        Some(Error::Status { code: Code::OutOfRange, message: etcd.message().to_owned() })
    }

    /// Whether this is a progress notification, which has a revision but no events.
    pub fn is_progress(&self) -> bool {
        self.events.is_empty()
            && !self.canceled
            && self.compact_revision == 0
            && self.header.revision != 0
    }
}

/// The sender of requests on the watch's current stream, or `None` while it is disconnected.
type Requests = Arc<Mutex<Option<mpsc::Sender<WatchRequest>>>>;

/// The responses of a watch, from [`Client::watch`]. This is a [`Stream`], and dropping it cancels
/// the watch.
pub struct Watcher {
    header: ResponseHeader,
    requests: Requests,
    /// `None` while `pending` owns it.
    state: Option<Box<State>>,
    /// The unfinished call of `poll_next`. The mutex is never locked, and only keeps the watcher
    /// `Sync`.
    pending: Mutex<Option<BoxFuture<'static, Step>>>,
}

type Step = (Box<State>, Option<WatchResponse>);

/// The connection of a watch, and its position.
struct State {
    client: Client,
    /// The request that creates the watch. Its start revision advances as events are delivered.
    request: WatchCreateRequest,
    requests: Requests,
    stream: Option<Streaming<Message>>,
    /// The fragments received so far of a fragmented response.
    partial: Option<Message>,
    /// A response that arrived while the watch was being created.
    first: Option<WatchResponse>,
    created: bool,
    /// The header with which the server first confirmed the watch.
    header: ResponseHeader,
    ended: bool,
    pause: Duration,
}

/// Requests progress notifications for a watch, from any task.
#[derive(Clone)]
pub struct ProgressHandle(Requests);

impl ProgressHandle {
    /// Asks the server for a progress notification, which arrives as a response of the watch. The
    /// request is lost if the connection is.
    pub async fn request(&self) {
        let sender = self.0.lock().clone();
        if let Some(sender) = sender {
            let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
            // If the stream has closed, the watch is reconnecting and the request is dropped.
            drop(sender.send(WatchRequest { request_union: Some(request) }).await);
        }
    }

    /// Like [`ProgressHandle::request`], but drops the request instead of waiting if the stream's
    /// queue is full.
    pub fn try_request(&self) {
        if let Some(sender) = &*self.0.lock() {
            let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
            drop(sender.try_send(WatchRequest { request_union: Some(request) }));
        }
    }
}

impl Client {
    /// Starts a watch, and waits until the server has created or refused it. A refusal is the
    /// watcher's only response. The client's deadline does not apply.
    pub async fn watch(&self, request: WatchCreateRequest) -> Watcher {
        let mut watcher = State {
            client: self.without_deadline(),
            request,
            requests: Requests::default(),
            stream: None,
            partial: None,
            first: None,
            created: false,
            header: ResponseHeader::default(),
            ended: false,
            pause: FIRST_PAUSE,
        };
        while !watcher.created && !watcher.ended {
            watcher.first = watcher.advance().await;
            if watcher.first.is_some() {
                break;
            }
        }
        Watcher {
            header: watcher.header,
            requests: watcher.requests.clone(),
            state: Some(Box::new(watcher)),
            pending: Mutex::new(None),
        }
    }
}

impl Watcher {
    /// Waits for the next response, and returns `None` once the watch has ended. This is cancel
    /// safe, so it can be used in `tokio::select!`.
    pub async fn next(&mut self) -> Option<WatchResponse> {
        match &mut self.state {
            Some(state) => state.next().await,
            None => poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await,
        }
    }

    /// Returns the header with which the server confirmed the watch. It is empty if the watch was
    /// refused.
    pub fn header(&self) -> ResponseHeader {
        self.header
    }

    /// Returns a handle that requests progress notifications.
    pub fn progress_handle(&self) -> ProgressHandle {
        ProgressHandle(self.requests.clone())
    }

    /// Returns why the server refused a watch that has not been read yet.
    pub(crate) fn refusal(&self) -> Option<Error> {
        self.state.as_ref()?.first.as_ref()?.error()
    }
}

impl Stream for Watcher {
    type Item = WatchResponse;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<WatchResponse>> {
        let Watcher { state, pending, .. } = self.get_mut();
        let step = pending.get_mut().get_or_insert_with(|| {
            let mut state = state.take().expect("a watcher has its state unless a call is pending");
            Box::pin(async move {
                let response = state.next().await;
                (state, response)
            })
        });
        let (returned, response) = ready!(step.as_mut().poll(cx));
        *state = Some(returned);
        *pending.get_mut() = None;
        Poll::Ready(response)
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("header", &self.header).finish_non_exhaustive()
    }
}

impl State {
    async fn next(&mut self) -> Option<WatchResponse> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        while !self.ended {
            if let Some(response) = self.advance().await {
                return Some(response);
            }
        }
        None
    }

    /// Opens the stream if there is none, and otherwise receives one message.
    async fn advance(&mut self) -> Option<WatchResponse> {
        let Some(stream) = &mut self.stream else {
            return match self.open().await {
                Ok(stream) => {
                    self.stream = Some(stream);
                    None
                }
                Err(error) => self.lost(error).await,
            };
        };
        match stream.message().await {
            Ok(Some(message)) => {
                self.pause = FIRST_PAUSE;
                self.take(message)
            }
            Ok(None) => {
                let text = "the server closed the watch stream".to_owned();
                self.lost(Error::Status { code: Code::Unavailable, message: text }).await
            }
            Err(status) => self.lost(status.into()).await,
        }
    }

    async fn open(&mut self) -> Result<Streaming<Message>, Error> {
        let (sender, requests) = mpsc::channel(REQUESTS);
        let create = RequestUnion::CreateRequest(self.request.clone());
        sender
            .try_send(WatchRequest { request_union: Some(create) })
            .expect("a new queue is not full");
        self.partial = None;
        *self.requests.lock() = Some(sender);
        self.client.streaming("/etcdserverpb.Watch/Watch", ReceiverStream::new(requests)).await
    }

    /// Handles a stream error. Returns the final response if the error is permanent, and otherwise
    /// pauses before the next attempt.
    async fn lost(&mut self, error: Error) -> Option<WatchResponse> {
        self.stream = None;
        self.requests.lock().take();
        let transient = matches!(error.code(), Code::Unavailable | Code::Internal);
        if !transient || error.is(api::error::Error::NoLeader) {
            return Some(self.end(error));
        }
        tracing::debug!(error = error.rpc_text(), "watch stream lost");
        tokio::time::sleep(jitter(self.pause)).await;
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        None
    }

    fn end(&mut self, error: Error) -> WatchResponse {
        self.ended = true;
        WatchResponse { canceled: true, failure: Some(error), ..WatchResponse::default() }
    }

    /// Processes one message, and returns a response if that completes one.
    fn take(&mut self, message: Message) -> Option<WatchResponse> {
        let revision = message.header.as_ref().map_or(0, |header| header.revision);
        if message.created {
            if message.watch_id == NO_WATCH
                || (message.canceled && !message.cancel_reason.is_empty())
            {
                return Some(self.end(refusal(message.cancel_reason)));
            }
            if !self.created {
                self.header = message.header.unwrap_or_default();
                if self.request.start_revision == 0 {
                    self.request.start_revision = revision + 1;
                }
            }
            self.created = true;
            return None;
        }
        if message.canceled && message.compact_revision == 0 {
            self.ended = true;
            let reason = Some(message.cancel_reason).filter(|reason| !reason.is_empty())?;
            return Some(self.end(refusal(reason)));
        }
        let message = match self.partial.take() {
            Some(mut whole) => {
                whole.events.extend(message.events);
                whole.fragment = message.fragment;
                whole
            }
            None => message,
        };
        if message.fragment {
            self.partial = Some(message);
            return None;
        }
        Some(self.deliver(message, revision))
    }

    fn deliver(&mut self, message: Message, revision: i64) -> WatchResponse {
        let last = message.events.iter().rev().filter_map(|event| event.kv.as_ref()).next();
        let last = last.and_then(|kv| kv.decode().ok()).map(|kv| kv.mod_revision);
        let next = last.unwrap_or(revision) + 1;
        self.request.start_revision = self.request.start_revision.max(next);
        self.ended = message.canceled;
        WatchResponse {
            header: message.header.unwrap_or_default(),
            events: message.events,
            compact_revision: message.compact_revision,
            canceled: message.canceled,
            failure: None,
            requested: message.watch_id == NO_WATCH,
        }
    }
}

/// Converts the reason for a rejected watch to an error. A known etcd error becomes a status.
fn refusal(reason: String) -> Error {
    match api::error::Error::from_message(&reason) {
        Some(_) => Error::Status { code: Code::FailedPrecondition, message: reason },
        None => Error::Refused(reason),
    }
}

#[cfg(test)]
mod tests;
