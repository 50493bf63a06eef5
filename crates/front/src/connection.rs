//! A connection, from its first byte on: which HTTP its client speaks, and who goes on with it.

use std::{fmt, io, time::Duration};

use http::Extensions;
use http_limits::SILENCE;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    application::Application,
    authority::AuthorityShim,
    h2, http1,
    preface::{Preface, Rewound},
};

/// Which versions of HTTP a client may speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    /// HTTP/1 and HTTP/2.
    All,
    /// HTTP/1 alone.
    Http1,
    /// HTTP/2 alone.
    Http2,
}

/// How a connection is served.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Versions of HTTP that the client may speak.
    pub versions: Versions,
    /// Streams of HTTP/2 that may be open.
    pub concurrent_streams_max: u32,
    /// Time without a byte before the client is pinged; `None` for never.
    pub ping_interval: Option<Duration>,
    /// Time that a ping may go unanswered.
    pub ping_timeout: Duration,
    /// Time between two pings of the client; `None` for no limit.
    pub ping_min: Option<Duration>,
}

/// Why a connection ended early.
#[derive(Debug)]
pub enum Broken {
    /// A mistake in HTTP/1, or its connection failed.
    Http1(hyper::Error),
    /// A mistake in HTTP/2.
    Http2(::h2::Error),
    /// The connection failed.
    Socket(io::Error),
    /// The client does not answer pings.
    Silent,
    /// The client pings too often.
    TooManyPings,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Broken::Http1(error) => error.fmt(f),
            Broken::Http2(error) => error.fmt(f),
            Broken::Socket(error) => error.fmt(f),
            Broken::Silent => f.write_str("the client does not answer pings"),
            Broken::TooManyPings => f.write_str("got too many pings from the client"),
        }
    }
}

/// Serves a connection to its end. `known` goes with each of its requests.
pub async fn serve<S, A>(
    mut stream: S,
    application: A,
    known: Extensions,
    settings: &Settings,
) -> Result<(), Broken>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Application,
{
    if settings.versions == Versions::Http1 {
        return http1::serve(stream, application, known).await.map_err(Broken::Http1);
    }
    let mut preface = Preface::default();
    let read = tokio::select! {
        read = tokio::time::timeout(SILENCE, preface.read(&mut stream)) => read,
        () = application.stopping() => return Ok(()),
    };
    if !matches!(read, Ok(Ok(()))) {
        return Ok(());
    }
    let is_http2 = preface.is_http2() || settings.versions == Versions::Http2;
    let stream = Rewound::new(preface, stream);
    if is_http2 {
        return h2::serve(AuthorityShim::new(stream), application, known, settings).await;
    }
    http1::serve(stream, application, known).await.map_err(Broken::Http1)
}
