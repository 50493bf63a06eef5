//! Ends the calls of the proxy: rewrites tonic's errors, closes streams at their cutoff, and
//! reports each call's status.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use http_stack::grpc::{too_large, unknown_encoding, unknown_method};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tonic::{Code, Status, body::Body};

use super::forward::REQUEST_MAX;

/// The error text of a call whose deadline has passed.
pub(crate) const EXPIRED: &str = "context deadline exceeded";

/// Resolves to the status with which a call ends early.
pub(crate) type Cutoff = Pin<Box<dyn Future<Output = Status> + Send>>;

/// Replaces the errors of tonic's own layers with those of etcd's gRPC library. `encoding` is that
/// of the request.
pub(crate) fn translate(path: &str, encoding: Option<&HeaderValue>, response: &mut HeaderMap) {
    let Some(status) = Status::from_header_map(response) else { return };
    match (status.code(), status.message()) {
        (Code::Unimplemented, "") => set_status(response, status.code(), &unknown_method(path)),
        (Code::Unimplemented, text) if text.starts_with("Content is compressed") => {
            let text = unknown_encoding(encoding.map_or(&[], HeaderValue::as_bytes));
            set_status(response, status.code(), &text);
        }
        (Code::OutOfRange, text) => {
            let Some(size) = oversized_bytes(text) else { return };
            set_status(response, Code::ResourceExhausted, &too_large(size, REQUEST_MAX));
        }
        _ => {}
    }
}

fn set_status(headers: &mut HeaderMap, code: Code, text: &str) {
    headers.insert(Status::GRPC_STATUS, HeaderValue::from(code as i32));
    http_stack::grpc::set_message(headers, text);
}

/// Extracts the size from tonic's "message length too large" error.
fn oversized_bytes(text: &str) -> Option<usize> {
    let tail = text.strip_prefix("Error, decoded message length too large: found ")?;
    tail.split(' ').next()?.parse().ok()
}

/// Reports the status of a call once. A call that is dropped without one was canceled by its
/// client.
pub(crate) struct Outcome(Option<Box<dyn FnOnce(Code) + Send>>);

impl Outcome {
    pub(crate) fn new(report: impl FnOnce(Code) + Send + 'static) -> Outcome {
        Outcome(Some(Box::new(report)))
    }

    /// Takes the status from the headers of a response, or later from its trailers. The body is
    /// closed early when `cutoff` resolves.
    pub(crate) fn follow(
        mut self,
        response: Response<Body>,
        cutoff: Option<Cutoff>,
    ) -> Response<Body> {
        if response.headers().contains_key(Status::GRPC_STATUS) {
            self.end(response.headers());
            return response;
        }
        response.map(|body| Body::new(Ending { body, cutoff, outcome: self }))
    }

    fn end(&mut self, headers: &HeaderMap) {
        if let Some(report) = self.0.take() {
            report(Status::from_header_map(headers).map_or(Code::Ok, |status| status.code()));
        }
    }
}

impl Drop for Outcome {
    fn drop(&mut self) {
        if let Some(report) = self.0.take() {
            report(Code::Cancelled);
        }
    }
}

/// A response body whose trailers decide the outcome of its call.
struct Ending {
    body: Body,
    cutoff: Option<Cutoff>,
    outcome: Outcome,
}

impl HttpBody for Ending {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match self.cutoff.as_mut().map(|cutoff| cutoff.as_mut().poll(cx)) {
            Some(Poll::Ready(status)) => {
                self.cutoff = None;
                Some(Err(status))
            }
            _ => ready!(Pin::new(&mut self.body).poll_frame(cx)),
        };
        let Some(frame) = frame else { return Poll::Ready(None) };

        // An error would reset the stream, and the client would not learn that it may try again.
        let frame = frame.unwrap_or_else(|status| {
            self.body = Body::empty();
            let mut trailers = HeaderMap::new();
            set_status(&mut trailers, status.code(), status.message());
            Frame::trailers(trailers)
        });
        if let Some(trailers) = frame.trailers_ref() {
            self.outcome.end(trailers);
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_whose_member_is_lost_ends_with_a_status() {
        let lost = tokio_stream::once(Err::<Frame<Bytes>, _>(Status::unavailable("lost")));
        let response = Response::new(Body::new(http_body_util::StreamBody::new(lost)));

        let body = Outcome::new(drop).follow(response, None).into_body();
        let ended = http_body_util::BodyExt::collect(body).await.unwrap();
        let status = Status::from_header_map(ended.trailers().unwrap()).unwrap();
        assert_eq!(status.code(), Code::Unavailable);
    }

    #[test]
    fn tonics_size_error_is_translated() {
        let text = "Error, decoded message length too large: found 3000000 bytes, the limit is: 2";
        assert_eq!(oversized_bytes(text), Some(3_000_000));
        assert_eq!(oversized_bytes("something else"), None);
        let mut response = Status::out_of_range(text).into_http::<()>();
        translate("/a/b", None, response.headers_mut());
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.message(), too_large(3_000_000, REQUEST_MAX));
    }
}
