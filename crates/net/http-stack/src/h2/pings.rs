//! Counts a client's pings against its [`PingLimit`].
//!
//! The HTTP/2 library responds to pings without reporting them, so this follows the frame headers
//! in both directions.

use bytes::BytesMut;
use tokio::time::Instant;

use super::{
    frames::{ACK, DATA, Frames, HEADERS, PING, PREFACE, go_away},
    ping_limit::PingLimit,
};

/// State for deciding whether a client pings too often.
pub(super) struct Pings {
    limit: PingLimit,
    received: Frames,
    sent: Frames,
    last_stream: u32,
    /// Whether calls were in flight at the end of the last turn, or have arrived since.
    has_calls: bool,
    /// Whether headers or data were sent since the last ping.
    has_responded: bool,
    too_many: bool,
}

impl Pings {
    pub(super) fn new(limit: PingLimit) -> Pings {
        Pings {
            limit,
            received: Frames::after(PREFACE.len()),
            sent: Frames::after(0),
            last_stream: 0,
            has_calls: false,
            has_responded: false,
            too_many: false,
        }
    }

    pub(super) fn received(&mut self, bytes: &[u8]) {
        self.received.follow(bytes, |head, _| match head.kind {
            HEADERS => {
                self.last_stream = self.last_stream.max(head.stream);
                self.has_calls = true;
            }
            PING if head.flags & ACK == 0 => {
                let has_responded = std::mem::take(&mut self.has_responded);
                self.too_many |= self.limit.count(Instant::now(), has_responded, self.has_calls);
            }
            _ => {}
        });
    }

    pub(super) fn sent(&mut self, bytes: &[u8]) {
        self.sent
            .follow(bytes, |head, _| self.has_responded |= matches!(head.kind, DATA | HEADERS));
    }

    /// Notes whether calls are in flight, and returns whether the client pings too often.
    pub(super) fn end_turn(&mut self, has_calls: bool) -> bool {
        self.has_calls = has_calls;
        self.too_many
    }

    /// Appends the GOAWAY for too many pings, unless another frame is only partly written.
    pub(super) fn reject(&self, unsent: &mut BytesMut) {
        if self.sent.is_whole() {
            let reason = h2::Reason::ENHANCE_YOUR_CALM;
            unsent.extend_from_slice(&go_away(self.last_stream, reason, b"too_many_pings"));
        }
    }
}
