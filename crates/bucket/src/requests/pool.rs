//! Connections that are kept for the next request.

use std::{sync::Arc, time::Duration};

use http::{HeaderValue, Response, Uri, uri::Scheme};
use hyper::{body::Incoming, client::conn::http1::SendRequest};
use hyper_util::rt::TokioIo;
use object_store::client::HttpRequestBody;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::requests::{Failure, proxy::Proxy};

/// Connections that are kept at most.
const IDLE_MAX: usize = 8;
/// How long one is kept. Servers and what stands in between close them without a word after a while,
/// and a request that is sent then waits for its time limit.
const IDLE_FOR: Duration = Duration::from_secs(15);

type Sender = SendRequest<HttpRequestBody>;

/// The other end of connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    scheme: tls::Scheme,
    host: String,
    port: u16,
}

impl Origin {
    /// Of an absolute address, with the value of the header `host`.
    pub(super) fn of(uri: &Uri) -> Result<(Origin, HeaderValue), Failure> {
        let (scheme, usual) = match uri.scheme() {
            Some(scheme) if *scheme == Scheme::HTTPS => (tls::Scheme::Tls, 443),
            _ => (tls::Scheme::Plain, 80),
        };
        let host = uri.host().unwrap_or_default().to_owned();
        let port = uri.port_u16().unwrap_or(usual);
        let name = if port == usual { host.clone() } else { format!("{host}:{port}") };
        let name = HeaderValue::try_from(name)
            .map_err(|_| Failure::Unreached(format!("{host:?} is no name of a host")))?;
        Ok((Origin { scheme, host, port }, name))
    }
}

struct Idle {
    origin: Origin,
    sender: Sender,
    since: Instant,
}

/// Opens connections and keeps them.
pub(super) struct Pool {
    connector: tls::Connector,
    proxy: Option<Proxy>,
    idle: Arc<Mutex<Vec<Idle>>>,
}

/// A connection with an answer under way.
pub(super) struct Busy {
    origin: Origin,
    sender: Sender,
    idle: Arc<Mutex<Vec<Idle>>>,
}

impl Busy {
    /// Keeps the connection: its answer has been read.
    pub(super) fn rest(self) {
        let mut idle = self.idle.lock();
        if idle.len() == IDLE_MAX {
            idle.remove(0);
        }
        idle.push(Idle { origin: self.origin, sender: self.sender, since: Instant::now() });
    }
}

impl Pool {
    pub(super) fn new(connector: tls::Connector, proxy: Option<Proxy>) -> Pool {
        Pool { connector, proxy, idle: Arc::default() }
    }

    /// Sends a request over a connection that is kept, or over a new one.
    pub(super) async fn send(
        &self,
        origin: &Origin,
        mut request: http::Request<HttpRequestBody>,
    ) -> Result<(Response<Incoming>, Busy), Failure> {
        loop {
            let kept = self.kept(origin).await;
            let is_kept = kept.is_some();
            let mut sender = match kept {
                Some(sender) => sender,
                None => self.open(origin).await?,
            };
            match sender.try_send_request(request).await {
                Ok(response) => {
                    let idle = self.idle.clone();
                    return Ok((response, Busy { origin: origin.clone(), sender, idle }));
                }
                Err(mut error) => match error.take_message() {
                    // The server had closed it: nothing was sent.
                    Some(unsent) if is_kept => request = unsent,
                    _ => return Err(Failure::cut(error.error())),
                },
            }
        }
    }

    async fn kept(&self, origin: &Origin) -> Option<Sender> {
        loop {
            let mut sender = {
                let mut idle = self.idle.lock();
                idle.retain(|idle| idle.since.elapsed() < IDLE_FOR && !idle.sender.is_closed());
                let at = idle.iter().rposition(|idle| idle.origin == *origin)?;
                idle.remove(at).sender
            };
            if sender.ready().await.is_ok() {
                return Some(sender);
            }
        }
    }

    async fn open(&self, origin: &Origin) -> Result<Sender, Failure> {
        let Origin { scheme, host, port } = origin;
        let stream = match &self.proxy {
            Some(proxy) if *scheme == tls::Scheme::Tls && proxy.serves(host, *port) => {
                let tunnel = proxy.tunnel(&self.connector, host, *port).await;
                self.connector.secure(host, tunnel.map_err(Failure::Unreached)?).await
            }
            _ => self.connector.connect(*scheme, host, *port).await,
        };
        let stream = stream.map_err(|error| match error {
            tls::Error::Handshake(_) => Failure::Certificate(error.to_string()),
            error => Failure::Unreached(error.to_string()),
        })?;
        let shaken = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(|error| Failure::cut(&error))?;
        // Its errors are those of the request that is under way.
        tokio::spawn(async move { drop(connection.await) });
        Ok(sender)
    }
}
