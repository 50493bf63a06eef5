//! Receives the whole message of a unary gRPC call before the call is served.

use std::{
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::{Bytes, BytesMut};
use h2::{RecvStream, server::SendResponse};
use http::request::Parts;

use super::{
    exchange::{Received, UnreadBody},
    sending::Outbound,
    unread::{self, Unread},
};
use crate::{Application, Held, framing, grpc::PREFIX_BYTES, payload::Payload};

/// A call on the fast path whose request has arrived.
pub struct UnaryCall {
    pub head: Parts,
    /// The only message of the request, without its prefix. It is not compressed.
    pub message: Bytes,
    pub respond: SendResponse<Payload>,
    /// Sends the data of a large response.
    pub outbound: Arc<Outbound>,
}

/// A call, and the part of its message that has arrived.
pub(super) struct Call {
    head: Parts,
    data: Bytes,
    stream: RecvStream,
    respond: SendResponse<Payload>,
    is_refused: bool,
    /// The cost of the frames that were read in this turn of the connection.
    read: isize,
    /// Receives the stream if the message is complete but the client has not closed its side.
    pub(super) rest: Option<UnreadBody>,
}

impl Call {
    /// Returns the message, if there is exactly one, it is not compressed, and it has at most `max`
    /// bytes.
    pub(super) fn message(&self, max: usize) -> Option<Bytes> {
        framing::single(&self.data, max)
    }

    /// Stops receiving, and converts the call for the fast path.
    pub(super) fn into_unary(self, message: Bytes, outbound: Arc<Outbound>) -> UnaryCall {
        if let Some(rest) = self.rest {
            rest.keep(self.stream);
        }
        UnaryCall { head: self.head, message, respond: self.respond, outbound }
    }

    /// Converts the call into an ordinary request.
    pub(super) fn into_request(self, unread: &Unread) -> (Parts, Received, SendResponse<Payload>) {
        let counted = unread.follow(self.stream.stream_id().as_u32(), self.read);
        let mut body = Received::new(self.data, self.stream);
        body.counted = Some(counted);
        (self.head, body, self.respond)
    }
}

/// A call whose message is being received.
pub(super) struct Receiving<M> {
    method: M,
    call: Call,
    /// The data of a message that arrived in several frames. The call's `data` is then empty.
    pieces: BytesMut,
    is_gone: bool,
    /// The memory for a message that did not arrive at once.
    held: Option<Held>,
}

impl<M> Receiving<M> {
    pub(super) fn new(
        method: M,
        head: Parts,
        stream: RecvStream,
        respond: SendResponse<Payload>,
    ) -> Receiving<M> {
        let call = Call {
            head,
            data: Bytes::new(),
            stream,
            respond,
            is_refused: false,
            read: 0,
            rest: None,
        };
        Receiving { method, call, pieces: BytesMut::new(), is_gone: false, held: None }
    }

    /// Reads the available data, and returns whether there is nothing more to wait for. It
    /// registers no waker, because the caller checks again whenever the connection receives data.
    pub(super) fn is_whole(&mut self, application: &impl Application) -> bool {
        let receive_max = application.receive_max();
        let mut cx = Context::from_waker(Waker::noop());
        self.call.read = 0;
        loop {
            if self.call.data.len().max(self.pieces.len()) > receive_max + PREFIX_BYTES {
                return true;
            }
            match self.call.stream.poll_data(&mut cx) {
                Poll::Pending if self.has_message() => {
                    self.call.rest = Some(UnreadBody::default());
                    return true;
                }
                Poll::Pending => return false,
                Poll::Ready(None) => return true,
                Poll::Ready(Some(Err(_))) => {
                    self.is_gone = true;
                    return true;
                }
                Poll::Ready(Some(Ok(data))) => {
                    let _over = self.call.stream.flow_control().release_capacity(data.len());
                    self.call.read += unread::cost(data.len());
                    self.add(data);
                    if !self.has_message() && !self.reserve(application) {
                        self.call.is_refused = true;
                        return true;
                    }
                }
            }
        }
    }

    fn received(&self) -> &[u8] {
        if self.pieces.is_empty() { &self.call.data } else { &self.pieces }
    }

    fn has_message(&self) -> bool {
        let received = self.received();
        framing::prefix(received).is_some_and(|(_, length)| received.len() >= PREFIX_BYTES + length)
    }

    /// Reserves memory for the rest of the message once its length is known. Returns false if that
    /// is refused.
    fn reserve(&mut self, application: &impl Application) -> bool {
        let Some((_, length)) = framing::prefix(self.received()).filter(|_| self.held.is_none())
        else {
            return true;
        };
        let expected = length.min(application.receive_max()) + PREFIX_BYTES;
        self.held = application.hold_message(expected);
        if self.held.is_some() {
            self.pieces.reserve(expected.saturating_sub(self.pieces.len()));
        }
        self.held.is_some()
    }

    fn add(&mut self, data: Bytes) {
        if self.call.data.is_empty() && self.pieces.is_empty() {
            self.call.data = data;
            return;
        }
        self.pieces.extend_from_slice(&std::mem::take(&mut self.call.data));
        self.pieces.extend_from_slice(&data);
    }

    /// Returns whether the application has refused the memory for the message.
    pub(super) fn is_refused(&self) -> bool {
        self.call.is_refused
    }

    pub(super) fn is_timed(&self) -> bool {
        self.call.head.headers.contains_key("grpc-timeout")
    }

    /// Returns the call with the data received so far, or `None` if its client has cancelled it.
    pub(super) fn take(mut self) -> Option<(M, Call)> {
        if !self.pieces.is_empty() {
            self.call.data = self.pieces.freeze();
        }
        (!self.is_gone).then_some((self.method, self.call))
    }
}
