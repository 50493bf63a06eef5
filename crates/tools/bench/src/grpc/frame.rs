//! Requests as gRPC frames them.

use bytes::BytesMut;
use prost::Message;

/// Appends `message` with its prefix to `out`.
pub(crate) fn encode(message: &impl Message, out: &mut BytesMut) {
    http_server::framing::begin(message.encoded_len(), out);
    message.encode(out).expect("room was reserved");
}
