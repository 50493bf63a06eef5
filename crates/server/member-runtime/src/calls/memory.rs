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

mod budget;
mod requests;
mod reservation;
mod responses;
mod sweep;
#[cfg(test)]
mod tests;

use std::sync::{Arc, atomic::Ordering::Relaxed};

use api::error::{Code, Error};
use member_core::fair::memory::{Need, Usage, response_max};

pub(super) use self::budget::{Account, Budget};
use self::budget::{UNIT_BYTES, bytes};
pub use self::{budget::CALL_BYTES, reservation::Reservation};
pub(crate) use self::{
    budget::warn_if_requests_cannot_fit,
    responses::{LongResponse, Origin},
};
use super::clients::Connection;
use crate::common::{Limit, RpcError};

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
    pub fn check_fits(&self, what: &str, bytes: usize) -> Result<(), RpcError> {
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

    pub(crate) fn too_large(&self, text: String) -> RpcError {
        self.clients.metrics.refused_too_large.inc();
        self.refuse(Limit::TooLarge, RpcError::new(Code::ResourceExhausted, text.into()))
    }

    fn exhausted(&self) -> RpcError {
        self.refuse_memory("the member is short of memory")
    }

    fn refuse_memory(&self, why: &str) -> RpcError {
        self.clients.metrics.refused_exhausted.inc();
        let text = format!("{}: {why}", Error::TooManyRequests.message());
        self.refuse(Limit::Memory, RpcError::new(Code::ResourceExhausted, text.into()))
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
