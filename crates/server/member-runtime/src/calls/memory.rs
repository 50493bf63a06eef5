//! Counts the memory that each connection holds against the budget of all clients, and makes work wait for
//! it. [`member_core::fair::memory`] sizes the budget, and decides whether a connection may take more.
//!
//! Invariants:
//! - No task waits for memory while holding a turn or the memory of a response, so there is no deadlock.
//! - A connection is closed only if others have waited in vain for memory that only its client can free.

use std::{
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicIsize, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::Duration,
};

use api::error::{Code, Error};
use http_stack::base::limits::CONNECTION_WINDOW_BYTES;
use member_core::fair::memory::{
    Need, SMALL_BYTES, Usage, budget, own_memory, response_max, to_close,
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep},
};

use super::{
    CALL_BYTES, Limit,
    clients::{Clients, Connection},
};
use crate::{common::Failure, limits::Limits};

/// The shared counters change only when a connection crosses a multiple of this size, which small calls
/// rarely do.
const UNIT_BYTES: usize = 16 << 10;
/// What the buffers of an idle connection take once its client sends a large request.
const BUFFER_BYTES: usize = 128 << 10;
/// The length of a shortage after which stalled connections are closed.
const STALLED_MS: u64 = 4000;
/// The interval at which a request that waits for memory tries again.
const RETRY: Duration = Duration::from_millis(10);
/// The parts into which the lane is divided. Their size follows the memory, so that their number
/// need not change while requests hold them.
const LANE_PARTS: usize = 1 << 16;

/// The budget of all clients.
pub(super) struct Budget {
    limits: Limits,
    limit: AtomicUsize,
    /// The memory that the member uses for itself.
    own: AtomicUsize,
    /// The memory that clients had reserved when that was measured.
    measured_at: AtomicUsize,
    /// The memory in use without `lasting`, in units. It may be negative for a moment, because two threads
    /// can report the changes of one connection in either order.
    used: AtomicIsize,
    /// The bytes that watchers and open streams hold.
    lasting: AtomicUsize,
    /// The memory by which the buffers of all connections may grow at any moment.
    buffers: AtomicUsize,
    /// The parts for large requests that are read although others wait, and the number of those so far.
    lane: Arc<Semaphore>,
    passed: AtomicUsize,
    /// Whether any connection has lacked memory since the last sweep, and when that was first noticed.
    lacks: AtomicBool,
    short_since: Mutex<Option<u64>>,
}

fn lane_bytes(limits: &Limits) -> usize {
    (limits.client_memory_bytes() / 16).clamp(4 << 20, 1 << 30)
}

/// Returns the budget of a member that needs no memory for itself.
fn largest_budget(limits: &Limits) -> usize {
    limits.client_memory_bytes().min(budget(limits.memory_bytes(), 0))
}

/// Warns if the budget cannot hold the largest request that the flags allow.
pub(crate) fn warn_if_requests_cannot_fit(limits: &Limits) {
    let limit = largest_budget(limits);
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
}

impl Budget {
    pub(super) fn new(limits: &Limits) -> Budget {
        warn_if_requests_cannot_fit(limits);
        Budget {
            limits: limits.clone(),
            limit: largest_budget(limits).into(),
            own: 0.into(),
            measured_at: 0.into(),
            used: 0.into(),
            lasting: 0.into(),
            lane: Arc::new(Semaphore::new(LANE_PARTS)),
            passed: 0.into(),
            buffers: 0.into(),
            lacks: false.into(),
            short_since: Mutex::default(),
        }
    }

    fn reserved(&self) -> usize {
        bytes(&self.used) + self.lasting.load(Relaxed)
    }
}

/// The memory of one connection.
#[derive(Default)]
pub(super) struct Account {
    held: AtomicUsize,
    /// The bytes that watchers and open streams hold, which are not part of `held`.
    lasting: AtomicUsize,
    /// The bytes that wait for the client to read or send, and those that it has freed during a shortage.
    unsent: AtomicUsize,
    sent: AtomicUsize,
    lacks: AtomicBool,
    /// Lets one request at a time wait for the lane, so that connections take turns.
    line: tokio::sync::Mutex<()>,
    is_evicted: AtomicBool,
    evicted: Notify,
}

fn bytes(units: &AtomicIsize) -> usize {
    usize::try_from(units.load(Relaxed)).unwrap_or(0) * UNIT_BYTES
}

impl Connection {
    /// Counts memory that is already allocated.
    pub fn hold(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.count(bytes);
        Reservation {
            connection: self.clone(),
            bytes,
            is_unsent: false,
            is_lasting: false,
            lane: None,
        }
    }

