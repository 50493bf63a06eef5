//! Counts the memory that each connection holds against the budget of all clients.
//! [`member_core::fair::memory`] decides whether a connection may take more.
//!
//! Invariants:
//! - No task waits for memory while holding a turn or the memory of a response, so there is no
//!   deadlock.
//! - Memory that only the client can free, by reading or by sending, is marked with its age. If it
//!   is held for several seconds while other requests lack memory, its connection is closed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicIsize, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use api::error::{Code, Error};
use member_core::fair::memory::{Lasting, Need, SMALL_BYTES, Usage, response_max, to_close};
use tokio::{sync::Notify, time::Instant};

use super::{
    CALL_BYTES, Limit,
    clients::{Clients, Connection},
};
use crate::{common::Failure, limits::Limits};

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
    /// The bytes of `used` that watchers and open streams hold.
    lasting: AtomicUsize,
    /// The least memory held by a connection that has lacked more since the last sweep, or `usize::MAX`.
    least_refused: AtomicUsize,
    second: AtomicUsize,
}

impl Budget {
    /// Creates the budget, and warns if it cannot hold the largest request that the flags allow.
    pub(super) fn new(limits: &Limits) -> Budget {
        let limit = limits.client_memory_bytes;
        // A write and the entry that is made of it exist at the same time.
        let largest = response_max(limit).saturating_sub(CALL_BYTES) / 2;
        if largest < limits.request_bytes_max {
            tracing::warn!(
                "max-request-bytes" = limits.request_bytes_max,
                "client-memory-bytes" = limit,
                "largest-write-bytes" = largest,
                "--max-request-bytes allows writes that do not fit into the memory budget, and that will \
                 be refused; give the member more memory, raise --client-memory-bytes or lower \
                 --max-request-bytes"
            );
        }
        Budget {
            limit,
            used: AtomicIsize::new(0),
            lasting: AtomicUsize::new(0),
            least_refused: AtomicUsize::new(usize::MAX),
            second: AtomicUsize::new(0),
        }
    }
}

/// The memory of one connection.
#[derive(Default)]
pub(super) struct Account {
    held: AtomicUsize,
    /// The bytes of `held` that watchers and open streams hold.
    lasting: AtomicUsize,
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
        Reservation { connection: self.clone(), bytes, since: None, is_lasting: false }
    }

    /// Counts a part of a response that waits for the client to read it.
    pub fn hold_unsent(self: &Arc<Self>, bytes: usize) -> Reservation {
        let mut reservation = self.hold(bytes);
        reservation.set_waits_for_client(true);
        reservation
    }

    /// Reserves memory. The error is "too many requests", or names the flag if `bytes` can never fit.
    pub fn reserve(self: &Arc<Self>, bytes: usize, need: Need) -> Result<Reservation, Failure> {
        self.try_reserve(bytes, need).ok_or_else(|| self.lacks(bytes))
    }

    /// Reserves memory if the budget allows that now. It does not report a refusal.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize, need: Need) -> Option<Reservation> {
        let mut reservation =
            Reservation { connection: self.clone(), bytes: 0, since: None, is_lasting: false };
        reservation.try_grow_to(bytes, need).then_some(reservation)
    }

    /// Waits for memory for at most `timeout`.
    pub async fn wait_for_memory(
        self: &Arc<Self>,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation, Failure> {
        let deadline = Instant::now() + timeout;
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
        self.account.held.load(Relaxed)
    }

    /// Returns the most memory that one response may need.
    pub fn response_max(&self) -> usize {
        response_max(self.clients.budget.limit)
    }

    /// Counts and returns the error for a response that needs more than [`Connection::response_max`].
    pub(crate) fn too_large(&self) -> Failure {
        self.clients.metrics.refused_too_large.inc();
        let (most, limit) = (self.response_max(), self.clients.budget.limit);
        let text = format!(
            "etcdserver: the response would need more than {most} bytes of memory, which is the most \
             that one response may use with --client-memory-bytes={limit}; request fewer keys at a time"
        );
        self.refuse(Limit::TooLarge, Failure::new(Code::ResourceExhausted, text.into()))
    }

    /// Reports and returns the error for something, such as "the request", that needs more `bytes` than
    /// [`Connection::response_max`].
    pub fn never_fits(&self, what: &str, bytes: usize) -> Failure {
        self.clients.metrics.refused_too_large.inc();
        let (most, limit) = (self.response_max(), self.clients.budget.limit);
        let text = format!(
            "etcdserver: {what} needs {bytes} bytes of memory, but at most {most} can be used at once \
             with --client-memory-bytes={limit}"
        );
        self.refuse(Limit::TooLarge, Failure::new(Code::ResourceExhausted, text.into()))
    }

    /// Reports and returns the error for a request that could not reserve its `bytes`.
    pub(super) fn lacks(&self, bytes: usize) -> Failure {
        if bytes > self.response_max() {
            self.never_fits("the request", bytes)
        } else {
            self.exhausted()
        }
    }

    /// Closes the connection because of the memory that it holds.
    pub fn evict(&self) {
        if self.account.is_evicted.swap(true, std::sync::atomic::Ordering::SeqCst) {
            return;
        }
        self.clients.metrics.closed.inc();
        let text = format!(
            "closing a stalled client connection, because other requests need the {} bytes of memory \
             that it holds",
            self.held()
        );
        self.refuse(Limit::Stalled, Failure::new(Code::Unavailable, text.into()));
        self.account.evicted.notify_waiters();
    }

    /// Resolves when the connection must be closed, because it has stalled with memory that others need.
    pub async fn evicted(&self) {
        let notified = self.account.evicted.notified();
        if !self.account.is_evicted.load(std::sync::atomic::Ordering::SeqCst) {
            notified.await;
        }
    }

    fn exhausted(&self) -> Failure {
        self.clients.metrics.refused_exhausted.inc();
        self.refuse(Limit::Memory, Error::TooManyRequests.into())
    }

    /// Returns whether the connection could take `more` after others have taken `promised`. If it could
    /// not, stalled connections will be closed.
    pub fn could_take(&self, more: usize, promised: usize, need: Need) -> bool {
        self.allows(more, more, promised, need)
    }

    fn allows(&self, size: usize, uncounted: usize, promised: usize, need: Need) -> bool {
        let budget = &self.clients.budget;
        let usage = Usage {
            limit: budget.limit,
            total: bytes(&budget.used) + uncounted + promised,
            client: bytes(&self.anonymous.memory) + uncounted,
            connection: self.held() + uncounted,
        };
        let lasting = Lasting {
            total: budget.lasting.load(Relaxed),
            client: self.anonymous.lasting.load(Relaxed),
            connection: self.account.lasting.load(Relaxed),
        };
        let allows = usage.allows_alongside(lasting, size, need);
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
        let before = self.account.held.fetch_add(bytes, Relaxed);
        self.report(before, before + bytes);
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        let before = self.account.held.fetch_sub(bytes, Relaxed);
        self.report(before, before - bytes);
    }

    fn report(&self, before: usize, after: usize) {
        let change = (after / UNIT_BYTES) as isize - (before / UNIT_BYTES) as isize;
        if change != 0 {
            self.clients.budget.used.fetch_add(change, Relaxed);
            self.anonymous.memory.fetch_add(change, Relaxed);
        }
    }

    /// Estimates the memory that stalled streams hold. The events that queue behind a stalled frame have
    /// no age, so each stalled byte stands for up to sixteen.
    fn stalled_bytes(&self, second: usize) -> usize {
        let of_age = |age| &self.account.by_second[(second + AGES - age) % AGES];
        let stalled: usize = (STALLED_AGE..AGES).map(|age| of_age(age).load(Relaxed)).sum();
        self.held().min(stalled.saturating_mul(16))
    }
}

