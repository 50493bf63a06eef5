//! A bounded queue with one reader, and one writer that waits beside others that do not.
//!
//! An event for thousands of streams passes through as many queues, of which none is in the CPU's
//! cache. This one takes two cache lines for that. Tokio's channel takes several more, and holds
//! kilobytes for an idle stream.

use std::{
    collections::VecDeque,
    task::{Context, Poll, Waker},
};

#[cfg(test)]
use interleave::Mutex;
#[cfg(not(test))]
use parking_lot::Mutex;

/// The capacity that an empty queue keeps.
const IDLE_ITEMS: usize = 16;

pub(super) struct Queue<T> {
    pub(super) limit: usize,
    state: Mutex<State<T>>,
}

struct State<T> {
    items: VecDeque<T>,
    reader: Option<Waker>,
    /// The task that waits until the queue is within its limit or closed.
    writer: Option<Waker>,
    is_closed: bool,
}

impl<T> Queue<T> {
    pub(super) fn new(limit: usize) -> Queue<T> {
        let state = State { items: VecDeque::new(), reader: None, writer: None, is_closed: false };
        Queue { limit, state: Mutex::new(state) }
    }

    /// Adds an item, or returns it if the queue is full. A closed queue discards it.
    pub(super) fn try_push(&self, item: T) -> Result<(), T> {
        self.push_below(self.limit, item)
    }

    /// Adds an item even to a full queue, so that others cannot keep it out. The writer must then
    /// wait for [`Queue::poll_within_limit`].
    pub(super) fn push(&self, item: T) {
        let _never_full = self.push_below(usize::MAX, item);
    }

    fn push_below(&self, limit: usize, item: T) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Ok(());
        }
        if state.items.len() >= limit {
            return Err(item);
        }
        state.items.push_back(item);
        let reader = state.reader.take();
        drop(state);
        reader.into_iter().for_each(Waker::wake);
        Ok(())
    }

    pub(super) fn poll_within_limit(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll_writer(cx, |state| state.items.len() <= self.limit)
    }

    /// It must be polled by the same task as [`Queue::poll_within_limit`].
    pub(super) fn poll_closed(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll_writer(cx, |state| state.is_closed)
    }

    fn poll_writer(&self, cx: &Context<'_>, is_ready: impl Fn(&State<T>) -> bool) -> Poll<()> {
        let mut state = self.state.lock();
        if is_ready(&state) {
            return Poll::Ready(());
        }
        state.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Takes the next item. Also returns how many are left.
    pub(super) fn poll_pop(&self, cx: &Context<'_>) -> Poll<(T, usize)> {
        let mut state = self.state.lock();
        let Some(item) = state.items.pop_front() else {
            state.items.shrink_to(IDLE_ITEMS);
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let left = state.items.len();
        let writer = state.writer.take_if(|_| left == self.limit);
        drop(state);
        writer.into_iter().for_each(Waker::wake);
        Poll::Ready((item, left))
    }

    /// Returns the items that have not been read, and discards all later ones.
    pub(super) fn close(&self) -> VecDeque<T> {
        let mut state = self.state.lock();
        state.is_closed = true;
        let items = std::mem::take(&mut state.items);
        let _reader = state.reader.take();
        let writer = state.writer.take();
        drop(state);
        writer.into_iter().for_each(Waker::wake);
        items
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, sync::Arc};

    use interleave::{block_on, thread};

    use super::*;

    #[test]
    fn only_the_waiting_writer_exceeds_the_limit_and_a_closed_queue_keeps_nothing() {
        let cx = Context::from_waker(Waker::noop());
        let queue = Queue::new(2);
        assert_eq!([1, 2, 3].map(|item| queue.try_push(item)), [Ok(()), Ok(()), Err(3)]);
        queue.push(4);
        assert!(queue.poll_within_limit(&cx).is_pending());
        assert_eq!(queue.poll_pop(&cx), Poll::Ready((1, 2)));
        assert!(queue.poll_within_limit(&cx).is_ready());

        assert!(queue.poll_closed(&cx).is_pending());
        assert_eq!(queue.close(), [2, 4]);
        assert!(queue.poll_closed(&cx).is_ready());
        assert_eq!(queue.try_push(5), Ok(()));
        assert!(queue.poll_pop(&cx).is_pending());
    }

    #[test]
    fn items_are_read_once_and_in_order_in_any_interleaving() {
        interleave::check(|| {
            let queue = Arc::new(Queue::new(1));
            let waiting = queue.clone();
            let offering = queue.clone();
            let writer = thread::spawn(move || {
                for item in 1..=3 {
                    waiting.push(item);
                    block_on(poll_fn(|cx| waiting.poll_within_limit(cx)));
                }
                block_on(poll_fn(|cx| waiting.poll_closed(cx)));
            });
            let other = thread::spawn(move || offering.try_push(0).is_ok());

            let mut read = Vec::new();
            while !read.contains(&3) {
                let (item, left) = block_on(poll_fn(|cx| queue.poll_pop(cx)));
                assert!(left <= 1);
                read.push(item);
            }
            let was_taken = other.join().unwrap();
            read.extend(queue.close());
            writer.join().unwrap();
            assert_eq!(read.extract_if(.., |item| *item == 0).count(), usize::from(was_taken));
            assert_eq!(read, [1, 2, 3]);
        });
    }
}
