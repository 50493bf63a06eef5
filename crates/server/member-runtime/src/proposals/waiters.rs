//! The tasks that wait for the results of their requests, by request ID.
//!
//! [`Waiters::expire`] enforces the deadlines. It scans all waiters periodically, which is
//! cheaper than a timer for each request.

use std::{
    collections::HashMap,
    hash::{BuildHasherDefault, Hasher},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use executor::{JobBatch, ThreadQueue};

use crate::common::RpcError;

const SHARDS: usize = 16;

/// The outcome of a proposal: the state machine's response, or the reason why there is none.
pub type Outcome = Result<apply::Response, RpcError>;

/// One-shot channels by request ID. The map is sharded so that clients and the apply thread rarely
/// contend.
pub(crate) struct Waiters<T> {
    shards: [Mutex<Shard<T>>; SHARDS],
}

struct Shard<T> {
    waiting: HashMap<u64, Waiter<T>, BuildHasherDefault<ById>>,
    late: HashMap<u64, Weak<LateResult<T>>, BuildHasherDefault<ById>>,
}

/// The place for the result of an entry that is applied after its waiter has gone.
pub(super) type LateResult<T> = Mutex<Option<T>>;

struct Waiter<T> {
    sender: oneshot::Sender<Ended<T>>,
    /// The thread that runs the waiting task.
    home: Option<Arc<ThreadQueue>>,
    deadline_ms: u64,
}

/// A cheap hasher. The keys are sequential IDs that this member generates, so clients cannot choose
/// them.
#[derive(Default)]
struct ById(u64);

impl Hasher for ById {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(self.0 ^ u64::from(*byte)));
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = id.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32);
    }
}

/// A registered waiter. Dropping it, as happens when a client disconnects, removes the
/// registration.
pub(crate) struct Wait<'a, T> {
    waiters: &'a Waiters<T>,
    id: u64,
    receiver: oneshot::Receiver<Ended<T>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ended<T> {
    /// The result arrived, with the microseconds that applying took if there was an entry.
    Completed(T, Option<u64>),
    /// The deadline passed.
    Expired,
    /// The member stopped, so no result will arrive.
    Dropped,
}

