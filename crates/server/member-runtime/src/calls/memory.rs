//! Counts the memory that each connection holds against the budget of all clients.
//! [`member_core::fair::memory`] decides who may take more.
//!
//! Invariants:
//! - Nobody waits for memory while holding a turn or the memory of a response, so there is no deadlock.
//! - Memory that only the client can free, by reading or by sending, is marked with its age. If it stays
//!   for some seconds while others lack memory, its connection is closed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicIsize, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use api::error::{Code, Error};
use member_core::fair::memory::{Need, SMALL_BYTES, Usage, response_max, to_close};
use tokio::{sync::Notify, time::Instant};

use super::clients::{Clients, Connection};
use crate::failure::Failure;

/// The shared counters change only when a connection crosses a multiple of this size, which small calls
/// rarely do.
const UNIT_BYTES: usize = 16 << 10;
/// The number of seconds that ages distinguish. Older memory appears young again, but only for a while.
const AGES: usize = 8;
/// The age in seconds from which memory counts as stalled.
const STALLED_AGE: usize = 4;
/// The interval at which a request that waits for memory tries again.
const RETRY: Duration = Duration::from_millis(10);

/// The budget of all clients.
pub(super) struct Budget {
    limit: usize,
    /// The memory in use, in units. It may be negative for a moment, because two threads can report the
    /// changes of one connection in either order.
    used: AtomicIsize,
    /// The least memory held by a connection that has lacked more since the last sweep, or `usize::MAX`.
    least_refused: AtomicUsize,
    second: AtomicUsize,
}

impl Budget {
    pub(super) fn new(limit: usize) -> Budget {
        let (used, second) = (AtomicIsize::new(0), AtomicUsize::new(0));
        Budget { limit, used, least_refused: AtomicUsize::new(usize::MAX), second }
    }
}

/// The memory of one connection.
#[derive(Default)]
pub(super) struct Account {
    held: AtomicUsize,
    /// The bytes that wait for the client, by the second in which they began to.
    by_second: [AtomicUsize; AGES],
    is_evicted: AtomicBool,
    evicted: Notify,
}

fn bytes(units: &AtomicIsize) -> usize {
    usize::try_from(units.load(Relaxed)).unwrap_or(0) * UNIT_BYTES
}

impl Connection {
    /// Counts memory that is already allocated.
    pub fn hold(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.take(bytes);
        Reservation { connection: self.clone(), bytes, since: None }
    }

    /// Counts a part of a response that waits for the client to read it.
    pub fn hold_unsent(self: &Arc<Self>, bytes: usize) -> Reservation {
        let mut reservation = self.hold(bytes);
        reservation.set_waits_for_client(true);
        reservation
    }

    /// Reserves memory, or fails with "too many requests".
    pub fn reserve(self: &Arc<Self>, bytes: usize, need: Need) -> Result<Reservation, Failure> {
        self.try_reserve(bytes, need).ok_or_else(|| self.exhausted())
    }

    /// Reserves memory if the budget allows that now.
    pub(crate) fn try_reserve(self: &Arc<Self>, bytes: usize, need: Need) -> Option<Reservation> {
        let reservation = || Reservation { connection: self.clone(), bytes, since: None };
        self.try_take(bytes, need).then(reservation)
    }

    /// Waits for memory for at most `patience`.
    pub(crate) async fn wait_for_memory(
        self: &Arc<Self>,
        bytes: usize,
        patience: Duration,
    ) -> Result<Reservation, Failure> {
        let deadline = Instant::now() + patience;
        while Instant::now() < deadline {
            tokio::time::sleep(RETRY).await;
            if let Some(reservation) = self.try_reserve(bytes, Need::Ordinary) {
                return Ok(reservation);
            }
        }
        Err(self.exhausted())
    }

    /// Returns the memory that the connection holds.
    pub(crate) fn held(&self) -> usize {
        self.account().held.load(Relaxed)
    }

    /// Returns the most memory that one response may need.
    pub(crate) fn response_max(&self) -> usize {
        response_max(self.clients().budget.limit)
    }

    /// Counts and returns the error for a response that needs more than [`Connection::response_max`].
    pub(crate) fn too_large(&self) -> Failure {
        self.clients().metrics.refused_too_large.inc();
        let (most, limit) = (self.response_max(), self.clients().budget.limit);
        let text = format!(
            "etcdserver: the response would need more than {most} bytes of memory, which is the most \
             that one response may use with --client-memory-bytes={limit}; request fewer keys at a time"
        );
        Failure::new(Code::ResourceExhausted, text.into())
    }

    /// Resolves when the connection must be closed, because it has stalled with memory that others need.
    pub async fn evicted(&self) {
        let notified = self.account().evicted.notified();
        if !self.account().is_evicted.load(std::sync::atomic::Ordering::SeqCst) {
            notified.await;
        }
    }

    fn exhausted(&self) -> Failure {
        self.clients().metrics.refused_exhausted.inc();
        Error::TooManyRequests.into()
    }

    /// Returns whether the connection could take `more` after others have taken `promised`. If it could
    /// not, stalled connections will be closed.
    pub(crate) fn could_take(&self, more: usize, promised: usize, need: Need) -> bool {
        self.allows(more, more, promised, need)
    }

    fn allows(&self, size: usize, uncounted: usize, promised: usize, need: Need) -> bool {
        let budget = &self.clients().budget;
        let usage = Usage {
            limit: budget.limit,
            total: bytes(&budget.used) + uncounted + promised,
            client: bytes(&self.anonymous().memory) + uncounted,
            connection: self.held() + uncounted,
        };
        let allows = usage.allows(size, need);
        if !allows && need != Need::Backlog {
            budget.least_refused.fetch_min(self.held(), Relaxed);
        }
        allows
    }

