//! A disaster recovery drill. Clients write while leaders are killed. Then all data directories are
//! deleted, and the cluster is restored from its backup to a point in time in the middle of the
//! run. The acknowledged writes determine which keys it must have.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;

use crate::{
    binary::Binary,
    cluster::{Cluster, READY_LIMIT, until},
    connection::{Connection, Server},
    http,
    process::{PATIENT_ETCDCTL, command, stdout_of},
    requests::{put_request, range_request, watch_request},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The page size for listing all keys.
const PAGE: i64 = 5000;
/// The TTL in seconds of the lease that must survive the restore.
const TTL: i64 = 900;
/// The precision that a point-in-time restore promises.
const PRECISION_MS: u64 = 10;

#[derive(Clone, Debug)]
pub struct Plan {
    /// The value of `--backup-url`.
    pub url: String,
    /// The number of clients. Each writes one new key after another.
    pub clients: usize,
    /// The pause after each write.
    pub pause: Duration,
    /// The time between the steps of the drill: the first kill of a leader, the restore point, the
    /// second kill, and the end of the writes.
    pub calm: Duration,
}

/// The times at which a write was sent and acknowledged, in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
struct Write {
    began_ms: u64,
    /// `None` if the write failed or timed out.
    acknowledged_ms: Option<u64>,
}

type Writes = BTreeMap<String, Write>;

#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    /// The number of writes that were acknowledged before the restore point.
    pub before: usize,
    /// How many of those are missing after the restore.
    pub missing: usize,
    /// The number of restored writes that were sent after the restore point.
    pub extra: usize,
    /// How long the last write took to reach the backup.
    pub lag: Duration,
    /// How long it took to restore the data directories of all members.
    pub restore: Duration,
    /// The output of `etcdutl restore` for the last member.
    pub printed: String,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { acknowledged, before, missing, extra, lag, restore, printed } = self;
        write!(
            f,
            "{printed}{acknowledged} writes were acknowledged, {before} of them by the moment: {missing} missing, \
             {extra} extra\n\
             the last write was in the bucket after {lag:.1?}; all members restored in {restore:.1?}"
        )
    }
}

fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Runs the drill on a cluster whose members have `--backup-url`.
pub async fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Summary> {
    until(async || is_shipped(cluster).await, READY_LIMIT).await.context("begin the backup")?;
    let lease = until(async || grant(cluster).await, READY_LIMIT).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for client in 0..plan.clients {
        clients.spawn(write(cluster.servers(), client, plan.pause, stop.clone()));
    }
    tokio::time::sleep(plan.calm).await;
    kill_leader(cluster).await?;
    tokio::time::sleep(plan.calm).await;
    // An operator would specify a whole second.
    let moment_ms = (unix_ms() / 1000 + 1) * 1000;
    tokio::time::sleep(plan.calm).await;
    // Only the leader knows exactly when it appended an entry, and that is lost if it is killed
    // first.
    until(async || covers(cluster, moment_ms).await, READY_LIMIT)
        .await
        .context("ship the moment")?;
    kill_leader(cluster).await?;
    tokio::time::sleep(plan.calm).await;
    stop.store(true, Ordering::Relaxed);
    let mut writes = Writes::new();
    while let Some(more) = clients.join_next().await {
        writes.extend(more?);
    }
    let began = Instant::now();
    until(async || is_shipped(cluster).await, READY_LIMIT).await.context("ship the last write")?;
    let lag = began.elapsed();
    let put = async || Ok(cluster.connection(0).put("last", "").await?);
    let newest = until(put, READY_LIMIT).await?;

    let slots = cluster.configured();
    for &slot in &slots {
        cluster.member(slot).kill();
        std::fs::remove_dir_all(cluster.member(slot).data_dir())?;
    }
    let began = Instant::now();
    let mut printed = String::new();
    let at = go_text::moment::format(i64::try_from(moment_ms)? * 1_000_000);
    for &slot in &slots {
        printed = restore(cluster, slot, &["--from", &plan.url, "--at", &at])?;
    }
    let restore = began.elapsed();
    let started = Instant::now();
    cluster.start_members(&slots).await?;
    let connection = cluster.connection(slots[0]);
    let mut summary = Summary { lag, restore, printed, ..Summary::default() };
    let (keys, listed) = list_all(&connection).await?;
    compare(&writes, &keys, moment_ms, &mut summary);
    has_lease(&connection, lease, started).await?;
    check_watch_must_relist(&connection, newest, listed).await?;
    cluster.wait_equal(READY_LIMIT).await?;
    Ok(summary)
}