impl<T: Send + 'static> Waiters<T> {
    pub(crate) fn new() -> Waiters<T> {
        let shard = || Shard { waiting: HashMap::default(), late: HashMap::default() };
        Waiters { shards: std::array::from_fn(|_| Mutex::new(shard())) }
    }

    fn shard(&self, id: u64) -> &Mutex<Shard<T>> {
        &self.shards[id as usize % SHARDS]
    }

    /// Registers a waiter for the request `id`, which must be new, until `deadline_ms`.
    pub(crate) fn register(&self, id: u64, deadline_ms: u64) -> Wait<'_, T> {
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter { sender, home: ThreadQueue::current(), deadline_ms };
        let old = self.shard(id).lock().waiting.insert(id, waiter);
        assert!(old.is_none(), "request id {id:x} is waited for twice");
        Wait { waiters: self, id, receiver }
    }

    /// Registers a place for the late result of the request `id`, until that place is dropped.
    pub(super) fn register_late(&self, id: u64, place: &Arc<LateResult<T>>) {
        self.shard(id).lock().late.insert(id, Arc::downgrade(place));
    }

    /// Delivers the results of requests that were not applied.
    pub(crate) fn deliver(&self, results: impl IntoIterator<Item = (u64, T)>) {
        self.end(results.into_iter().map(|(id, result)| (id, Ended::Completed(result, None))));
    }

    /// Delivers the results of entries, each with the microseconds that applying it took.
    pub(crate) fn deliver_applied(&self, results: impl IntoIterator<Item = ((u64, T), u64)>) {
        let completed = |((id, result), work)| (id, Ended::Completed(result, Some(work)));
        self.end(results.into_iter().map(completed));
    }

    /// Delivers results, and discards those that nobody wants. Each thread that has waiting tasks
    /// is woken once.
    fn end(&self, results: impl Iterator<Item = (u64, Ended<T>)>) {
        let mut batch = JobBatch::default();
        for (id, result) in results {
            let mut shard = self.shard(id).lock();
            if let Some(waiter) = shard.waiting.remove(&id) {
                drop(shard);
                batch.add(waiter.home, (waiter.sender, result));
            } else if let Some(place) = shard.late.get(&id).and_then(Weak::upgrade)
                && let Ended::Completed(result, Some(_)) = result
            {
                *place.lock() = Some(result);
            }
        }
        batch.deliver(|(sender, result)| {
            let _gone = sender.send(result);
        });
    }

    /// Fails the waiters whose deadline has passed, and returns the earliest deadline of the
    /// others.
    pub(crate) fn expire(&self, now_ms: u64) -> Option<u64> {
        let mut next_ms = None::<u64>;
        for shard in &self.shards {
            let late = |_: &u64, &mut Waiter { deadline_ms, .. }: &mut Waiter<T>| {
                if deadline_ms > now_ms {
                    next_ms = Some(next_ms.map_or(deadline_ms, |next| next.min(deadline_ms)));
                }
                deadline_ms <= now_ms
            };
            let expired: Vec<_> = shard.lock().waiting.extract_if(late).collect();
            shard.lock().late.retain(|_, place| place.strong_count() > 0);
            for (_, waiter) in expired {
                let _gone = waiter.sender.send(Ended::Expired);
            }
        }
        next_ms
    }

    /// Drops all waiters, because no more results will arrive.
    pub(crate) fn forget(&self) {
        self.shards.iter().for_each(|shard| shard.lock().waiting.clear());
    }

    /// Returns whether a task waits for the request `id`.
    pub(crate) fn waits(&self, id: u64) -> bool {
        self.shard(id).lock().waiting.contains_key(&id)
    }

    /// Returns whether the result of the request `id` would be delivered, in time or late.
    pub(crate) fn wants(&self, id: u64) -> bool {
        let shard = self.shard(id).lock();
        shard.waiting.contains_key(&id) || shard.late.contains_key(&id)
    }
}

impl<T> Wait<'_, T> {
    /// Waits for the result from [`Waiters::deliver`].
    pub(crate) async fn result(&mut self) -> Ended<T> {
        (&mut self.receiver).await.unwrap_or(Ended::Dropped)
    }
}

impl<T> Drop for Wait<'_, T> {
    fn drop(&mut self) {
        self.waiters.shards[self.id as usize % SHARDS].lock().waiting.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_result_reaches_only_the_waiter_of_its_id() {
        let waiters = Waiters::new();
        let mut wait = waiters.register(7, 100);
        assert!(waiters.waits(7));
        waiters.deliver([(8, "other")]);
        assert!(waiters.waits(7));
        waiters.deliver([(9, "other"), (7, "mine")]);
        assert_eq!(wait.result().await, Ended::Completed("mine", None));
        drop(waiters.register(9, 100));
        assert!(!waiters.waits(9));
    }

    #[tokio::test]
    async fn waits_expire_at_their_deadline() {
        let waiters = Waiters::<()>::new();
        let mut early = waiters.register(1, 100);
        let mut late = waiters.register(2, 101);
        assert_eq!(waiters.expire(100), Some(101));
        assert_eq!(early.result().await, Ended::Expired);
        assert!(!waiters.waits(1) && waiters.waits(2));
        waiters.forget();
        assert_eq!(late.result().await, Ended::Dropped);
    }

    #[test]
    fn sequential_ids_are_spread_over_the_table() {
        let hash = |id: u64| {
            let mut hasher = ById::default();
            hasher.write_u64(id);
            hasher.finish()
        };
        let of_one_shard = (0..1024_u64).map(|n| hash(n * SHARDS as u64));
        let low: std::collections::HashSet<u64> = of_one_shard.map(|hash| hash % 1024).collect();
        assert!(low.len() > 256, "{} of 1024 places", low.len());
    }
}
