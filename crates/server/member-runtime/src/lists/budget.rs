//! Limits the bytes of long answers that are in memory at once.
//!
//! Invariants: an answer waits only while others that are on their way to their clients fill the
//! room; those who wait are let in in the order they came. If a client stops reading, its answer
//! no longer counts: the sender calls [`Reservation::release`].

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use executor::LongAnswer;

/// Answers of fewer bytes than this do not wait.
const LIGHT_BYTES: usize = 1 << 20;

/// See the module.
pub(super) struct ResponseBudget {
    room: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Bytes of the answers that are in.
    bytes: usize,
    /// The waiting readers, each with its bytes.
    waiting: VecDeque<(usize, oneshot::Sender<Reservation>)>,
}

/// The part of the room that an answer takes, until it is sent or dropped.
pub struct Reservation {
    budget: Arc<ResponseBudget>,
    bytes: usize,
    /// Kept for as long as the connection is to be elsewhere.
    long: Option<LongAnswer>,
}

impl ResponseBudget {
    /// A budget that lets nobody in while the bytes that are in are `room` or more.
    pub(super) fn new(room: usize) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget { room, state: Mutex::default() })
    }

    /// Waits until there is room for some of an answer of about so many bytes.
    pub(super) async fn enter(self: &Arc<ResponseBudget>, bytes: usize) -> Reservation {
        if bytes < LIGHT_BYTES {
            self.state.lock().bytes += bytes;
            return self.share(bytes);
        }
        let long = LongAnswer::begin();
        let waiting = {
            let mut state = self.state.lock();
            if state.waiting.is_empty() && state.bytes < self.room {
                state.bytes += bytes;
                None
            } else {
                let (sender, receiver) = oneshot::channel();
                state.waiting.push_back((bytes, sender));
                Some(receiver)
            }
        };
        let mut share = match waiting {
            None => self.share(bytes),
            Some(waiting) => waiting.await.expect("whoever waits is let in"),
        };
        share.long = long;
        share
    }

    fn share(self: &Arc<ResponseBudget>, bytes: usize) -> Reservation {
        Reservation { budget: self.clone(), bytes, long: None }
    }

    fn leave(self: &Arc<ResponseBudget>, bytes: usize) {
        let mut let_in = Vec::new();
        {
            let mut state = self.state.lock();
            state.bytes -= bytes;
            while state.bytes < self.room {
                let Some((bytes, sender)) = state.waiting.pop_front() else { break };
                state.bytes += bytes;
                let_in.push((bytes, sender));
            }
        }
        for (bytes, sender) in let_in {
            // The share of a reader that has gone is dropped, and so given back.
            drop(sender.send(self.share(bytes)));
        }
    }
}

impl Reservation {
    /// The answer turned out to have so many bytes.
    pub(super) fn set(&mut self, bytes: usize) {
        match bytes.checked_sub(self.bytes) {
            Some(more) => {
                self.budget.state.lock().bytes += more;
                self.bytes = bytes;
            }
            None => self.sent(self.bytes - bytes),
        }
    }

    /// So much of it is on its way.
    pub fn sent(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        if bytes > 0 {
            self.budget.leave(bytes);
        }
    }

    /// Its client is slow: others do not wait for it.
    pub(crate) fn release(&mut self) {
        self.sent(self.bytes);
    }

    /// Whether others may be waiting for it.
    pub fn counts(&self) -> bool {
        self.bytes > 0
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::Future,
        pin::{Pin, pin},
        task::{Context, Poll, Waker},
    };

    use super::*;

    fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    fn now<F: Future>(future: F) -> F::Output {
        match poll(pin!(future)) {
            Poll::Ready(done) => done,
            Poll::Pending => panic!("it waits"),
        }
    }

    const LONG: usize = 4 * LIGHT_BYTES;

    #[test]
    fn a_full_budget_admits_waiters_in_order() {
        let budget = ResponseBudget::new(LONG + 1);
        let one = now(budget.enter(LONG));
        let mut two = now(budget.enter(LONG));
        let mut third = pin!(budget.enter(LONG));
        let mut fourth = pin!(budget.enter(LONG));
        assert!(poll(third.as_mut()).is_pending());
        assert!(poll(fourth.as_mut()).is_pending());
        let light = now(budget.enter(LIGHT_BYTES - 1));
        drop(light);
        assert!(poll(third.as_mut()).is_pending());
        two.sent(LONG - 2);
        assert!(poll(third.as_mut()).is_pending());
        drop(one);
        let Poll::Ready(third) = poll(third) else { panic!("there is room") };
        assert!(poll(fourth.as_mut()).is_pending());
        // One of the two in front turns out to be short.
        two.set(1);
        drop(third);
        let Poll::Ready(fourth) = poll(fourth) else { panic!("there is room") };
        assert!(fourth.counts());
        drop((two, fourth));
        assert_eq!(budget.state.lock().bytes, 0);
    }

    #[test]
    fn a_slow_client_s_answer_does_not_block_others() {
        let budget = ResponseBudget::new(LONG);
        let mut slow = now(budget.enter(LONG));
        slow.set(LONG + 7);
        let mut next = pin!(budget.enter(LONG));
        assert!(poll(next.as_mut()).is_pending());
        slow.release();
        assert!(!slow.counts());
        let Poll::Ready(next) = poll(next) else { panic!("there is room") };
        drop((slow, next));
        assert_eq!(budget.state.lock().bytes, 0);
    }

    #[test]
    fn a_cancelled_waiter_reserves_nothing() {
        let budget = ResponseBudget::new(1);
        let first = now(budget.enter(LONG));
        let mut gone = Box::pin(budget.enter(LONG));
        let mut let_in = Box::pin(budget.enter(LONG));
        let mut last = pin!(budget.enter(LONG));
        assert!(poll(gone.as_mut()).is_pending());
        assert!(poll(let_in.as_mut()).is_pending());
        assert!(poll(last.as_mut()).is_pending());
        drop(gone);
        drop(first);
        // It was let in, and goes away before it knows.
        drop(let_in);
        let Poll::Ready(last) = poll(last) else { panic!("there is room") };
        drop(last);
        assert_eq!(budget.state.lock().bytes, 0);
    }
}
