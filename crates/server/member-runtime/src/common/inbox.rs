//! The queue in front of a member's thread. It has many producers, and one consumer that takes all
//! items at once.
//!
//! Taking the whole queue under one lock creates batches: the next batch accumulates while the
//! thread works on the current one. [`Inbox::push`] respects the inbox's limit. The other push
//! methods ignore it, and are for items that must not be lost, such as the acknowledgement of a WAL
//! sync.
//!
//! A consumer may register a [`StandIn`], through which a producer handles an item itself.

use std::{
    sync::{Arc, OnceLock, Weak},
    time::{Duration, Instant},
};

#[cfg(test)]
use interleave::{Condvar, Mutex};
#[cfg(not(test))]
use parking_lot::{Condvar, Mutex};

/// A multi-producer queue drained in batches by one thread.
pub struct Inbox<T> {
    state: Mutex<State<T>>,
    filled: Condvar,
    limit: usize,
    stand_in: OnceLock<Weak<dyn StandIn<T>>>,
}

/// Does the consumer's work on the thread of a producer.
pub(crate) trait StandIn<T>: Send + Sync {
    /// Returns whether a producer may handle this item. Otherwise only the consumer does.
    fn accepts(&self, item: &T) -> bool;

    /// Handles an item without waiting, or returns it.
    fn try_handle(&self, item: T) -> Result<(), T>;
}

struct State<T> {
    /// The items that may be delayed to form a batch.
    queue: Vec<T>,
    /// The arrival time of the first item in `queue`.
    since: Option<Instant>,
    /// The consumer is woken when `queue` reaches this length.
    wake_at: usize,
    /// Whether the first item also wakes the consumer, so that it can start the linger timer.
    wake_first: bool,
    /// The items from `push_always`, in order.
    urgent: Vec<T>,
    /// Whether the consumer has been woken for `urgent`.
    woken: bool,
    /// Whether the consumer has finished with the items that it took, and waits for more.
    is_waiting: bool,
    /// Whether a stand-in is at work, and will look at `urgent` before it leaves.
    has_stand_in: bool,
    /// The items that never wake the consumer.
    quiet: Vec<T>,
}

/// The policy for delaying items so that they form a larger batch.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Gather {
    /// Items are not delayed.
    Nothing,
    /// Items are delayed until this many are queued, or until the first has waited this long.
    For(usize, Duration),
}

impl Gather {
    /// Returns the number of items that are taken without further delay.
    fn enough(self) -> usize {
        match self {
            Gather::Nothing => 1,
            Gather::For(enough, _) => enough.max(1),
        }
    }
}

/// The inbox is at its limit and rejected the item.
#[derive(Debug)]
pub struct Full;

impl<T> Inbox<T> {
    /// Creates an empty inbox in which `push` queues at most `limit` items.
    pub fn new(limit: usize) -> Inbox<T> {
        let queue = Vec::new();
        let urgent = Vec::new();
        let quiet = Vec::new();
        let state = State {
            queue,
            since: None,
            wake_at: 1,
            wake_first: true,
            urgent,
            woken: false,
            is_waiting: false,
            has_stand_in: false,
            quiet,
        };
        Inbox {
            state: Mutex::new(state),
            filled: Condvar::default(),
            limit,
            stand_in: OnceLock::new(),
        }
    }

    /// Registers the consumer's stand-in. Panics if there is one already.
    pub(crate) fn set_stand_in(&self, stand_in: Weak<dyn StandIn<T>>) {
        assert!(self.stand_in.set(stand_in).is_ok(), "an inbox has one consumer");
    }

    fn stand_in_for(&self, item: &T) -> Option<Arc<dyn StandIn<T>>> {
        self.stand_in.get()?.upgrade().filter(|stand_in| stand_in.accepts(item))
    }

    /// Handles an item on this thread, or returns it if there is no stand-in or it declines.
    pub(crate) fn try_handle(&self, item: T) -> Result<(), T> {
        match self.stand_in_for(&item) {
            Some(stand_in) => stand_in.try_handle(item),
            None => Err(item),
        }
    }

    /// Handles an item on this thread if possible. Otherwise it leaves the item to a stand-in that
    /// is at work, or works like [`Inbox::push_always`].
    pub(crate) fn handle_or_push(&self, item: T) {
        let Some(stand_in) = self.stand_in_for(&item) else { return self.push_always(item) };
        let Err(item) = stand_in.try_handle(item) else { return };
        let mut state = self.state.lock();
        if state.has_stand_in {
            state.urgent.push(item);
        } else {
            drop(state);
            self.push_always(item);
        }
    }

    /// Takes the items from [`Inbox::push_quietly`], if the consumer is asleep and there are no
    /// others. Handling them and a new item then changes no order, provided that the consumer is
    /// locked out. The caller must then call [`Inbox::take_more`] until that returns `None`.
    pub(crate) fn take_if_asleep(&self) -> Option<Vec<T>> {
        let mut state = self.state.lock();
        let is_idle = state.is_waiting && state.queue.is_empty() && state.urgent.is_empty();
        state.has_stand_in |= is_idle;
        is_idle.then(|| std::mem::take(&mut state.quiet))
    }

    /// Takes the items that were left to a stand-in, if it `has_time` and the consumer is still
    /// asleep. Otherwise the stand-in's turn ends, and the consumer is woken for any such items.
    pub(crate) fn take_more(&self, has_time: bool) -> Option<Vec<T>> {
        let mut state = self.state.lock();
        if !state.urgent.is_empty() && !state.woken {
            if has_time && state.is_waiting {
                let mut items = std::mem::take(&mut state.urgent);
                items.append(&mut state.quiet);
                return Some(items);
            }
            state.woken = true;
            self.filled.notify_one();
        }
        state.has_stand_in = false;
        None
    }

