//! Delays the acknowledgement of grpc-go's bandwidth pings while responses are small.
//!
//! grpc-go sends such a ping whenever data arrives and the last one has been acknowledged, and
//! enlarges its windows if much data arrives in between. The ping has no timeout. With small
//! responses it changes nothing, but it doubles the packets and wake-ups of each call or event.
//!
//! A late acknowledgement spoils the client's estimate of the round trip for a few pings, during
//! which its windows may not grow. A new connection, and one with large responses, therefore gets
//! prompt ones.
//!
//! Invariants:
//! - No other ping is delayed, and each ping is acknowledged at most once.
//! - The acknowledgement is sent between frames, and never within a header block.

use bytes::BytesMut;

use super::frames::{ACK, CONTINUATION, END_HEADERS, Frames, HEAD_BYTES, HEADERS, PING};

/// The frame that acknowledges a bandwidth ping, whose payload is a constant of grpc-go.
const ACKNOWLEDGEMENT: [u8; 17] = [0, 0, 8, PING, ACK, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];
/// The bytes between two acknowledgements from which none is delayed. The client's windows grow
/// only from two thirds of their size, which is at least 64 KiB.
const SAMPLE_BYTES: usize = 32 << 10;
/// A turn that sends this much has a large response.
const BURST_BYTES: usize = 16 << 10;
/// The number of prompt acknowledgements after a large response.
const PROMPT_PINGS: u32 = 256;
/// grpc-go takes the plain average of its first round trips, which would not forget a late one.
const FIRST_PINGS: u32 = 10;

/// Follows the frames that a server sends on one connection.
pub(super) struct BandwidthPings {
    sent: Frames,
    last: Last,
    /// The bytes since the last acknowledgement, apart from those of this turn.
    sample_bytes: usize,
    turn_bytes: usize,
    /// Whether this turn has a PING frame of any kind.
    has_ping: bool,
    prompt_pings: u32,
    is_delayed: bool,
}

/// The last frame that has begun.
#[derive(Clone, Copy, PartialEq)]
enum Last {
    Acknowledgement,
    UnfinishedHeaders,
    Other,
}

impl BandwidthPings {
    pub(super) fn new() -> BandwidthPings {
        BandwidthPings {
            sent: Frames::after(0),
            last: Last::Other,
            sample_bytes: 0,
            turn_bytes: 0,
            has_ping: false,
            prompt_pings: FIRST_PINGS,
            is_delayed: false,
        }
    }

    /// Takes the next bytes that the library writes.
    pub(super) fn sent(&mut self, bytes: &[u8]) {
        self.turn_bytes += bytes.len();
        self.sent.follow(bytes, |head, payload| {
            self.has_ping |= head.kind == PING;
            self.last = match head.kind {
                PING if head.flags == ACK && *payload == ACKNOWLEDGEMENT[HEAD_BYTES..] => {
                    Last::Acknowledgement
                }
                HEADERS | CONTINUATION if head.flags & END_HEADERS == 0 => Last::UnfinishedHeaders,
                _ => Last::Other,
            };
        });
    }

