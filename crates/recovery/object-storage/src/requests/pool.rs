//! Connects to the servers of buckets, directly or through a proxy.

use std::io;

use http::{HeaderValue, Response, Uri, uri::Scheme};
use http_base::{Connection, Sender};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use object_store::client::HttpRequestBody;

use crate::requests::Failure;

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
            .map_err(|_| Failure::Unreached(format!("{host:?} is not a valid host name")))?;
        Ok((Origin { scheme, host, port }, name))
    }
}

/// Opens connections and keeps them.
pub(super) struct Pool {
    connector: tls::Connector,
    proxy: Option<tls::Proxy>,
    idle: http_base::Pool<Origin>,
}

/// A connection with an answer under way.
pub(super) type Busy = http_base::Busy<Origin>;

impl From<hyper::Error> for Failure {
    fn from(error: hyper::Error) -> Failure {
        Failure::cut(&error)
    }
}

impl Pool {
    pub(super) fn new(connector: tls::Connector, proxy: Option<tls::Proxy>) -> Pool {
        Pool { connector, proxy, idle: http_base::Pool::default() }
    }

    /// Sends a request over a connection that is kept, or over a new one.
    pub(super) async fn send(
        &self,
        origin: &Origin,
        request: http::Request<HttpRequestBody>,
    ) -> Result<(Response<Incoming>, Busy), Failure> {
        let request = request.map(|body| body.map_err(io::Error::other).boxed_unsync());
        self.idle.send(origin, request, self.open(origin)).await
    }

    async fn open(&self, origin: &Origin) -> Result<Sender, Failure> {
        let Origin { scheme, host, port } = origin;
        let proxy = self.proxy.as_ref().filter(|_| *scheme == tls::Scheme::Tls);
        let stream = self.connector.connect_via(proxy, *scheme, host, *port).await;
        let stream = stream.map_err(|error| match error {
            tls::Error::Handshake(_) => Failure::Certificate(error.to_string()),
            error => Failure::Unreached(error.to_string()),
        })?;
        Ok(Connection::over(Box::new(stream)).await?.spawn())
    }
}
