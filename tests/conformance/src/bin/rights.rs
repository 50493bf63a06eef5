//! Sends the same random role changes and user requests to two servers, and compares every
//! response.
//!
//! Exits with 0 if there is no difference, 1 if the servers differ, and 2 if a server crashed or
//! failed to start.

#![forbid(unsafe_code)]

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Result, ensure};
use clap::Parser;
use conformance::{
    member::Binary,
    permissions::{Summary, run},
};

/// What to compare and how long.
#[derive(Parser)]
struct Arguments {
    /// The first server's executable; the binary under test when absent.
    #[arg(long)]
    a: Option<PathBuf>,
    /// The second server's executable, a real etcd from 3.5 to 3.7; the reference etcd when absent.
    #[arg(long)]
    b: Option<PathBuf>,
    /// How many calls to send.
    #[arg(long, default_value_t = 5000)]
    calls: usize,
    /// Decides the calls.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main]
async fn main() -> ExitCode {
    match compare(&Arguments::parse()).await {
        Ok(Summary { difference: None, .. }) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(1),
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(2)
        }
    }
}

async fn compare(arguments: &Arguments) -> Result<Summary> {
    let a = arguments.a.as_deref().map_or_else(Binary::under_test, Binary::at)?;
    let b = arguments.b.as_deref().map_or_else(Binary::reference, Binary::reference_at)?;
    println!("a: {} {}", a.path.display(), a.describe());
    println!("b: {} {}", b.path.display(), b.describe());
    println!("seed {}, {} calls", arguments.seed, arguments.calls);
    let summary = run(&a, &b, arguments.seed, arguments.calls).await?;
    println!("{summary}");
    match &summary.difference {
        Some(difference) => println!("{difference}"),
        // A run without large roles has not covered enough.
        None => ensure!(
            arguments.calls < 5000 || summary.permissions > 12,
            "no role had more than 12 permissions"
        ),
    }
    Ok(summary)
}