    /// Counts a part of a response that waits for the client to read it.
    pub fn hold_unsent(self: &Arc<Self>, bytes: usize) -> Reservation {
        let mut reservation = self.hold(bytes);
        reservation.set_waits_for_client(true);
        reservation
    }

    /// Reserves memory if the budget allows that now. It does not report a refusal.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize, need: Need) -> Option<Reservation> {
        let mut reservation = self.hold(0);
        reservation.try_grow_to(bytes, need).then_some(reservation)
    }

    /// Waits for the memory of a response.
    pub async fn wait_for_memory(self: &Arc<Self>, bytes: usize) -> Reservation {
        loop {
            match self.try_reserve(bytes, Need::Ordinary) {
                Some(reservation) => return reservation,
                None => sleep(RETRY).await,
            }
        }
    }

    /// Refuses a request if not even that part of it fits which its client may send while it waits.
    pub fn check_can_wait(&self) -> Result<(), Failure> {
        let buffers = self.clients.budget.buffers.load(Relaxed);
        if self.could_take(BUFFER_BYTES, buffers, Need::Urgent) {
            Ok(())
        } else {
            Err(self.exhausted())
        }
    }

    /// Waits until a request of `bytes` may be read. Meanwhile flow control stops its client.
    ///
    /// Clients send the frames of their requests in turns, so the waiting ones need memory too before any
    /// other completes. Beyond half of the budget, requests therefore pass through a narrow lane.
    pub async fn wait_to_receive(self: Arc<Self>, bytes: usize) -> Result<Reservation, Failure> {
        self.check_fits("the request", bytes)?;
        if bytes <= SMALL_BYTES || self.could_take(bytes, 0, Need::Ahead) {
            return Ok(self.hold(bytes));
        }
        let budget = &self.clients.budget;
        self.check_can_wait()?;
        let enter = |width: usize| {
            let account = &self.account;
            async move {
                let parts = bytes as u64 * LANE_PARTS as u64 / width as u64;
                let _first = account.line.lock().await;
                budget.lane.clone().acquire_many_owned(parts as u32).await.ok()
            }
        };
        let mut width = lane_bytes(&budget.limits);
        let mut lane = std::pin::pin!(enter(width));
        let mut moved = Instant::now();
        while moved.elapsed() < budget.limits.request_timeout {
            // A small change is not worth the request's place in the queue.
            let current = lane_bytes(&budget.limits);
            if current.abs_diff(width) > width / 8 {
                width = current;
                lane.set(enter(width));
            }
            let fits = bytes <= width;
            let passed = budget.passed.load(Relaxed);
            if !fits && let Some(memory) = self.try_reserve(bytes, Need::Ordinary) {
                return Ok(memory);
            }
            tokio::select! {
                permit = &mut lane, if fits => {
                    budget.passed.fetch_add(1, Relaxed);
                    let mut memory = self.hold(bytes);
                    memory.lane = permit;
                    return Ok(memory);
                }
                () = sleep(if fits { 100 * RETRY } else { RETRY }) => {}
            }
            if budget.passed.load(Relaxed) > passed {
                moved = Instant::now();
            } else if let Some(memory) = self.try_reserve(bytes, Need::Ordinary) {
                budget.passed.fetch_add(1, Relaxed);
                return Ok(memory);
            } else if fits && self.account.unsent.load(Relaxed) >= CONNECTION_WINDOW_BYTES as usize
            {
                // The waiting requests have used up the connection's window, so no other can complete.
                break;
            }
        }
        Err(self.exhausted())
    }

    /// Returns the memory of the connection's requests, responses and events.
    pub(crate) fn held(&self) -> usize {
        self.account.held.load(Relaxed)
    }

    /// Returns the most memory that one response may need.
    pub fn response_max(&self) -> usize {
        response_max(self.clients.budget.limit.load(Relaxed))
    }

    /// Refuses something, such as "the request", that needs more `bytes` than waiting can provide.
    pub fn check_fits(&self, what: &str, bytes: usize) -> Result<(), Failure> {
        let (most, limit) = (self.response_max(), self.clients.budget.limit.load(Relaxed));
        if bytes <= most {
            return Ok(());
        }
        Err(self.too_large(format!(
            "etcdserver: {what} needs {bytes} bytes of memory, but at most {most} can be used at once \
             with --client-memory-bytes={limit}"
        )))
    }

    pub(crate) fn too_large(&self, text: String) -> Failure {
        self.clients.metrics.refused_too_large.inc();
        self.refuse(Limit::TooLarge, Failure::new(Code::ResourceExhausted, text.into()))
    }

    fn exhausted(&self) -> Failure {
        self.clients.metrics.refused_exhausted.inc();
        let text = format!("{}: the member is short of memory", Error::TooManyRequests.message());
        self.refuse(Limit::Memory, Failure::new(Code::ResourceExhausted, text.into()))
    }

    /// Closes the connection because of the memory that it holds.
    pub fn evict(&self) {
        if self.account.is_evicted.swap(true, SeqCst) {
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
        if !self.account.is_evicted.load(SeqCst) {
            notified.await;
        }
    }

    /// Returns whether the connection could take `more` after others have taken `promised`.
    pub fn could_take(&self, more: usize, promised: usize, need: Need) -> bool {
        let (budget, account) = (&self.clients.budget, &self.account);
        // Connections and streams take more than they reserve, and can fill the memory between two sweeps.
        if budget.reserved() > budget.measured_at.load(Relaxed) + budget.limits.memory_bytes() / 128
        {
            self.clients.measure(budget.own.load(Relaxed));
        }
        let buffers = if need == Need::Ahead { budget.buffers.load(Relaxed) / 2 } else { 0 };
        let usage = Usage {
            limit: budget.limit.load(Relaxed),
            lasting: budget.lasting.load(Relaxed),
            total: bytes(&budget.used) + promised + buffers,
            client: bytes(&self.anonymous.memory),
            connection: if need == Need::Lasting {
                account.lasting.load(Relaxed)
            } else {
                self.held()
            },
        };
        let allows = usage.allows(more, need);
        if !allows && need != Need::Ahead {
            budget.lacks.store(true, Relaxed);
            account.lacks.store(true, Relaxed);
        }
        allows
    }

    /// Adds to the memory that the connection holds. A negative `change` has wrapped around.
    pub(crate) fn count(&self, change: usize) {
        let before = self.account.held.fetch_add(change, Relaxed);
        let units =
            (before.wrapping_add(change) / UNIT_BYTES) as isize - (before / UNIT_BYTES) as isize;
        if units != 0 {
            self.clients.budget.used.fetch_add(units, Relaxed);
            self.anonymous.memory.fetch_add(units, Relaxed);
        }
    }
}

