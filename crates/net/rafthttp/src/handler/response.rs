//! Builds the responses of the peer routes, with the headers that Go's `net/http` sets.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use api::ids::ClusterId;
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use hyper::body::{Frame, SizeHint};

use crate::{headers, outbox::StreamBody};

pub(crate) type Response = http::Response<Body>;

/// A response body: either fixed bytes, or a stream that lasts as long as its connection.
pub struct Body(Kind);

enum Kind {
    Full(Bytes),
    Stream(Box<StreamBody>),
}

impl Body {
    pub fn full(bytes: impl Into<Bytes>) -> Body {
        Body(Kind::Full(bytes.into()))
    }

    pub(super) fn stream(stream: StreamBody) -> Body {
        Body(Kind::Stream(Box::new(stream)))
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match &mut self.0 {
            Kind::Full(bytes) if bytes.is_empty() => Poll::Ready(None),
            Kind::Full(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Kind::Stream(stream) => Pin::new(&mut **stream).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.0, Kind::Full(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Kind::Stream(_) => SizeHint::default(),
        }
    }
}

/// Returns an error response like Go's `http.Error`.
pub(super) fn text(status: StatusCode, reason: &str) -> Response {
    let mut response = Response::new(Body::full(format!("{reason}\n")));
    *response.status_mut() = status;
    content_type(&mut response, "text/plain; charset=utf-8");
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, nosniff);
    response
}

/// Returns the response to a message that the member rejects, which also closes the connection.
///
/// etcd intends to send 403 to a removed member here, which makes the sender stop. It never does,
/// because its error type does not quite implement the interface that the handler checks for. A 403
/// would also stop a member that merely has an outdated ID for this one, so this keeps etcd's
/// actual behaviour.
pub(super) fn processing_failed(reason: &str) -> Response {
    let mut response = text(StatusCode::INTERNAL_SERVER_ERROR, reason);
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

pub(super) fn no_content() -> Response {
    let mut response = Response::new(Body::full(Bytes::new()));
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

pub(super) fn content_type(response: &mut Response, value: &'static str) {
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(value));
}

/// Adds the cluster ID header, which every response has once the method has been accepted.
pub(super) fn of_cluster(mut response: Response, cluster: ClusterId) -> Response {
    response.headers_mut().insert(headers::CLUSTER_ID, headers::id_value(cluster.0));
    response
}