async fn grant(cluster: &Cluster) -> Result<i64> {
    let mut connection = cluster.connection(0);
    let request = pb::LeaseGrantRequest { ttl: TTL, id: 0 };
    let lease = connection.lease.lease_grant(request).await?.into_inner().id;
    connection.kv.put(pb::PutRequest { lease, ..put_request("leased", "1") }).await?;
    Ok(lease)
}

/// Writes new keys until `stop` is set, and switches to the next member after each failure.
async fn write(
    servers: Vec<Server>,
    client: usize,
    pause: Duration,
    stop: Arc<AtomicBool>,
) -> Writes {
    let connections: Result<Vec<Connection>> =
        servers.iter().map(|server| Connection::to(server, REQUEST_TIMEOUT)).collect();
    let connections = connections.expect("members have addresses");
    let mut writes = Writes::new();
    let mut at = client;
    while !stop.load(Ordering::Relaxed) {
        let key = format!("k/{client}/{:08}", writes.len());
        let began_ms = unix_ms();
        let response = connections[at % connections.len()].put(&key, &key).await;
        let acknowledged_ms = response.is_ok().then(unix_ms);
        if acknowledged_ms.is_none() {
            at += 1;
        }
        writes.insert(key, Write { began_ms, acknowledged_ms });
        tokio::time::sleep(pause).await;
    }
    writes
}

async fn kill_leader(cluster: &mut Cluster) -> Result<()> {
    let leader = cluster.wait_leader(READY_LIMIT).await?;
    cluster.restart(leader).await
}

/// Returns the value of the metric `oxetcd_backup_{name}`.
async fn metric(server: &Server, name: &str) -> Result<i64> {
    http::metric(&server.address, &format!("oxetcd_backup_{name}")).await
}

/// Succeeds if the member that uploads the backup has no pending entries.
pub async fn is_shipped(cluster: &Cluster) -> Result<()> {
    for server in cluster.servers() {
        if metric(&server, "is_shipping").await? == 1 {
            ensure!(metric(&server, "base_time_seconds").await? > 0, "there is no full backup");
            let left = metric(&server, "pending_entries").await?;
            ensure!(left == 0, "{left} entries are not in the bucket");
            return Ok(());
        }
    }
    anyhow::bail!("no member ships")
}

/// Succeeds if some member reports a restore point after `moment_ms`, which is a whole second.
async fn covers(cluster: &Cluster, moment_ms: u64) -> Result<()> {
    for server in cluster.servers() {
        if metric(&server, "last_time_seconds").await? > i64::try_from(moment_ms / 1000)? {
            return Ok(());
        }
    }
    anyhow::bail!("the backup ends before the moment")
}

/// Restores a member's data directory from the backup, and returns the command's output.
fn restore(cluster: &mut Cluster, slot: usize, what: &[&str]) -> Result<String> {
    let mut etcdutl = command(&cluster.member(slot).binary.path);
    stdout_of(etcdutl.args(["utl", "restore"]).args(what).args(restore_flags(cluster, slot)))
}

/// Returns the flags that tell a restore which member it creates.
fn restore_flags(cluster: &mut Cluster, slot: usize) -> [String; 4] {
    [
        format!("--name={}", cluster.member(slot).name()),
        format!("--initial-advertise-peer-urls={}", cluster.member(slot).peer_url()),
        format!("--initial-cluster={}", cluster.initial_cluster(&cluster.configured())),
        cluster.data_dir_flag(slot),
    ]
}

