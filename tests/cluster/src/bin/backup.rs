//! Tests and measures the continuous backup: `cargo run -p cluster --bin backup -- --help`. Exits
//! with 1 if a goal is missed.

#![forbid(unsafe_code)]

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::{Parser, ValueEnum};
use cluster::{
    backup::{self, Plan, figures, moto},
    binary::Binary,
    cluster::{Cluster, Options},
};

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Trial {
    /// Under load two leaders are killed, all data is deleted, and a second in the middle is restored.
    Disaster,
    /// The time from the answer of a put until it is in the bucket.
    Lag,
    /// The time and the reads of a restore.
    Restore,
    /// Puts a second, their p99 and memory beside a cluster without a backup.
    Cost,
}

/// Tries and measures the continuous backup.
#[derive(Parser)]
struct Arguments {
    /// What to do.
    #[arg(default_value = "disaster")]
    trial: Trial,
    /// Where the backup goes, as `--backup-url` has it; a temporary folder if left out.
    #[arg(long)]
    url: Option<String>,
    /// The path of `moto_server`, to be started as the bucket.
    #[arg(long, conflicts_with = "url")]
    moto: Option<PathBuf>,
    /// The folder with a real etcd, etcdctl and etcdutl, which take over after the disaster.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Megabytes of values to restore.
    #[arg(long, default_value_t = 2000)]
    megabytes: usize,
    /// Puts a second while the lag is measured.
    #[arg(long, default_value_t = 2000)]
    rate: u32,
    /// Seconds of lag, or pairs of rounds of cost.
    #[arg(long, default_value_t = 50)]
    rounds: usize,
    /// What members run: `oxetcd` or a path.
    #[arg(long, default_value = "oxetcd")]
    binary: String,
    /// Voters.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Clients that write.
    #[arg(long, default_value_t = 32)]
    clients: usize,
    /// Seconds between two events.
    #[arg(long, default_value_t = 10)]
    calm: u64,
}

fn main() -> Result<ExitCode> {
    let Arguments {
        trial,
        url,
        moto,
        etcd,
        megabytes,
        rate,
        rounds,
        binary,
        members,
        clients,
        calm,
    } = Arguments::parse();
    let directory = tempfile::tempdir()?;
    let (_moto, of_moto) =
        moto.map(|moto| moto::start(&moto, directory.path())).transpose()?.unzip();
    let url = url.or(of_moto).unwrap_or(format!("file://{}", directory.path().display()));
    let members = if trial == Trial::Restore { 1 } else { members };
    let plain =
        Options::of(Binary::named(&binary)?, members).flag("--quota-backend-bytes=8000000000");
    let options = plain.clone().flag(&format!("--backup-url={url}"));
    let is_ok = Cluster::with(options, async move |cluster| match trial {
        Trial::Lag => figures::lag(cluster, rate, Duration::from_secs(rounds as u64)).await,
        Trial::Restore => figures::restore(cluster, &url, megabytes).await,
        Trial::Cost => figures::cost(cluster, plain, clients, rounds).await,
        Trial::Disaster => {
            let (pause, calm) = (Duration::from_millis(1), Duration::from_secs(calm));
            let summary = backup::run(cluster, &Plan { url, clients, pause, calm }).await?;
            println!(
                "{summary}\nan old watch was told to list anew; a watch after a list in pages saw the next put"
            );
            if let Some(tools) = etcd {
                let keys = backup::hand_to_etcd(cluster, &tools).await?;
                println!(
                    "etcd's own tools saved and restored a snapshot; etcd lists the same {keys} keys"
                );
            }
            Ok(summary.before > 0 && (summary.missing, summary.extra) == (0, 0))
        }
    })?;
    println!("result: {}", if is_ok { "PASSED" } else { "FAILED" });
    Ok(if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
