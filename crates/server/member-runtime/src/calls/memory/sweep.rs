//! Resizes the budget by what the process uses, and closes the stalled connections whose memory
//! others need.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use api::error::Code;
use member_core::fair::memory::{budget, own_memory, to_close};

use super::budget::{Account, BUFFER_BYTES};
use crate::{
    calls::{Clients, Connection},
    common::{Limit, RpcError},
    limits::Limits,
};

/// The length of a shortage after which stalled connections are closed.
const STALLED_MS: u64 = 4000;
/// The budget that remains however little memory the machine reports as available.
const ESTIMATED_BYTES_MIN: usize = 128 << 20;
/// With less of the budget left than this, the member could fill it between two rare sweeps.
const AMPLE_BYTES: usize = 1 << 30;

/// Returns the budget of a member that needs `own` for itself, and could grow to `available`.
///
/// The memory limit is enforced, so it always applies. `available` is the kernel's estimate, which
/// omits swap and the cache of ZFS. It yields to the flag, and leaves room for the largest request.
pub(super) fn size_budget(limits: &Limits, own: usize, available: usize) -> usize {
    let least = ESTIMATED_BYTES_MIN.max(4 * limits.request_bytes_max);
    let wanted = limits.client_memory_ceiling.unwrap_or_else(|| budget(available, own).max(least));
    wanted.min(budget(limits.memory_bytes(), own))
}

impl Clients {
    /// Sizes the budget by what the process uses. Returns the reserved memory and the new limit.
    pub(super) fn measure(&self, own_min: usize) -> (usize, usize) {
        let this = &self.budget;
        let reserved = this.reserved();
        this.measured_at.store(reserved, Relaxed);
        let memory = this.limits.memory_bytes();
        let (used, free) = vfs::memory::used_and_free(memory as u64, &vfs::memory::read);
        let own = own_memory(this.own.load(Relaxed), used as usize, reserved).max(own_min);
        let limit = size_budget(&this.limits, own, (used + free) as usize);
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

    /// Resizes the budget, and closes stalled connections after a shortage. Returns whether clients
    /// hold memory that could become short, so that the next sweep must follow soon.
    pub(crate) fn sweep(&self, now_ms: u64) -> bool {
        let this = &self.budget;
        let (reserved, limit) = self.measure(0);
        self.metrics.memory_used.set(reserved as i64);
        self.metrics.memory_limit.set(limit as i64);
        self.refusals.lock().expire(std::time::Instant::now());

        let mut since = this.short_since.lock();
        let is_over = reserved > limit + limit / 8;
        let waited = since.map_or(u64::MAX, |since| now_ms - since);
        let is_short = this.lacks.swap(false, Relaxed) || is_over;
        if is_short && waited >= STALLED_MS {
            *since = Some(now_ms);
            let mut stalled = Vec::new();
            let mut is_needed = is_over;
            for open in self.connections() {
                let Account { sent, unsent, unsent_before, lacks, .. } = &open.account;
                let unsent = unsent.load(Relaxed);
                let lacks = lacks.swap(false, Relaxed);
                // A client that has waited for memory has had no time to read what it just got.
                let before = unsent_before.swap(unsent, Relaxed);
                let unsent = if is_over { unsent } else { unsent.min(before) };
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
        reserved > 0 && (is_short || limit.saturating_sub(reserved) < AMPLE_BYTES)
    }
}

impl Connection {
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
        self.refuse(Limit::Stalled, RpcError::new(Code::Unavailable, text.into()));
        self.account.evicted.notify_waiters();
    }

    /// Resolves when the connection must be closed, because it has stalled with memory that others
    /// need.
    pub async fn evicted(&self) {
        let notified = self.account.evicted.notified();
        if !self.account.is_evicted.load(SeqCst) {
            notified.await;
        }
    }
}
