//! Connections of HTTP/2, gRPC's above all: one task each, on the thread that owns the connection.
//!
//! The task reads what came, answers at once what can be answered at once, drives everything else that
//! is under way on the connection, and hands all answers to the kernel together. A request has no task
//! of its own and does not leave its thread, unless its service says so.
//!
//! Invariants: a request whose stream was reset is dropped; nothing but the library's own limits bounds
//! what is under way (`--max-concurrent-streams`); while requests wait to be taken, nothing is read;
//! after a stop no new request is taken, and the task ends with the last one under way.

pub(crate) mod call;
pub(crate) mod client;
pub(crate) mod exchange;
pub(crate) mod frames;
mod keep_alive;
mod ping_limit;
mod resets;
mod socket;

use std::{
    future::poll_fn,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_core::Stream as _;
use futures_util::stream::FuturesUnordered;
use h2::{RecvStream, server::SendResponse};
use http::{Extensions, Request, request::Parts};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    application::{Application, Next},
    body::Incoming,
    connection::{Broken, Settings},
    grpc,
    payload::Payload,
};
use call::Receiving;
use exchange::Received;
use keep_alive::KeepAlive;
use ping_limit::PingLimit;
use socket::{Outgoing, Socket};

/// Unary calls whose message has not come as a whole; further ones are served as any request. They are all
/// looked at whenever something comes.
const CALLS_MAX: usize = 2 * TURN;
/// Requests that are taken before other connections have their turn.
const TURN: usize = 256;
/// How long a client that is sent away may take to go.
const FAREWELL: Duration = Duration::from_secs(1);

/// Futures that are polled beside reading: answers that are not ready yet, and streams.
type Work = FuturesUnordered<Pin<Box<dyn Future<Output = ()> + Send>>>;

/// Serves a connection whose client speaks HTTP/2. `known` goes with each of its requests.
pub(crate) async fn serve<S, A>(
    stream: S,
    remote: Option<SocketAddr>,
    application: A,
    known: Extensions,
    settings: &Settings,
) -> Result<(), Broken>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Application,
{
    let (socket, outgoing) = Outgoing::new(stream, settings.ping_min.map(PingLimit::new));
    outgoing.lock().log_resets(remote);
    let ended = drive(socket, outgoing.clone(), application, known, settings).await;
    if let Err(Broken::TooManyPings) = ended {
        outgoing.lock().say_too_many_pings();
        let leave = poll_fn(|cx| outgoing.lock().poll_leave(cx));
        // The connection ends whether or not the client takes the GOAWAY.
        let _gone = tokio::time::timeout(FAREWELL, leave).await;
    }
    ended
}

async fn drive<S, A>(
    socket: Socket<S>,
    outgoing: Arc<Mutex<Outgoing<S>>>,
    application: A,
    known: Extensions,
    settings: &Settings,
) -> Result<(), Broken>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Application,
{
    let mut library = match builder(settings).handshake(socket).await {
        Ok(library) => library,
        Err(error) => {
            // A client that speaks something else gets the server's first frame all the same.
            let _gone = poll_fn(|cx| outgoing.lock().poll_flush(cx)).await;
            return Err(if error.is_io() { Broken::Http2(error) } else { Broken::Preface(error) });
        }
    };
    let keep_alive = settings.ping_interval.and_then(|interval| {
        let pings = library.ping_pong()?;
        Some(KeepAlive::new(pings, interval, settings.ping_timeout))
    });
    let stopping = application.stopping();
    let connection = Connection {
        library,
        outgoing,
        application,
        known,
        calls: Vec::new(),
        work: Work::new(),
        has_more: false,
        keep_alive,
        stopping: Some(Box::pin(stopping)),
    };
    connection.await
}

fn builder(settings: &Settings) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    http_base::limits::http2_server(&mut builder);
    builder.max_concurrent_streams(settings.concurrent_streams_max);
    builder
}

