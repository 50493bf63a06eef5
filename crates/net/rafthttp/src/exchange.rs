//! Sends requests to a peer over one HTTP/1.1 connection, with the peer protocol's limits and
//! errors.

use std::{io, time::Duration};

use bytes::Bytes;
use http::{Request, Response, header};
use http_stack::base::{Body, BodyError, Connection};
use hyper::body::Incoming;

use crate::{config::Config, dial::dial, io::WriteDeadline, url::PeerUrl};

/// The size limit of a response body that is not a stream.
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 * 1024;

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

/// Formats a hyper error with its cause, because its own text names only the kind.
fn describe(error: &hyper::Error) -> String {
    match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

/// Runs `work` with a timeout. `what` names the operation in the error.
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
    pub(crate) async fn open(config: &Config, url: &PeerUrl) -> Result<Exchange, ExchangeError> {
        Exchange::open_with_timeout(config, url, config.timing.stalled).await
    }

    /// Connects to `url`, with `stalled` as the write timeout.
    pub(crate) async fn open_with_timeout(
        config: &Config,
        url: &PeerUrl,
        stalled: Duration,
    ) -> Result<Exchange, ExchangeError> {
        let io = dial(&*config.dial, url, config.timing.fresh_dial).await?;
        Ok(Exchange(Connection::over(Box::new(WriteDeadline::new(io, stalled))).await?))
    }

    /// Sends `request` and waits for the response headers.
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

    /// Returns the next chunk of a body, or `None` at its end.
    pub(crate) async fn chunk(
        &mut self,
        body: &mut Incoming,
    ) -> Option<Result<Bytes, ExchangeError>> {
        Some(self.0.chunk(body).await?.map_err(Into::into))
    }

    /// Reads a whole response body, and fails if it exceeds the size limit.
    pub(crate) async fn collect(&mut self, body: Incoming) -> Result<Bytes, ExchangeError> {
        self.0.collect(body, RESPONSE_BYTES_MAX).await.map_err(|error| match error {
            BodyError::Http(error) => error.into(),
            BodyError::TooLong(_) => io::Error::new(
                io::ErrorKind::InvalidData,
                "the peer's response exceeds the size limit",
            )
            .into(),
        })
    }

    /// Returns whether the connection still appears to be open for another request.
    pub(crate) fn is_reusable(&self) -> bool {
        self.0.is_reusable()
    }
}

pub(crate) fn request(
    method: http::Method,
    url: &PeerUrl,
    path: &str,
    body: Body,
) -> Result<Request<Body>, ExchangeError> {
    // Go sends the socket's path as the host, but that is not a valid header value.
    let host = if url.scheme().is_unix() { "localhost" } else { url.authority() };
    Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, host)
        .body(body)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error).into())
}
