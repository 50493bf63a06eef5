//! Measures the backup's lag, restore time and overhead. Each function prints its results, and
//! returns whether they meet the goal.

use std::{
    collections::VecDeque,
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use rand::{RngCore, SeedableRng, rngs::SmallRng};
use serde_json::Value;
use tokio::task::JoinSet;

use super::{is_shipped, metric};
use crate::{
    cluster::{Cluster, Options, READY_LIMIT, until},
    connection::Connection,
    measure::{self, Samples},
    process::{anonymous_memory, command, stdout_of},
    requests::{put_request, range_request},
};

/// The size of the values that fill the backend, which is that of a pod. A quarter of each value is
/// random, so that it compresses about as well as a pod.
const VALUE_BYTES: usize = 8000;
/// How long the backup may take to catch up with a filled backend.
const FILLED_LIMIT: Duration = Duration::from_secs(300);

/// Waits until the backup runs, and returns the leader.
async fn shipper(cluster: &Cluster) -> Result<usize> {
    until(async || is_shipped(cluster).await, FILLED_LIMIT).await?;
    cluster.wait_leader(READY_LIMIT).await
}

/// Measures the time from a put's acknowledgement until it is in object storage, at `rate` puts a
/// second.
pub async fn lag(cluster: &Cluster, rate: u32, time: Duration) -> Result<bool> {
    let leader = shipper(cluster).await?;
    let (server, connection) = (cluster.server(leader), cluster.connection(leader));
    let load = tokio::spawn(measure::steady_for(cluster.connection(leader), rate, 256, time));
    let (mut waiting, mut lags) = (VecDeque::new(), Vec::new());
    let end = Instant::now() + time;
    while Instant::now() < end || !waiting.is_empty() {
        ensure!(Instant::now() < end + READY_LIMIT, "{} puts do not arrive", waiting.len());
        let revision = connection.put("probe", "").await?;
        waiting.extend(Some((revision, Instant::now())).filter(|(_, now)| *now < end));
        tokio::time::sleep(Duration::from_millis(25)).await;
        let stored = metric(&server, "revision").await?;
        let arrived = waiting.partition_point(|(revision, _)| *revision <= stored);
        lags.extend(waiting.drain(..arrived).map(|(_, acknowledged)| acknowledged.elapsed()));
    }
    let lags = Samples::of(lags);
    println!("load: {}\nlag of {} (goal: p50 1s, p99 5s)", load.await?.line(), lags.line());
    Ok(lags.quantile(0.5) <= Duration::from_secs(1)
        && lags.quantile(0.99) <= Duration::from_secs(5))
}

/// Fills the only member, deletes it, and measures its restore.
pub async fn restore(cluster: &mut Cluster, url: &str, megabytes: usize) -> Result<bool> {
    const CLIENTS: usize = 50;
    let connection = Connection::to(&cluster.server(shipper(cluster).await?), READY_LIMIT)?;
    let each = megabytes * 1_000_000 / VALUE_BYTES / CLIENTS;
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (mut kv, mut rng) = (connection.kv.clone(), SmallRng::seed_from_u64(client as u64));
        clients.spawn(async move {
            for number in 0..each {
                let mut value = vec![b' '; VALUE_BYTES];
                rng.fill_bytes(&mut value[..VALUE_BYTES / 4]);
                kv.put(put_request(&format!("k/{client}/{number}"), value)).await?;
            }
            anyhow::Ok(())
        });
    }
    clients.join_all().await.into_iter().collect::<Result<()>>()?;
    shipper(cluster).await?;
    let dry_run = ["utl", "restore", "--dry-run", "--from", url];
    let binary = cluster.member(0).binary.path.clone();
    let planned = || segments(&stdout_of(command(&binary).args(dry_run))?);
    let (at_once, began) = (planned()?, Instant::now());
    while planned()? > 12 && began.elapsed() < READY_LIMIT {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let merged = began.elapsed();
    cluster.member(0).kill();
    fs::remove_dir_all(cluster.member(0).data_dir())?;

    let began = Instant::now();
    let printed = super::restore(cluster, 0, &["--from", url])?;
    let (took, reads) = (began.elapsed(), segments(&printed)?);
    cluster.member(0).start()?;
    cluster.wait_ready(FILLED_LIMIT).await?;
    let request = pb::RangeRequest { count_only: true, ..range_request("k/", "k0") };
    let keys = cluster.connection(0).kv.range(request).await?.into_inner().count as usize;
    ensure!(keys == each * CLIENTS, "{keys} keys of {}", each * CLIENTS);
    println!(
        "{printed}{megabytes} MB restored in {took:.1?} (goal: 60s); all {keys} keys served after {:.1?}",
        began.elapsed()
    );
    println!("segment reads: {at_once} as the load ended, {reads} after {merged:.0?} (goal: 12)");
    Ok(took <= Duration::from_secs(60) && reads <= 12)
}

/// Parses the number of segments from the output of `etcdutl restore`.
fn segments(printed: &str) -> Result<usize> {
    let (_, after) = printed.split_once("segments to replay: ").context("a number of segments")?;
    Ok(after.split(';').next().unwrap_or_default().parse()?)
}

/// Alternately loads this cluster and one without a backup for a second each, and compares adjacent
/// rounds. A merge of segments can fall into a round of the other cluster, but the share of CPU
/// time includes it.
pub async fn cost(
    cluster: &mut Cluster,
    plain: Options,
    clients: usize,
    rounds: usize,
) -> Result<bool> {
    let leader = shipper(cluster).await?;
    let (shipping, binary) = (cluster.server(leader).address, cluster.member(0).binary.clone());
    let compare_with = async move |plain: &mut Cluster| {
        let leader = plain.wait_leader(READY_LIMIT).await?;
        let endpoints = [plain.server(leader).address, shipping];
        let mut pairs = vec![[[0.0; 2]; 2]; rounds.max(1)];
        for (round, pair) in pairs.iter_mut().enumerate() {
            for side in [round % 2, 1 - round % 2] {
                let load = format!(
                    "bench put --json - --warmup 300ms --duration 1s --val-size 256 --connections 10 --clients {clients}"
                );
                let report = stdout_of(
                    command(&binary.path)
                        .args(load.split(' '))
                        .args(["--endpoints", &endpoints[side]]),
                )?;
                let outcome = &serde_json::from_str::<Value>(&report)?["outcome"];
                let figures =
                    outcome["ops_per_second"].as_f64().zip(outcome["latency"]["p99_us"].as_f64());
                pair[side] = figures.context(report)?.into();
            }
        }
        Ok((pairs, memory_mib(plain, leader)?))
    };
    let (pairs, plain_mib) =
        tokio::task::spawn_blocking(|| Cluster::with(plain, compare_with)).await??;
    println!(
        "| {rounds} rounds | without | with | ratio: median (quartiles) | goal |\n|---|---|---|---|---|"
    );
    let [rate, p99] = [(0, "puts/s", 0.97), (1, "p99, us", 1.05)].map(|(at, name, goal)| {
        let [without, with] =
            [0, 1].map(|side| quartiles(pairs.iter().map(|pair| pair[side][at]))[1]);
        let [low, ratio, high] =
            quartiles(pairs.iter().map(|[without, with]| with[at] / without[at]));
        println!(
            "| {name} | {without:.0} | {with:.0} | {ratio:.3} ({low:.2} to {high:.2}) | {goal} |"
        );
        ratio
    });
    let mib = memory_mib(cluster, leader)?;
    println!(
        "| leader's memory at the end, MiB | {plain_mib} | {mib} | {:+} | +64 |",
        mib - plain_mib
    );
    for slot in cluster.running() {
        let role = if slot == leader { "leader" } else { "follower" };
        println!(
            "{role}: threads of the backup had {:.2} % of its processor time",
            share(cluster, slot)? * 100.0
        );
    }
    Ok(rate >= 0.97 && p99 <= 1.05 && mib - plain_mib <= 64)
}

fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[values.len() * quarter / 4])
}

fn pid(cluster: &mut Cluster, slot: usize) -> Result<u32> {
    cluster.member(slot).pid().context("the member has exited")
}

fn memory_mib(cluster: &mut Cluster, slot: usize) -> Result<i64> {
    Ok(i64::try_from(anonymous_memory(pid(cluster, slot)?)? >> 20)?)
}

/// Returns the fraction of a member's CPU time that its backup threads have used.
fn share(cluster: &mut Cluster, slot: usize) -> Result<f64> {
    let process = format!("/proc/{}", pid(cluster, slot)?);
    // The user and system times follow the name in parentheses.
    let ticks = |stat: String| -> f64 {
        let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
        fields.skip(11).take(2).flat_map(str::parse::<f64>).sum()
    };
    let threads = fs::read_dir(format!("{process}/task"))?.flatten();
    let stats = threads.flat_map(|thread| fs::read_to_string(thread.path().join("stat")));
    // Threads that have exited are attributed to the backup, which starts one for each request.
    let others: f64 = stats.filter(|stat| !stat.contains("(backup")).map(ticks).sum();
    Ok(1.0 - others / ticks(fs::read_to_string(process + "/stat")?))
}