    /// Removes an acknowledgement from the end of `unsent`, or appends the delayed one.
    pub(super) fn end_turn(&mut self, unsent: &mut BytesMut) {
        let turn_bytes = std::mem::take(&mut self.turn_bytes);
        let has_ping = std::mem::take(&mut self.has_ping);
        self.sample_bytes = self.sample_bytes.saturating_add(turn_bytes);
        if turn_bytes >= BURST_BYTES {
            self.prompt_pings = PROMPT_PINGS;
        }
        let is_due = self.prompt_pings > 0 || self.sample_bytes >= SAMPLE_BYTES;

        if self.is_delayed {
            // The library empties the buffer before it shuts the socket down.
            let may_append =
                !unsent.is_empty() && self.sent.is_whole() && self.last != Last::UnfinishedHeaders;
            if may_append && (is_due || has_ping) {
                unsent.extend_from_slice(&ACKNOWLEDGEMENT);
                self.is_delayed = false;
                self.sample_bytes = 0;
            }
        } else if has_ping {
            let is_last = self.last == Last::Acknowledgement && unsent.ends_with(&ACKNOWLEDGEMENT);
            if is_last && !is_due {
                unsent.truncate(unsent.len() - ACKNOWLEDGEMENT.len());
                self.is_delayed = true;
            } else {
                self.prompt_pings = self.prompt_pings.saturating_sub(1);
                self.sample_bytes = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{io::AsyncWriteExt as _, time::timeout};

    use super::*;
    use crate::{
        Versions,
        h2::frames::DATA,
        testing::{frame, greeting, read_frame, serve},
    };

    /// Returns what is sent of the `written` bytes of one turn.
    fn turn(pings: &mut BandwidthPings, written: &[u8]) -> Vec<u8> {
        let mut unsent = BytesMut::from(written);
        pings.sent(written);
        pings.end_turn(&mut unsent);
        unsent.to_vec()
    }

    fn data(bytes: usize) -> Vec<u8> {
        frame(DATA, 0, 1, &vec![7; bytes - HEAD_BYTES])
    }

    /// Returns a connection with a delayed acknowledgement.
    fn delayed() -> BandwidthPings {
        let mut pings = BandwidthPings::new();
        for _ in 0..FIRST_PINGS {
            assert_eq!(turn(&mut pings, &ACKNOWLEDGEMENT), ACKNOWLEDGEMENT);
        }
        assert_eq!(turn(&mut pings, &ACKNOWLEDGEMENT), b"");
        pings
    }

    fn acknowledged(bytes: &[u8]) -> Vec<u8> {
        [bytes, &ACKNOWLEDGEMENT].concat()
    }

    #[test]
    fn small_responses_share_one_acknowledgement() {
        let mut pings = delayed();
        for _ in 0..3 {
            for _ in 1..SAMPLE_BYTES / 1024 {
                assert_eq!(turn(&mut pings, &data(1024)), data(1024));
            }
            assert_eq!(turn(&mut pings, &data(1024)), acknowledged(&data(1024)));
            assert_eq!(turn(&mut pings, &ACKNOWLEDGEMENT), b"");
        }
    }

    #[test]
    fn acknowledgements_are_prompt_after_a_large_response() {
        let mut pings = delayed();
        assert_eq!(turn(&mut pings, &data(BURST_BYTES)), acknowledged(&data(BURST_BYTES)));
        for _ in 0..PROMPT_PINGS {
            assert_eq!(turn(&mut pings, &ACKNOWLEDGEMENT), ACKNOWLEDGEMENT);
        }
        assert_eq!(turn(&mut pings, &ACKNOWLEDGEMENT), b"");
    }

    #[test]
    fn an_acknowledgement_interrupts_neither_a_frame_nor_a_header_block() {
        let headers = frame(HEADERS, 0, 1, &[7; BURST_BYTES]);
        let block = [&headers[..], &frame(CONTINUATION, END_HEADERS, 1, &[7])].concat();
        for cut in [BURST_BYTES, headers.len(), headers.len() + 3] {
            let (first, rest) = block.split_at(cut);
            let mut pings = delayed();
            assert_eq!(turn(&mut pings, first), first);
            assert_eq!(turn(&mut pings, rest), acknowledged(rest));
        }
    }

    #[test]
    fn data_that_looks_like_an_acknowledgement_is_sent() {
        let written = acknowledged(&frame(DATA, 0, 1, &ACKNOWLEDGEMENT)[..HEAD_BYTES]);
        let written = [&ACKNOWLEDGEMENT[..], &written].concat();
        let mut pings = BandwidthPings { prompt_pings: 0, ..BandwidthPings::new() };
        assert_eq!(turn(&mut pings, &written), written);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_acknowledges_a_keepalive_ping_at_once_and_the_delayed_one_with_it() {
        let (mut client, _served) = serve(Versions::All, None, 4096);
        client.write_all(&greeting()).await.unwrap();
        let mut ping = async |payload: &[u8]| {
            client.write_all(&frame(PING, 0, 0, payload)).await.unwrap();
            let mut payloads = Vec::new();
            while let Ok(frame) = timeout(Duration::from_secs(1), read_frame(&mut client)).await {
                payloads.extend(frame.filter(|(head, _)| head.kind == PING).map(|it| it.1));
            }
            payloads
        };

        let bandwidth = &ACKNOWLEDGEMENT[HEAD_BYTES..];
        for _ in 0..FIRST_PINGS {
            assert_eq!(ping(bandwidth).await, [bandwidth]);
        }
        assert_eq!(ping(&[0; 8]).await, [[0; 8]]);
        assert!(ping(bandwidth).await.is_empty());
        assert_eq!(ping(&[0; 8]).await, [&[0; 8], bandwidth]);
    }
}
