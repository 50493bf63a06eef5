//! Makes the leader slow, without silencing it for a whole election timeout.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::run::{PATIENCE, Run};
use crate::binary::Kind;

/// About twice the time that the followers need to replace it.
const DURATION: Duration = Duration::from_secs(10);

impl Run<'_> {
    /// The pauses continue after a replacement, so that the former leader learns of it late.
    /// Returns false if etcd leads, which is not paused.
    pub(super) async fn slow_leader(&mut self) -> Result<bool> {
        let leader = self.cluster.wait_leader(PATIENCE).await?;
        if self.cluster.member(leader).binary.kind == Kind::Etcd {
            return Ok(false);
        }

        self.nemesis.log(&format!("slow leader {leader}"));
        let began = Instant::now();
        while began.elapsed() < DURATION {
            self.cluster.member(leader).pause()?;
            self.idle(400..700).await;
            self.cluster.member(leader).resume()?;
            self.idle(50..150).await;
        }

        let has_stayed = self.cluster.wait_leader(PATIENCE).await? == leader;
        self.tally.note(if has_stayed {
            "a slow leader stayed"
        } else {
            "a slow leader was replaced"
        });
        Ok(true)
    }
}
