//! Encodes the responses of a watch stream.
//!
//! tonic keeps one buffer for each stream, which stays as large as the largest response so far. A
//! thousand streams that have each seen one large event would hold a gigabyte that no budget counts. Here
//! a large buffer leaves with its frame. Compressed streams still go through tonic. The events of a
//! large revision pass in pieces, and are never in memory as a whole.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use api::etcdserverpb::{WatchRequest, watch_server::Watch as _};
use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, Response, header};
use http_stack::{framing, grpc::ENCODING};
use hyper::body::{Body as HttpBody, Frame};
use prost::Message as _;
use tonic::{
    Status, Streaming,
    body::Body,
    codec::{DecodeBuf, Decoder},
    metadata::MetadataMap,
};

use crate::services::{
    WatchService,
    watch::{Part, Responses},
};

/// Responses that are ready are combined into one frame until it has this size.
const FRAME_BYTES: usize = 32 << 10;
/// The size of the buffer that small frames share.
const KEPT_BYTES: usize = 8 << 10;

/// Returns whether [`serve`] can serve a request to the watch service.
pub(super) fn serves(request: &Request<Body>) -> bool {
    request.uri().path() == "/etcdserverpb.Watch/Watch" && !request.headers().contains_key(ENCODING)
}

/// Opens a watch stream whose requests may have up to `receive_max` bytes.
pub(super) async fn serve(
    service: &WatchService,
    request: Request<Body>,
    receive_max: usize,
) -> Response<Body> {
    let (head, body) = request.into_parts();
    let requests = Streaming::new_request(Requests, body, None, Some(receive_max));
    let metadata = MetadataMap::from_headers(head.headers);
    match service.watch(tonic::Request::from_parts(metadata, head.extensions, requests)).await {
        Ok(response) => {
            let responses = Some(response.into_inner());
            let frames =
                Frames { responses, buffer: BytesMut::new(), is_incomplete: false, status: None };
            let mut response = Response::new(Body::new(frames));
            let kind = HeaderValue::from_static("application/grpc");
            response.headers_mut().insert(header::CONTENT_TYPE, kind);
            response
        }
        Err(status) => status.into_http(),
    }
}

struct Requests;

impl Decoder for Requests {
    type Item = WatchRequest;
    type Error = Status;

    fn decode(&mut self, request: &mut DecodeBuf<'_>) -> Result<Option<WatchRequest>, Status> {
        WatchRequest::decode(request).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

struct Frames {
    /// The responses, or `None` once they have ended with `status`.
    responses: Option<Responses>,
    buffer: BytesMut,
    /// Whether only some pieces of the last response have been taken.
    is_incomplete: bool,
    status: Option<Status>,
}

impl Frames {
    fn append(&mut self, part: Part) -> Result<(), Status> {
        let response = match part {
            Part::Response(response) => response,
            Part::Piece { data, is_last } => {
                self.is_incomplete = !is_last;
                self.buffer.unsplit(data.into());
                return Ok(());
            }
        };
        let length = response.encoded_len();
        if i32::try_from(length).is_err() {
            return Err(Status::out_of_range(format!(
                "Error, encoded message length too large: found {length} bytes, the limit is: {} bytes",
                i32::MAX
            )));
        }
        if self.buffer.capacity() == 0 {
            self.buffer.reserve(KEPT_BYTES);
        }
        framing::begin(length, &mut self.buffer);
        api::encode::append(&response, length, &mut self.buffer);
        Ok(())
    }
}

impl HttpBody for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        while this.buffer.len() < FRAME_BYTES
            && let Some(responses) = &mut this.responses
            && let Poll::Ready(next) = responses.poll_part(cx, true)
        {
            let part = next.unwrap_or_else(|| Err(Status::ok("")));
            if let Err(status) = part.and_then(|part| this.append(part)) {
                (this.responses, this.status) = (None, Some(status));
            }
        }
        if !this.buffer.is_empty() {
            let is_large = this.buffer.len() > KEPT_BYTES;
            let data =
                if is_large { std::mem::take(&mut this.buffer) } else { this.buffer.split() };
            return Poll::Ready(Some(Ok(Frame::data(data.freeze()))));
        }
        if this.responses.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(this.status.take().map(|status| {
            // No status can follow a part of a message. The stream is reset, and the client resumes.
            if this.is_incomplete {
                return Err(status);
            }
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.responses.is_none() && self.status.is_none() && self.buffer.is_empty()
    }
}
