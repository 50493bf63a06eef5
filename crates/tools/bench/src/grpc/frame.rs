//! Encodes requests with gRPC's message prefix.

use api::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
use bytes::{Bytes, BytesMut};
use prost::Message;

/// Appends `message` with its prefix to `out`.
pub(crate) fn encode(message: &impl Message, out: &mut BytesMut) {
    http_stack::framing::begin(message.encoded_len(), out);
    message.encode(out).expect("capacity was reserved");
}

/// Returns `message` with its prefix.
pub(crate) fn framed(message: &impl Message) -> Bytes {
    let mut out = BytesMut::new();
    encode(message, &mut out);
    out.freeze()
}

/// Returns the framed request that creates a watcher.
pub(crate) fn watch_request(create: WatchCreateRequest) -> Bytes {
    framed(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
}