struct Connection<S, A: Application> {
    library: h2::server::Connection<Socket<S>, Payload>,
    outgoing: Arc<Mutex<Outgoing<S>>>,
    application: A,
    /// Facts about the client: its certificate's name, and whether the connection is encrypted.
    known: Extensions,
    /// Unary calls whose message has not come as a whole.
    calls: Vec<Receiving<A::Method>>,
    work: Work,
    /// Requests wait that were not taken in the last turn.
    has_more: bool,
    keep_alive: Option<KeepAlive>,
    /// `None` once the client has been told that the member stops.
    stopping: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<S, A> Future for Connection<S, A>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Application,
{
    type Output = Result<(), Broken>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Broken>> {
        let this = &mut *self;
        if let Some(stopping) = &mut this.stopping
            && stopping.as_mut().poll(cx).is_ready()
        {
            this.stopping = None;
            this.library.graceful_shutdown();
        }
        let ended = this.poll_requests(cx);
        if let Some(keep_alive) = &mut this.keep_alive {
            let heard = this.outgoing.lock().take_heard();
            if keep_alive.poll(heard, cx).is_err() {
                return Poll::Ready(Err(Broken::Silent));
            }
        }
        // Answers made here wake the task again; the library gets their frames only in that turn.
        while let Poll::Ready(Some(())) = Pin::new(&mut this.work).poll_next(cx) {}
        let has_calls = !(this.calls.is_empty() && this.work.is_empty());
        let mut outgoing = this.outgoing.lock();
        if outgoing.end_turn(this.has_more) {
            cx.waker().wake_by_ref();
        }
        if outgoing.pings_too_much(has_calls) {
            return Poll::Ready(Err(Broken::TooManyPings));
        }
        match (outgoing.poll_flush(cx), ended) {
            (Poll::Ready(Err(error)), _) => Poll::Ready(Err(Broken::Socket(error))),
            (_, Poll::Ready(ended)) => Poll::Ready(ended.map_err(Broken::Http2)),
            (_, Poll::Pending) => Poll::Pending,
        }
    }
}

impl<S, A> Connection<S, A>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Application,
{
    /// Takes the requests that have come. Ready when the connection is over.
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
        let (mut head, stream) = request.into_parts();
        if !self.known.is_empty() {
            head.extensions.extend(self.known.clone());
        }
        match self.application.method(&head) {
            Some(method) if self.calls.len() < CALLS_MAX => {
                self.calls.push(Receiving::new(method, head, stream, respond));
            }
            _ => self.serve(head, Received::new(Bytes::new(), stream), respond),
        }
    }

    /// Looks whether the messages of unary calls are whole. `read_all`: the library has read all that
    /// there is. A call with a deadline that has to wait for more is served as any request: the
    /// application has a timer for it.
    fn take_messages(&mut self, read_all: bool, cx: &mut Context<'_>) {
        let mut at = 0;
        while at < self.calls.len() {
            let is_whole = self.calls[at].is_whole(self.application.receive_max());
            if !(is_whole || read_all && self.calls[at].is_timed()) {
                at += 1;
                continue;
            }
            // Those whose client has gone are dropped.
            let Some((method, call)) = self.calls.swap_remove(at).take() else { continue };
            let next = match is_whole {
                true => self.application.answer(method, call),
                false => Next::Route(Box::new(call)),
            };
            match next {
                Next::Work(work) => self.work.push(work),
                Next::AtOnce(mut work) => {
                    if work.as_mut().poll(cx).is_pending() {
                        self.work.push(work);
                    }
                }
                Next::Route(call) => {
                    let (head, body, respond) = call.into_request();
                    self.serve(head, body, respond);
                }
            }
        }
    }

    /// Has the application route a request.
    fn serve(&mut self, head: Parts, body: Received, mut respond: SendResponse<Payload>) {
        let application = self.application.clone();
        let mut request = Request::from_parts(head, body);
        // Clients of gRPC know that an answer may come before they have said all.
        let rest = (!grpc::is_call(&request)).then(|| request.body_mut().keep_rest());
        let request = request.map(Incoming::Http2);
        self.work.push(Box::pin(tokio::task::unconstrained(async move {
            let routed = exchange::while_wanted(&mut respond, application.route(request)).await;
            if let Some(response) = routed {
                exchange::send(respond, response).await;
                if let Some(rest) = rest {
                    rest.read().await;
                }
            }
        })));
    }
}
