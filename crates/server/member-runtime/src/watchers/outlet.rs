//! The queue of one watch stream, whose events count against the memory budget of its connection.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
};

use api::etcdserverpb::WatchResponse;
use member_core::fair::memory::SMALL_BYTES;
use watch::delivery::{Delivery, Full};

use super::queue::Queue;
use crate::calls::{self, Connection, Need};

/// Bytes of events that may wait for one slow stream.
const STREAM_BYTES_MAX: usize = 4 << 20;

/// An item in the queue of a stream. The client sees items in the queue's order.
pub enum Item {
    /// Events or a progress notification from the hub.
    Delivery(Delivery),
    /// The response to a request of the client.
    Reply(Box<WatchResponse>),
    /// The next events are corrupt, so the stream must fail.
    Corrupt,
}

/// The queue of one stream. The hub and the stream's request reader fill it, and the response
/// sender drains it.
pub struct Outlet {
    queue: Queue<Item>,
    bytes: AtomicUsize,
    full: AtomicBool,
    connection: Option<Arc<Connection>>,
    /// The memory that the queued events have taken from the budget.
    charged: AtomicUsize,
    /// The size of the delivery that the budget last refused, or 0 once the hub has been asked to
    /// retry.
    wanted: AtomicUsize,
}

impl Drop for Outlet {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            connection.count(self.charged.get_mut().wrapping_neg());
        }
    }
}

impl Outlet {
    /// Creates a queue of at most `limit` items, which is charged to the connection of the current
    /// call.
    pub fn new(limit: usize) -> Arc<Outlet> {
        let queue = Queue::new(limit);
        let bytes = AtomicUsize::new(0);
        let full = AtomicBool::new(false);
        let connection = calls::note(|call| call.connection.clone());
        let charged = AtomicUsize::new(0);
        let wanted = AtomicUsize::new(0);
        Arc::new(Outlet { queue, bytes, full, connection, charged, wanted })
    }

    /// Queues a response, and waits while the queue is above its limit. Only the task that reads
    /// the stream's requests may call this and [`Outlet::closed`].
    pub async fn reply(&self, response: WatchResponse) {
        self.queue.push(Item::Reply(Box::new(response)));
        poll_fn(|cx| self.queue.poll_within_limit(cx)).await;
    }

    /// Returns the bytes of the events that wait.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Resolves when the client is gone.
    pub async fn closed(&self) {
        poll_fn(|cx| self.queue.poll_closed(cx)).await;
    }

    /// Records that the client is gone, and returns the items that it has not taken.
    pub fn close(&self) -> impl Iterator<Item = Item> {
        self.queue.close().into_iter()
    }

    /// Takes the next item. Also returns whether the hub must be notified that the queue has
    /// capacity again.
    pub fn poll_take(&self, cx: &Context<'_>) -> Poll<(Item, bool)> {
        let (item, left) = ready!(self.queue.poll_pop(cx));
        let size = match &item {
            Item::Delivery(delivery) => {
                let size = delivery.size();
                self.refund(Outlet::charge_of(delivery, size));
                size
            }
            Item::Reply(_) | Item::Corrupt => 0,
        };
        let bytes = self.bytes.fetch_sub(size, Ordering::SeqCst) - size;
        let half = self.queue.limit / 2;
        let low = left == 0 || (left <= half && bytes <= STREAM_BYTES_MAX);
        Poll::Ready((item, low && self.full.swap(false, Ordering::SeqCst)))
    }

    /// Returns how much a delivery of `size` takes from the budget. Progress notifications take
    /// nothing, so they never wait. A large revision is charged by the stream that reads it.
    fn charge_of(delivery: &Delivery, size: usize) -> usize {
        if matches!(delivery, Delivery::Events { .. }) { size } else { 0 }
    }

    /// Classifies a reservation of `bytes`. A short queue does not count as a backlog, so that
    /// small events are still batched while other streams have used up the memory for backlogs.
    fn need(&self, bytes: usize) -> Need {
        let charged = self.charged.load(Ordering::Relaxed);
        if charged == 0 || charged + bytes <= SMALL_BYTES { Need::Ordinary } else { Need::Ahead }
    }

    fn try_charge(&self, bytes: usize) -> bool {
        let Some(connection) = self.connection.as_ref().filter(|_| bytes > 0) else { return true };
        let is_taken = connection.could_take(bytes, 0, self.need(bytes));
        if is_taken {
            connection.count(bytes);
            self.charged.fetch_add(bytes, Ordering::Relaxed);
        } else {
            self.wanted.store(bytes, Ordering::Relaxed);
        }
        is_taken
    }

    fn refund(&self, bytes: usize) {
        if let Some(connection) = self.connection.as_ref().filter(|_| bytes > 0) {
            self.charged.fetch_sub(bytes, Ordering::Relaxed);
            connection.count(bytes.wrapping_neg());
        }
    }

    /// Returns whether the budget has refused a delivery. Nothing reports when it has capacity
    /// again, so the watch thread asks [`Outlet::has_memory`] until it has.
    pub(crate) fn lacks_memory(&self) -> bool {
        self.wanted.load(Ordering::Relaxed) > 0
    }

    /// Returns whether the refused delivery would fit now, after other streams have taken
    /// `promised` bytes. If so, it is added to those.
    pub(crate) fn has_memory(&self, promised: &mut usize) -> bool {
        let wanted = self.wanted.load(Ordering::Relaxed);
        let fits = |connection: &Arc<Connection>| {
            connection.could_take(wanted, *promised, self.need(wanted))
        };
        if !self.connection.as_ref().is_none_or(fits) {
            return false;
        }
        self.wanted.store(0, Ordering::Relaxed);
        *promised += wanted;
        true
    }

    fn try_offer(&self, delivery: Delivery) -> Result<(), Delivery> {
        if self.bytes.load(Ordering::SeqCst) > STREAM_BYTES_MAX {
            return Err(delivery);
        }
        let size = delivery.size();
        let charge = Outlet::charge_of(&delivery, size);
        if !self.try_charge(charge) {
            return Err(delivery);
        }
        self.bytes.fetch_add(size, Ordering::SeqCst);
        let Err(item) = self.queue.try_push(Item::Delivery(delivery)) else { return Ok(()) };

        self.bytes.fetch_sub(size, Ordering::SeqCst);
        self.refund(charge);
        match item {
            Item::Delivery(delivery) => Err(delivery),
            Item::Reply(_) | Item::Corrupt => unreachable!("a delivery was offered"),
        }
    }

    /// Queues etcd's "corrupt cluster" error, which closes the stream. Returns false if the queue
    /// is full.
    pub(crate) fn fail(&self) -> bool {
        self.queue.try_push(Item::Corrupt).is_ok()
    }

    /// Offers a delivery. If it is refused, this sets `full` and tries once more, because the
    /// sender may have drained the queue before it could see the flag. The flag and the byte count
    /// use `SeqCst` so that all threads agree on that order.
    pub(super) fn offer(&self, delivery: Delivery) -> Result<(), Full> {
        let Err(delivery) = self.try_offer(delivery) else { return Ok(()) };
        self.full.store(true, Ordering::SeqCst);
        self.try_offer(delivery).map_err(|_| Full)
    }
}
