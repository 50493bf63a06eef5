//! The guard that holds a part of the memory budget.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use member_core::fair::memory::{Need, SMALL_BYTES};
use tokio::sync::OwnedSemaphorePermit;

use crate::{calls::Connection, common::RpcError};

/// A part of the budget, which is returned when this is dropped.
pub struct Reservation {
    connection: Arc<Connection>,
    bytes: usize,
    /// Whether only the client can free it.
    is_unsent: bool,
    /// Whether it was first taken as [`Need::Lasting`].
    is_lasting: bool,
    pub(super) lane: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    pub(super) fn new(connection: Arc<Connection>, bytes: usize) -> Reservation {
        connection.count(bytes);
        Reservation { connection, bytes, is_unsent: false, is_lasting: false, lane: None }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to at least `bytes` or fails at once. It is for memory that waiting would not save.
    pub fn grow_to(&mut self, bytes: usize, need: Need) -> Result<(), RpcError> {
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

    /// Grows with a request body, of which `received` bytes have arrived and at least `left`
    /// follow. It waits once, when the body turns out to be large.
    pub async fn receive(&mut self, received: usize, left: usize) -> Result<(), RpcError> {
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
        let connection = &self.connection;
        let change = bytes.wrapping_sub(self.bytes);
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
