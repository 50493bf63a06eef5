//! Logs the streams that the HTTP/2 library rejects on its own.
//!
//! The library reports these neither as a request nor as an error, so they are recognized in the
//! frames that it sends. It writes each of these short frames in one piece.

use std::net::SocketAddr;

use h2::Reason;

use super::frames::{END_STREAM, Frames, HEADERS, Head, RST_STREAM};
use crate::refusal;

/// The HPACK literal "431", Huffman-coded. Later responses on the same connection may refer to it
/// by index; those are logged only through the reset that follows if the request has a body.
const STATUS_431: &[u8] = &[0x83, 0x69, 0x90, 0xff];
/// The size of a header block that has only this status, allowing for updates of the table size.
const STATUS_BLOCK_MAX_BYTES: usize = 12;

/// Watches the frames that a server sends on one connection.
pub(super) struct Resets {
    remote: Option<SocketAddr>,
    sent: Frames,
    /// The last stream whose headers were too large. Its reset needs no second line.
    too_large: u32,
    /// The streams that exceeded the limit of the connection, until the application learns of them.
    pub(super) refused: usize,
}

impl Resets {
    pub(super) fn new(remote: Option<SocketAddr>) -> Resets {
        Resets { remote, sent: Frames::after(0), too_large: 0, refused: 0 }
    }

    /// Takes the next bytes that are sent.
    pub(super) fn sent(&mut self, bytes: &[u8]) {
        self.sent.follow(bytes, |head, payload| match head.kind {
            HEADERS if is_status_431(head, payload) => {
                self.too_large = head.stream;
                refusal::log(self.remote, "the request's headers are too large", &"status 431");
            }
            RST_STREAM if head.stream != self.too_large => {
                let Some(code) = payload.first_chunk() else { return };
                let reason = Reason::from(u32::from_be_bytes(*code));
                self.refused += usize::from(reason == Reason::REFUSED_STREAM);
                if let Some(cause) = cause(reason) {
                    let error = format_args!("stream {} was reset with {reason:?}", head.stream);
                    refusal::log(self.remote, cause, &error);
                }
            }
            _ => {}
        });
    }
}

fn is_status_431(head: Head, payload: &[u8]) -> bool {
    head.flags & END_STREAM != 0
        && head.length <= STATUS_BLOCK_MAX_BYTES
        && payload.ends_with(STATUS_431)
}

/// Explains a reset. Returns `None` for those that close a stream in the ordinary way.
fn cause(reason: Reason) -> Option<&'static str> {
    Some(match reason {
        Reason::NO_ERROR | Reason::CANCEL => return None,
        Reason::PROTOCOL_ERROR => {
            "the request is not valid HTTP/2; check for a missing or invalid pseudo-header, oversized \
             or connection-specific headers, and a wrong content-length"
        }
        Reason::REFUSED_STREAM => {
            "the connection has too many open streams; see --max-concurrent-streams"
        }
        Reason::FLOW_CONTROL_ERROR => "the client violated HTTP/2 flow control",
        Reason::STREAM_CLOSED => "the client sent a frame on a closed stream",
        _ => "the server could not complete the response",
    })
}
