//! Counts the memory that each connection holds against the budget of all clients, and makes work
//! wait for it. [`member_core::fair::memory`] sizes the budget, and decides whether a connection
//! may take more.
//!
//! Invariants:
//! - No task waits for memory while it holds a turn.
//! - Requests (`memory/requests.rs`) and responses (`memory/responses.rs`) hold some memory while
//!   they wait for more. Each kind therefore has a lane outside the budget, through which a few
//!   proceed when the waiting ones fill the budget, and a wait fails once nothing has moved for a
//!   while.
//! - A watch stream that lacks memory for its next events holds none, and falls behind instead.
//! - A connection is closed only if others have waited in vain for memory that only its client can
//!   free.

mod requests;
mod reservation;
mod responses;
mod sweep;
#[cfg(test)]
mod tests;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicIsize, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use api::error::{Code, Error};
use member_core::fair::memory::{Need, Usage, budget, response_max};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

pub use self::reservation::Reservation;
pub(crate) use self::responses::{LongResponse, Origin};
use super::{CALL_BYTES, Limit, clients::Connection};
use crate::{common::Failure, limits::Limits};

/// The shared counters change only when a connection crosses a multiple of this size, which small
/// calls rarely do.
const UNIT_BYTES: usize = 16 << 10;
/// What the buffers of an idle connection take once its client sends a large request.
const BUFFER_BYTES: usize = 128 << 10;
/// The interval at which a call that waits for memory tries again.
const RETRY: Duration = Duration::from_millis(10);
/// The parts into which a lane is divided. Their size follows the memory, so that their number
/// need not change while calls hold them.
const LANE_PARTS: usize = 1 << 16;

/// The budget of all clients.
pub(super) struct Budget {
    limits: Limits,
    limit: AtomicUsize,
    /// The memory that the member uses for itself.
    own: AtomicUsize,
    /// The memory that clients had reserved when that was measured.
    measured_at: AtomicUsize,
    /// The memory in use without `lasting`, in units. It may be negative for a moment, because two
    /// threads can report the changes of one connection in either order.
    used: AtomicIsize,
    /// The bytes that watchers and open streams hold.
    lasting: AtomicUsize,
    /// The memory by which the buffers of all connections may grow at any moment.
    buffers: AtomicUsize,
    /// The parts for large requests that are read although others wait, and the number of those so
    /// far.
    lane: Arc<Semaphore>,
    passed: AtomicUsize,
    /// The parts for long responses that are read although their connection has no share left.
    response_lane: Arc<Semaphore>,
    /// Whether any connection has lacked memory since the last sweep, and when that was first
    /// noticed.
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
            response_lane: Arc::new(Semaphore::new(LANE_PARTS)),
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
    /// The bytes that wait for the client to read or send, and those that it has freed during a
    /// shortage.
    unsent: AtomicUsize,
    sent: AtomicUsize,
    /// The value of `unsent` when `sent` began to count.
    unsent_before: AtomicUsize,
    lacks: AtomicBool,
    /// Lets one request at a time wait for the lane, so that connections take turns.
    line: tokio::sync::Mutex<()>,
    responses: Mutex<responses::Open>,
    /// How often any of those has got memory.
    response_moves: AtomicUsize,
    is_evicted: AtomicBool,
    evicted: Notify,
}

fn bytes(units: &AtomicIsize) -> usize {
    usize::try_from(units.load(Relaxed)).unwrap_or(0) * UNIT_BYTES
}

impl Connection {
    /// Counts memory that is already allocated.
    pub fn hold(self: &Arc<Self>, bytes: usize) -> Reservation {
        Reservation::new(self.clone(), bytes)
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
        let most = self.response_max();
        let limit = self.clients.budget.limit.load(Relaxed);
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
        self.refuse_memory("the member is short of memory")
    }

    fn refuse_memory(&self, why: &str) -> Failure {
        self.clients.metrics.refused_exhausted.inc();
        let text = format!("{}: {why}", Error::TooManyRequests.message());
        self.refuse(Limit::Memory, Failure::new(Code::ResourceExhausted, text.into()))
    }

    /// Returns whether the connection could take `more` after others have taken `promised`.
    pub fn could_take(&self, more: usize, promised: usize, need: Need) -> bool {
        let budget = &self.clients.budget;
        let account = &self.account;

        // Connections and streams take more than they reserve, and can fill the memory between two
        // sweeps.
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
