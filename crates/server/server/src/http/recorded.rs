//! Completes the record of a call that tonic serves, by following its request and response bodies.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::Response;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use member_runtime::{calls::Record, slow};
use tonic::{Status, body::Body};

/// The bytes of a request body that its record does not have yet.
#[derive(Clone, Default)]
pub(super) struct Received(Arc<AtomicU64>);

impl Received {
    /// Counts the bytes of `body` as they are read.
    pub(super) fn follow(&self, body: Body) -> Body {
        Body::new(Requests { body, received: self.clone() })
    }

    fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

struct Requests {
    body: Body,
    received: Received,
}

impl HttpBody for Requests {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            self.received.0.fetch_add(data.len() as u64, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// Keeps `record` until the response has its status. A unary call is logged if it takes longer than `slow`.
pub(super) fn respond(
    mut record: Record,
    received: Received,
    slow: Duration,
    response: Response<Body>,
) -> Response<Body> {
    record.transferred(received.take(), 0);
    if let Some(status) = Status::from_header_map(response.headers()) {
        finish(record, Some(&status), slow);
        return response;
    }
    response.map(|body| Body::new(Responses { body, received, slow, record: Some(record) }))
}

/// Ends a call with its status, and logs it if it is unary and took longer than `slow`.
pub(super) fn finish(mut record: Record, status: Option<&Status>, slow: Duration) {
    record.end(status);
    if !record.is_stream() {
        slow::log_call(&record, slow);
    }
}

struct Responses {
    body: Body,
    received: Received,
    slow: Duration,
    record: Option<Record>,
}

impl HttpBody for Responses {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        if let (Some(Ok(frame)), Some(record)) = (&frame, &mut this.record) {
            let sent = frame.data_ref().map_or(0, Bytes::len);
            record.transferred(this.received.take(), sent as u64);
            if let Some(trailers) = frame.trailers_ref()
                && let Some(record) = this.record.take()
            {
                finish(record, Status::from_header_map(trailers).as_ref(), this.slow);
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