impl Clients {
    /// Sizes the budget by what the process uses. Returns the reserved memory and the new limit.
    fn measure(&self, own_min: usize) -> (usize, usize) {
        let this = &self.budget;
        let reserved = this.reserved();
        this.measured_at.store(reserved, Relaxed);
        let memory = this.limits.memory_bytes();
        let (used, free) = vfs::memory::used_and_free(memory as u64, &vfs::memory::read);
        let own = own_memory(this.own.load(Relaxed), used as usize, reserved).max(own_min);
        // The process can be above a limit that has just been lowered.
        let available = memory.min((used + free) as usize);
        let limit = budget(available, own).min(this.limits.client_memory_bytes());
        this.own.store(own, Relaxed);
        this.limit.store(limit, Relaxed);
        let most = limit.saturating_sub(this.lasting.load(Relaxed)) / 4 * 3;
        this.buffers.store(most.min(BUFFER_BYTES * self.connections.lock().len()), Relaxed);
        (reserved, limit)
    }

    /// Returns how much the member's own memory could still grow without clients.
    pub(crate) fn spare_memory(&self) -> usize {
        (self.budget.limits.memory_bytes() / 8 * 7).saturating_sub(self.budget.own.load(Relaxed))
    }

    /// Resizes the budget, and closes stalled connections after a shortage. Returns
    /// whether clients hold memory.
    pub(crate) fn sweep(&self, now_ms: u64) -> bool {
        let this = &self.budget;
        let (reserved, limit) = self.measure(0);
        self.metrics.memory_used.set(reserved as i64);
        self.metrics.memory_limit.set(limit as i64);
        self.refusals.lock().expire(std::time::Instant::now());

        let (mut since, is_over) = (this.short_since.lock(), reserved > limit + limit / 8);
        let waited = since.map_or(u64::MAX, |since| now_ms - since);
        if (this.lacks.swap(false, Relaxed) || is_over) && waited >= STALLED_MS {
            *since = Some(now_ms);
            let (mut stalled, mut is_needed) = (Vec::new(), is_over);
            for open in self.connections() {
                let Account { sent, unsent, lacks, .. } = &open.account;
                let (unsent, lacks) = (unsent.load(Relaxed), lacks.swap(false, Relaxed));
                // A connection that frees a sixteenth of its memory is merely slow.
                match sent.swap(0, Relaxed) < unsent / 16 {
                    true => stalled.push((open.held(), open)),
                    false => is_needed |= lacks,
                }
            }
            if is_needed && waited < 2 * STALLED_MS {
                to_close(limit, stalled).iter().for_each(|connection| connection.evict());
            }
        }
        reserved > 0
    }
}

