//! Connects to the servers of buckets, directly or through a proxy.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderValue, Response, Uri, uri::Scheme};
use http_body_util::BodyExt as _;
use http_stack::base::{Connection, Sender};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use object_store::client::{HttpError, HttpErrorKind, HttpRequestBody};

use crate::{progress::Progress, requests::SendError};

/// The number of bytes of an upload that a connection is given at once.
const PIECE_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    scheme: tls::Scheme,
    host: String,
    port: u16,
}

impl Origin {
    /// Returns the origin of an absolute URI, and the value of its `Host` header.
    pub(super) fn of(uri: &Uri) -> Result<(Origin, HeaderValue), SendError> {
        let (scheme, usual) = match uri.scheme() {
            Some(scheme) if *scheme == Scheme::HTTPS => (tls::Scheme::Tls, 443),
            _ => (tls::Scheme::Plain, 80),
        };
        // The library signs the host in lower case.
        let host = uri.host().unwrap_or_default().to_ascii_lowercase();
        let port = uri.port_u16().unwrap_or(usual);
        let name = if port == usual { host.clone() } else { format!("{host}:{port}") };
        let name = HeaderValue::try_from(name)
            .map_err(|_| SendError::Unreached(format!("{host:?} is not a valid host name")))?;
        Ok((Origin { scheme, host, port }, name))
    }
}

pub(super) struct Pool {
    connector: tls::Connector,
    proxy: Option<tls::Proxy>,
    idle: http_stack::base::Pool<Origin>,
}

/// A connection whose response is still being read.
pub(super) type Busy = http_stack::base::Busy<Origin>;

impl Pool {
    pub(super) fn new(connector: tls::Connector, proxy: Option<tls::Proxy>) -> Pool {
        Pool { connector, proxy, idle: http_stack::base::Pool::default() }
    }

    /// Sends a request over an idle connection, or over a new one.
    pub(super) async fn send(
        &self,
        origin: &Origin,
        request: http::Request<HttpRequestBody>,
    ) -> Result<(Response<Incoming>, Busy), SendError> {
        let progress = Progress::current();
        let request =
            request.map(|body| Pieces { body, rest: Bytes::new(), progress }.boxed_unsync());
        self.idle.send(origin, request, self.open(origin)).await
    }

    async fn open(&self, origin: &Origin) -> Result<Sender, SendError> {
        let Origin { scheme, host, port } = origin;
        let proxy = self.proxy.as_ref().filter(|_| *scheme == tls::Scheme::Tls);
        let stream = self.connector.connect_via(proxy, *scheme, host, *port).await;
        let stream = stream.map_err(|error| match error {
            tls::Error::Handshake(_) => SendError::Certificate(error.to_string()),
            error => SendError::Unreached(error.to_string()),
        })?;
        Ok(Connection::over(Box::new(stream)).await?.spawn())
    }
}

/// The body of a request. A connection takes its next piece only when it has sent earlier ones, so
/// each piece counts as progress.
struct Pieces {
    body: HttpRequestBody,
    rest: Bytes,
    progress: Progress,
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        while self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
                return Poll::Ready(None);
            };
            self.rest = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        }
        self.progress.report();
        let bytes = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let unread = self.body.size_hint().exact();
        unread.map_or_else(SizeHint::new, |bytes| {
            SizeHint::with_exact(bytes + self.rest.len() as u64)
        })
    }
}

/// The body of a response. It reports progress, and returns its connection to the pool at its end.
pub(super) struct ResponseBody {
    body: Incoming,
    connection: Option<Busy>,
}

impl ResponseBody {
    pub(super) fn new(body: Incoming, connection: Busy) -> ResponseBody {
        let mut response = ResponseBody { body, connection: Some(connection) };
        response.release_at_end(false);
        response
    }

    fn release_at_end(&mut self, has_ended: bool) {
        if (has_ended || self.body.is_end_stream())
            && let Some(connection) = self.connection.take()
        {
            connection.release();
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let failed = |error| HttpError::new(HttpErrorKind::Interrupted, SendError::from(error));
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose().map_err(failed)?;
        Progress::current().report();
        self.release_at_end(frame.is_none());
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    /// Hides the announced size, because readers would allocate whatever a server claims.
    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_sent_as_it_is_signed() {
        let (_, host) = Origin::of(&Uri::from_static("http://MinIO.Example:9000/b")).unwrap();
        assert_eq!(host, "minio.example:9000");
    }
}
