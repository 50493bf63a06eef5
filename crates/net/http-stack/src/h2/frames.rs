//! Finds the HTTP/2 frames in a byte stream that arrives in arbitrary pieces (RFC 9113, section
//! 4.1).
//!
//! This module never fails and buffers no payload. Detecting protocol errors is left to the
//! library.

/// The bytes that every HTTP/2 client sends before its first frame.
pub(crate) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The size of a frame header.
pub(crate) const HEAD_BYTES: usize = 9;

/// Size of the largest payload that a client may send. The server never raises this default.
pub(crate) const PAYLOAD_MAX_BYTES: usize = 16_384;

/// Frame types (RFC 9113 section 6).
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const RST_STREAM: u8 = 3;
pub(super) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const CONTINUATION: u8 = 9;

/// Flag of a PING that responds to one.
pub(super) const ACK: u8 = 1;
/// Flags of a HEADERS frame.
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;
pub(crate) const PADDED: u8 = 8;
pub(crate) const PRIORITY: u8 = 0x20;

/// A frame header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    /// Size of the payload.
    pub(crate) length: usize,
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
}

impl Head {
    pub(crate) fn parse(bytes: &[u8; HEAD_BYTES]) -> Head {
        let [l2, l1, l0, kind, flags, s3, s2, s1, s0] = *bytes;
        let length = u32::from_be_bytes([0, l2, l1, l0]) as usize;
        Head { length, kind, flags, stream: u32::from_be_bytes([s3 & 0x7f, s2, s1, s0]) }
    }

    pub(crate) fn encode(self) -> [u8; HEAD_BYTES] {
        let [.., l2, l1, l0] = self.length.to_be_bytes();
        let [s3, s2, s1, s0] = self.stream.to_be_bytes();
        [l2, l1, l0, self.kind, self.flags, s3, s2, s1, s0]
    }
}

/// The position of a parser in one direction of a connection.
pub(super) struct Frames {
    head: [u8; HEAD_BYTES],
    have: usize,
    /// The remaining bytes of the preface or of the current payload.
    skip: usize,
}

impl Frames {
    /// Creates a parser that ignores the first `skip` bytes.
    pub(super) fn after(skip: usize) -> Frames {
        Frames { head: [0; HEAD_BYTES], have: 0, skip }
    }

    /// Returns whether the last frame is complete.
    pub(super) fn is_whole(&self) -> bool {
        self.have == 0 && self.skip == 0
    }

    /// Takes the next bytes, and reports each frame whose head ends in them, with as much of its
    /// payload as they contain.
    pub(super) fn follow(&mut self, mut bytes: &[u8], mut begun: impl FnMut(Head, &[u8])) {
        loop {
            let passed = self.skip.min(bytes.len());
            self.skip -= passed;
            bytes = &bytes[passed..];
            if bytes.is_empty() {
                return;
            }
            let taken = (HEAD_BYTES - self.have).min(bytes.len());
            self.head[self.have..self.have + taken].copy_from_slice(&bytes[..taken]);
            self.have += taken;
            bytes = &bytes[taken..];
            if self.have < HEAD_BYTES {
                return;
            }
            let head = Head::parse(&self.head);
            self.have = 0;
            self.skip = head.length;
            begun(head, &bytes[..head.length.min(bytes.len())]);
        }
    }
}

/// Encodes a GOAWAY frame.
pub(super) fn go_away(last_stream: u32, reason: h2::Reason, debug_data: &[u8]) -> Vec<u8> {
    let head = Head { length: 8 + debug_data.len(), kind: GOAWAY, flags: 0, stream: 0 };
    let mut frame = head.encode().to_vec();
    frame.extend(last_stream.to_be_bytes());
    frame.extend(u32::from(reason).to_be_bytes());
    frame.extend(debug_data);
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_found_in_any_pieces() {
        let mut bytes = b"preface".to_vec();
        bytes.extend([0, 0, 8, PING, ACK, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8]);
        bytes.extend([0, 0, 0, DATA, 1, 0x80, 0, 1, 3]);
        bytes.extend([0, 1, 0, HEADERS, 4, 0, 0, 0, 5]);
        bytes.extend([PING; 256]);
        let expected = [
            Head { length: 8, kind: PING, flags: ACK, stream: 0 },
            Head { length: 0, kind: DATA, flags: 1, stream: 0x103 },
            Head { length: 256, kind: HEADERS, flags: 4, stream: 5 },
        ];
        for size in [1, 2, 3, 7, 9, 10, 64, bytes.len()] {
            let mut frames = Frames::after(7);
            let mut seen = Vec::new();
            for piece in bytes.chunks(size) {
                frames.follow(piece, |head, _| seen.push(head));
            }
            assert_eq!(seen, expected, "{size}");
            assert!(frames.is_whole());
            frames.follow(&[0], |_, _| {});
            assert!(!frames.is_whole());
        }
    }

    #[test]
    fn goaway_is_encoded_as_one_frame() {
        let frame = go_away(7, h2::Reason::ENHANCE_YOUR_CALM, b"enough");
        let mut frames = Frames::after(0);
        let mut seen = Vec::new();
        frames.follow(&frame, |head, _| seen.push(head));
        assert_eq!(seen, [Head { length: 14, kind: GOAWAY, flags: 0, stream: 0 }]);
        assert!(frames.is_whole());
        assert_eq!(frame[9..], *b"\0\0\0\x07\0\0\0\x0benough");
    }
}