/// A part of the budget, which is returned when this is dropped.
pub struct Reservation {
    connection: Arc<Connection>,
    bytes: usize,
    /// Whether only the client can free it.
    is_unsent: bool,
    /// Whether it was first taken as [`Need::Lasting`].
    is_lasting: bool,
    lane: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to at least `bytes` or fails at once. It is for memory that waiting would not save.
    pub fn grow_to(&mut self, bytes: usize, need: Need) -> Result<(), Failure> {
        self.connection.check_fits("the request", bytes)?;
        if !self.try_grow_to(bytes, need) {
            // Others may have exceeded the budget, which is no reason to refuse a modest client.
            let budget = &self.connection.clients.budget;
            let used = budget.own.load(Relaxed) + budget.reserved();
            let free = (budget.limits.memory_bytes() / 16 * 15)
                .saturating_sub(used)
                .min(budget.limit.load(Relaxed));
            if need == Need::Lasting || bytes > SMALL_BYTES || self.connection.held() > free / 32 {
                return Err(self.connection.exhausted());
            }
            self.resize(bytes);
        }
        Ok(())
    }

    /// Grows with a request body, of which `received` bytes have arrived and at least `left` follow. It
    /// waits once, when the body turns out to be large.
    pub async fn receive(&mut self, received: usize, left: usize) -> Result<(), Failure> {
        // A buffer that grows doubles its capacity.
        let bytes = 2 * (received + left);
        if self.bytes <= SMALL_BYTES && bytes > SMALL_BYTES {
            self.set_waits_for_client(false);
            *self = self.connection.clone().wait_to_receive(bytes).await?;
        }
        self.set_waits_for_client(true);
        self.grow_to(bytes, Need::Urgent)
    }

    /// Grows to at least `bytes` if the budget allows that now. It does not report a refusal.
    pub(crate) fn try_grow_to(&mut self, bytes: usize, need: Need) -> bool {
        if bytes > self.bytes && self.connection.could_take(bytes - self.bytes, 0, need) {
            self.is_lasting |= self.bytes == 0 && need == Need::Lasting;
            self.resize(bytes);
        }
        bytes <= self.bytes
    }

    /// Notes whether only the client can free this memory.
    pub fn set_waits_for_client(&mut self, waits: bool) {
        if std::mem::replace(&mut self.is_unsent, waits) != waits {
            let (before, after) = if waits { (0, self.bytes) } else { (self.bytes, 0) };
            self.count_unsent(before, after);
        }
    }

    /// Changes the size without asking the budget.
    pub fn resize(&mut self, bytes: usize) {
        let (connection, change) = (&self.connection, bytes.wrapping_sub(self.bytes));
        if self.is_unsent {
            self.count_unsent(self.bytes, bytes);
        }
        if self.is_lasting {
            connection.account.lasting.fetch_add(change, Relaxed);
            connection.clients.budget.lasting.fetch_add(change, Relaxed);
        } else {
            connection.count(change);
        }
        self.bytes = bytes;
    }

