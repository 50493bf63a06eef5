//! Tests a migration from a real etcd to oxetcd and the rollback: `cargo run -p cluster --bin
//! way_back`, or `cargo xtask interop way-back` for every release. With `--megabytes 2000`, it
//! measures an export instead.

#![forbid(unsafe_code)]

use anyhow::Result;
use clap::Parser;
use cluster::{binary::Binary, rollback::Programs};

/// Members of oxetcd become members of etcd, on their data dirs.
#[derive(Parser)]
struct Arguments {
    /// The real etcd, from 3.5 to 3.7: `etcd` or a path.
    #[arg(long, default_value = "etcd")]
    etcd: String,
    /// The executable under test: `oxetcd` or a path.
    #[arg(long, default_value = "oxetcd")]
    oxetcd: String,
    /// Requests a second during the journey.
    #[arg(long, default_value_t = 400)]
    rate: u32,
    /// Only time the export of one member with so many megabytes of values.
    #[arg(long)]
    megabytes: Option<u32>,
}

fn main() -> Result<()> {
    let Arguments { etcd, oxetcd, rate, megabytes } = Arguments::parse();
    let etcd = Binary::named(&etcd)?.into_reference()?;
    let programs = Programs { etcd, oxetcd: Binary::named(&oxetcd)? };
    match megabytes {
        Some(megabytes) => programs.all_at_once(1, megabytes),
        None => programs.all_at_once(3, 1).and_then(|()| programs.migrate_and_roll_back(rate)),
    }
}
