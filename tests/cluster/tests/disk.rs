//! A disk that hangs: the member on it stops to answer, the cluster does not.
//!
//! Skipped, with the reason, where loop devices cannot be mounted.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, until},
    disk::Disk,
};

/// A hanging disk shows after a moment, then an election follows.
const LIMIT: Duration = Duration::from_secs(15);

#[test]
fn a_leader_whose_disk_hangs_gives_way() -> Result<()> {
    if let Some(why) = Disk::is_impossible() {
        eprintln!("SKIPPED: needs disks that can hang: {why}");
        return Ok(());
    }
    let binary = Binary::under_test()?;
    Cluster::with(Options::of(binary, 3).disks(), async |cluster| {
        let old = cluster.wait_leader(READY_LIMIT).await?;
        let survivor = cluster.connection((old + 1) % 3);
        survivor.put("before", "1").await?;
        // Another log than the leader's must have what was written.
        cluster.member(old).freeze_disk()?;
        let frozen = Instant::now();
        let mut accepted = None;
        while accepted.is_none() && frozen.elapsed() < LIMIT {
            // The old leader may still take part in a write or two: another has to lead.
            let leader = cluster.leader().await;
            let put = survivor.put("during", "2");
            let put = tokio::time::timeout(Duration::from_secs(1), put).await;
            if matches!(put, Ok(Ok(_))) && leader.is_some_and(|leader| leader != old) {
                accepted = Some(frozen.elapsed());
            }
        }
        cluster.member(old).thaw_disk()?;
        let Some(accepted) = accepted else {
            anyhow::bail!("the others accepted no write for {LIMIT:?}");
        };
        println!("others lead and write after {accepted:.1?}");
        cluster.wait_ready(READY_LIMIT).await?;
        let read = cluster.connection(old).get("during", false).await?;
        ensure!(read.as_deref() == Some("2"), "read {read:?}");
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

/// Freezes the disk of a member on its own, below a put, until its log has `text`.
async fn hang_until(cluster: &mut Cluster, text: &str) -> Result<()> {
    let connection = cluster.connection(0);
    connection.put("before", "1").await?;
    cluster.member(0).freeze_disk()?;
    tokio::spawn(async move { connection.put("during", "2").await });
    logged(cluster, text).await
}

async fn logged(cluster: &mut Cluster, text: &str) -> Result<()> {
    let has_it = async || {
        ensure!(cluster.member(0).log().contains(text), "no {text:?} in the log");
        Ok(())
    };
    until(has_it, READY_LIMIT).await
}

#[test]
fn a_member_says_that_its_disk_hangs_and_recovers_or_ends_at_its_limit() -> Result<()> {
    if let Some(why) = Disk::is_impossible() {
        eprintln!("SKIPPED: needs disks that can hang: {why}");
        return Ok(());
    }
    Cluster::with(Options::of(Binary::under_test()?, 1).disks(), async |cluster| {
        hang_until(cluster, "disk write is stalled").await?;
        let errors = cluster.connection(0).status().await?.errors;
        ensure!(errors.concat().contains("has not answered for"), "{errors:?}");
        cluster.member(0).thaw_disk()?;
        logged(cluster, "disk recovered from a stall").await?;
        cluster.connection(0).put("after", "3").await?;

        cluster.member(0).kill();
        cluster.member(0).once = vec!["--disk-stall-timeout=3s".to_owned()];
        cluster.restart(0).await?;
        hang_until(cluster, "disk stall exceeded its timeout").await?;
        cluster.member(0).thaw_disk()?;
        ensure!(cluster.member(0).wait_end(READY_LIMIT).await? == Some(1));
        cluster.restart(0).await?;
        ensure!(cluster.connection(0).get("after", false).await?.as_deref() == Some("3"));
        Ok(())
    })
}