    fn count_unsent(&self, before: usize, after: usize) {
        self.connection.account.unsent.fetch_add(after.wrapping_sub(before), Relaxed);
        self.connection.account.sent.fetch_add(before.saturating_sub(after), Relaxed);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::calls::{Ends, Isolation};

    const MIB: usize = 1 << 20;

    fn connections<const N: usize>() -> [Arc<Connection>; N] {
        connections_under(Some(30 * MIB))
    }

    fn connections_under<const N: usize>(ceiling: Option<usize>) -> [Arc<Connection>; N] {
        let config = config::Config::default();
        let limits = Limits { client_memory_ceiling: ceiling, ..Limits::new(&config) };
        let clients =
            Arc::new(Clients::new(&config, &limits, 1, Isolation::new(&Default::default())));
        std::array::from_fn(|at| clients.connect(Ends::default(), Some(&at.to_string())))
    }

    /// Changes the memory limit, and returns the new budget. Other tests use memory of this process
    /// too, so the budget is between a sixteenth and three quarters of the limit.
    fn resize(connection: &Connection, memory: usize) -> usize {
        connection.clients.budget.limits.set_memory_bytes(memory);
        connection.clients.sweep(0);
        connection.clients.metrics.memory_limit.get() as usize
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_continues_when_the_limit_rises_or_when_the_excess_has_drained() {
        for is_raised in [true, false] {
            let [holder, waiter] = connections_under(None);
            resize(&holder, 1024 * MIB);
            let held = holder.try_reserve(20 * MIB, Need::Ordinary).unwrap();
            assert!(resize(&holder, 16 * MIB) <= 12 * MIB);
            let mut waiting = std::pin::pin!(waiter.wait_for_memory(4 * MIB));
            assert!(tokio::time::timeout(100 * RETRY, &mut waiting).await.is_err());
            if is_raised {
                resize(&holder, 1024 * MIB);
            } else {
                drop(held);
            }
            assert!(tokio::time::timeout(2 * RETRY, &mut waiting).await.is_ok());
        }
    }

    #[test]
    fn the_flag_stays_a_ceiling_when_the_limit_changes() {
        let [connection] = connections();
        assert!(resize(&connection, 16 * MIB) <= 12 * MIB);
        assert_eq!(resize(&connection, 1024 * MIB), 30 * MIB);
    }

    #[tokio::test(start_paused = true)]
    async fn the_lane_narrows_with_the_limit() {
        let [greedy, modest] = connections_under(None);
        let limits = &modest.clients.budget.limits;
        // Requests need the lane, because more than half of the budget is in use.
        modest.clients.budget.limit.store(1024 * MIB, Relaxed);
        let _held = greedy.hold(600 * MIB);
        modest.clients.budget.measured_at.store(1024 * MIB, Relaxed);
        let admitted_under = |memory| {
            limits.set_memory_bytes(memory);
            let receive = || modest.clone().wait_to_receive(MIB).now_or_never();
            std::iter::from_fn(receive).map(Result::unwrap).collect::<Vec<_>>().len()
        };
        assert_eq!(admitted_under(256 * MIB), 12);
        assert_eq!(admitted_under(128 * MIB), 6);
        assert_eq!(admitted_under(512 * MIB), 24);
    }

    #[test]
    fn only_a_stalled_connection_is_closed_and_only_when_memory_is_short() {
        let [stalled, slow, other] = connections();
        let mut held = (stalled.hold_unsent(10 * MIB), slow.hold_unsent(15 * MIB));
        let is_evicted = |connection: &Connection| connection.evicted().now_or_never().is_some();
        let lack = |connection: &Arc<Connection>, at| {
            assert!(connection.try_reserve(10 * MIB, Need::Ordinary).is_none());
            other.clients.sweep(at);
        };
        lack(&stalled, 0);
        lack(&stalled, 5000);
        lack(&other, 20_000);
        lack(&other, 23_000);
        other.clients.sweep(24_000);
        assert!(!is_evicted(&stalled));
        held.1.resize(13 * MIB);
        lack(&other, 24_100);
        assert_eq!([&stalled, &slow, &other].map(|open| is_evicted(open)), [true, false, false]);
        drop(held);
        assert_eq!((bytes(&other.clients.budget.used), stalled.held()), (0, 0));
        assert_eq!(stalled.account.unsent.load(Relaxed), 0);
    }

    #[test]
    fn small_calls_of_a_modest_client_are_served_after_others_have_exceeded_the_budget() {
        let [greedy, modest] = connections();
        let _held = (greedy.hold(40 * MIB), modest.hold(100 * CALL_BYTES));
        assert!(modest.hold(0).grow_to(CALL_BYTES, Need::Ordinary).is_ok());
        assert!(greedy.hold(0).grow_to(CALL_BYTES, Need::Ordinary).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_while_others_finish_and_are_refused_when_none_does() {
        let [greedy, modest] = connections();
        let (mut burst, began) = (tokio::task::JoinSet::new(), Instant::now());
        for greedy in std::iter::repeat_n(greedy.clone(), 500) {
            burst.spawn(async move {
                let _memory = greedy.clone().wait_to_receive(MIB).await.unwrap();
                assert!(greedy.held() < 20 * MIB);
                sleep(Duration::from_millis(500)).await;
            });
        }
        sleep(RETRY).await;
        modest.clone().wait_to_receive(MIB).await.unwrap();
        assert!(began.elapsed() < Duration::from_secs(1), "it waited behind the whole burst");
        burst.join_all().await;

        let _stuck =
            (greedy.hold(26 * MIB), greedy.clone().wait_to_receive(4 * MIB).await.unwrap());
        let refusal = greedy.wait_to_receive(MIB).await.err().unwrap();
        assert!(refusal.message().ends_with("short of memory"), "{refusal:?}");
    }
}
