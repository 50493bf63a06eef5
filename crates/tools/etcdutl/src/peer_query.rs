//! Queries members for their Raft state on the peer port. The client port cannot be used: without
//! quorum it cannot authenticate users, and after a restart it does not respond at all.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use datadir::DataDir;
use futures_util::future::join_all;
use go_flags::progress::Step;
use http::{Method, StatusCode};
use rafthttp::{Dial, url::PeerUrl};
use repair::reports::{MemberReport, PATH, QUORUM_QUERY, RESPONSE_BYTES_MAX};

use crate::certificates::Certificates;

/// The timeout for connecting, which is how long an unreachable machine delays a query.
const DIAL_LIMIT: Duration = Duration::from_secs(3);
/// The timeout for a response. A member tries for three election timeouts to reach a quorum.
const RESPONSE_LIMIT: Duration = Duration::from_secs(20);

pub(crate) enum Reply {
    Reported(Box<MemberReport>),
    /// The connection was refused, or the machine cannot be reached.
    Unreachable,
    /// The peer accepts connections, but does not respond.
    Stalled,
    /// The peer responded, but not with its Raft state.
    Failed(String),
}

impl Reply {
    /// Returns the Raft state of a member that has data.
    pub(crate) fn into_state(self) -> Option<MemberReport> {
        match self {
            Reply::Reported(state) if state.has_data() => Some(*state),
            _ => None,
        }
    }
}

/// The status and body of a response, or the reason why there is none.
pub(crate) type Response = Result<(StatusCode, Bytes), Reply>;

/// A client of peer ports.
pub(crate) struct PeerQuery {
    runtime: tokio::runtime::Runtime,
    plain: tls::Connector,
    /// A failure to read the files matters only for a URL with TLS.
    tls: Result<tls::Connector>,
}

impl PeerQuery {
    /// Uses the peer certificates that the member in `dir` has recorded, unless `flags` name
    /// others.
    pub(crate) fn new(flags: &Certificates, dir: Option<&DataDir>) -> Result<PeerQuery> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let options = tls::ClientOptions { dial_timeout: DIAL_LIMIT, ..Default::default() };
        let recorded = dir.and_then(DataDir::record).map(|record| record.peer_tls);
        let plain = tls::Connector::plain(&options);
        let tls = flags.or(recorded.unwrap_or_default()).connector(dir, options);
        Ok(PeerQuery { runtime, plain, tls })
    }

    /// Queries all of these URLs at once.
    pub(crate) fn ask(&self, urls: &[String]) -> Vec<Reply> {
        let _step = Step::begin(format!("Waiting for {}", urls.join(", ")));
        let path = format!("{PATH}?{QUORUM_QUERY}");
        let read = |response: Response| match response {
            Ok((status, body)) => read_report(status, &body).unwrap_or_else(failed),
            Err(reply) => reply,
        };
        self.send(urls, &path, None, RESPONSE_LIMIT).into_iter().map(read).collect()
    }

    /// Sends a request to all of these URLs at once. It is a POST if it has a body.
    pub(crate) fn send(
        &self,
        urls: &[String],
        path: &str,
        body: Option<Bytes>,
        limit: Duration,
    ) -> Vec<Response> {
        self.runtime.block_on(join_all(urls.iter().map(async |url| {
            match tokio::time::timeout(limit, self.send_one(url, path, body.clone())).await {
                Ok(response) => response.unwrap_or_else(|error| Err(failed(error))),
                Err(_) => Err(Reply::Stalled),
            }
        })))
    }

    async fn send_one(&self, url: &str, path: &str, body: Option<Bytes>) -> Result<Response> {
        let url: PeerUrl = url.parse()?;
        let is_tls = url.is_tls;
        let connector = match &self.tls {
            _ if !is_tls => &self.plain,
            Ok(connector) => connector,
            // Without certificates, a connection attempt still shows whether the peer is
            // unreachable.
            Err(_) => &self.plain,
        };
        let stream = match connector.dial(&url).await {
            Ok(stream) => stream,
            Err(error) => return Ok(Err(self.explain_dial(error, is_tls))),
        };

        let mut connection = http_stack::base::Connection::over(Box::new(stream)).await?;
        let host = url.authority();
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let request = http::Request::builder().method(method).uri(path).header("host", host);
        let body = http_stack::base::full(body.unwrap_or_default());
        let response = connection.send(request.body(body)?).await;

        // With TLS 1.3, a server rejects the client's certificate only after the handshake.
        let response = response.map_err(|error| match is_tls {
            true => anyhow!(error).context(
                "the peer closed the TLS connection, so it may have rejected the certificate",
            ),
            false => anyhow!(error),
        })?;
        let status = response.status();
        Ok(Ok((status, connection.collect(response.into_body(), RESPONSE_BYTES_MAX).await?)))
    }

    /// Tells a peer that is down from one that may be part of a quorum.
    fn explain_dial(&self, error: std::io::Error, is_tls: bool) -> Reply {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        match (cause, &self.tls) {
            (Some(tls::Error::Dial { .. } | tls::Error::DialTimeout(_)), _) => Reply::Unreachable,
            (Some(tls::Error::HandshakeTimeout), _) => Reply::Stalled,
            (_, Err(files)) if is_tls => Reply::Failed(format!("{files:#}")),
            _ => failed(error.into()),
        }
    }
}

fn read_report(status: StatusCode, body: &[u8]) -> Result<Reply> {
    ensure!(status != 404, "the peer runs etcd, which has no member reports");
    ensure!(status != 403, "the peer serves only members; pass a peer certificate with --cert");
    ensure!(status.is_success(), "the peer responded with {status}");
    Ok(Reply::Reported(serde_json::from_slice(body)?))
}

fn failed(error: anyhow::Error) -> Reply {
    Reply::Failed(format!("{error:#}"))
}
