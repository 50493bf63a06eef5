//! Tests the catch-up of a member on which the quorum depends.

use anyhow::{Result, ensure};
use cluster::cluster::{Cluster, READY_LIMIT};

use super::options;

#[test]
fn a_snapshot_that_the_quorum_needs_is_not_paced_and_closes_no_connection() -> Result<()> {
    let options =
        options(3)?.steady().flag("--snapshot-count=20").flag("--snapshot-catchup-entries=5");
    Cluster::with(options, async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let behind = (leader + 1) % 3;
        let other = (leader + 2) % 3;
        cluster.member(behind).kill();
        for _ in 0..150 {
            cluster.put_patiently(leader, "key", &"x".repeat(100_000)).await?;
        }
        cluster.trim_raft_logs(None).await?;
        cluster.member(other).kill();
        cluster.member(behind).start()?;
        cluster.put_patiently(behind, "key", "value").await?;
        cluster.wait_logged(behind, "restored the backend from a snapshot").await?;
        ensure!(!cluster.member(behind).log().contains("stopped remote peer"));
        cluster.wait_logged(leader, "lifted the rate limit of a snapshot").await
    })
}
