//! Unary calls of gRPC whose message is received before anything is done about them.

use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use h2::{RecvStream, server::SendResponse};
use http::request::Parts;

use super::exchange::Received;
use crate::{framing, grpc::PREFIX_BYTES, payload::Payload};

/// A call with what has come of its message.
pub struct Call {
    head: Parts,
    data: Bytes,
    stream: RecvStream,
    respond: SendResponse<Payload>,
}

impl Call {
    /// Its message, if that is one, not compressed, and of at most `max` bytes.
    pub fn message(&self, max: usize) -> Option<Bytes> {
        message(&self.data, max)
    }

    /// The headers of the request, and the way of its answer; nothing more is received.
    pub fn accept(self) -> (Parts, SendResponse<Payload>) {
        (self.head, self.respond)
    }

    /// The call as any other request.
    pub(super) fn into_request(self) -> (Parts, Received, SendResponse<Payload>) {
        (self.head, Received::new(self.data, self.stream), self.respond)
    }
}

/// The one plain message that `data` is, if that is what it is.
fn message(data: &Bytes, max: usize) -> Option<Bytes> {
    let (flag, length) = framing::prefix(data)?;
    let plain = flag == 0 && length == data.len() - PREFIX_BYTES && length <= max;
    plain.then(|| data.slice(PREFIX_BYTES..))
}

/// A call whose message is being received.
pub(super) struct Receiving<M> {
    method: M,
    call: Call,
    /// Pieces of a message that came in several; the call's `data` is empty then.
    pieces: BytesMut,
    is_gone: bool,
}

impl<M> Receiving<M> {
    pub(super) fn new(
        method: M,
        head: Parts,
        stream: RecvStream,
        respond: SendResponse<Payload>,
    ) -> Receiving<M> {
        let call = Call { head, data: Bytes::new(), stream, respond };
        Receiving { method, call, pieces: BytesMut::new(), is_gone: false }
    }

    /// Takes what has come; whether there is nothing more to wait for. No waker is left behind: the
    /// caller asks again whenever the connection has received something.
    pub(super) fn is_whole(&mut self, receive_max: usize) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        loop {
            if self.call.data.len().max(self.pieces.len()) > receive_max + PREFIX_BYTES {
                return true;
            }
            match self.call.stream.poll_data(&mut cx) {
                Poll::Pending => return false,
                Poll::Ready(None) => return true,
                Poll::Ready(Some(Err(_))) => {
                    self.is_gone = true;
                    return true;
                }
                Poll::Ready(Some(Ok(data))) => {
                    let _over = self.call.stream.flow_control().release_capacity(data.len());
                    self.add(data);
                }
            }
        }
    }

    fn add(&mut self, data: Bytes) {
        if self.call.data.is_empty() && self.pieces.is_empty() {
            self.call.data = data;
            return;
        }
        self.pieces.extend_from_slice(&std::mem::take(&mut self.call.data));
        self.pieces.extend_from_slice(&data);
    }

    /// Whether its client says how long it may take.
    pub(super) fn is_timed(&self) -> bool {
        self.call.head.headers.contains_key("grpc-timeout")
    }

    /// The call with what has come of its message; `None` if its client has gone.
    pub(super) fn take(mut self) -> Option<(M, Call)> {
        if !self.pieces.is_empty() {
            self.call.data = self.pieces.freeze();
        }
        (!self.is_gone).then_some((self.method, self.call))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_plain_message_is_taken_and_nothing_else() {
        let of = |bytes: &'static [u8]| message(&Bytes::from_static(bytes), 3);
        assert_eq!(of(b"\0\0\0\0\x02ab").unwrap(), "ab");
        assert_eq!(of(b"\0\0\0\0\0").unwrap(), "");
        for other in [
            &b""[..],
            b"\0\0\0",
            b"\x01\0\0\0\x02ab",
            b"\0\0\0\0\x02a",
            b"\0\0\0\0\x02abc",
            b"\0\0\0\0\x01a\0\0\0\0\x01b",
            b"\0\0\0\0\x04abcd",
        ] {
            assert_eq!(of(other), None, "{other:?}");
        }
    }
}
