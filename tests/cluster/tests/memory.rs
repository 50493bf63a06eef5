//! Members with values of 1 MB or with a million keys, under the memory limit of a small container.

mod restores;

use std::{ops::Range, path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use api::{error::Error, etcdserverpb as pb};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, until},
    connection::Connection,
    dataset::{Dataset, watch},
    http::metric,
    measure::noise,
    process::{command, stdout_of},
    requests::{put_op, put_request, success},
};

const LIMIT: u64 = 128 << 20;
const PAUSE: Duration = Duration::from_millis(300);
const CLIENTS: usize = 6;
/// All clients together write more than the limit.
const WRITES_PER_CLIENT: usize = 24;
/// How long an unoptimized member may take for one step with a million keys.
const PATIENCE: Duration = Duration::from_secs(600);
/// The lease of those keys. Its TTL begins again at each start.
const LEASE: pb::LeaseGrantRequest = pb::LeaseGrantRequest { id: 1, ttl: 20 };

/// Has each client send transactions with a value of 1 MB. Unless they are `effective`, they change
/// nothing.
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

/// Changes the limit of the running member, and waits until the clients' budget is in the range.
async fn resize(cluster: &mut Cluster, limit: Option<u64>, budgets: Range<u64>) -> Result<()> {
    cluster.member(0).resize_memory(limit)?;
    let address = cluster.server(0).address;
    let follows = async || {
        let budget = metric(&address, "oxetcd_client_memory_limit_bytes").await?;
        ensure!(budgets.contains(&budget), "the budget is {budget} under the limit {limit:?}");
        Ok(())
    };
    until(follows, READY_LIMIT).await
}

#[test]
#[ignore = "needs root and memory cgroups"]
fn a_running_member_follows_a_memory_limit_that_changes() -> Result<()> {
    // This is more than the machine has, so the member starts as it would without a limit.
    let options = Options { memory_limit: Some(1 << 50), ..Options::under_test(1)? };
    Cluster::with(options, async |cluster| {
        resize(cluster, Some(LIMIT), 0..LIMIT).await?;
        // With its first limit, the Raft log would keep more of these entries than now fits.
        write(cluster, &[0], false).await?;
        resize(cluster, Some(2 * LIMIT), LIMIT..2 * LIMIT).await?;
        resize(cluster, None, 2 * LIMIT..u64::MAX).await
    })
}

#[derive(Clone, Copy, Debug)]
enum Deletion {
    Prefix,
    Revocation,
    Expiry,
}

/// Replaces the directory `to` with a copy of `from`.
fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    stdout_of(command("cp").arg("-a").arg(from).arg(to)).map(drop)
}

/// Runs `work` with a time limit. If the member has died, that is the error.
async fn survive<T>(cluster: &mut Cluster, work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = tokio::time::timeout(PATIENCE, work).await.context("no result in time");
    // A process that is killed closes its connections before it has exited.
    tokio::time::sleep(PAUSE).await;
    cluster.member(0).ensure_alive()?;
    result?
}

/// Puts all keys with one lease, and keeps it alive meanwhile.
async fn fill(mut connection: Connection, data: &Dataset) -> Result<()> {
    connection.lease.lease_grant(LEASE).await?;
    let renew = async {
        while connection.renew(LEASE.id).await? > 0 {
            tokio::time::sleep(PAUSE).await;
        }
        bail!("the lease has expired")
    };
    tokio::select! {
        result = data.fill(&connection, LEASE.id) => result,
        result = renew => result,
    }
}

/// Deletes all keys under two watchers, which must get every event.
async fn delete_watched(mut connection: Connection, data: &Dataset, how: Deletion) -> Result<()> {
    ensure!(connection.renew(LEASE.id).await? > 0, "the lease has expired");
    let mut watchers = tokio::task::JoinSet::new();
    for prev_kv in [false, true] {
        let stream = watch(&connection, Dataset::watcher(prev_kv), 1).await?;
        let data = data.clone();
        watchers.spawn(async move { data.receive(stream, None, prev_kv).await });
    }
    let revocation = pb::LeaseRevokeRequest { id: LEASE.id };
    let result = match how {
        Deletion::Prefix => connection.kv.delete_range(Dataset::deletion(false)).await.map(drop),
        Deletion::Revocation => connection.lease.lease_revoke(revocation).await.map(drop),
        Deletion::Expiry => Ok(()),
    };
    // An unoptimized member may take longer than the request timeout. The events prove the
    // deletion.
    if let Err(status) = result {
        ensure!(status.message() == Error::Timeout.message(), "{status}");
    }
    watchers.join_all().await.into_iter().collect()
}

/// Returns the revision and the hash of a member, which must have no keys left.
async fn emptied_state(mut connection: Connection) -> Result<(i64, u32)> {
    let count = pb::RangeRequest { count_only: true, ..Dataset::range() };
    let left = connection.kv.range(count).await?.get_ref().count;
    ensure!(left == 0, "{left} keys are left");
    let response = connection.hash_kv(0).await?;
    Ok((response.header.context("no header")?.revision, response.hash))
}

