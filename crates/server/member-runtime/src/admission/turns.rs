//! Makes a client's write wait for its turn in the fair queue, and holds the turn until it is
//! applied.

use std::{
    pin::pin,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use api::{error::Error, ids::RaftIndex};
use member_core::fair::admission::{WRITE_WINDOW_MIN, pause_after_long_write};

use super::demand::Demand;
use crate::{
    calls::{self, Queue, Turn},
    common::Failure,
    proposals::Proposer,
};

/// A write below this cost is used to measure the cluster's latency, and is not worth delaying.
const SMALL_COST: u64 = WRITE_WINDOW_MIN / 32;
/// The interval at which a large write checks whether the backend has caught up.
const BACKEND_POLL: Duration = Duration::from_millis(2);

/// The turn of a write that may be proposed.
pub(super) struct WriteTurn {
    /// `None` outside of a call, and if fair queuing is off.
    turn: Option<Turn>,
    is_long: bool,
    /// The time and the commit index of its proposal.
    proposed: Option<(Instant, RaftIndex)>,
}

impl Proposer {
    /// Waits until the current call's write may be proposed.
    pub(super) async fn take_turn(&self, demand: &Demand) -> Result<WriteTurn, Failure> {
        let cost = demand.cost();
        let is_long = demand.is_long();
        let queue = if is_long { Queue::LongWrite } else { Queue::Write };
        let request =
            || calls::note(|call| Turn::request(&call.connection, queue, cost, demand.is_urgent));
        let turn = match if demand.is_exempt { None } else { request().flatten() } {
            Some(turn) if !turn.has_started() || self.must_wait_for_backend(&turn) => {
                // Boxing keeps the futures of writes that do not wait small.
                Some(Box::pin(self.wait_for_turn(turn)).await?)
            }
            turn => turn,
        };
        Ok(WriteTurn { turn, is_long, proposed: None })
    }

    /// Waits for as long as the member makes progress. Without that, the write times out as it
    /// would have after being proposed.
    async fn wait_for_turn(&self, turn: Turn) -> Result<Turn, Failure> {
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

    /// Notes that the write is about to be proposed.
    pub(super) fn begin_turn(&self, write: &mut WriteTurn) {
        let mut committed = RaftIndex(0);
        if write.is_long {
            self.has_reads.store(false, Relaxed);
            committed = self.status.progress.committed();
        }
        write.proposed = Some((Instant::now(), committed));
    }

    /// Ends the turn of a write that has its outcome.
    pub(super) fn end_turn(&self, mut write: WriteTurn, succeeded: bool) {
        let (Some(turn), Some((began, committed))) = (write.turn.take(), write.proposed) else {
            return;
        };
        if write.is_long {
            let has_others = self.has_reads.load(Relaxed)
                || self.status.progress.committed() > committed.next()
                || self.pending() > 0;
            keep_for(turn, pause_after_long_write(began.elapsed().as_micros() as u64, has_others));
        } else if succeeded && turn.cost() <= SMALL_COST {
            turn.observe_write(began.elapsed());
        }
    }
}

impl Drop for WriteTurn {
    /// The entry of a cancelled write is still applied, so its turn lasts for the estimated time.
    fn drop(&mut self) {
        let is_worth_keeping = |turn: &Turn| self.proposed.is_some() && turn.cost() > SMALL_COST;
        let Some(turn) = self.turn.take().filter(is_worth_keeping) else { return };
        let cost = turn.cost().min(WRITE_WINDOW_MIN << 10);
        keep_for(turn, cost + pause_after_long_write(cost, self.is_long));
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
