//! The HTTP/1.1 client for requests to other members' peer URLs (`docs/internals/spec/http.md`,
//! section 4): members, versions, hashes, leases and promotions. Raft messages go through
//! `rafthttp` instead.
//!
//! A few idle connections are kept for each URL, because a follower forwards every keep-alive of
//! its clients. A request is retried only if a pooled connection was closed before the request was
//! sent. Other retries are up to the callers, which know what is safe to repeat.

pub mod cluster;
pub mod hash_kv;
pub mod lease;
pub mod promote;
pub mod reports;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use http_stack::base::{BodyError, Connection, Pool, Sender};
use rafthttp::{
    Dial,
    url::{PeerUrl, UrlError},
};
use thiserror::Error;
use tokio::{runtime::Handle, task::JoinSet, time::timeout};

/// The header with the cluster ID, in requests and responses.
pub const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

pub struct PeerClient {
    dial: Arc<dyn Dial>,
    /// The runtime that owns the connections, because they outlive the task that opened them.
    tasks: Handle,
    pool: Pool<PeerUrl>,
}

/// A request to one URL of a member.
pub struct PeerRequest<'a> {
    pub method: Method,
    /// The peer URL, such as `http://10.0.0.1:2380`.
    pub url: &'a str,
    pub path: &'a str,
    /// The headers other than `Host`.
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The timeout for the whole exchange.
    pub limit: Duration,
    /// The maximum length of the response body.
    pub response_bytes_max: usize,
}

impl<'a> PeerRequest<'a> {
    /// Creates a request without headers or a body, whose response may have up to 4 MiB.
    pub fn new(method: Method, url: &'a str, path: &'a str, limit: Duration) -> PeerRequest<'a> {
        let (headers, body) = Default::default();
        PeerRequest { method, url, path, headers, body, limit, response_bytes_max: 4 << 20 }
    }
}

pub struct PeerResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl PeerResponse {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

#[derive(Debug, Error)]
pub enum PeerError {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error("{0}")]
    Request(#[from] http::Error),
    #[error("{0}")]
    Dial(#[from] std::io::Error),
    #[error("{}", rafthttp::describe_http_error(.0))]
    Http(#[from] hyper::Error),
    #[error("context deadline exceeded")]
    Deadline,
    #[error("the response exceeds the limit of {0} bytes")]
    TooLong(usize),
}

impl PeerClient {
    pub fn new(dial: Arc<dyn Dial>, tasks: Handle) -> PeerClient {
        PeerClient { dial, tasks, pool: Pool::default() }
    }

    pub async fn send(&self, request: PeerRequest<'_>) -> Result<PeerResponse, PeerError> {
        let limit = request.limit;
        timeout(limit, self.exchange(request)).await.unwrap_or(Err(PeerError::Deadline))
    }

    async fn exchange(&self, request: PeerRequest<'_>) -> Result<PeerResponse, PeerError> {
        let url: PeerUrl = request.url.parse()?;
        let response_bytes_max = request.response_bytes_max;
        let (response, busy) =
            self.pool.send(&url, to_http(&url, request)?, self.open(&url)).await?;
        let (head, body) = response.into_parts();
        let body =
            http_stack::base::collect(body, response_bytes_max).await.map_err(
                |error| match error {
                    BodyError::Http(error) => PeerError::Http(error),
                    BodyError::TooLong(max) => PeerError::TooLong(max),
                },
            )?;
        busy.release();
        Ok(PeerResponse { status: head.status, headers: head.headers, body })
    }

    /// Opens a connection whose socket and task belong to `tasks` rather than to the caller's
    /// runtime. Dropping the future cancels the attempt.
    async fn open(&self, url: &PeerUrl) -> Result<Sender, PeerError> {
        let dial = self.dial.clone();
        let url = url.clone();
        let mut opening = JoinSet::new();
        let open = async move {
            let io = dial.dial(&url).await?;
            Ok(Connection::over(Box::new(io)).await?.spawn())
        };
        opening.spawn_on(open, &self.tasks);
        let opened = opening.join_next().await.expect("there is one task");
        opened.unwrap_or_else(|ended| Err(std::io::Error::other(ended).into()))
    }
}

fn to_http(
    url: &PeerUrl,
    request: PeerRequest<'_>,
) -> Result<Request<http_stack::base::Body>, PeerError> {
    let host = HeaderValue::from_str(url.authority()).map_err(http::Error::from)?;
    let mut message = Request::builder()
        .method(request.method)
        .uri(request.path)
        .body(http_stack::base::full(request.body))?;
    *message.headers_mut() = request.headers;
    message.headers_mut().insert(header::HOST, host);
    Ok(message)
}

#[cfg(test)]
mod tests;
