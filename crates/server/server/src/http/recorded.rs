//! Completes the record of a call that tonic serves, by following its request and response bodies.
//! Their messages count against the memory budget of the connection.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::Response;
use http_stack::{grpc::PREFIX_BYTES, payload::keeping};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use member_core::fair::memory::SMALL_BYTES;
use member_runtime::{
    admission::{
        calls::{self, Asked, Connection, Need, Record, Reservation},
        slow,
    },
    common::Failure,
};
use parking_lot::Mutex;
use tonic::{Status, body::Body};

/// The state of a request body, which lasts until the call ends.
#[derive(Clone)]
pub(super) struct Received(Arc<Mutex<Messages>>);

struct Messages {
    /// The bytes that the record does not have yet.
    unreported: u64,
    /// The memory of the largest message so far, because tonic keeps its buffer.
    memory: Reservation,
    need: Need,
    receive_max: usize,
    /// The part of the next message's prefix that has arrived.
    prefix: Vec<u8>,
    /// The bytes of the current message that have not arrived.
    left: usize,
}

impl Messages {
    /// Follows the prefixes in `data`, and reserves memory for each message before tonic allocates it.
    fn pass(&mut self, mut data: &[u8]) -> Result<(), Failure> {
        self.unreported += data.len() as u64;
        while !data.is_empty() {
            if self.left > 0 {
                let taken = self.left.min(data.len());
                (self.left, data) = (self.left - taken, &data[taken..]);
                continue;
            }
            self.prefix.push(data[0]);
            data = &data[1..];
            if let Ok([flag, length @ ..]) = <[u8; PREFIX_BYTES]>::try_from(&self.prefix[..]) {
                self.prefix.clear();
                self.left = u32::from_be_bytes(length) as usize;
                // The size of a compressed message is not known yet.
                let expected = if flag == 0 { self.left } else { self.left.saturating_mul(8) };
                let is_large = self.need == Need::Urgent && expected > SMALL_BYTES;
                let need = if is_large { Need::Ordinary } else { self.need };
                self.memory.grow_to(expected.min(self.receive_max), need)?;
                calls::note(|call| call.received(self.memory.bytes()));
                // The age is that of the current message, however its bytes are spread over frames.
                self.memory.set_waits_for_client(false);
            }
        }
        self.memory.set_waits_for_client(self.left > 0);
        Ok(())
    }
}

impl Received {
    /// Prepares for a body whose messages may have up to `receive_max` bytes.
    pub(super) fn new(connection: &Arc<Connection>, need: Need, receive_max: usize) -> Received {
        let (memory, prefix) = (connection.hold(0), Vec::new());
        let messages = Messages { unreported: 0, memory, need, receive_max, prefix, left: 0 };
        Received(Arc::new(Mutex::new(messages)))
    }

    /// Counts the messages of `body` as they are read.
    pub(super) fn follow(&self, body: Body) -> Body {
        Body::new(Requests { body, received: self.clone() })
    }

    fn take(&self) -> u64 {
        std::mem::take(&mut self.0.lock().unreported)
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
            self.received.0.lock().pass(data).map_err(Status::from)?;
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
    let (connection, record) = (record.connection().clone(), Some(record));
    response.map(|body| Body::new(Responses { body, received, slow, connection, record }))
}

/// Ends a call with its status, and logs it if it is unary and took longer than `slow`.
pub(super) fn finish(mut record: Record, status: Option<&Status>, slow: Duration) {
    record.end(status);
    if !record.is_stream() {
        slow::log_call(&record, slow);
    }
}

/// Returns the size of the message that begins in `data`, including its prefix.
fn message_bytes(data: &[u8]) -> Option<usize> {
    let [_flag, length @ ..] = *data.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES + u32::from_be_bytes(length) as usize)
}

struct Responses {
    body: Body,
    received: Received,
    slow: Duration,
    connection: Arc<Connection>,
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
        let mut frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        if let Some(data) = frame.as_mut().and_then(|frame| frame.as_mut().ok()?.data_mut()) {
            let unsent = this.connection.hold_unsent(data.len());
            *data = keeping(std::mem::take(data), unsent);
        }
        if let Some(Ok(frame)) = &frame
            && let Some(mut record) = this.record.take()
        {
            // A write has taken effect when its response begins. Its record must not depend on whether
            // the client reads the rest.
            let is_write =
                !record.is_stream() && matches!(record.asked(), Some(Asked::Proposal(_)));
            let whole = frame.data_ref().filter(|_| is_write).and_then(|data| message_bytes(data));
            let sent = whole.unwrap_or(frame.data_ref().map_or(0, Bytes::len));
            record.transferred(this.received.take(), sent as u64);
            match frame.trailers_ref() {
                Some(trailers) => {
                    finish(record, Status::from_header_map(trailers).as_ref(), this.slow)
                }
                None if whole.is_some() => finish(record, None, this.slow),
                None => this.record = Some(record),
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
