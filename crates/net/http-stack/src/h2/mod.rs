//! Serves HTTP/2 connections. Each has one task, on the thread that owns the connection.
//!
//! In each turn, the task reads the available requests, responds to those that need no waiting,
//! polls everything else in flight on the connection, and writes all responses to the socket
//! together. A request has no task of its own, and stays on this thread unless its service moves
//! it.
//!
//! Invariants:
//! - A request whose stream was reset is dropped.
//! - Only `--max-concurrent-streams` and the application's memory budget bound the requests in
//!   flight.
//! - Nothing is read from the socket while requests wait to be accepted.
//! - After a shutdown begins, no new request is accepted, and the task exits after the last one in
//!   flight.

mod bandwidth;
pub(crate) mod call;
pub(crate) mod client;
pub(crate) mod exchange;
pub(crate) mod frames;
mod keep_alive;
mod pause;
mod ping_limit;
mod pings;
mod resets;
pub(crate) mod sending;
mod socket;
mod unread;

use std::{
    collections::VecDeque,
    future::poll_fn,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use crate::{
    application::{Application, Held, Signal, Work},
    base::{
        Io,
        limits::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES},
    },
    body::Incoming,
    close::{LAST_RESPONSES, close},
    connection::{Broken, Settings},
    grpc,
    payload::Payload,
};
use bytes::Bytes;
use futures_core::Stream as _;
use futures_util::stream::FuturesUnordered;
use h2::{RecvStream, server::SendResponse};
use http::{Extensions, Request, request::Parts};
use parking_lot::Mutex;
use tokio::time::Instant;

use call::Receiving;
use exchange::Received;
use keep_alive::KeepAlive;
use pause::Pause;
use ping_limit::PingLimit;
use sending::Outbound;
use socket::{Outgoing, Socket};
use unread::Unread;

/// The limit on fast-path calls whose message is incomplete, because all of them are checked
/// whenever data arrives. Further calls are routed like any other request.
const CALLS_MAX: usize = 2 * TURN;
/// The number of requests that are accepted before other connections get a turn.
const TURN: usize = 256;
/// The number of accepted and finished requests from which a turn is followed by a [`Pause`].
const BUSY_TURN: usize = 64;
/// The time that a rejected client is given to close its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The responses in progress and the open streams, which the connection's task polls between reads.
type InFlight = FuturesUnordered<Pin<Box<dyn Future<Output = ()> + Send>>>;

/// Performs the handshake of an HTTP/2 connection. `known` is attached to each of its requests.
pub(crate) async fn open<S: Io, A: Application>(
    stream: S,
    remote: Option<SocketAddr>,
    application: A,
    known: Extensions,
    settings: &Settings,
) -> Result<Box<Connection<S, A>>, Broken> {
    let (socket, outgoing) = Outgoing::new(stream, settings.ping_min.map(PingLimit::new));
    outgoing.lock().serve(remote);
    let mut library = match builder(settings, application.stream_window()).handshake(socket).await {
        Ok(library) => library,
        Err(error) => {
            // A client that uses another protocol still receives the server's first frame.
            let _gone = poll_fn(|cx| outgoing.lock().poll_flush(cx)).await;
            return Err(if error.is_io() { Broken::Http2(error) } else { Broken::Preface(error) });
        }
    };
    let keep_alive = settings.ping_interval.and_then(|interval| {
        let pings = library.ping_pong()?;
        Some(KeepAlive::new(pings, interval, settings.ping_timeout))
    });
    let starting = application.starting();
    let stopping = application.stopping();
    Ok(Box::new(Connection {
        library,
        outgoing,
        application,
        known,
        outbound: Outbound::new(),
        // Most clients have one call at a time, and the queue would otherwise start with four.
        calls: VecDeque::with_capacity(1),
        work: InFlight::new(),
        has_more: false,
        handled: 0,
        pause: None,
        unsent: None,
        unread: Unread::default(),
        accepted: 0,
        keep_alive,
        starting,
        stopping: Some(Box::pin(stopping)),
    }))
}

fn builder(settings: &Settings, window: usize) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    crate::base::limits::http2_server(&mut builder);
    // A client may use the protocol's default window before it has received this setting.
    builder.initial_window_size(window.clamp(64 << 10, STREAM_WINDOW_BYTES as usize) as u32);
    builder.max_concurrent_streams(
        settings.concurrent_streams_max.min(crate::base::limits::STREAMS_MAX),
    );
    builder
}

