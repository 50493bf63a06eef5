//! Tests a rolling upgrade under load: `cargo run -p cluster --bin upgrade -- --from PATH`, or
//! `cargo xtask upgrade`, which builds the old release first.
//!
//! `--from etcd --rounds 1` migrates from a real etcd.
//!
//! Exits with 1 if data was lost or another check fails.

#![forbid(unsafe_code)]

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::{Parser, builder::ArgPredicate};
use cluster::{binary::Binary, load, upgrade};

/// Members of one release are replaced by another's while clients use them.
#[derive(Parser)]
struct Arguments {
    /// What members run first: `oxetcd`, `etcd` (a real one) or a path.
    #[arg(long)]
    from: String,
    /// What they run in the end.
    #[arg(long, default_value = "oxetcd")]
    to: String,
    /// Voters.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// How often all are replaced: there, back, there.
    #[arg(long, default_value_t = 3, default_value_if("faults", "true", "2"))]
    #[arg(default_value_if("heal", ArgPredicate::IsPresent, "1"))]
    rounds: usize,
    /// Injects faults while the releases are mixed, in two rounds by default. It needs root and
    /// FUSE.
    #[arg(long)]
    faults: bool,
    /// Starts the members with this flag, and makes them heal while the releases are mixed, in one
    /// round. It needs strace.
    #[arg(long, value_enum, conflicts_with = "faults")]
    heal: Option<upgrade::Healing>,
    /// Decides requests and faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Requests a second of all clients.
    #[arg(long, default_value_t = 400)]
    rate: u32,
    /// Further flags of members, such as `--flag=--corrupt-check-time=5s`.
    #[arg(long, allow_hyphen_values = true)]
    flag: Vec<String>,
    /// Where logs and data are kept; a new directory below `target/upgrade` without.
    #[arg(long)]
    out: Option<PathBuf>,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let started = std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let fresh = || PathBuf::from("target/upgrade").join(started.to_string());
    let directory = arguments.out.unwrap_or_else(fresh);
    std::fs::create_dir_all(&directory)?;
    let plan = upgrade::Plan {
        members: arguments.members,
        from: Binary::named(&arguments.from)?,
        to: Binary::named(&arguments.to)?,
        rounds: arguments.rounds,
        faults: arguments.faults,
        healing: arguments.heal,
        load: load::Plan {
            seed: arguments.seed,
            rate: arguments.rate,
            // A fault can keep a client from renewing its lease.
            kept_leases: if arguments.faults { 0 } else { 4 },
            keep: 5000,
            ..load::Plan::default()
        },
        flags: arguments.flag,
        directory: Some(directory.canonicalize()?),
    };
    let summary = upgrade::run(&plan)?;
    println!("{summary}\nlogs: {}", directory.display());
    Ok(if summary.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
