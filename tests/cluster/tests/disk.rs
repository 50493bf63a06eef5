//! Tests stalled disks. The affected member stops responding, but the cluster continues.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster::cluster::{Cluster, Options, READY_LIMIT};

#[test]
#[ignore = "needs loop devices"]
fn a_leader_whose_disk_stalls_is_replaced() -> Result<()> {
    Cluster::with(Options::under_test(3)?.disks(), async |cluster| {
        let old = cluster.wait_leader(READY_LIMIT).await?;
        let survivor = cluster.connection((old + 1) % 3);
        cluster.put_patiently((old + 1) % 3, "before", "1").await?;
        // The write must reach the WALs of the other members.
        cluster.member(old).freeze_disk()?;
        let frozen = Instant::now();
        let mut accepted = None;
        while accepted.is_none() && frozen.elapsed() < READY_LIMIT {
            // The old leader may still commit a write or two, so also wait for a new leader.
            let leader = cluster.leader().await;
            let put = survivor.put("during", "2");
            let put = tokio::time::timeout(Duration::from_secs(1), put).await;
            if matches!(put, Ok(Ok(_))) && leader.is_some_and(|leader| leader != old) {
                accepted = Some(frozen.elapsed());
            }
        }
        cluster.member(old).thaw_disk()?;
        let Some(accepted) = accepted else {
            anyhow::bail!("the others accepted no write for {READY_LIMIT:?}");
        };
        println!("others lead and write after {accepted:.1?}");
        cluster.wait_ready(READY_LIMIT).await?;
        let read = cluster.get_patiently(old, "during").await?;
        ensure!(read.as_deref() == Some("2"), "read {read:?}");
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

/// Freezes the disk of a single member during a put, and waits until the member logs `text`.
async fn hang_until(cluster: &mut Cluster, text: &str) -> Result<()> {
    let connection = cluster.connection(0);
    connection.put("before", "1").await?;
    cluster.member(0).freeze_disk()?;
    tokio::spawn(async move { connection.put("during", "2").await });
    cluster.wait_logged(0, text).await
}

#[test]
#[ignore = "needs loop devices"]
fn a_member_reports_a_stalled_disk_and_recovers_or_exits_at_its_limit() -> Result<()> {
    Cluster::with(Options::under_test(1)?.disks(), async |cluster| {
        hang_until(cluster, "disk write is stalled").await?;
        let errors = cluster.connection(0).status().await?.errors;
        ensure!(errors.concat().contains("has not answered for"), "{errors:?}");
        cluster.member(0).thaw_disk()?;
        cluster.wait_logged(0, "disk recovered from a stall").await?;
        cluster.put_patiently(0, "after", "3").await?;

        cluster.member(0).kill();
        cluster.member(0).once = vec!["--disk-stall-timeout=8s".to_owned()];
        cluster.restart(0).await?;
        hang_until(cluster, "disk stall exceeded its timeout").await?;
        cluster.member(0).thaw_disk()?;
        ensure!(cluster.member(0).wait_exit(READY_LIMIT).await? == Some(1));
        cluster.restart(0).await?;
        ensure!(cluster.get_patiently(0, "after").await?.as_deref() == Some("3"));
        Ok(())
    })
}
