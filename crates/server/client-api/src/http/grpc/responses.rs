//! Encodes the response messages of a call as an HTTP body, and accounts for them while they are
//! sent.
//!
//! The messages of a frame share a buffer, which leaves with that frame. An idle stream therefore
//! holds none, whatever it has sent before.

use std::{
    io::Write as _,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use api::error::{Code, Error};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use flate2::{Compression, write::GzEncoder};
use futures_util::{Stream, future::BoxFuture, stream};
use http::{HeaderMap, HeaderValue, Response};
use http_stack::{
    Urgent, framing,
    grpc::{self, ENCODING, PREFIX_BYTES},
    payload::{Payload, keeping},
};
use hyper::body::{Body as HttpBody, Frame};
use member_runtime::{
    calls::{CallRequest, Connection, Record},
    common::RpcError,
    handle::Handle,
    reads::WHOLE_BYTES_MAX,
    telemetry::metrics,
};
use parking_lot::Mutex;
use prost::Message;
use tonic::{Status, body::Body};

use super::{Accounts, Call, end_record, methods::Flag, requests::Received};
use crate::services::{
    Part, failure,
    kv::{Pieces, Reply},
};

/// Messages that are ready are combined into one frame until it has this size.
const FRAME_BYTES: usize = 32 << 10;

/// Marks a response whose message is too large to be held in memory as a whole.
#[derive(Clone, Copy)]
pub(in crate::http) struct InPieces;

/// The successful result of a service function.
pub(super) enum Output {
    /// An encoded message with its prefix.
    Message(BytesMut),
    /// A large message that is encoded in pieces while it is sent.
    Large(Box<Pieces>),
    Stream(Pin<Box<dyn Source>>),
}

/// The response of a unary method.
pub(super) trait IntoOutput {
    fn into_output(self) -> Result<Output, RpcError>;
}

impl<M: Message> IntoOutput for M {
    fn into_output(self) -> Result<Output, RpcError> {
        let length = self.encoded_len();
        let mut encoded = BytesMut::new();
        check_length(length)?;
        append(&self, length, &mut encoded);
        Ok(Output::Message(encoded))
    }
}

impl<M: Message> IntoOutput for Reply<M> {
    fn into_output(self) -> Result<Output, RpcError> {
        match self {
            Reply::Whole(message) => message.into_output(),
            Reply::Large(pieces) => Ok(Output::Large(pieces)),
        }
    }
}

fn check_length(length: usize) -> Result<(), RpcError> {
    let limit = i32::MAX as usize;
    if length <= limit {
        return Ok(());
    }
    let text = format!(
        "Error, encoded message length too large: found {length} bytes, the limit is: {limit} bytes"
    );
    Err(failure(Code::OutOfRange, text))
}

/// Appends a message of `length` bytes with its prefix.
fn append(message: &impl Message, length: usize, out: &mut BytesMut) {
    framing::begin(length, out);
    api::encode::append(message, length, out);
}

/// A stream of responses of any type.
pub(super) trait Source: Send {
    /// Encodes the next item. Returns `None` at the end of the stream.
    fn poll_encode(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        encoder: &mut Encoder,
    ) -> Poll<Option<Result<(), RpcError>>>;
}

impl<S: Stream<Item = Result<T, RpcError>> + Send, T: Encode> Source for S {
    fn poll_encode(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        encoder: &mut Encoder,
    ) -> Poll<Option<Result<(), RpcError>>> {
        Poll::Ready(ready!(self.poll_next(cx)).map(|item| item?.encode_to(encoder)))
    }
}

/// An item of a response stream: a message, or a [`Part`].
pub(super) trait Encode {
    fn encode_to(self, encoder: &mut Encoder) -> Result<(), RpcError>;
}

impl<M: Message> Encode for M {
    fn encode_to(self, encoder: &mut Encoder) -> Result<(), RpcError> {
        let length = self.encoded_len();
        check_length(length)?;
        if encoder.is_gzip {
            encoder.push(compress(&self.encode_to_vec()), true);
            return Ok(());
        }
        append(&self, length, &mut encoder.buffer);
        encoder.messages += 1;
        encoder.bytes += length;
        Ok(())
    }
}

impl<M: Message> Encode for Part<M> {
    fn encode_to(self, encoder: &mut Encoder) -> Result<(), RpcError> {
        match self {
            Part::Whole(message) => return message.encode_to(encoder),
            Part::Piece { data, is_last } => encoder.push(data, is_last),
        }
        Ok(())
    }
}

/// The next frame of a response.
#[derive(Default)]
pub(super) struct Encoder {
    buffer: BytesMut,
    is_gzip: bool,
    /// Whether only some pieces of the last message have been added.
    is_incomplete: bool,
    /// The messages that end in the frame.
    messages: u64,
    /// The size of the frame without the prefixes of its messages.
    bytes: usize,
}

impl Encoder {
    /// Adds a piece of an encoded message. The first piece begins with the prefix.
    fn push(&mut self, data: Bytes, is_last: bool) {
        self.bytes += data.len() - if self.is_incomplete { 0 } else { PREFIX_BYTES };
        self.messages += u64::from(is_last);
        self.is_incomplete = !is_last;
        self.buffer.unsplit(data.into());
    }

    fn take_frame(&mut self) -> Bytes {
        self.messages = 0;
        self.bytes = 0;
        std::mem::take(&mut self.buffer).freeze()
    }
}

/// The default level takes up to 2.4 times as long, for an output that is 2 to 7% smaller.
const GZIP_LEVEL: Compression = Compression::new(4);

/// Compresses one message.
struct Gzip(GzEncoder<Vec<u8>>);

impl Gzip {
    fn new() -> Gzip {
        Gzip(GzEncoder::new(vec![1; PREFIX_BYTES], GZIP_LEVEL))
    }

    fn write(&mut self, data: &[u8]) {
        self.0.write_all(data).expect("writing to a vector cannot fail");
    }

    /// Returns the message with its prefix.
    fn finish(self) -> Bytes {
        let mut message = self.0.finish().expect("writing to a vector cannot fail");
        let length = u32::try_from(message.len() - PREFIX_BYTES).expect("at most about 2 GiB");
        (&mut message[1..]).put_u32(length);
        message.into()
    }
}

fn compress(message: &[u8]) -> Bytes {
    let mut gzip = Gzip::new();
    gzip.write(message);
    gzip.finish()
}

fn contiguous(mut piece: Payload) -> Bytes {
    piece.copy_to_bytes(piece.remaining())
}

/// Returns the parts of a large message.
///
/// The prefix of a compressed message has its compressed length, which is known only at its end. A
/// message that is not in memory is therefore sent uncompressed, which gRPC allows for any message.
fn large(
    mut pieces: Box<Pieces>,
    is_gzip: bool,
    connection: Arc<Connection>,
) -> Pin<Box<dyn Source>> {
    // Only the fast path detects a client that stalls, so this response must not keep its turn.
    if let Some(share) = pieces.lists.share() {
        share.end_turn();
    }

    // A write may have been applied, so the code must not invite a retry.
    let internal = |error: RpcError| error.with_code(Code::Internal);
    if is_gzip && pieces.lists.is_in_memory() {
        return Box::pin(stream::once(async move {
            let mut gzip = Gzip::new();
            let mut prefix = PREFIX_BYTES;
            while let Some(piece) = pieces.next().await.map_err(internal)? {
                gzip.write(&contiguous(piece)[std::mem::take(&mut prefix)..]);
                let _compressed = connection.hold(gzip.0.get_ref().len());
                tokio::task::yield_now().await;
            }
            Ok(Part::<()>::Piece { data: gzip.finish(), is_last: true })
        }));
    }

    let left = PREFIX_BYTES + pieces.length;
    Box::pin(stream::try_unfold((pieces, left), move |(mut pieces, left)| async move {
        let Some(piece) = pieces.next().await.map_err(internal)? else { return Ok(None) };
        let left = left - piece.remaining();
        let data = contiguous(piece);
        Ok(Some((Part::<()>::Piece { data, is_last: left == 0 }, (pieces, left))))
    }))
}

/// Returns the HTTP response of a call that has succeeded so far. As in etcd, it is compressed only
/// if the request was, regardless of the encodings that the client accepts.
pub(super) fn respond(
    member: &Handle,
    call: &Call<'_>,
    output: Output,
    Accounts { record, metrics }: Accounts,
    received: Arc<Mutex<Received>>,
    cutoff: Option<BoxFuture<'static, RpcError>>,
) -> Response<Body> {
    let is_gzip = grpc::is_gzip(call.headers());
    let mut response = grpc::response(Body::empty());
    if is_gzip {
        response.headers_mut().insert(ENCODING, HeaderValue::from_static("gzip"));
    }
    if call.has(Flag::Urgent) {
        response.extensions_mut().insert(Urgent);
    }

    let is_write = !call.is_stream() && matches!(record.request(), Some(CallRequest::Proposal(_)));
    let mut encoder = Encoder { is_gzip, ..Encoder::default() };
    let source = match output {
        Output::Message(message) => {
            let data = if is_gzip { compress(&message[PREFIX_BYTES..]) } else { message.freeze() };
            encoder.push(data, true);
            None
        }
        Output::Large(pieces) => {
            if pieces.length > WHOLE_BYTES_MAX {
                response.extensions_mut().insert(InPieces);
            }
            Some(large(pieces, is_gzip, call.connection.clone()))
        }
        Output::Stream(source) => Some(source),
    };

    *response.body_mut() = Body::new(Responses {
        source,
        cutoff,
        encoder,
        is_stream: call.is_stream(),
        is_write,
        is_endless: call.is_stream() && !call.has(Flag::Finite),
        failure: None,
        is_finished: false,
        member: member.clone(),
        connection: call.connection.clone(),
        record: Some(record),
        metrics,
        received,
    });
    response
}

/// The body of a response.
struct Responses {
    /// The messages that have not been encoded, or `None` after the last one.
    source: Option<Pin<Box<dyn Source>>>,
    /// Resolves when the stream must be closed early.
    cutoff: Option<BoxFuture<'static, RpcError>>,
    encoder: Encoder,
    is_stream: bool,
    is_write: bool,
    is_endless: bool,
    /// The error that follows the encoded messages.
    failure: Option<RpcError>,
    is_finished: bool,
    member: Handle,
    connection: Arc<Connection>,
    record: Option<Record>,
    metrics: Option<metrics::Call>,
    received: Arc<Mutex<Received>>,
}

impl Responses {
    fn data(&mut self) -> Frame<Bytes> {
        if let Some(metrics) = &self.metrics {
            metrics.sent().add(self.encoder.messages, self.encoder.bytes);
        }
        let data = self.encoder.take_frame();
        if let Some(record) = &mut self.record {
            // A write has taken effect when its response begins. Its record must not depend on
            // whether the client reads the rest.
            let whole = framing::prefix(&data).filter(|_| self.is_write);
            let sent = whole.map_or(data.len(), |(_, length)| PREFIX_BYTES + length);
            record.transferred(self.received.lock().take_bytes(), sent as u64);
            if let Some(record) = self.record.take_if(|_| self.is_write) {
                end_record(record, None, &self.member);
            }
        }
        let unsent = self.connection.hold_unsent(data.len());
        Frame::data(keeping(data, unsent))
    }

    fn trailers(&mut self, failure: Option<RpcError>) -> Result<Frame<Bytes>, Status> {
        self.source = None;
        self.is_finished = true;
        let status = failure.map_or_else(|| Status::ok(""), Status::from);
        if let Some(mut record) = self.record.take() {
            record.transferred(self.received.lock().take_bytes(), 0);
            end_record(record, Some(&status), &self.member);
        }
        if let Some(metrics) = self.metrics.take() {
            metrics.end(Some(&status));
        }
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
    }
}

impl HttpBody for Responses {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if this.is_finished {
            return Poll::Ready(None);
        }
        if let Some(Poll::Ready(failure)) = this.cutoff.as_mut().map(|it| it.as_mut().poll(cx)) {
            return Poll::Ready(Some(this.trailers(Some(failure))));
        }

        while this.encoder.buffer.len() < FRAME_BYTES
            && let Some(source) = &mut this.source
            && let Poll::Ready(next) = source.as_mut().poll_encode(cx, &mut this.encoder)
        {
            if next != Some(Ok(())) {
                this.source = None;
                this.failure = next.and_then(Result::err);
            }
        }

        if !this.encoder.buffer.is_empty() {
            return Poll::Ready(Some(Ok(this.data())));
        }
        if this.source.is_some() {
            return Poll::Pending;
        }

        if this.is_endless && this.member.progress().stopping() {
            this.failure = Some(Error::Stopped.into());
        }
        Poll::Ready(Some(match this.failure.take() {
            // No status can follow a part of a message. The stream is reset, and the client
            // resumes.
            Some(failure) if this.is_stream && this.encoder.is_incomplete => {
                this.is_finished = true;
                Err(failure.into())
            }
            failure => this.trailers(failure),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.is_finished
    }
}
