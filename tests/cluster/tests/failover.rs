//! Tests that requests which a follower has forwarded survive the death of the leader.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::cluster::{Cluster, Options, READY_LIMIT};

#[test]
fn requests_that_a_dying_leader_has_received_succeed_once() -> Result<()> {
    Cluster::with(Options::under_test(3)?.steady(), async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let survivor = cluster.connection(cluster.follower(leader)?);
        let before = survivor.put("key", "before").await?;
        cluster.member(leader).pause()?;
        let kill = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            cluster.member(leader).kill();
        };
        let (put, read, ()) =
            tokio::join!(survivor.put("key", "during"), survivor.get("key", false), kill);
        ensure!(read?.is_some(), "the key is missing");
        let revisions = (put?, survivor.put("key", "after").await?);
        ensure!(revisions == (before + 1, before + 2), "{revisions:?} follow {before}");
        Ok(())
    })
}