pub(crate) struct Connection<S, A: Application> {
    library: h2::server::Connection<Socket<S>, Payload>,
    outgoing: Arc<Mutex<Outgoing<S>>>,
    application: A,
    /// Facts about the client: its certificate's name, and whether the connection is encrypted.
    known: Extensions,
    outbound: Arc<Outbound>,
    /// The fast-path calls whose message is incomplete. They start in their order, in which a
    /// client may also read their responses.
    calls: VecDeque<Receiving<A::Method>>,
    work: InFlight,
    /// Whether requests are left over from the last turn.
    has_more: bool,
    /// The number of requests that were accepted or finished in this turn.
    handled: usize,
    /// The pause after the last turn, if that was a busy one.
    pause: Option<Arc<Pause>>,
    /// The memory of the write buffer while the socket is full.
    unsent: Option<Held>,
    unread: Unread,
    /// The last stream that was accepted.
    accepted: u32,
    keep_alive: Option<KeepAlive>,
    /// The signal that the application serves, while the server's preface is withheld.
    starting: Option<Signal>,
    /// The shutdown signal, or `None` once the client has been notified of the shutdown.
    stopping: Option<Signal>,
}

impl<S: Io, A: Application> Future for Connection<S, A> {
    type Output = Result<(), Broken>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Broken>> {
        let this = &mut *self;
        if this.pause.as_ref().is_some_and(|pause| pause.holds(cx.waker())) {
            return Poll::Pending;
        }
        this.pause = None;
        this.handled = 0;
        if let Some(stopping) = &mut this.stopping
            && stopping.as_mut().poll(cx).is_ready()
        {
            this.stopping = None;
            this.library.graceful_shutdown();
        }
        let ended = this.poll_requests(cx);
        if let Some(keep_alive) = &mut this.keep_alive {
            let has_received = this.outgoing.lock().take_received();
            if keep_alive.poll(has_received, cx).is_err() {
                return Poll::Ready(Err(Broken::Silent));
            }
        }
        // Responses produced here wake the task again, and the library writes their frames in that
        // turn.
        while let Poll::Ready(Some(())) = Pin::new(&mut this.work).poll_next(cx) {
            this.handled += 1;
        }
        let has_calls = !(this.calls.is_empty() && this.work.is_empty());
        let mut outgoing = this.outgoing.lock();
        if let Some(arrivals) = &mut outgoing.arrivals {
            this.unread.count(arrivals, if this.has_more { this.accepted } else { u32::MAX });
        }
        if let Some(more) = this.unread.report(&this.application) {
            this.library.set_target_window_size(CONNECTION_WINDOW_BYTES + more);
        }
        (0..outgoing.take_refused()).for_each(|_| this.application.refused_stream());
        // The end of the pause schedules the next turn.
        if outgoing.end_turn(this.has_more) || this.handled >= BUSY_TURN {
            this.pause = Some(Pause::begin(cx.waker()));
        }
        if outgoing.pings_too_much(has_calls) {
            return Poll::Ready(Err(Broken::TooManyPings));
        }
        let must_respond = this.accepted != 0 || this.stopping.is_none() || ended.is_ready();
        this.starting.take_if(|serves| must_respond || serves.as_mut().poll(cx).is_ready());
        let flushed = match this.starting {
            Some(_) => outgoing.poll_first_byte(cx),
            None => outgoing.poll_flush(cx),
        };
        if flushed.is_ready() {
            this.unsent = None;
        } else if this.unsent.is_none() {
            this.unsent = Some(this.application.hold_buffer(socket::LARGE_BYTES));
        }
        match (flushed, ended) {
            (Poll::Ready(Err(error)), _) => Poll::Ready(Err(Broken::Socket(error))),
            (_, Poll::Ready(ended)) => Poll::Ready(ended.map_err(Broken::Http2)),
            (_, Poll::Pending) => Poll::Pending,
        }
    }
}

