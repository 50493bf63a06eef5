//! Makes a large request wait for its memory before it is read.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use http_stack::base::limits::CONNECTION_WINDOW_BYTES;
use member_core::fair::memory::{Need, SMALL_BYTES};
use tokio::time::{Instant, sleep};

use super::{
    budget::{BUFFER_BYTES, LANE_PARTS, RETRY, lane_bytes},
    reservation::Reservation,
};
use crate::{calls::Connection, common::RpcError};

impl Connection {
    /// Refuses a request if not even that part of it fits which its client may send while it waits.
    pub fn check_can_wait(&self) -> Result<(), RpcError> {
        let buffers = self.clients.budget.buffers.load(Relaxed);
        if self.could_take(BUFFER_BYTES, buffers, Need::Urgent) {
            Ok(())
        } else {
            Err(self.exhausted())
        }
    }

    /// Waits until a request of `bytes` may be read. Meanwhile flow control stops its client.
    ///
    /// Clients send the frames of their requests in turns, so the waiting ones need memory too
    /// before any other completes. Beyond half of the budget, requests therefore pass through a
    /// narrow lane.
    pub async fn wait_to_receive(self: Arc<Self>, bytes: usize) -> Result<Reservation, RpcError> {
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
                // The waiting requests have used up the connection's window, so no other can
                // complete.
                break;
            }
        }

        Err(self.exhausted())
    }
}
