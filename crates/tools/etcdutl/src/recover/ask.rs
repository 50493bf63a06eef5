//! Asks members for their standing on the peer port. Without a quorum the client port logs nobody in, and
//! after a restart it does not answer at all.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::join_all;
use rafthttp::{Dial, url::PeerUrl};
use repair::standing::{ANSWER_BYTES_MAX, PATH, QUORUM_QUERY, Standing};

/// The time for a connection to open: a machine that is gone costs so much.
const DIAL_LIMIT: Duration = Duration::from_secs(3);
/// The time for an answer. A member tries for three election timeouts to reach a quorum.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);

/// The outcome of a question to one URL.
pub(super) enum Reply {
    Told(Standing),
    /// Nothing listens there, or the machine cannot be reached.
    Silent,
    /// Something listens, and may be a member that has a quorum.
    Unclear(String),
}

pub(super) struct Asker {
    runtime: tokio::runtime::Runtime,
    tls: tls::ClientOptions,
}

impl Asker {
    pub(super) fn new(tls: tls::ClientOptions) -> Result<Asker> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Asker { runtime, tls: tls::ClientOptions { dial_timeout: DIAL_LIMIT, ..tls } })
    }

    /// Asks all of these at once.
    pub(super) fn ask(&self, urls: &[String]) -> Vec<Reply> {
        self.runtime.block_on(join_all(urls.iter().map(async |url| {
            match tokio::time::timeout(ANSWER_LIMIT, self.ask_one(url)).await {
                Ok(reply) => reply.unwrap_or_else(|error| Reply::Unclear(format!("{error:#}"))),
                Err(_) => {
                    Reply::Unclear("the peer accepts connections but does not respond".to_owned())
                }
            }
        })))
    }

    async fn ask_one(&self, url: &str) -> Result<Reply> {
        let url: PeerUrl = url.parse()?;
        let connector = match url.scheme().is_tls() {
            true => tls::Connector::new(self.tls.clone())?,
            false => tls::Connector::plain(&self.tls),
        };
        let stream = match connector.dial(&url).await {
            Err(error) if is_unreachable(&error) => return Ok(Reply::Silent),
            stream => stream?,
        };
        let mut connection = http_base::Connection::over(Box::new(stream)).await?;
        let host = if url.scheme().is_unix() { "localhost" } else { url.authority() };
        let request = http::Request::get(format!("{PATH}?{QUORUM_QUERY}")).header("host", host);
        let answer = connection.send(request.body(http_base::empty())?).await?;
        let status = answer.status();
        ensure!(status != 404, "the peer runs etcd or an earlier release of oxetcd");
        ensure!(status.is_success(), "the peer responded with {status}");
        let body = connection.collect(answer.into_body(), ANSWER_BYTES_MAX).await?;
        Ok(Reply::Told(serde_json::from_slice(&body)?))
    }
}

fn is_unreachable(error: &std::io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(tls::Error::Dial { .. } | tls::Error::DialTimeout(_)))
}
