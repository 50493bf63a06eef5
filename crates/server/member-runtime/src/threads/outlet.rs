//! The queue of one watch stream.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use api::etcdserverpb::WatchResponse;
use tokio::sync::mpsc;
use watch::delivery::{Delivery, Full};

/// Bytes of events that may wait for one slow stream.
const STREAM_BYTES_MAX: usize = 4 << 20;

/// An item in the queue of a stream. The client sees items in the queue's order.
pub enum Item {
    /// From the hub.
    Delivery(Delivery),
    /// The answer to a request of the client.
    Reply(Box<WatchResponse>),
    /// The next events cannot be read: the stream ends.
    Damaged,
}

/// The queue of one stream, shared by the hub, the reader of requests and the client's side.
pub struct Outlet {
    queue: mpsc::Sender<Item>,
    bytes: AtomicUsize,
    full: AtomicBool,
}

impl Outlet {
    /// A queue of at most `limit` messages.
    pub fn new(limit: usize) -> (Arc<Outlet>, mpsc::Receiver<Item>) {
        let (queue, receiver) = mpsc::channel(limit);
        let (bytes, full) = (AtomicUsize::new(0), AtomicBool::new(false));
        (Arc::new(Outlet { queue, bytes, full }), receiver)
    }

    /// Queues a reply behind what is there, waiting for room; false when the client is gone.
    pub async fn reply(&self, response: WatchResponse) -> bool {
        self.queue.send(Item::Reply(Box::new(response))).await.is_ok()
    }

    /// Returns the bytes of the events that wait.
    pub(super) fn queued_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Resolves when the client is gone.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }

    /// The client's side has taken an item, `left` remain; whether the hub is to be told that there
    /// is room.
    pub fn taken(&self, item: &Item, left: usize) -> bool {
        let size = match item {
            Item::Delivery(delivery) => delivery.size(),
            Item::Reply(_) | Item::Damaged => 0,
        };
        let bytes = self.bytes.fetch_sub(size, Ordering::SeqCst) - size;
        let half = self.queue.max_capacity() / 2;
        let low = left == 0 || (left <= half && bytes <= STREAM_BYTES_MAX);
        low && self.full.swap(false, Ordering::SeqCst)
    }

    fn try_offer(&self, delivery: Delivery) -> Result<(), Delivery> {
        if self.bytes.load(Ordering::SeqCst) > STREAM_BYTES_MAX {
            return Err(delivery);
        }
        let size = delivery.size();
        self.bytes.fetch_add(size, Ordering::SeqCst);
        match self.queue.try_send(Item::Delivery(delivery)) {
            // A client that is gone takes everything.
            Ok(()) | Err(mpsc::error::TrySendError::Closed(_)) => Ok(()),
            Err(mpsc::error::TrySendError::Full(item)) => {
                self.bytes.fetch_sub(size, Ordering::SeqCst);
                match item {
                    Item::Delivery(delivery) => Err(delivery),
                    Item::Reply(_) | Item::Damaged => unreachable!("a delivery was offered"),
                }
            }
        }
    }

    /// Ends the stream with etcd's "corrupt cluster" behind what is queued; false when there is no
    /// room to say so.
    pub(super) fn fail(&self) -> bool {
        !matches!(self.queue.try_send(Item::Damaged), Err(mpsc::error::TrySendError::Full(_)))
    }

    /// Offers, and after a refusal has been marked offers once more: the client may have taken
    /// everything in between, without seeing the mark. The mark, the bytes and the queue are read
    /// and written in one order on all threads.
    pub(super) fn offer(&self, delivery: Delivery) -> Result<(), Full> {
        let Err(delivery) = self.try_offer(delivery) else { return Ok(()) };
        self.full.store(true, Ordering::SeqCst);
        self.try_offer(delivery).map_err(|_| Full)
    }
}
