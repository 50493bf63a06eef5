//! Measures the time from the loss of two of three members back to three voters, with mutual TLS,
//! authentication and `--wal-dir`: `cargo run -p cluster --bin recover -- --binary
//! target/release/oxetcd --megabytes 1000`.
//!
//! Exits with 1 if that takes a minute or more, or if the history has changed.

#![forbid(unsafe_code)]

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use cluster::{binary::Binary, cluster::Cluster, recovery};

/// The time that a recovery of 1 GB may take.
const GOAL: Duration = Duration::from_secs(60);

/// A cluster loses its quorum and gets it back.
#[derive(Parser)]
struct Arguments {
    /// What members run: `oxetcd` or a path.
    #[arg(long, default_value = "oxetcd")]
    binary: String,
    /// The size of the values in the backend. The disk needs twelve times as much.
    #[arg(long, default_value_t = 1000)]
    megabytes: u32,
    /// Kills the survivor too, and recovers from its data dir.
    #[arg(long)]
    stopped: bool,
    /// How many of the two lost members return empty. The others return with their old data.
    #[arg(long, default_value_t = 2)]
    wiped: usize,
}

fn main() -> Result<()> {
    let Arguments { binary, megabytes, stopped, wiped } = Arguments::parse();
    let options =
        recovery::production(Binary::named(&binary)?).flag("--quota-backend-bytes=8589934592");
    let (_, took) = Cluster::with(options, async move |cluster| {
        recovery::drill_to_three_voters(cluster, megabytes, stopped, wiped).await
    })?;
    let line = format!("{megabytes} MB, three voters {took:.1?} after the command began");
    ensure!(took < GOAL, "result: FAILED, {line}");
    println!("result: PASSED, {line}");
    Ok(())
}
