//! Tests network faults, with each member in its own network namespace.

use std::{net::TcpStream, time::Duration};

use anyhow::{Result, ensure};
use cluster::{
    cluster::{Cluster, Options, READY_LIMIT},
    network::{Rule, links_among},
};
use rustix::net::sockopt::tcp_congestion;

fn options(members: usize) -> Result<Options> {
    Ok(Options::under_test(members)?.wired())
}

#[test]
#[ignore = "needs network namespaces"]
fn a_partitioned_leader_serves_no_requests_and_rejoins() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let old = cluster.wait_leader(READY_LIMIT).await?;
        cluster.put_patiently(old, "before", "value").await?;
        cluster.network.wire()?.partition(&[old]);
        let survivor = (old + 1) % 3;
        cluster.put_patiently(survivor, "during", "value").await?;
        let alone = cluster.connection(old);
        let (put, get) = tokio::join!(alone.put("during", "lost"), alone.get("before", false));
        ensure!(put.is_err(), "a minority accepted a write");
        ensure!(get.is_err(), "a minority served a read");
        ensure!(alone.get("before", true).await?.as_deref() == Some("value"), "serializable");
        cluster.network.wire()?.heal();
        cluster.wait_ready(READY_LIMIT).await?;
        ensure!(cluster.get_patiently(old, "during").await?.as_deref() == Some("value"));
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

#[test]
#[ignore = "needs network namespaces"]
fn a_leader_that_receives_no_messages_steps_down() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let old = cluster.wait_leader(READY_LIMIT).await?;
        cluster.put_patiently(old, "before", "value").await?;
        let others: Vec<usize> = (0..3).filter(|&slot| slot != old).collect();
        cluster.network.wire()?.impair(others.iter().map(|&from| (from, old)), Rule::Cut);
        cluster.put_patiently(others[0], "during", "value").await?;
        cluster.network.wire()?.heal();
        cluster.wait_ready(READY_LIMIT).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

#[test]
#[ignore = "needs network namespaces"]
fn a_partitioned_follower_does_not_disrupt_the_cluster_when_it_returns() -> Result<()> {
    // The term must not change for another reason, such as a slow disk.
    Cluster::with(options(3)?.steady().flag("--unsafe-no-fsync"), async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        // Only this follower campaigns soon, and it needs the vote of another to raise the term.
        cluster.member((leader + 1) % 3).once = vec!["--election-timeout=1000".to_owned()];
        cluster.restart((leader + 1) % 3).await?;
        cluster.put_patiently(leader, "before", "value").await?;
        let term = cluster.connection(leader).status().await?.raft_term;
        cluster.network.wire()?.partition(&[(leader + 1) % 3]);
        // Without pre-vote, the follower would start several elections in this time.
        tokio::time::sleep(Duration::from_secs(6)).await;
        cluster.network.wire()?.heal();
        cluster.wait_ready(READY_LIMIT).await?;
        let status = cluster.connection(leader).status().await?;
        ensure!(status.raft_term == term, "term {term} became {}", status.raft_term);
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

#[test]
#[ignore = "needs network namespaces"]
fn late_and_lost_packets_delay_and_lose_nothing() -> Result<()> {
    Cluster::with(options(3)?, async |cluster| {
        let wire = cluster.network.wire()?;
        wire.impair(links_among(0..3), Rule::Loss(0.05));
        wire.impair(links_among(0..3), Rule::Jitter(Duration::from_millis(10)));
        for i in 0..20 {
            cluster.put_patiently(i % 3, &format!("key{i}"), "value").await?;
        }
        cluster.network.wire()?.heal();
        cluster.wait_ready(READY_LIMIT).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

#[test]
#[ignore = "needs network namespaces"]
fn connections_use_cubic_whatever_the_host_uses() -> Result<()> {
    Cluster::with(options(1)?, async |cluster| {
        let stream = TcpStream::connect(cluster.network.client_endpoint(0))?;
        assert_eq!(tcp_congestion(&stream)?, "cubic");
        Ok(())
    })
}
