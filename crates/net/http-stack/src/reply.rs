//! Builds HTTP responses whose whole body is in memory.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use tonic::body::Body;

const TEXT: &str = "text/plain; charset=utf-8";

pub fn reply(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Returns an error in the format of Go's `http.Error`, which etcd uses.
pub fn go_error(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = reply(status, TEXT, format!("{text}\n"));
    let no_sniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, no_sniff);
    response
}

/// Returns status 405 with the allowed methods.
pub fn method_not_allowed(allowed: &'static str) -> Response<Body> {
    let mut response = go_error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}
