//! Tells systemd (`Type=notify`) that the member serves, that it stops and, if the unit asks
//! for it (`WatchdogSec=`), that it is alive.
//!
//! Alive means that the node thread answers: a process whose raft loop hangs is not worth keeping.
//! Nothing is sent, and nothing fails, where nobody listens (`NOTIFY_SOCKET` is not set). The
//! variable is left in place, as in etcd.

use std::sync::Arc;

use tokio::time::{interval, timeout};

use member_runtime::proposal::Proposer;

/// Runs until the member stops.
pub(crate) async fn run(proposer: Arc<Proposer>) {
    tokio::select! {
        () = proposer.status().progress().wait_ready() => {}
        () = proposer.status().progress().wait_stopping() => return,
    }
    tell("READY=1");
    tokio::select! {
        () = watchdog(&proposer) => {}
        () = proposer.status().progress().wait_stopping() => {}
    }
    tell("STOPPING=1");
}

/// Tells that the member is alive, twice as often as asked; without a watchdog waits for ever.
async fn watchdog(proposer: &Proposer) {
    let Some(limit) = config::watchdog_limit() else { return std::future::pending().await };
    let mut ticks = interval(limit / 2);
    loop {
        ticks.tick().await;
        if timeout(limit / 2, proposer.inspect()).await.is_ok() {
            tell("WATCHDOG=1");
        } else {
            tracing::warn!(
                "the Raft thread is not responding; skipping the systemd watchdog notification"
            );
        }
    }
}

fn tell(message: &str) {
    if let Err(error) = config::notify_supervisor(message) {
        tracing::error!(error = go_text::error::system(&error), "failed to notify systemd");
    }
}