/// Lists the clients' keys in pages at one revision, as Kubernetes does. Returns them with that
/// revision.
async fn list_all(connection: &Connection) -> Result<(Vec<String>, i64)> {
    let mut revision = 0;
    let mut keys: Vec<String> = Vec::new();
    let mut kv = connection.kv.clone();
    loop {
        let from = keys.last().map_or("k/".to_owned(), |last| format!("{last}\0"));
        let request = pb::RangeRequest { limit: PAGE, revision, ..range_request(&from, "k0") };
        let response = kv.range(request).await?.into_inner();
        if revision == 0 {
            revision = response.header.unwrap_or_default().revision;
        }
        for kv in &response.kvs {
            let kv = kv.decode().context("a whole pair")?;
            ensure!(kv.key == kv.value, "another value than was written");
            keys.push(String::from_utf8(kv.key.to_vec())?);
        }
        if !response.more {
            return Ok((keys, revision));
        }
    }
}

fn compare(writes: &Writes, found: &[String], moment_ms: u64, summary: &mut Summary) {
    let found: std::collections::BTreeSet<&str> = found.iter().map(String::as_str).collect();
    for (key, write) in writes {
        let is_there = found.contains(&**key);
        let is_before =
            write.acknowledged_ms.is_some_and(|acknowledged_ms| acknowledged_ms <= moment_ms);
        summary.acknowledged += usize::from(write.acknowledged_ms.is_some());
        summary.before += usize::from(is_before);
        summary.missing += usize::from(is_before && !is_there);
        summary.extra += usize::from(is_there && write.began_ms > moment_ms + PRECISION_MS);
    }
}

/// Checks that a lease has the TTL that began again when its cluster was `started`.
async fn has_lease(connection: &Connection, id: i64, started: Instant) -> Result<()> {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    let response = connection.lease.clone().lease_time_to_live(request).await?.into_inner();
    // The remaining time is rounded down.
    let least = TTL - 1 - started.elapsed().as_secs() as i64;
    ensure!(response.ttl >= least && response.keys == ["leased"], "the lease: {response:?}");
    Ok(())
}

/// Checks that a watch from a revision before the restore is canceled as compacted, and that a
/// watch after a new list sees the next write.
async fn check_watch_must_relist(
    connection: &Connection,
    remembered: i64,
    listed: i64,
) -> Result<()> {
    let compacted = watch_after(connection, remembered).await?.compact_revision;
    ensure!(compacted > remembered, "compacted {compacted}, remembered {remembered}");
    let revision = connection.put("k/after", "k/after").await?;
    ensure!(revision > compacted, "revision {revision} after {compacted}");
    let seen = watch_after(connection, listed).await?;
    ensure!(seen.events.len() == 1, "a watch after the list saw {seen:?}");
    Ok(())
}

/// Saves and restores a snapshot of the only member with the etcdctl that is next to `etcd`, and
/// checks that `etcd` then lists the same keys at the same revision.
pub async fn hand_to_etcd(cluster: &mut Cluster, etcd: &Binary) -> Result<()> {
    let ours = list_all(&cluster.connection(0)).await?;
    let etcdctl = etcd.path.with_file_name("etcdctl");
    let file = cluster.directory.join("snapshot.db");
    let save = ["--endpoints", &cluster.server(0).address, "snapshot", "save"];
    stdout_of(command(&etcdctl).envs(PATIENT_ETCDCTL).args(save).arg(&file))?;
    cluster.member(0).wipe()?;
    let mut restore = command(&etcdctl);
    restore.args(["snapshot", "restore"]).arg(&file).args(restore_flags(cluster, 0));
    stdout_of(&mut restore)?;
    cluster.member(0).install(etcd);
    cluster.start(0).await?;
    ensure!(list_all(&cluster.connection(0)).await? == ours, "etcd lists other keys");
    Ok(())
}

/// Watches from `revision + 1`, and returns the first response that has events or reports a
/// compaction.
async fn watch_after(connection: &Connection, revision: i64) -> Result<pb::WatchResponse> {
    let create = pb::WatchCreateRequest {
        key: "k/".into(),
        range_end: "k0".into(),
        start_revision: revision + 1,
        ..Default::default()
    };
    let requests = tokio_stream::once(watch_request(create)).chain(tokio_stream::pending());
    let mut responses = connection.watch.clone().watch(requests).await?.into_inner();
    let first = tokio::time::timeout(READY_LIMIT, async {
        while let Some(response) = responses.message().await? {
            if response.compact_revision > 0 || !response.events.is_empty() {
                return Ok(response);
            }
        }
        anyhow::bail!("the watch ended")
    });
    first.await.context("a watcher was told nothing")?
}
