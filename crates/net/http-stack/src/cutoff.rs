//! Closes a gRPC response stream early, with a status in its trailers.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use hyper::body::{Body as HttpBody, Frame};
use tonic::{Status, body::Body};

use crate::grpc::{deadline, set_message};

/// Starts the timer of a request that has a `grpc-timeout`. It resolves to the status of an expired call.
pub fn expiry(request: &HeaderMap) -> Option<impl Future<Output = Status> + Send + use<>> {
    let timer = tokio::time::sleep(deadline(request)?);
    Some(async move {
        timer.await;
        Status::deadline_exceeded("context deadline exceeded")
    })
}

/// Passes `stream` on until `end` resolves, and then drops it and sends that status.
pub fn until(stream: Body, end: impl Future<Output = Status> + Send + 'static) -> Body {
    Body::new(Until { stream: Some(stream), end: Box::pin(end) })
}

struct Until {
    /// `None` once `end` has resolved.
    stream: Option<Body>,
    end: Pin<Box<dyn Future<Output = Status> + Send>>,
}

impl HttpBody for Until {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Until { stream, end } = &mut *self;
        let Some(body) = stream else { return Poll::Ready(None) };
        let Poll::Ready(status) = end.as_mut().poll(cx) else {
            return Pin::new(body).poll_frame(cx);
        };
        *stream = None;
        let mut trailers = HeaderMap::new();
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from(status.code() as i32));
        set_message(&mut trailers, status.message());
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.stream.as_ref().is_none_or(HttpBody::is_end_stream)
    }
}
