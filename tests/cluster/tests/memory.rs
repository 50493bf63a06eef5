//! Members with values of 1 MB, under the memory limit of a small container.

use std::time::Duration;

use anyhow::{Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT},
    connection::Connection,
    measure::noise,
    requests::{put_op, put_request, success},
};

const LIMIT: u64 = 128 << 20;
const PAUSE: Duration = Duration::from_millis(300);
const CLIENTS: usize = 6;
/// All clients together write more than the limit.
const WRITES_PER_CLIENT: usize = 24;

/// Has each client send transactions with a value of 1 MB. Unless they are `effective`, they change nothing.
async fn write(cluster: &mut Cluster, slots: &[usize], effective: bool) -> Result<()> {
    let mut clients = tokio::task::JoinSet::new();
    for (client, slot) in (0..CLIENTS).zip(slots.iter().cycle()) {
        let mut kv = Connection::to(&cluster.server(*slot), READY_LIMIT)?.kv;
        let put = vec![put_op(put_request(&format!("k{client}"), noise(1_000_000)))];
        let txn = match effective {
            true => success(put),
            false => pb::TxnRequest { failure: put, ..Default::default() },
        };
        clients.spawn(async move {
            for _ in 0..WRITES_PER_CLIENT {
                let mut attempts = 0;
                while let Err(status) = kv.txn(txn.clone()).await {
                    attempts += 1;
                    ensure!(attempts < 60, "{status}");
                    tokio::time::sleep(PAUSE).await;
                }
            }
            Ok(())
        });
    }
    while !clients.is_empty() {
        let finished = tokio::time::timeout(PAUSE, clients.join_next()).await;
        for slot in cluster.running() {
            cluster.member(slot).ensure_alive()?;
        }
        if let Ok(Some(result)) = finished {
            result??;
        }
    }
    Ok(())
}

/// Stops the member, and starts oxetcd on its data within the limit.
async fn continue_within_the_limit(cluster: &mut Cluster) -> Result<()> {
    cluster.member(0).terminate().await?;
    cluster.member(0).install(&Binary::under_test()?);
    cluster.member(0).memory_limit = Some(LIMIT);
    cluster.member(0).start()?;
    cluster.wait_ready(5 * READY_LIMIT).await?;
    cluster.restart(0).await
}

#[test]
#[ignore = "needs root and memory cgroups"]
fn a_member_starts_from_a_wal_above_its_memory_limit_and_runs_within_it() -> Result<()> {
    Cluster::with(Options::under_test(1)?, async |cluster| {
        write(cluster, &[0], true).await?;
        let before = cluster.wait_equal(READY_LIMIT).await?;
        continue_within_the_limit(cluster).await?;
        ensure!(cluster.wait_equal(READY_LIMIT).await? == before);
        write(cluster, &[0], false).await?;
        write(cluster, &[0], true).await?;
        cluster.restart(0).await
    })
}

#[test]
#[ignore = "needs root and memory cgroups and etcd"]
fn a_takeover_of_a_wal_and_a_database_above_the_memory_limit_succeeds() -> Result<()> {
    Cluster::with(Options::of(Binary::reference()?, 1), async |cluster| {
        write(cluster, &[0], true).await?;
        let before = cluster.wait_equal(READY_LIMIT).await?;
        continue_within_the_limit(cluster).await?;
        ensure!(cluster.wait_equal(READY_LIMIT).await? == before);
        Ok(())
    })
}

#[test]
#[ignore = "needs root and memory cgroups"]
fn three_members_stay_within_the_limit_while_a_follower_stalls_and_catches_up() -> Result<()> {
    let options = Options::under_test(3)?.steady();
    Cluster::with(Options { memory_limit: Some(LIMIT), ..options }, async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let [follower, stalled] = [1, 2].map(|offset| (leader + offset) % 3);
        cluster.member(stalled).pause()?;
        write(cluster, &[leader, follower], true).await?;
        cluster.member(stalled).resume()?;
        cluster.restart(follower).await?;
        cluster.wait_ready(5 * READY_LIMIT).await?;
        cluster.wait_equal(5 * READY_LIMIT).await.map(drop)
    })
}