    /// Takes memory that the caller returns with [`Connection::give_back`].
    pub(crate) fn try_take(&self, bytes: usize, need: Need) -> bool {
        if !self.could_take(bytes, 0, need) {
            return false;
        }
        self.take(bytes);
        // Two threads may have passed the first check together.
        let is_allowed = bytes <= SMALL_BYTES || self.allows(bytes, 0, 0, need);
        if !is_allowed {
            self.give_back(bytes);
        }
        is_allowed
    }

    pub(crate) fn take(&self, bytes: usize) {
        let before = self.account().held.fetch_add(bytes, Relaxed);
        self.report(before, before + bytes);
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        let before = self.account().held.fetch_sub(bytes, Relaxed);
        self.report(before, before - bytes);
    }

    fn report(&self, before: usize, after: usize) {
        let change = (after / UNIT_BYTES) as isize - (before / UNIT_BYTES) as isize;
        if change != 0 {
            self.clients().budget.used.fetch_add(change, Relaxed);
            self.anonymous().memory.fetch_add(change, Relaxed);
        }
    }

    /// Estimates the memory that stalled streams hold. The events that queue behind a stalled frame have
    /// no age, so each stalled byte stands for up to sixteen.
    fn stalled_bytes(&self, second: usize) -> usize {
        let of_age = |age| &self.account().by_second[(second + AGES - age) % AGES];
        let stalled: usize = (STALLED_AGE..AGES).map(|age| of_age(age).load(Relaxed)).sum();
        self.held().min(stalled.saturating_mul(16))
    }
}

impl Clients {
    /// Stops counting the writes that were in flight before `term`. Those that were lost with the
    /// previous leader would otherwise hold their turns until they time out.
    pub(crate) fn begin_term(&self, term: u64) {
        if let Some([writes, long_writes, _reads]) = &self.gates {
            writes.begin_term(term);
            long_writes.begin_term(term);
        }
    }

    /// Advances the ages, and closes stalled connections if anyone has lacked memory since the last call.
    /// Returns whether memory is in use or was refused.
    pub(crate) fn sweep(&self, now_ms: u64) -> bool {
        let (budget, second) = (&self.budget, (now_ms / 1000) as usize);
        budget.second.store(second, Relaxed);
        self.metrics.memory_used.set(bytes(&budget.used) as i64);
        let least_refused = budget.least_refused.swap(usize::MAX, Relaxed);
        if least_refused == usize::MAX {
            return bytes(&budget.used) > 0;
        }
        // A connection is closed only for the sake of a smaller one.
        let stalled = self.connections().into_iter().map(|open| (open.stalled_bytes(second), open));
        let stalled = stalled.filter(|(bytes, _)| *bytes > least_refused).collect();
        for connection in to_close(budget.limit, stalled) {
            if connection.account().is_evicted.swap(true, std::sync::atomic::Ordering::SeqCst) {
                continue;
            }
            self.metrics.closed.inc();
            tracing::warn!(
                client = &**connection.anonymous().name(),
                remote = connection.ends().remote.map(|address| address.to_string()),
                bytes = connection.held(),
                "client-memory-bytes" = budget.limit,
                "closing a stalled client connection, because other requests need the memory that it holds"
            );
            connection.account().evicted.notify_waiters();
        }
        true
    }
}

/// A part of the budget, which is returned when this is dropped.
pub struct Reservation {
    connection: Arc<Connection>,
    bytes: usize,
    /// The second in which it began to wait for the client.
    since: Option<u8>,
}

impl Reservation {
    /// Returns the reserved size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to at least `bytes`, or fails with "too many requests".
    pub fn grow_to(&mut self, bytes: usize, need: Need) -> Result<(), Failure> {
        let Some(more) = bytes.checked_sub(self.bytes).filter(|more| *more > 0) else {
            return Ok(());
        };
        if !self.connection.try_take(more, need) {
            return Err(self.connection.exhausted());
        }
        self.count(bytes);
        Ok(())
    }

    /// Shrinks to at most `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        if bytes < self.bytes {
            self.connection.give_back(self.bytes - bytes);
            self.count(bytes);
        }
    }

    /// Notes whether only the client can free this memory. It keeps its age for as long as that is so.
    pub fn set_waits_for_client(&mut self, waits: bool) {
        if waits == self.since.is_some() {
            return;
        }
        let bytes = self.bytes;
        self.count(0);
        self.since =
            waits.then(|| (self.connection.clients().budget.second.load(Relaxed) % AGES) as u8);
        self.count(bytes);
    }

    fn count(&mut self, bytes: usize) {
        if let Some(since) = self.since {
            let counter = &self.connection.account().by_second[usize::from(since)];
            counter.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
        }
        self.bytes = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::calls::Ends;

    #[test]
    fn only_a_stalled_connection_is_closed_and_only_when_memory_is_short() {
        let clients = Arc::new(Clients::default());
        let [stalled, busy, other] =
            ["a", "b", "c"].map(|name| clients.connect(Ends::default(), Some(name)));
        let third = clients.budget.limit / 3;
        let held = (stalled.hold_unsent(third), busy.hold(third));
        let is_evicted = |connection: &Connection| connection.evicted().now_or_never().is_some();
        let lack = || {
            assert!(other.reserve(third, Need::Ordinary).err().unwrap().is(Error::TooManyRequests))
        };
        lack();
        clients.sweep(3000);
        clients.sweep(5000);
        assert!(!is_evicted(&stalled));
        lack();
        clients.sweep(5100);
        assert_eq!([&stalled, &busy, &other].map(|open| is_evicted(open)), [true, false, false]);
        drop(held);
        assert_eq!((bytes(&clients.budget.used), stalled.held()), (0, 0));
        assert_eq!(stalled.stalled_bytes(5), 0);
    }
}