    /// Adds an item that may be rejected, and that may be delayed to form a batch.
    pub fn push(&self, item: T) -> Result<(), Full> {
        let mut state = self.state.lock();
        if state.queue.len() >= self.limit {
            return Err(Full);
        }
        state.queue.push(item);
        let is_first = state.queue.len() == 1;
        if is_first {
            state.since = Some(Instant::now());
        }
        if state.queue.len() == state.wake_at || (is_first && state.wake_first) {
            self.filled.notify_one();
        }
        Ok(())
    }

    /// Adds an item that must not be lost or delayed. The caller is responsible for bounding such
    /// items.
    pub fn push_always(&self, item: T) {
        let mut state = self.state.lock();
        if executor::must_halt() {
            // Dropping the item releases a sender that waits for a reply.
            return;
        }
        state.urgent.push(item);
        if !std::mem::replace(&mut state.woken, true) {
            self.filled.notify_one();
        }
    }

    /// Returns whether the consumer has finished with every item from `push_always`.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.is_waiting && state.urgent.is_empty()
    }

    /// Adds an item in order with those of `push_always`, but without waking the consumer.
    pub(crate) fn push_lazily(&self, item: T) {
        self.state.lock().urgent.push(item);
    }

    /// Queues an item without waking the thread; it is handled at the next wake-up.
    pub(crate) fn push_quietly(&self, item: T) {
        self.state.lock().quiet.push(item);
    }

    /// Moves all queued items into `batch`, which must be empty. Blocks until there is an item or
    /// `deadline` has passed.
    pub(crate) fn drain(&self, deadline: Option<Instant>, batch: &mut Vec<T>) {
        self.drain_many(deadline, Gather::Nothing, batch);
    }

    /// Works like [`Inbox::drain`], but delays the items from `push` according to `gather`.
    pub(crate) fn drain_many(&self, deadline: Option<Instant>, gather: Gather, batch: &mut Vec<T>) {
        assert!(batch.is_empty(), "an inbox is drained into an empty batch");
        let mut state = self.state.lock();
        state.is_waiting = true;
        state.wake_at = gather.enough();
        state.wake_first = matches!(gather, Gather::For(..));

        loop {
            if executor::must_halt() {
                state.take(true, batch);
                drop(state);
                executor::halt();
            }

            let ripe_at = match gather {
                Gather::For(_, linger) => state.since.map(|since| since + linger),
                Gather::Nothing => None,
            };
            let ripe = state.queue.len() >= gather.enough()
                || ripe_at.is_some_and(|at| at <= Instant::now());
            if ripe || !state.urgent.is_empty() {
                state.take(ripe, batch);
                return;
            }

            let until = earliest(earliest(deadline, ripe_at), executor::next_halt_check());
            let Some(until) = until else {
                self.filled.wait(&mut state);
                continue;
            };
            let late = self.filled.wait_until(&mut state, until).timed_out();
            if late && deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                state.take(false, batch);
                return;
            }
        }
    }
}

impl<T> State<T> {
    /// Moves the due items into `batch`. Those in `queue` are due only if `ripe` is set.
    fn take(&mut self, ripe: bool, batch: &mut Vec<T>) {
        if ripe {
            std::mem::swap(&mut self.queue, batch);
            self.since = None;
        }
        batch.append(&mut self.urgent);
        self.woken = false;
        self.is_waiting = false;
        batch.append(&mut self.quiet);
    }
}

fn earliest(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_beyond_its_limit_and_drains_in_order() {
        let inbox = Inbox::new(2);
        inbox.push(1).unwrap();
        inbox.push(2).unwrap();
        assert!(inbox.push(3).is_err());
        inbox.push_always(4);
        let mut batch = Vec::new();
        inbox.drain(None, &mut batch);
        assert_eq!(batch, [1, 2, 4]);
        batch.clear();
        inbox.drain(Some(Instant::now()), &mut batch);
        assert!(batch.is_empty());
    }

    #[test]
    fn a_consumer_is_idle_only_after_it_has_finished_its_items() {
        let inbox = Inbox::new(0);
        let mut batch = Vec::new();
        inbox.push_always(1);
        assert!(!inbox.is_idle());
        inbox.drain(None, &mut batch);
        assert!(!inbox.is_idle(), "it still works on its batch");
        batch.clear();
        std::thread::scope(|scope| {
            scope.spawn(|| inbox.drain(None, &mut batch));
            while !inbox.is_idle() {
                std::thread::sleep(Duration::from_millis(1));
            }
            inbox.push_always(2);
            assert!(!inbox.is_idle());
        });
        assert_eq!(batch, [2]);
    }

    #[test]
    fn urgent_items_overtake_those_that_may_wait() {
        let inbox = Inbox::new(100);
        let long = Duration::from_secs(60);
        let mut batch = Vec::new();
        std::thread::scope(|scope| {
            scope.spawn(|| (0..10).for_each(|item| inbox.push(item).unwrap()));
            inbox.drain_many(None, Gather::For(10, long), &mut batch);
        });
        assert_eq!(batch.len(), 10);
        inbox.push(1).unwrap();
        inbox.push_quietly(3);
        inbox.push_always(2);
        batch.clear();
        inbox.drain_many(None, Gather::For(10, long), &mut batch);
        assert_eq!(batch, [2, 3]);
        batch.clear();
        inbox.drain_many(None, Gather::For(10, Duration::from_millis(1)), &mut batch);
        assert_eq!(batch, [1], "it has waited long enough");
    }
}
