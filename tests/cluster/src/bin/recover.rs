//! Times the way from "two of three gone" to "writes accepted":
//! `cargo run -p cluster --bin recover -- --binary target/release/oxetcd --megabytes 1000`.
//!
//! Ends with 1 when that takes a minute, or the history has changed.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options},
    recovery,
};

/// The time that a recovery of 1 GB may take.
const GOAL: Duration = Duration::from_secs(60);

/// A cluster loses its quorum and gets it back.
#[derive(Parser)]
struct Arguments {
    /// What members run: `oxetcd` or a path.
    #[arg(long, default_value = "oxetcd")]
    binary: String,
    /// The values in the store. The disk needs eight times as much.
    #[arg(long, default_value_t = 1000)]
    megabytes: u32,
    /// Kills the survivor too, and recovers from its data dir.
    #[arg(long)]
    stopped: bool,
}

fn main() -> Result<()> {
    let Arguments { binary, megabytes, stopped } = Arguments::parse();
    let options = Options::of(Binary::named(&binary)?, 3).flag("--quota-backend-bytes=8589934592");
    let (_, took) = Cluster::with(options, async move |cluster| {
        recovery::drill(cluster, megabytes, stopped).await
    })?;
    let line = format!("{megabytes} MB, writes accepted {took:.1?} after the quorum was lost");
    ensure!(took < GOAL, "result: FAILED, {line}");
    println!("result: PASSED, {line}");
    Ok(())
}
