//! Requests to other members over HTTP/1.1 on their peer URLs (`docs/internals/spec/http.md`, section 4):
//! members, versions, hashes, leases, promotion. Raft messages go through `transport`.
//!
//! A few idle connections per URL are kept, for a follower forwards every keep-alive of its clients.
//! Nothing is tried twice here, except where a kept connection turns out to be closed before the
//! request was sent: the callers know what may be repeated.

pub mod cluster;
pub mod hash_kv;
pub mod lease;
pub mod promote;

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

/// The cluster, in requests and answers.
pub const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

/// Asks other members.
pub struct PeerClient {
    dial: Arc<dyn Dial>,
    /// Where connections live: they are kept for others than those that opened them.
    tasks: Handle,
    pool: Pool<PeerUrl>,
}

/// A request to one URL of a member.
pub struct Ask<'a> {
    /// GET or POST.
    pub method: Method,
    /// The peer URL, such as `http://10.0.0.1:2380`.
    pub url: &'a str,
    /// The path below it.
    pub path: &'a str,
    /// Headers beside `Host`.
    pub headers: HeaderMap,
    /// The body; may be empty.
    pub body: Bytes,
    /// How long the whole may take.
    pub limit: Duration,
    /// How long an answer may be.
    pub answer_max: usize,
}

/// A member's HTTP response.
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

impl Answer {
    /// The body as text, for errors.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Why a member was not heard.
#[derive(Debug, Error)]
pub enum PeerError {
    /// The URL is none.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// The path or a header cannot be sent.
    #[error("{0}")]
    Request(#[from] http::Error),
    /// The member cannot be reached.
    #[error("{0}")]
    Dial(#[from] std::io::Error),
    /// It does not speak HTTP, or went away.
    #[error("{0}")]
    Http(#[from] hyper::Error),
    /// It took too long.
    #[error("context deadline exceeded")]
    Deadline,
    /// The answer is longer than any member's.
    #[error("the response exceeds the limit of {0} bytes")]
    TooLong(usize),
}

impl PeerClient {
    /// Opens connections by `dial`, as tasks of the runtime `tasks`.
    pub fn new(dial: Arc<dyn Dial>, tasks: Handle) -> PeerClient {
        PeerClient { dial, tasks, pool: Pool::default() }
    }

    /// Sends one request and reads the whole answer.
    pub async fn ask(&self, ask: Ask<'_>) -> Result<Answer, PeerError> {
        let limit = ask.limit;
        timeout(limit, self.exchange(ask)).await.unwrap_or(Err(PeerError::Deadline))
    }

    async fn exchange(&self, ask: Ask<'_>) -> Result<Answer, PeerError> {
        let url: PeerUrl = ask.url.parse()?;
        let answer_max = ask.answer_max;
        let (response, busy) = self.pool.send(&url, request(&url, ask)?, self.open(&url)).await?;
        let (head, body) = response.into_parts();
        let body =
            http_stack::base::collect(body, answer_max).await.map_err(|error| match error {
                BodyError::Http(error) => PeerError::Http(error),
                BodyError::TooLong(max) => PeerError::TooLong(max),
            })?;
        busy.release();
        Ok(Answer { status: head.status, headers: head.headers, body })
    }

    /// Opens a connection whose socket and task belong to `tasks`, not to the caller's thread. Gives up
    /// when the caller does.
    async fn open(&self, url: &PeerUrl) -> Result<Sender, PeerError> {
        let (dial, url) = (self.dial.clone(), url.clone());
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

fn request(url: &PeerUrl, ask: Ask<'_>) -> Result<Request<http_stack::base::Body>, PeerError> {
    // A Unix socket has no host.
    let host = if url.scheme().is_unix() { "localhost" } else { url.authority() };
    let host = HeaderValue::from_str(host).map_err(http::Error::from)?;
    let mut request = Request::builder()
        .method(ask.method)
        .uri(ask.path)
        .body(http_stack::base::full(ask.body))?;
    *request.headers_mut() = ask.headers;
    request.headers_mut().insert(header::HOST, host);
    Ok(request)
}

#[cfg(test)]
mod tests;
