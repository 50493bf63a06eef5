//! Starts HTTP/2 on an open stream, for this library and for clients of other gRPC services.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
pub use tonic::body::Body;

/// Sends requests on one connection. Clones share the connection.
pub type Sender = SendRequest<Body>;

/// Drives a connection while it is polled, and resolves when the connection closes.
pub type Driver = Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>;

/// The keepalive settings of a connection with open calls.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// How long the connection may be silent before a ping is sent.
    pub time: Duration,
    /// How long to wait for the response before the connection is closed.
    pub timeout: Duration,
}

/// Counts the calls on a connection against the server's limit on concurrent streams.
pub(crate) struct Streams {
    open: AtomicUsize,
    /// Returns the limit that the server has announced, or `None` if the connection has closed.
    limit: Box<dyn Fn() -> Option<usize> + Send + Sync>,
}

impl Streams {
    /// Whether another call would have to wait for the end of an open one.
    pub(crate) fn are_exhausted(&self) -> bool {
        let open = self.open.load(Ordering::Relaxed);
        open > 0 && (self.limit)().is_some_and(|limit| open >= limit)
    }

    pub(crate) fn reserve(self: &Arc<Self>) -> Reservation {
        self.open.fetch_add(1, Ordering::Relaxed);
        Reservation(self.clone())
    }
}

/// Counts as an open stream until it is dropped.
pub(crate) struct Reservation(Arc<Streams>);

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Sends the client's preface, with the limits of [`http_stack::base::limits`]. Does not wait for
/// the server's.
pub async fn handshake<S>(
    stream: S,
    keepalive: Option<Keepalive>,
) -> hyper::Result<(Sender, Driver)>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (sender, driver, _) = counted_handshake(stream, keepalive).await?;
    Ok((sender, driver))
}

/// Like [`handshake`], but also returns a counter for the connection's streams.
pub(crate) async fn counted_handshake<S>(
    stream: S,
    keepalive: Option<Keepalive>,
) -> hyper::Result<(Sender, Driver, Arc<Streams>)>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut builder = Builder::new(TokioExecutor::new());
    http_stack::base::limits::http2_client(&mut builder);
    builder.timer(TokioTimer::new());
    if let Some(Keepalive { time, timeout }) = keepalive {
        builder.keep_alive_interval(time).keep_alive_timeout(timeout);
    }
    let (sender, driver) = builder.handshake::<_, Body>(TokioIo::new(stream)).await?;

    // Only the driver knows the server's settings.
    let driver = Arc::new(Mutex::new(driver));
    let settings = Arc::downgrade(&driver);
    let limit = Box::new(move || settings.upgrade().map(|it| it.lock().current_max_send_streams()));
    let driver: Driver = Box::pin(poll_fn(move |cx| Pin::new(&mut *driver.lock()).poll(cx)));
    Ok((sender, driver, Arc::new(Streams { open: AtomicUsize::new(0), limit })))
}
