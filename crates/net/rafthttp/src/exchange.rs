//! Requests to a peer over one HTTP/1.1 connection, with the peer protocol's limits and errors.

use std::{io, time::Duration};

use bytes::Bytes;
use http::{Request, Response, header};
use http_stack::base::{Body, BodyError, Connection};
use hyper::body::Incoming;

use crate::{config::Config, dial::dial, io::WriteDeadline, url::PeerUrl};

/// The largest body that is read of an answer which is not a stream.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// An open connection to a peer.
pub(crate) struct Exchange(Connection);

/// The connection broke or the peer does not speak HTTP.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{}", describe(.0))]
    Http(#[from] hyper::Error),
    #[error("{0}: i/o timeout")]
    TimedOut(&'static str),
}

/// An HTTP error with what caused it: hyper's own text names only the kind.
fn describe(error: &hyper::Error) -> String {
    match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

/// Waits no longer than `limit`; `what` says for what in the error.
pub(crate) async fn within<T, E: Into<ExchangeError>>(
    limit: Duration,
    what: &'static str,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, ExchangeError> {
    match tokio::time::timeout(limit, work).await {
        Ok(done) => done.map_err(Into::into),
        Err(_) => Err(ExchangeError::TimedOut(what)),
    }
}

impl Exchange {
    /// Connects to `url`.
    pub(crate) async fn open(config: &Config, url: &PeerUrl) -> Result<Exchange, ExchangeError> {
        Exchange::open_patient(config, url, config.timing.stalled).await
    }

    /// Connects to `url`; a write may wait for `stalled`.
    pub(crate) async fn open_patient(
        config: &Config,
        url: &PeerUrl,
        stalled: Duration,
    ) -> Result<Exchange, ExchangeError> {
        let io = dial(&*config.dial, url, config.timing.fresh_dial).await?;
        Ok(Exchange(Connection::over(Box::new(WriteDeadline::new(io, stalled))).await?))
    }

    /// Sends `request` and waits for the head of the answer.
    pub(crate) async fn send(
        &mut self,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, ExchangeError> {
        Ok(self.0.send(request).await?)
    }

    /// Like [`Exchange::send`], but returns `None` if the connection was already closed, so that none
    /// of the request was written. After an error the peer may have received the request.
    pub(crate) async fn try_send(
        &mut self,
        request: Request<Body>,
    ) -> Result<Option<Response<Incoming>>, ExchangeError> {
        Ok(self.0.try_send(request).await?)
    }

    /// The next bytes of a body; `None` at its end.
    pub(crate) async fn chunk(
        &mut self,
        body: &mut Incoming,
    ) -> Option<Result<Bytes, ExchangeError>> {
        Some(self.0.chunk(body).await?.map_err(Into::into))
    }

    /// The whole body of an answer, cut off where it is too long to be one of a member.
    pub(crate) async fn collect(&mut self, body: Incoming) -> Result<Bytes, ExchangeError> {
        self.0.collect(body, ANSWER_BYTES_MAX).await.map_err(|error| match error {
            BodyError::Http(error) => error.into(),
            BodyError::TooLong(_) => io::Error::new(
                io::ErrorKind::InvalidData,
                "the peer's response exceeds the size limit",
            )
            .into(),
        })
    }

    /// True when the connection can take another request, as far as one can tell without asking.
    pub(crate) fn is_reusable(&self) -> bool {
        self.0.is_reusable()
    }
}

/// A request to `url` with the path and body given.
pub(crate) fn request(
    method: http::Method,
    url: &PeerUrl,
    path: &str,
    body: Body,
) -> Result<Request<Body>, ExchangeError> {
    // A Unix socket has no host; Go sends its path, which is no valid header.
    let host = if url.scheme().is_unix() { "localhost" } else { url.authority() };
    Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, host)
        .body(body)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error).into())
}
