//! What a defragmentation does to puts, here and in etcd.
//!
//! `cargo run --release -p cluster --bin defrag -- --megabytes 5000`

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use api::etcdserverpb as pb;
use clap::Parser;
use cluster::{
    binary::{Binary, Kind},
    cluster::{Cluster, Options},
    connection::Connection,
    measure,
};
use go_text::size;
use tokio::sync::watch;

/// Fills one member, deletes four fifths, compacts, and measures puts before and during `Defragment`.
#[derive(Parser)]
struct Arguments {
    /// What is written, in millions of bytes. The disk needs about twice as much.
    #[arg(long, default_value_t = 1000)]
    megabytes: u64,
    /// Bytes of each value of it.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    size: u64,
    /// Puts of 256 bytes a second while it is measured.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Seconds of measuring before.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// The servers, one after the other: `oxetcd`, `etcd` (a real one) or paths.
    #[arg(long, default_value = "oxetcd,etcd", value_delimiter = ',')]
    binary: Vec<String>,
}

/// How much longer the p99 of oxetcd may be meanwhile.
const GOAL: f64 = 2.0;
/// Any call may take so long.
const CALL_LIMIT: Duration = Duration::from_secs(1800);
/// The keys that are left lie in so many stretches, all over the file.
const STRETCHES: u32 = 200;

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let (mut reached, mut results) = (true, Vec::new());
    for name in &arguments.binary {
        let binary = Binary::named(name)?;
        let (name, is_etcd) = (binary.describe(), binary.kind() == Kind::Etcd);
        println!("{name}");
        let quota = format!("--quota-backend-bytes={}", (2 * arguments.megabytes + 1000) << 20);
        let options = Options::of(binary, 1).flag(&quota).flag("--snapshot-count=5000");
        // The client pings every 2 s during long calls, for which servers send it away by default.
        let options = options.flag("--grpc-keepalive-min-time=1s");
        let (is_good, result) =
            Cluster::with(options, async |cluster| run(cluster, &arguments, is_etcd).await)?;
        reached &= is_good || is_etcd;
        results.push(format!("{name}: {result}"));
    }
    println!("{}", results.join("\n"));
    let verdict = if reached { "yes" } else { "NO" };
    println!(
        "result: oxetcd shrank, with no put failed and p99 within {GOAL}x of quiet: {verdict}"
    );
    Ok(if reached { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn run(
    cluster: &mut Cluster,
    arguments: &Arguments,
    is_etcd: bool,
) -> Result<(bool, String)> {
    let mut connection = Connection::to(&cluster.server(0), CALL_LIMIT)?;
    let file = if is_etcd { "member/snap/db" } else { "member/snap/oxetcd/data.mdb" };
    let file = cluster.member(0).data_dir().join(file);
    fill_and_thin(&mut connection, arguments).await?;
    let steady = |seconds| {
        measure::steady_for(connection.clone(), arguments.rate, 256, Duration::from_secs(seconds))
    };
    steady(3).await;
    let revision = connection.put("hashed", "up to here").await?;
    let hash = connection.hash_kv(revision).await?.hash;
    let quiet = steady(arguments.seconds).await;
    println!("  quiet:         {}", quiet.line());

    let before = file.metadata()?.len();
    let (stop, stopped) = watch::channel(false);
    let measured = tokio::spawn(measure::steady(connection.clone(), arguments.rate, 256, stopped));
    let began = Instant::now();
    let watched = file.clone();
    let swapped = tokio::spawn(async move {
        while watched.metadata().is_ok_and(|found| found.len() >= before) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        began.elapsed()
    });
    connection.maintenance.defragment(pb::DefragmentRequest {}).await?;
    let (took, after) = (began.elapsed(), file.metadata()?.len());
    stop.send_replace(true);
    let during = measured.await?;
    println!("  defragmenting: {}", during.line());
    if after < before {
        let swapped = swapped.await?;
        println!(
            "  until the swap after {swapped:.1?}: {}",
            during.between(Duration::ZERO, swapped).line()
        );
    }
    let limit = quiet.quantile(0.99).mul_f64(GOAL);
    println!("  puts above {limit:.1?}, by second: {:?}", during.slower_than(limit));
    ensure!(connection.hash_kv(revision).await?.hash == hash, "the keys have changed");

    let (p99, quiet_p99) = (during.quantile(0.99), quiet.quantile(0.99));
    let ratio = p99.div_duration_f64(quiet_p99);
    let result = format!(
        "{} to {} in {took:.1?}; put p99 {quiet_p99:.1?} quiet, {p99:.1?} meanwhile ({ratio:.2}x), \
         longest {:.1?}, {} failed",
        size::bytes(before),
        size::bytes(after),
        during.max(),
        during.failed
    );
    Ok((ratio <= GOAL && during.failed == 0 && after < before / 3, result))
}

async fn fill_and_thin(connection: &mut Connection, arguments: &Arguments) -> Result<()> {
    let count = u32::try_from(arguments.megabytes * 1_000_000 / arguments.size)?;
    let filled = measure::fill(connection.clone(), 32, count, arguments.size as usize).await?;
    println!("  {count} values of {} bytes in {filled:.1?}", arguments.size);
    let fifth = count.div_ceil(5 * STRETCHES);
    for first in (0..STRETCHES).map(|stretch| stretch * 5 * fifth) {
        let [key, range_end] = [first, first + 4 * fifth].map(|n| format!("fill/{n:08}").into());
        let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
        connection.kv.delete_range(request).await?;
    }
    let revision = connection.put("compacted", "up to here").await?;
    connection.kv.compact(pb::CompactionRequest { revision, physical: true }).await?;
    Ok(())
}
