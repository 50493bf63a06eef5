//! Ends the streams of clients that asked for a member with a leader, when there is none for long.

use std::{sync::Arc, time::Duration};

use api::ids::MemberId;
use tokio::time::{Instant, sleep};

use super::member::MemberStatus;

/// Election timeouts without a leader after which streams that need one end.
const LEADERLESS_MAX: u32 = 3;

/// Watches for a leader until the member stops; tells streams when there has been none for long.
pub async fn watch_streams(status: Arc<MemberStatus>) {
    let mut without = 0;
    loop {
        let pause = async {
            status.progress().wait_leader(|leader| leader == MemberId(0)).await;
            sleep(status.limits().election_timeout).await;
        };
        tokio::select! {
            () = pause => {}
            () = status.progress().wait_stopping() => return,
        }
        without = if status.progress().leader() == MemberId(0) { without + 1 } else { 0 };
        // Reconnecting costs a client much more than a refused request: streams wait longer.
        if without >= LEADERLESS_MAX {
            status.events().leaderless();
        }
    }
}

/// The time of one try at forwarding, for loops that go on until `deadline`.
pub fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
