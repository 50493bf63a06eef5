//! Reads and decodes the request messages of a call. They count against the memory budget of its
//! connection.

use std::{
    future::poll_fn,
    io::{self, Read as _},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use api::error::Code;
use bytes::{Buf as _, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use futures_util::{FutureExt as _, future::BoxFuture, stream};
use http::HeaderMap;
use http_stack::{
    framing,
    grpc::{ENCODING, PREFIX_BYTES, is_gzip, too_large, unknown_encoding},
};
use hyper::body::Body as _;
use member_runtime::{
    calls::{self, Connection, Limit, Need, Reservation},
    common::{BadInput, RpcError},
    telemetry::metrics::{self, Traffic},
};
use parking_lot::Mutex;
use prost::Message;
use tonic::body::Body;

use super::{
    BUFFER_BYTES, Call,
    decode::Decoder,
    methods::{Kind, Row as _},
};
use crate::services::{Messages, failure};

/// The request side of a call.
pub(super) enum Input {
    /// The only message of a call on the fast path, without its prefix.
    Whole(Bytes),
    Body(Box<Requests>),
}

impl Input {
    /// Starts to count the messages of a call that has been admitted.
    pub(super) fn begin(
        &mut self,
        headers: &HeaderMap,
        metrics: Option<&metrics::Call>,
    ) -> Result<(), RpcError> {
        let traffic = metrics.map(metrics::Call::received);
        match self {
            Input::Whole(message) => traffic.iter().for_each(|it| it.add(1, message.len())),
            Input::Body(requests) => {
                check_encoding(headers)?;
                requests.traffic = traffic.cloned();
            }
        }
        Ok(())
    }

    /// Returns the first message. Any others are checked and discarded.
    pub(super) async fn single<M: Message + Default>(
        self,
        decoder: Decoder,
    ) -> Result<M, RpcError> {
        let charge =
            |bytes| calls::note(|call| call.reserve(bytes, Need::Ordinary)).unwrap_or(Ok(()));
        let mut requests = match self {
            Input::Whole(message) => return decoder.decode(message, charge),
            Input::Body(requests) => requests,
        };

        let first = poll_fn(|cx| requests.poll_message(cx)).await?;
        let first = first.ok_or_else(|| internal("Missing request message."))?;
        let first = decoder.decode(first, charge)?;
        while let Some(message) = poll_fn(|cx| requests.poll_message(cx)).await? {
            decoder.decode::<M>(message, charge)?;
        }
        Ok(first)
    }

    /// Returns all messages as a stream. Its service keeps none of their lists, so their memory
    /// need only be available.
    pub(super) fn stream<M: Message + Default>(self, decoder: Decoder) -> Messages<M> {
        let Input::Body(mut requests) = self else { unreachable!("a stream has no fast path") };
        Box::pin(stream::poll_fn(move |cx| {
            let next = ready!(requests.poll_message(cx)).transpose();
            let charge = |bytes| requests.connection.hold(0).grow_to(bytes, Need::Ordinary);
            Poll::Ready(next.map(|message| decoder.decode(message?, charge)))
        }))
    }
}

/// Rejects a request that is compressed with anything but gzip.
fn check_encoding(headers: &HeaderMap) -> Result<(), RpcError> {
    match headers.get(ENCODING) {
        Some(encoding) if encoding != "gzip" && encoding != "identity" => {
            let text = unknown_encoding(encoding.as_bytes());
            Err(failure(Code::Unimplemented, text).for_input(BadInput::UnknownEncoding))
        }
        _ => Ok(()),
    }
}

fn internal(text: &'static str) -> RpcError {
    failure(Code::Internal, text)
}

/// The part of a request body's state that lasts until its call ends.
pub(super) struct Received {
    /// The bytes that have not been added to the call's record.
    unreported: u64,
    /// The memory of the last message.
    memory: Reservation,
}

impl Received {
    pub(super) fn take_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.unreported)
    }
}

