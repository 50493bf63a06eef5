//! Counts the request data that the HTTP/2 library has received and that no service has read yet.
//!
//! The library does not report this amount, so it is derived from the DATA frames that pass the
//! socket and the data that request bodies return. Calls on the fast path are not followed, because
//! their data is taken in the turn in which it arrives.

use std::{collections::HashMap, sync::Arc};

use crate::base::limits::{FRAME_BYTES, UNREAD_MAX_BYTES};
use parking_lot::Mutex;

use super::frames::{DATA, Frames, PADDED, PREFACE};
use crate::application::{Application, Held};

/// The application learns the amount in multiples of this size.
const UNIT_BYTES: usize = 64 << 10;

/// Returns the memory that an unread frame with a payload of `bytes` takes.
pub(super) fn cost(bytes: usize) -> isize {
    if bytes == 0 { 0 } else { (bytes + FRAME_BYTES as usize) as isize }
}

/// Finds the DATA frames in the bytes that a server receives.
pub(super) struct Arrivals {
    frames: Frames,
    /// The stream and the cost of the frames that have not been counted yet.
    uncounted: Vec<(u32, isize)>,
}

impl Arrivals {
    pub(super) fn new() -> Arrivals {
        Arrivals { frames: Frames::after(PREFACE.len()), uncounted: Vec::new() }
    }

    /// Takes the next bytes that are received.
    pub(super) fn received(&mut self, bytes: &[u8]) {
        self.frames.follow(bytes, |head, payload| {
            if head.kind != DATA {
                return;
            }
            let padding = payload.first().filter(|_| head.flags & PADDED != 0);
            let cost = cost(head.length.saturating_sub(padding.map_or(0, |it| 1 + *it as usize)));
            match self.uncounted.last_mut() {
                Some((stream, sum)) if *stream == head.stream => *sum += cost,
                _ => self.uncounted.push((head.stream, cost)),
            }
        });
    }
}

/// The unread memory of each stream and their sum. A stream's is negative while a frame has been
/// read but not counted yet.
#[derive(Default)]
struct Streams {
    each: HashMap<u32, isize>,
    total: isize,
}

impl Streams {
    fn add(&mut self, stream: u32, cost: isize) {
        if let Some(unread) = self.each.get_mut(&stream) {
            *unread += cost;
            self.total += cost;
        }
    }
}

/// One stream's part of the count, which ends when this is dropped.
pub(super) struct Counted {
    streams: Arc<Mutex<Streams>>,
    stream: u32,
}

impl Counted {
    /// Notes that a frame with a payload of `bytes` has been read.
    pub(super) fn read(&self, bytes: usize) {
        self.streams.lock().add(self.stream, -cost(bytes));
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut streams = self.streams.lock();
        streams.total -= streams.each.remove(&self.stream).unwrap_or(0);
    }
}

/// The unread data of one connection.
#[derive(Default)]
pub(super) struct Unread {
    streams: Arc<Mutex<Streams>>,
    /// The amount that the application knows, and its memory.
    bytes: usize,
    held: Option<Held>,
    /// The part of that which does not take away from the connection's flow control window.
    granted: usize,
}

impl Unread {
    /// Begins to count a stream. `read` is the cost of the frames that were read from it in this
    /// turn.
    pub(super) fn follow(&self, stream: u32, read: isize) -> Counted {
        let mut streams = self.streams.lock();
        streams.each.insert(stream, 0);
        streams.add(stream, -read);
        Counted { streams: self.streams.clone(), stream }
    }

    /// Counts the frames that have arrived. Those of streams after `accepted` are kept for a later
    /// call.
    pub(super) fn count(&self, arrivals: &mut Arrivals, accepted: u32) {
        if arrivals.uncounted.is_empty() {
            return;
        }
        let mut streams = self.streams.lock();
        arrivals.uncounted.retain(|&(stream, cost)| {
            if stream <= accepted {
                streams.add(stream, cost);
            }
            stream > accepted
        });
        arrivals.uncounted.shrink_to(256);
    }

    /// Reports the amount to the application. If the connection's window is to change, returns the
    /// bytes by which it exceeds its initial size.
    pub(super) fn report(&mut self, application: &impl Application) -> Option<u32> {
        let total = self.streams.lock().total;
        let bytes = usize::try_from(total).unwrap_or(0) / UNIT_BYTES * UNIT_BYTES;
        if bytes != self.bytes {
            self.held = None;
            self.held = Some(application.hold_unread(bytes, bytes > self.bytes));
            self.bytes = bytes;
        }
        if bytes == self.granted || bytes > self.granted && !application.takes_more_unread() {
            return None;
        }
        self.granted = bytes;
        Some(bytes.min(UNREAD_MAX_BYTES as usize) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::h2::frames::Head;

    #[test]
    fn frames_count_from_their_arrival_until_they_are_read_or_their_stream_is_dropped() {
        let unread = Unread::default();
        let mut arrivals = Arrivals::new();
        let total = || unread.streams.lock().total;
        arrivals.received(PREFACE);
        for (stream, flags, payload) in
            [(1, 0, &b"abc"[..]), (3, 0, b"not followed"), (5, PADDED, b"\x02ab\0\0"), (1, 0, b"d")]
        {
            let head = Head { length: payload.len(), kind: DATA, flags, stream };
            arrivals.received(&[&head.encode()[..], payload].concat());
        }
        let first = unread.follow(1, 0);
        unread.count(&mut arrivals, 3);
        assert_eq!(total(), cost(3) + cost(1));
        let last = unread.follow(5, 0);
        last.read(2);
        unread.count(&mut arrivals, u32::MAX);
        first.read(3);
        assert_eq!(total(), cost(1));
        drop(first);
        assert_eq!(total(), 0);
    }
}
