//! Makes a client's write wait for its turn in the fair queue, and holds the turn until it is
//! applied.

use std::{pin::pin, time::Duration};

use api::error::Error;
use member_core::fair::{admission::WRITE_WINDOW_MIN, long_writes};
use tokio::time::Instant;

use super::demand::Demand;
use crate::{
    calls::{self, Queue, Turn},
    common::RpcError,
    proposals::{LongWrite, Proposer},
};

/// A write below this cost is used to measure the cluster's latency, and is not worth delaying.
const SMALL_COST: u64 = WRITE_WINDOW_MIN / 32;
/// The most that is charged for a write whose work is not known.
const ESTIMATE_MAX: u64 = WRITE_WINDOW_MIN << 10;
/// The interval at which a large write checks whether the backend has caught up.
const BACKEND_POLL: Duration = Duration::from_millis(2);

/// The turn of a write that may be proposed.
pub(super) struct WriteTurn<'a> {
    proposer: &'a Proposer,
    /// `None` outside of a call, and if fair queuing is off.
    turn: Option<Turn>,
    is_long: bool,
    proposed: Option<Proposed>,
}

/// The state of the member when a write was proposed.
struct Proposed {
    at: Instant,
    /// The work of the apply thread until then.
    total_work: u64,
    long: Option<LongWrite>,
}

impl Proposer {
    /// Waits until the current call's write may be proposed.
    pub(super) async fn take_turn(&self, demand: &Demand) -> Result<WriteTurn<'_>, RpcError> {
        let cost = demand.cost();
        let is_long = demand.is_long();
        let queue = if is_long { Queue::LongWrite } else { Queue::Write };
        let request =
            || calls::note(|call| call.connection.request_turn(queue, cost, demand.is_urgent));
        let mut turn = match if demand.is_exempt { None } else { request().flatten() } {
            Some(turn) if !turn.has_started() || self.must_wait_for_backend(&turn) => {
                // Boxing keeps the futures of writes that do not wait small.
                Some(Box::pin(self.wait_for_turn(turn)).await?)
            }
            turn => turn,
        };

        if let Some(turn) = &mut turn {
            turn.add_visits(demand.cost_of_visits());
        }
        Ok(WriteTurn { proposer: self, turn, is_long, proposed: None })
    }

    /// Waits for as long as the member makes progress. Without that, the write times out as it
    /// would have after being proposed.
    async fn wait_for_turn(&self, turn: Turn) -> Result<Turn, RpcError> {
        let client = calls::note(|call| call.client().clone()).expect("a call has taken the turn");
        let mut waiting = pin!(async {
            let turn = turn.wait(&client).await;
            while self.must_wait_for_backend(&turn) {
                tokio::time::sleep(BACKEND_POLL).await;
            }
            turn
        });
        loop {
            let applied = self.status.progress.applied();
            match tokio::time::timeout(self.status.limits.request_timeout, &mut waiting).await {
                Ok(turn) => return self.check_pressure().map(|()| turn),
                Err(_) if self.status.progress.applied() > applied => {}
                Err(_) => return Err(Error::Timeout.into()),
            }
        }
    }

    fn must_wait_for_backend(&self, turn: &Turn) -> bool {
        turn.cost() > SMALL_COST
            && self.window.pending_bytes() > self.status.limits.window_bytes_wait()
    }
}

impl WriteTurn<'_> {
    /// Notes that the write is about to be proposed.
    pub(super) fn begin(&mut self) {
        if self.turn.is_none() {
            return;
        }

        let load = &self.proposer.apply_load;
        if !self.is_long {
            load.note_other();
        }
        let long = self.is_long.then(|| load.begin_long(self.proposer.status.progress.committed()));
        self.proposed = Some(Proposed { at: Instant::now(), total_work: load.total_work(), long });
    }

    /// Ends the turn of a write that has its outcome.
    pub(super) fn end(mut self, succeeded: bool) {
        let (Some(turn), Some(proposed)) = (self.turn.take(), self.proposed.take()) else { return };
        let load = &self.proposer.apply_load;
        let took = proposed.at.elapsed().as_micros() as u64;
        let waited = took.saturating_sub(load.total_work() - proposed.total_work);

        let Some(long) = proposed.long else {
            if succeeded && turn.replication_cost() <= SMALL_COST {
                turn.observe_write(took, waited, self.proposer.status.clock.now_ms());
            }
            return;
        };

        let measured = calls::note(|call| call.work.take()).flatten();
        turn.set_window(match measured {
            // A write that has failed says nothing about the work of those that succeed.
            Some(work) if succeeded => long_writes::window(turn.cost(), work, waited),
            _ => long_writes::WINDOW_MIN,
        });

        let committed = self.proposer.status.progress.committed();
        let has_others = load.has_others(&long, committed, self.proposer.pending());
        // A write that was refused at once has not been applied.
        let work = measured.unwrap_or(turn.cost().min(ESTIMATE_MAX).min(took));
        keep_for(turn, load.end_long(long, has_others.then_some(work)));
    }
}

impl Drop for WriteTurn<'_> {
    /// The entry of a cancelled write is still applied, so its turn lasts for the estimated time.
    fn drop(&mut self) {
        let (Some(turn), Some(proposed)) = (self.turn.take(), self.proposed.take()) else { return };
        let work = turn.cost().min(ESTIMATE_MAX);

        if let Some(long) = proposed.long {
            turn.set_window(long_writes::WINDOW_MIN);
            keep_for(turn, work + self.proposer.apply_load.end_long(long, Some(work)));
        } else if work > SMALL_COST {
            keep_for(turn, work);
        }
    }
}

/// Drops a turn after `micros` microseconds.
fn keep_for(turn: Turn, micros: u64) {
    if micros > 0 && tokio::runtime::Handle::try_current().is_ok() {
        executor::spawn(async move {
            tokio::time::sleep(Duration::from_micros(micros)).await;
            drop(turn);
        });
    }
}