/// Starts the member on a copy of the data directory `filled`, deletes all keys, and replays that
/// entry.
async fn delete_and_replay(
    cluster: &mut Cluster,
    filled: &Path,
    data: &Dataset,
    how: Deletion,
) -> Result<()> {
    let server = cluster.server(0);
    let data_dir = cluster.member(0).data_dir();
    let connect = || Connection::to(&server, PATIENCE);
    copy(filled, &data_dir)?;
    cluster.member(0).start()?;
    cluster.wait_ready(PATIENCE).await?;
    survive(cluster, delete_watched(connect()?, data, how)).await?;
    let before = survive(cluster, emptied_state(connect()?)).await?;

    // With the earlier backend, the state is that of a kill between the WAL's sync and the next
    // commit.
    cluster.member(0).kill();
    copy(&filled.join("member/snap"), &data_dir.join("member/snap"))?;
    cluster.member(0).start()?;
    cluster.wait_ready(PATIENCE).await.context("replay")?;
    let after = survive(cluster, emptied_state(connect()?)).await.context("replay")?;
    ensure!(after == before, "the replay led to {after:?} instead of {before:?}");
    let resume = async {
        let create = pb::WatchCreateRequest { start_revision: after.0, ..Dataset::watcher(false) };
        data.receive(watch(&connect()?, create, 1).await?, None, false).await
    };
    survive(cluster, resume).await.context("resume a watcher after the replay")?;
    cluster.member(0).kill();
    Ok(())
}

/// `.ci/nightly` deletes a million keys within 256 MiB, which takes an unoptimized member too long.
#[test]
#[ignore = "needs root and memory cgroups and disk space"]
fn many_keys_are_deleted_watched_and_replayed_in_bounded_memory() -> Result<()> {
    let is_full = std::env::var_os("OXETCD_MILLION_KEYS").is_some();
    let (keys, mib) = if is_full { (1_000_000, 256) } else { (150_000, 96) };
    let options = Options { memory_limit: Some(mib << 20), ..Options::under_test(1)? };
    Cluster::with(options, async |cluster| {
        let data = Dataset::new(keys, 4);
        let filled = cluster.directory.join("filled");
        let connection = Connection::to(&cluster.server(0), PATIENCE)?;
        survive(cluster, fill(connection, &data)).await.context("fill")?;
        cluster.member(0).terminate().await?;
        std::fs::rename(cluster.member(0).data_dir(), &filled)?;
        for how in [Deletion::Prefix, Deletion::Revocation, Deletion::Expiry] {
            let result = delete_and_replay(cluster, &filled, &data, how).await;
            result.with_context(|| format!("{how:?}"))?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs root and memory cgroups and disk space"]
fn a_member_accepts_only_as_many_keys_with_a_lease_as_it_can_delete() -> Result<()> {
    let options = Options { memory_limit: Some(96 << 20), ..Options::under_test(1)? };
    Cluster::with(options, async |cluster| {
        let mut connection = Connection::to(&cluster.server(0), PATIENCE)?;
        let data = Dataset::new(1_000_000, 4);
        let refusal = survive(cluster, fill(connection.clone(), &data))
            .await
            .err()
            .context("all keys fit")?;
        ensure!(format!("{refusal:#}").contains("keys with leases"), refusal);
        // The lease expires, because nobody renews it any more.
        let count = pb::RangeRequest { count_only: true, serializable: true, ..Dataset::range() };
        let expiry = async {
            while connection.kv.range(count.clone()).await?.get_ref().count > 0 {
                tokio::time::sleep(5 * PAUSE).await;
            }
            // This waits for the commit of the deletions.
            Ok(connection.maintenance.hash(pb::HashRequest {}).await.map(drop)?)
        };
        survive(cluster, expiry).await
    })
}

#[test]
#[ignore = "needs root and memory cgroups"]
fn requests_that_wait_for_a_member_to_become_ready_are_limited() -> Result<()> {
    let options = Options { memory_limit: Some(96 << 20), ..Options::under_test(2)? };
    Cluster::with(options, async |cluster| {
        (0..2).for_each(|slot| cluster.member(slot).kill());
        cluster.member(0).start()?;
        let server = cluster.server(0);
        let mut puts = tokio::task::JoinSet::new();
        let first = async {
            while tokio::net::TcpStream::connect(&server.address).await.is_err() {
                tokio::time::sleep(PAUSE).await;
            }
            let put = put_request("k", noise(200_000));
            for _ in 0..500 {
                let kv = Connection::to(&server, PATIENCE)?.kv;
                for (mut kv, put) in std::iter::repeat_n((kv, put.clone()), 3) {
                    puts.spawn(async move { kv.put(put).await });
                }
            }
            let mut refused = 0;
            while refused < 500 {
                let status =
                    puts.join_next().await.context("all ended")??.err().context("served")?;
                refused += usize::from(status.code() == tonic::Code::Unavailable);
            }
            Ok(())
        };
        survive(cluster, first).await
    })
}
