//! Starts HTTP/2 on an open stream, for this library and for clients of other gRPC services.

use std::{pin::Pin, time::Duration};

use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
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

/// Sends the client's preface, with the limits of [`http_stack::base::limits`]. Does not wait for
/// the server's.
pub async fn handshake<S>(
    stream: S,
    keepalive: Option<Keepalive>,
) -> hyper::Result<(Sender, Driver)>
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
    let driver: Driver = Box::pin(driver);
    Ok((sender, driver))
}
