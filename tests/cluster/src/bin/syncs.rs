//! Measures puts with the WAL on a disk whose syncs are slow.
//!
//! `cargo run -p cluster --bin syncs -- slow --oxetcd target/release/oxetcd --etcd etcd`
//!
//! The load is that of `oxetcd bench`, so this program needs no optimized build.

#![forbid(unsafe_code)]

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use cluster::{
    binary::Binary,
    process::{command, stdout_of},
    volatile::Volatile,
};
use serde_json::Value;

/// Measures puts against the syncs of the log.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    trial: Trial,
    /// The server and load generator: `oxetcd` (of this build) or a path.
    #[arg(long, global = true, default_value = "oxetcd")]
    oxetcd: String,
    /// A server to set beside it: `etcd` (a real one) or a path.
    #[arg(long, global = true)]
    etcd: Option<String>,
    /// Folder for data directories.
    #[arg(long, global = true, default_value = "/var/tmp")]
    dir: PathBuf,
    /// Seconds of each measurement.
    #[arg(long, global = true, default_value_t = 3)]
    seconds: u64,
}

#[derive(Subcommand)]
enum Trial {
    /// Run workloads with the log on a disk whose syncs are slow (needs FUSE).
    Slow {
        /// Milliseconds that a sync takes.
        #[arg(long, default_value = "2,5,10", value_delimiter = ',')]
        sync_ms: Vec<u64>,
        /// Workloads of `oxetcd bench compare`.
        #[arg(long, default_value = "put-100,put-rate-2000")]
        workloads: String,
    },
}

/// The columns of the result table, each with its number of decimals.
const COLUMNS: [(&str, usize); 6] = [
    ("log sync, ms", 1),
    ("writes per fdatasync", 1),
    ("ops/s", 0),
    ("p50, us", 0),
    ("p99, us", 0),
    ("errors", 0),
];

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let Trial::Slow { sync_ms, workloads } = &arguments.trial;
    slow(&arguments, sync_ms, workloads)
}

impl Arguments {
    /// Runs the load generator and returns its report.
    fn bench(&self, words: &[&str]) -> Result<Value> {
        let mut command = command(Binary::named(&self.oxetcd)?.path);
        command.arg("bench").args(words).arg(format!("--duration={}", self.seconds));
        let report = stdout_of(command.args(["--warmup=500ms", "--json=-"]))?;
        serde_json::from_str(&report).context("read the load's report")
    }

    /// Runs one round of `bench compare` and returns its runs. For each workload, oxetcd's run
    /// comes first.
    fn compare(&self, more: &[&str]) -> Result<Vec<Value>> {
        let mut words = vec!["compare".to_owned(), format!("--dir={}", self.dir.display())];
        for (flag, name) in [("oxetcd", Some(&self.oxetcd)), ("etcd", self.etcd.as_ref())] {
            if let Some(name) = name {
                words.push(format!("--{flag}={}", Binary::named(name)?.path.display()));
            }
        }
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let report = self.bench(&[&words, more, &["--rounds=1"]].concat())?;
        report["runs"].as_array().cloned().context("the comparison has no runs")
    }
}

fn figure(run: &Value, name: &str) -> Option<f64> {
    run["figures"].as_array()?.iter().find(|figure| figure["name"] == name)?["value"].as_f64()
}

fn slow_disk(directory: &Path, sync_ms: u64) -> Result<Volatile> {
    let disk = Volatile::make(directory, "log", 1)?;
    disk.slow(Duration::from_millis(sync_ms));
    Ok(disk)
}

fn slow(arguments: &Arguments, sync_ms: &[u64], workloads: &str) -> Result<ExitCode> {
    let directory = tempfile::tempdir()?;
    println!("| disk, ms | workload | server | {} |", COLUMNS.map(|(name, _)| name).join(" | "));
    println!("|{}", "---|".repeat(3 + COLUMNS.len()));
    let mut ratios = Vec::new();
    for &ms in sync_ms {
        let disk = slow_disk(directory.path(), ms)?;
        let log = format!("--wal-dir={}", disk.path().display());
        let runs = arguments.compare(&["--workloads", workloads, &log])?;
        for run in &runs {
            let names = ["workload", "server"].map(|name| run[name].as_str().unwrap_or("-"));
            let cells = COLUMNS.map(|(name, decimals)| {
                figure(run, name).map_or("-".to_owned(), |value| format!("{value:.decimals$}"))
            });
            println!("| {ms} | {} | {} |", names.join(" | "), cells.join(" | "));
        }
        let pairs = runs.windows(2).filter(|pair| pair[1]["server"] == "etcd");
        let p99 = |run| figure(run, "p99, us");
        ratios.extend(pairs.filter_map(|pair| Some(p99(&pair[0])? / p99(&pair[1])?)));
    }
    ratios.sort_by(f64::total_cmp);
    if let Some((least, most)) = ratios.first().zip(ratios.last()) {
        println!("result: the p99 of oxetcd is {least:.2}x to {most:.2}x of etcd's");
    }
    Ok(ExitCode::SUCCESS)
}