impl<S: Io, A: Application> Connection<S, A> {
    /// Serves the connection until it closes.
    pub(crate) async fn serve(self: Box<Self>) -> Result<(), Broken> {
        let outgoing = self.outgoing.clone();
        let ended = self.await;
        let limit = match ended {
            Ok(()) => LAST_RESPONSES,
            Err(Broken::TooManyPings) => {
                outgoing.lock().reject_pings();
                CLOSE_TIMEOUT
            }
            Err(_) => return ended,
        };

        outgoing.lock().stop_following();
        close(Socket(outgoing), limit).await;
        ended
    }

    /// Accepts the requests that have arrived. Returns `Ready` when the connection has closed.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        let mut read_all = false;
        for _ in 0..TURN {
            match self.library.poll_accept(cx) {
                Poll::Ready(Some(Ok((request, respond)))) => self.begin(request, respond),
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(error)),
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending => {
                    read_all = true;
                    break;
                }
            }
        }
        self.has_more = !read_all;
        if !read_all {
            cx.waker().wake_by_ref();
        }
        self.take_messages(read_all, cx);
        Poll::Pending
    }

    fn begin(&mut self, request: Request<RecvStream>, respond: SendResponse<Payload>) {
        self.handled += 1;
        let (mut head, stream) = request.into_parts();
        self.accepted = stream.stream_id().as_u32();
        if !self.known.is_empty() {
            head.extensions.extend(self.known.clone());
        }
        match self.application.method(&head) {
            Some(method) if self.calls.len() < CALLS_MAX => {
                self.calls.push_back(Receiving::new(method, head, stream, respond));
            }
            _ => {
                let counted =
                    (!stream.is_end_stream()).then(|| self.unread.follow(self.accepted, 0));
                let mut body = Received::new(Bytes::new(), stream);
                body.counted = counted;
                self.route(head, body, respond);
            }
        }
    }

    /// Starts the fast-path calls whose message is complete. `read_all` means that the library has
    /// read all available data. An incomplete call with a deadline is then routed like any other
    /// request, because the application has a timer for that.
    fn take_messages(&mut self, read_all: bool, cx: &mut Context<'_>) {
        let mut at = 0;
        while at < self.calls.len() {
            let is_whole = self.calls[at].is_whole(&self.application);
            if !(is_whole || read_all && self.calls[at].is_timed()) {
                at += 1;
                continue;
            }
            // The general path waits for the memory of a message.
            let is_whole = is_whole && !self.calls[at].is_refused();
            // A call is dropped if its client has cancelled it.
            let Some((method, call)) = self.calls.remove(at).and_then(Receiving::take) else {
                continue;
            };
            if let Some(rest) = &call.rest {
                self.work.push(Box::pin(rest.clone().read()));
            }
            let message = call.message(self.application.receive_max()).filter(|_| is_whole);
            let Some(message) = message else {
                let (head, body, respond) = call.into_request(&self.unread);
                self.route(head, body, respond);
                continue;
            };
            let Work { mut future, starts_at_once } = self
                .application
                .serve_unary(method, call.into_unary(message, self.outbound.clone()));
            if !starts_at_once || future.as_mut().poll(cx).is_pending() {
                self.work.push(future);
            }
        }
    }

    /// Passes a request to [`Application::route`].
    fn route(&mut self, head: Parts, body: Received, mut respond: SendResponse<Payload>) {
        let application = self.application.clone();
        let outbound = self.outbound.clone();
        let mut request = Request::from_parts(head, body);
        let deadline = grpc::deadline(request.headers()).map(|timeout| exchange::Deadline {
            at: Instant::now() + timeout,
            is_of_stream: application.streams_responses(request.uri().path()),
        });
        let is_call = grpc::is_call(&request);
        let is_stream = is_call && application.streams_requests(request.uri().path());
        if is_call && !is_stream {
            request.body_mut().end_after_message();
        }
        // The client of a stream expects a response before it has sent the whole request, but other
        // clients may not.
        let rest = (!is_stream).then(|| request.body_mut().keep_rest());
        let request = request.map(Incoming::Http2);
        // This future is large, and has its own box so that a stream does not keep it.
        let routing = Box::pin(async move { application.route(request).await });
        self.work.push(Box::pin(tokio::task::unconstrained(async move {
            let Some(response) = exchange::while_wanted(&mut respond, routing).await else {
                return;
            };
            exchange::send(respond, response, deadline, &outbound).await;
            if let Some(rest) = rest {
                rest.read().await;
            }
        })));
    }
}
