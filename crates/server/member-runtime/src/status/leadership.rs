//! Closes the streams of clients that require a leader, once there has been no leader for a while.

use std::{sync::Arc, time::Duration};

use api::ids::MemberId;
use tokio::time::{Instant, sleep};

use super::member::MemberStatus;

/// The number of election timeouts without a leader after which those streams are closed.
const LEADERLESS_MAX: u32 = 3;

/// Signals the streams whenever the leader has been missing for too long. Runs until the member
/// stops.
pub async fn watch_streams(status: Arc<MemberStatus>) {
    let mut without = 0;
    loop {
        let pause = async {
            status.progress.wait_leader(|leader| leader == MemberId(0)).await;
            sleep(status.limits.election_timeout).await;
        };
        if !status.progress.runs_after(pause).await {
            return;
        }
        without = if status.progress.leader() == MemberId(0) { without + 1 } else { 0 };
        // Reconnecting costs a client much more than a rejected request, so streams get more time.
        if without >= LEADERLESS_MAX {
            status.events.leaderless();
        }
    }
}

pub fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
