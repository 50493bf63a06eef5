//! A quorum lost and brought back with `etcdutl recover`, as an operator does it.

use std::{
    io::Write,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use crate::{
    cluster::{Cluster, READY_LIMIT, until},
    measure,
};

/// The size of the values that fill the store.
const VALUE_BYTES: usize = 10_000;

/// Runs `etcdutl` with these words and the data dirs of these slots, and types `typed`. Prints the
/// transcript; returns whether it succeeded, and what it said.
pub fn etcdutl(
    cluster: &mut Cluster,
    words: &str,
    slots: &[usize],
    typed: &str,
) -> Result<(bool, String)> {
    let mut arguments: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
    for slot in slots {
        arguments.push(format!("--data-dir={}", cluster.member(*slot).data_dir().display()));
    }
    let mut command = Command::new(cluster.member(0).binary().path());
    command.arg("etcdutl").args(&arguments);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    child.stdin.take().context("no input")?.write_all(typed.as_bytes())?;
    let output = child.wait_with_output()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("$ etcdutl {}\n{said}", arguments.join(" "));
    Ok((output.status.success(), said))
}

/// Fills a cluster, kills all members but a follower, and recovers from that one: while it runs, or after
/// it was killed too. Returns its slot, and the time from the kills to the first accepted write. Fails if
/// the recovered history is not the one of before.
pub async fn drill(
    cluster: &mut Cluster,
    megabytes: u32,
    stopped: bool,
) -> Result<(usize, Duration)> {
    let leader = cluster.wait_leader(READY_LIMIT).await?;
    let count = megabytes.saturating_mul((1_000_000 / VALUE_BYTES) as u32);
    measure::fill(cluster.connection(leader), 16, count, VALUE_BYTES).await?;
    let (revision, hash) = cluster.wait_equal(5 * READY_LIMIT).await?;
    let survivor = (leader + 1) % cluster.configured().len();
    let roster = cluster.member(survivor).data_dir().join("member/oxetcd.members");
    until(async || Ok(std::fs::metadata(&roster).map(drop)?), READY_LIMIT).await?;

    let began = Instant::now();
    for slot in cluster.running().into_iter().filter(|slot| stopped || *slot != survivor) {
        cluster.member(slot).kill();
    }
    let (done, said) = etcdutl(cluster, "recover --yes", &[survivor], "")?;
    ensure!(done && said.contains("Recovered"), "{said}");
    if stopped {
        cluster.member(survivor).start()?;
    }
    let put = async || Ok(cluster.connection(survivor).put("recovered", "yes").await.map(drop)?);
    until(put, READY_LIMIT).await?;
    let took = began.elapsed();
    let found = cluster.connection(survivor).hash_kv(revision).await?.hash;
    ensure!(found == hash, "the history up to revision {revision} has changed");
    Ok((survivor, took))
}
