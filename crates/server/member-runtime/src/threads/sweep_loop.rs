//! The task that ends what has waited too long: proposals, stalled connections, and the turns of
//! writes that a former leader never received. They share one timer, so that an idle member wakes
//! rarely.

use std::{sync::Arc, time::Duration};

use crate::{calls::Clients, proposals::Proposer};

/// The interval while a request is about to time out or clients hold memory.
const EXPIRY: Duration = Duration::from_millis(100);
/// The interval otherwise. A request's timeout is longer, so a new request need not wake the task.
const EXPIRY_IDLE: Duration = Duration::from_secs(1);

/// Never returns.
pub async fn run(proposer: Arc<Proposer>, clients: Arc<Clients>) {
    let progress = &proposer.status.progress;
    let mut leader = progress.watch_leader();
    let mut last_route = None;
    loop {
        let now_ms = proposer.status.clock.now_ms();
        let left =
            proposer.waiters.expire(now_ms).map(|at_ms| Duration::from_millis(at_ms - now_ms));
        let holds_memory = clients.sweep(now_ms);
        let route = (progress.term(), proposer.status.active_since(progress.leader()));
        if (route.1.is_some() || proposer.status.leads())
            && last_route.replace(route) != Some(route)
        {
            clients.begin_epoch();
        }
        let is_busy = holds_memory || left.is_some_and(|left| left <= EXPIRY_IDLE);
        tokio::select! {
            () = executor::next_tick(if is_busy { EXPIRY } else { EXPIRY_IDLE }) => {}
            changed = leader.changed() => changed.expect("the sender is in the proposer"),
        }
    }
}