/// Splits a request body into messages.
pub(super) struct Requests {
    body: Body,
    buffer: BytesMut,
    /// Whether the current message is compressed, and its length, once its prefix has been read.
    current: Option<(bool, usize)>,
    is_gzip: bool,
    is_stream: bool,
    /// The size limit of a message, both before and after decompression.
    limit: usize,
    connection: Arc<Connection>,
    waiting: Option<BoxFuture<'static, Result<Reservation, RpcError>>>,
    traffic: Option<Traffic>,
    pub(super) received: Arc<Mutex<Received>>,
}

impl Requests {
    pub(super) fn new(body: Body, call: &Call<'_>, limit: usize) -> Requests {
        let received = Received { unreported: 0, memory: call.connection.hold(0) };
        Requests {
            body,
            buffer: BytesMut::new(),
            current: None,
            is_gzip: is_gzip(call.headers()),
            is_stream: call.method.is_some_and(|method| method.kind() == Kind::BidiStream),
            limit,
            connection: call.connection.clone(),
            waiting: None,
            traffic: None,
            received: Arc::new(Mutex::new(received)),
        }
    }

    /// Returns the next message, uncompressed and without its prefix, or `None` at the end of the
    /// body.
    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, RpcError>> {
        loop {
            if let Some(message) = ready!(self.take_message(cx))? {
                return Poll::Ready(Ok(Some(message)));
            }
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
                return Poll::Ready(self.check_end().map(|()| None));
            };
            let frame =
                frame.map_err(|status| failure(Code::Internal, status.message().to_owned()));
            let data = frame?.into_data().unwrap_or_default();
            self.received.lock().unreported += data.len() as u64;
            self.buffer.extend_from_slice(&data);
        }
    }

    /// Removes the next message from the buffer, if all of it has arrived. It is pending while the
    /// message waits for memory.
    fn take_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, RpcError>> {
        if self.current.is_none()
            && let Some((flag, length)) = framing::prefix(&self.buffer)
        {
            self.check_prefix(flag, length)?;
            self.received.lock().memory = match flag {
                0 if self.buffer.len() >= PREFIX_BYTES + length => self.connection.hold(length),
                0 => ready!(self.reserve(length, cx))?,
                // The uncompressed size is not known yet, so it is estimated.
                _ => ready!(self.reserve(length.saturating_mul(8).min(self.limit), cx))?,
            };
            self.buffer.advance(PREFIX_BYTES);
            self.buffer.reserve(length.saturating_sub(self.buffer.len()));
            self.current = Some((flag != 0, length));
        }

        let Some((is_compressed, length)) = self.current.filter(|(_, it)| *it <= self.buffer.len())
        else {
            self.received.lock().memory.set_waits_for_client(self.current.is_some());
            return Poll::Ready(Ok(None));
        };

        // gzip ends with the uncompressed size.
        if let Some(size) = self.buffer[..length].last_chunk().filter(|_| is_compressed)
            && let bytes = self.limit.min(u32::from_le_bytes(*size) as usize)
            && bytes > self.received.lock().memory.bytes()
        {
            self.received.lock().memory = self.connection.hold(length);
            self.received.lock().memory = ready!(self.reserve(bytes, cx))?;
        }

        self.current = None;
        self.traffic.iter().for_each(|traffic| traffic.add(1, length));
        let message = self.buffer.split_to(length).freeze();
        let message = if is_compressed { self.inflate(&message)? } else { message };

        let memory = &mut self.received.lock().memory;
        memory.set_waits_for_client(false);
        memory.grow_to(message.len(), Need::Urgent)?;
        memory.resize(message.len());
        if self.is_stream && length > BUFFER_BYTES / 4 {
            // The stream may last forever, so it must not keep the buffer or delay other requests.
            *memory = self.connection.hold(0);
            self.buffer = self.buffer[..].into();
        }
        Poll::Ready(Ok(Some(message)))
    }

    /// Reserves the memory of a message before it is allocated.
    fn reserve(
        &mut self,
        bytes: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Reservation, RpcError>> {
        let wait = || self.connection.clone().wait_to_receive(bytes).boxed();
        self.waiting.get_or_insert_with(wait).poll_unpin(cx).map(|memory| {
            self.waiting = None;
            memory
        })
    }

    fn check_prefix(&self, flag: u8, length: usize) -> Result<(), RpcError> {
        let limit = self.limit;
        if flag > 1 {
            let text = format!(
                "protocol error: received message with invalid compression flag: {flag} (valid flags \
                 are 0 and 1), while sending request"
            );
            Err(failure(Code::Internal, text))
        } else if flag == 1 && !self.is_gzip {
            Err(internal(
                "protocol error: received message with compressed-flag but no grpc-encoding was \
                 specified",
            ))
        } else if length <= limit {
            Ok(())
        } else {
            Err(failure(Code::ResourceExhausted, too_large(length, limit))
                .caused_by(Limit::RequestSize))
        }
    }

    /// Checks that the body has not ended within a message.
    fn check_end(&self) -> Result<(), RpcError> {
        if self.is_gzip && (self.current.is_some() || !self.buffer.is_empty()) {
            return Err(failure(Code::Internal, io::ErrorKind::UnexpectedEof.to_string()));
        }
        if self.buffer.is_empty() {
            Ok(())
        } else {
            Err(internal("Unexpected EOF decoding stream."))
        }
    }

    /// Decompresses a message, which may have several gzip members (RFC 1952, section 2.2).
    fn inflate(&self, compressed: &[u8]) -> Result<Bytes, RpcError> {
        let mut message = Vec::new();
        let limit = self.limit;
        MultiGzDecoder::new(compressed)
            .take((limit as u64).saturating_add(1))
            .read_to_end(&mut message)
            .map_err(|_| internal("grpc: failed to decompress the message"))?;
        if message.len() > limit {
            let text =
                format!("grpc: received message after decompression larger than max {limit}");
            return Err(failure(Code::ResourceExhausted, text).caused_by(Limit::RequestSize));
        }
        Ok(message.into())
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use member_runtime::calls::{Clients, Ends};

    use super::*;

    /// Reads a body that arrives in frames of `size`. Returns the lengths of its messages.
    async fn read(body: &[u8], size: usize) -> Result<Vec<usize>, RpcError> {
        let frame = |data| Ok::<_, tonic::Status>(Frame::data(Bytes::copy_from_slice(data)));
        let frames: Vec<_> = body.chunks(size).map(frame).collect();
        let connection = Arc::new(Clients::default()).connect(Ends::default(), None);
        let call = Call {
            path: "",
            method: None,
            caller: Default::default(),
            metadata: Default::default(),
            deadline: None,
            connection: &connection,
            redirect: None,
        };
        let mut requests =
            Requests::new(Body::new(StreamBody::new(stream::iter(frames))), &call, 3);
        let mut lengths = Vec::new();
        while let Some(message) = poll_fn(|cx| requests.poll_message(cx)).await? {
            lengths.push(message.len());
        }
        assert_eq!(requests.received.lock().take_bytes(), body.len() as u64);
        Ok(lengths)
    }

    #[tokio::test]
    async fn messages_are_counted_over_frames_of_any_size() {
        let body = [&[0, 0, 0, 0, 3, 1, 2, 3][..], &[0; 5], &[0, 0, 0, 0, 1, 9]].concat();
        for size in 1..=body.len() {
            assert_eq!(read(&body, size).await.unwrap(), [3, 0, 1], "frames of {size}");
        }
    }

    #[tokio::test]
    async fn malformed_messages_are_rejected() {
        for (body, error) in [
            (&[0, 0, 0, 0, 4][..], "larger than max (4 vs. 3)"),
            (&[0, 0, 0, 0, 2, 1], "Unexpected EOF"),
            (&[1, 0, 0, 0, 0], "no grpc-encoding was specified"),
            (&[2, 0, 0, 0, 0], "invalid compression flag: 2"),
        ] {
            assert!(read(body, 2).await.unwrap_err().message().contains(error), "{error}");
        }
    }
}
