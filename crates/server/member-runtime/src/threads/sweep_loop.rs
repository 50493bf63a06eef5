//! The task that ends what has waited too long: proposals, stalled connections, and the turns of
//! writes that a former leader never received. It also follows the memory limit. They share one
//! timer, so that an idle member wakes rarely.

use std::time::Duration;

use futures_util::future::OptionFuture;

use crate::{handle::Handle, watchers::WatchCommand};

/// The interval while memory could become short, or while a request is about to time out.
const EXPIRY: Duration = Duration::from_millis(100);
/// The interval otherwise. A request's timeout is longer, so a new request need not wake the task.
const EXPIRY_IDLE: Duration = Duration::from_secs(1);
/// The least time between two readings of the memory limit, each of which opens about ten files.
const LIMIT_READING_MS: u64 = 500;

/// Never returns.
pub async fn run(handle: Handle) {
    let proposer = &handle.proposer;
    let clients = &handle.clients;
    let mut read_at_ms = 0;
    let progress = &proposer.status.progress;
    let mut leader = progress.watch_leader();
    let mut last_route = None;

    loop {
        let now_ms = proposer.status.clock.now_ms();
        let left =
            proposer.waiters.expire(now_ms).map(|at_ms| Duration::from_millis(at_ms - now_ms));

        if now_ms >= read_at_ms {
            read_at_ms = now_ms + LIMIT_READING_MS;
            follow_memory(&handle, vfs::memory::memory_bytes());
        }
        let is_tight = clients.sweep(now_ms);

        let route = (progress.term(), proposer.status.active_since(progress.leader()));
        let has_route = route.1.is_some() || proposer.status.leads();
        if has_route && last_route.replace(route) != Some(route) {
            clients.begin_epoch();
        }

        let is_busy = is_tight || left.is_some_and(|left| left <= EXPIRY_IDLE);
        let transport = proposer.status.network.transport();
        let reconnected = transport.as_ref().map(|it| it.activated(progress.leader()));
        tokio::select! {
            () = executor::next_tick(if is_busy { EXPIRY } else { EXPIRY_IDLE }) => {}
            Some(()) = OptionFuture::from(reconnected) => {}
            changed = leader.changed() => changed.expect("the sender is in the proposer"),
        }
    }
}

/// Publishes the memory that the process may use, and renews the copies that no thread renews.
pub(crate) fn follow_memory(handle: &Handle, bytes: usize) {
    let limits = handle.limits();
    let previous = limits.memory_bytes();
    if bytes == previous {
        return;
    }
    tracing::info!("previous-bytes" = previous, bytes, "the memory limit has changed");
    limits.set_memory_bytes(bytes);
    handle.shared().store.limit_recent(limits.recent());
    if let Some(transport) = handle.status.network.transport() {
        transport.limit_streams(limits.backlog_bytes_max());
    }
    // Other threads deliver events by the watch thread's copy while it sleeps.
    handle.watch.push_always(WatchCommand::Resume);
    if bytes < previous {
        crate::calls::warn_if_requests_cannot_fit(limits);
    }
}