impl Clients {
    /// Stops counting the writes in flight, after a new term or a new connection to the leader. Those that
    /// an etcd leader never received would otherwise hold their turns until they time out.
    pub(crate) fn begin_epoch(&self) {
        if let Some([writes, long_writes, _reads]) = &self.gates {
            writes.begin_epoch();
            long_writes.begin_epoch();
        }
    }

    /// Advances the ages, and closes stalled connections if any request has lacked memory since the
    /// last call. Returns whether memory is in use or was refused.
    pub(crate) fn sweep(&self, now_ms: u64) -> bool {
        let (budget, second) = (&self.budget, (now_ms / 1000) as usize);
        budget.second.store(second, Relaxed);
        self.refusals.lock().expire(std::time::Instant::now());
        self.metrics.memory_used.set(bytes(&budget.used) as i64);
        let least_refused = budget.least_refused.swap(usize::MAX, Relaxed);
        if least_refused == usize::MAX {
            return bytes(&budget.used) > 0;
        }
        // A connection is closed only for the sake of a smaller one.
        let stalled = self.connections().into_iter().map(|open| (open.stalled_bytes(second), open));
        let stalled = stalled.filter(|(bytes, _)| *bytes > least_refused).collect();
        for connection in to_close(budget.limit, stalled) {
            connection.evict();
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
    /// Whether it was first taken as [`Need::Lasting`].
    is_lasting: bool,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to at least `bytes`, or fails like [`Connection::reserve`].
    pub fn grow_to(&mut self, bytes: usize, need: Need) -> Result<(), Failure> {
        if self.try_grow_to(bytes, need) { Ok(()) } else { Err(self.connection.lacks(bytes)) }
    }

    /// Grows to at least `bytes` if the budget allows that now. It does not report a refusal.
    pub(crate) fn try_grow_to(&mut self, bytes: usize, need: Need) -> bool {
        if bytes <= self.bytes {
            return true;
        }
        if !self.connection.try_take(bytes - self.bytes, need) {
            return false;
        }
        if self.bytes == 0 {
            self.is_lasting = need == Need::Lasting;
        }
        self.count(bytes);
        true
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
            waits.then(|| (self.connection.clients.budget.second.load(Relaxed) % AGES) as u8);
        self.count(bytes);
    }

    fn count(&mut self, bytes: usize) {
        let (connection, change) = (&self.connection, bytes.wrapping_sub(self.bytes));
        if let Some(since) = self.since {
            connection.account.by_second[usize::from(since)].fetch_add(change, Relaxed);
        }
        if self.is_lasting {
            connection.account.lasting.fetch_add(change, Relaxed);
            connection.anonymous.lasting.fetch_add(change, Relaxed);
            connection.clients.budget.lasting.fetch_add(change, Relaxed);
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
