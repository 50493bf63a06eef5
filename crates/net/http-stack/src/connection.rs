//! Detects a connection's HTTP version and passes it to the server for that version.

use std::{future::ready, io, net::SocketAddr, time::Duration};

use crate::{
    application::Application,
    authority::AuthorityFilter,
    base::{Io, limits::SILENCE},
    h2, http1,
    preface::{Preface, Rewound},
    refusal,
};
use futures_util::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use http::Extensions;

/// The HTTP versions that a client may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    All,
    Http1,
    Http2,
}

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub versions: Versions,
    /// The limit on open HTTP/2 streams.
    pub concurrent_streams_max: u32,
    /// The idle time after which the client is pinged, or `None` to never ping it.
    pub ping_interval: Option<Duration>,
    /// The time within which the client must respond to a ping.
    pub ping_timeout: Duration,
    /// The minimum interval between the client's pings, or `None` for no limit.
    pub ping_min: Option<Duration>,
}

/// The reason why a connection closed early.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum Broken {
    Http1(hyper::Error),
    /// The client did not begin with the HTTP/2 preface.
    Preface(::h2::Error),
    Http2(::h2::Error),
    /// The connection failed.
    Socket(io::Error),
    #[error("the client did not respond to a keepalive ping")]
    Silent,
    #[error("got too many pings from the client")]
    TooManyPings,
}

impl Broken {
    /// Logs the error if it means that the server rejected the client, not that the client went
    /// away.
    fn log_refusal(&self, remote: Option<SocketAddr>) {
        let cause = match self {
            Broken::Http1(error) => return refusal::log_http1(remote, error),
            Broken::Preface(_) => {
                "the client did not send the HTTP/2 preface, and this port serves only gRPC; check its \
                 endpoint and TLS settings"
            }
            Broken::Http2(error) if !error.is_library() => return,
            Broken::Http2(error) if error.reason() == Some(::h2::Reason::ENHANCE_YOUR_CALM) => {
                "the client exceeded a limit on HTTP/2 headers, frames or resets"
            }
            Broken::Http2(_) => "the client violated the HTTP/2 protocol or sent an invalid header",
            Broken::TooManyPings => {
                "the client sends keepalive pings too often; see --grpc-keepalive-min-time"
            }
            Broken::Socket(_) | Broken::Silent => return,
        };
        refusal::log(remote, cause, self);
    }
}

/// Serves a connection until it closes. `known` is attached to each of its requests. Whatever is
/// rejected before `application` sees it is logged with the address `remote`.
pub fn serve(
    stream: impl Io,
    remote: Option<SocketAddr>,
    application: impl Application,
    known: Extensions,
    settings: &Settings,
) -> impl Future<Output = Result<(), Broken>> {
    // The first steps have their own box, so that an idle connection does not keep their state.
    let opening = Box::pin(open(stream, remote, application, known, *settings));
    async move {
        let served = match opening.await {
            Ok(serving) => serving.await,
            Err(broken) => Err(broken),
        };
        served.inspect_err(|broken| broken.log_refusal(remote))
    }
}

/// Detects the version, and returns the future that serves the connection.
async fn open(
    mut stream: impl Io,
    remote: Option<SocketAddr>,
    application: impl Application,
    known: Extensions,
    settings: Settings,
) -> Result<BoxFuture<'static, Result<(), Broken>>, Broken> {
    let mut preface = Preface::default();
    if settings.versions != Versions::Http1 {
        let reading = tokio::time::timeout(SILENCE, preface.read(&mut stream));
        let is_read = tokio::select! {
            read = reading => matches!(read, Ok(Ok(()))),
            () = application.stopping() => false,
        };
        if !is_read {
            return Ok(ready(Ok(())).boxed());
        }
    }

    let is_http2 = preface.is_http2() || settings.versions == Versions::Http2;
    let stream = Rewound::new(preface, stream);
    if is_http2 {
        let stream = AuthorityFilter::new(stream);
        let connection = h2::open(stream, remote, application, known, &settings).await?;
        return Ok(connection.serve().boxed());
    }
    Ok(http1::serve(stream, application, known).map_err(Broken::Http1).boxed())
}
