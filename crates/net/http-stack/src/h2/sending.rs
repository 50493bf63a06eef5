//! Shares a connection between large responses and urgent messages, such as lease renewals.
//!
//! The HTTP/2 library has no priorities. It serves the streams in turn, both for the socket and for
//! the connection's flow control window, so a message would wait for a part of every other
//! response. Large responses therefore wait here instead:
//!
//! - The library gets only the bytes that flow control has accepted, and only a limited amount from
//!   all streams together. A stream whose client does not read takes nothing of that amount.
//! - While an urgent message waits for the window, large responses withdraw their claims to it.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::ready,
    time::Duration,
};

use bytes::Buf as _;
use futures_util::future::{Either, select};
use h2::SendStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::payload::Payload;

/// A message of more than one frame is large.
pub const LARGE_MESSAGE_BYTES: usize = 16 << 10;
/// The bytes of large responses that the library may hold. They fill the socket's buffer twice.
const QUEUED_BYTES: usize = 512 << 10;
/// The most that one stream passes on at a time if others wait, and if none does.
const SHARED_SLICE_BYTES: usize = 64 << 10;
const SLICE_BYTES: usize = QUEUED_BYTES / 2;
/// How long large responses stand aside for one urgent message, whose own stream may be the one
/// that the client does not read.
const ASIDE_MAX: Duration = Duration::from_secs(1);
/// How long a stream waits for a place while no stream gets one. A client that lowers its window
/// can leave all places with streams that it does not read.
const STANDSTILL_MAX: Duration = Duration::from_secs(1);

/// Marks a response whose messages overtake large ones.
#[derive(Clone, Copy)]
pub struct Urgent;

/// The sending side of one connection.
pub struct Outbound {
    queued: Arc<Semaphore>,
    /// The number of slices that have got a place in `queued`.
    placed: AtomicU64,
    /// The number of urgent messages that wait for the window. Its receivers are the other senders.
    starved: watch::Sender<usize>,
}

/// Counts an urgent message as starved until this is dropped.
struct Starved<'a>(&'a watch::Sender<usize>);

impl Drop for Starved<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Outbound {
    pub(super) fn new() -> Arc<Outbound> {
        let queued = Arc::new(Semaphore::new(QUEUED_BYTES));
        Arc::new(Outbound { queued, placed: AtomicU64::new(0), starved: watch::Sender::new(0) })
    }

    /// Sends a part of a response as fast as its client accepts it. Returns `false` if the stream
    /// has closed.
    pub async fn send(&self, stream: &mut SendStream<Payload>, mut data: Payload) -> bool {
        let is_large = data.remaining() > LARGE_MESSAGE_BYTES;
        let mut starved = self.starved.subscribe();
        while data.has_remaining() {
            let most = self.queued.available_permits().clamp(SHARED_SLICE_BYTES, SLICE_BYTES);
            let wanted = data.remaining().min(most);
            if !claim_window(stream, wanted, &mut starved).await {
                return false;
            }
            if !is_large {
                return stream.send_data(data, false).is_ok();
            }
            let bytes = stream.capacity().min(wanted);
            let place = match select(pin!(self.place(bytes)), pin!(until(&mut starved, true))).await
            {
                Either::Left((place, _)) => place,
                Either::Right(_) => continue,
            };
            // The client may have lowered its window meanwhile.
            let bytes = stream.capacity().min(bytes);
            if bytes == 0 {
                continue;
            }
            let mut slice = data.split_to(bytes);
            slice.keep(place);
            if stream.send_data(slice, false).is_err() {
                return false;
            }
        }
        true
    }

    /// Waits until the library may hold `bytes` more, or returns `None` after a standstill.
    async fn place(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let mut acquire = pin!(self.queued.clone().acquire_many_owned(bytes as u32));
        loop {
            let placed = self.placed.load(Relaxed);
            if let Ok(place) = tokio::time::timeout(STANDSTILL_MAX, acquire.as_mut()).await {
                self.placed.fetch_add(1, Relaxed);
                return place.ok();
            }
            if self.placed.load(Relaxed) == placed {
                return None;
            }
        }
    }

    /// Returns whether any response is in [`Outbound::send`].
    pub(super) fn is_busy(&self) -> bool {
        self.starved.receiver_count() > 0
    }

    /// Like [`Outbound::send`], but ahead of the responses that use that.
    pub(super) async fn send_urgent(
        &self,
        stream: &mut SendStream<Payload>,
        data: Payload,
    ) -> bool {
        let bytes = data.remaining();
        stream.reserve_capacity(bytes);
        if stream.capacity() < bytes {
            self.starved.send_modify(|count| *count += 1);
            let _starved = Starved(&self.starved);
            let _late = tokio::time::timeout(ASIDE_MAX, wait_for_capacity(stream, bytes)).await;
        }
        wait_for_capacity(stream, 1).await && stream.send_data(data, false).is_ok()
    }
}

/// Waits until flow control accepts some of `bytes`, and claims nothing while urgent messages wait.
/// Returns `false` if the stream has closed.
async fn claim_window(
    stream: &mut SendStream<Payload>,
    bytes: usize,
    starved: &mut watch::Receiver<usize>,
) -> bool {
    loop {
        if *starved.borrow() > 0 {
            stream.reserve_capacity(0);
            until(starved, false).await;
        }
        stream.reserve_capacity(bytes);
        if let Either::Left((is_open, _)) =
            select(pin!(wait_for_capacity(stream, 1)), pin!(until(starved, true))).await
        {
            return is_open;
        }
    }
}

/// Waits until urgent messages are starved, or until none is.
async fn until(starved: &mut watch::Receiver<usize>, is_any: bool) {
    let _is_open = starved.wait_for(|count| (*count > 0) == is_any).await.is_ok();
}

/// Waits until a stream has `bytes` of what it has claimed. Returns `false` if it has closed.
async fn wait_for_capacity(stream: &mut SendStream<Payload>, bytes: usize) -> bool {
    poll_fn(|cx| {
        while stream.capacity() < bytes {
            if !matches!(ready!(stream.poll_capacity(cx)), Some(Ok(_))) {
                return false.into();
            }
        }
        true.into()
    })
    .await
}

#[cfg(test)]
mod tests;
