//! Compares oxetcd and etcd with the floor, which is what the system calls of a replicated write
//! and of a linearizable read cost on this machine.
//!
//! `cargo run --release -p floor -- --oxetcd target/release/oxetcd --etcd /usr/bin/etcd`
//!
//! `oxetcd bench` sends the same requests to the leader of each cluster, and measures all alike.

#![forbid(unsafe_code)]

mod grpc;
mod members;

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use serde_json::Value;

use crate::{grpc::VALUE_BYTES, members::Leader};

/// Prints the costs of oxetcd and etcd as multiples of the floor, in a Markdown table.
#[derive(Parser)]
struct Arguments {
    /// Path to the oxetcd binary, which also generates the load.
    #[arg(long)]
    oxetcd: PathBuf,
    /// Path to the etcd binary.
    #[arg(long)]
    etcd: PathBuf,
    /// Directory for the data. Other processes' writes to its device are counted too.
    #[arg(long, default_value = "/var/tmp")]
    dir: PathBuf,
    /// Seconds of writes to each cluster. Reads run for a third of that.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(3..))]
    seconds: u64,
    /// Requests per second.
    #[arg(long, default_value_t = 200)]
    rate: u64,
}

/// The name of each figure, and its place in a report. Reads do not have the last one.
const FIGURES: [(&str, &str); 4] = [
    ("CPU of three members, µs", "/costs/server_cpu_ms_per_1000_ops"),
    ("p50, µs", "/outcome/latency/p50_us"),
    ("p99, µs", "/outcome/latency/p99_us"),
    ("Bytes at the device", "/costs/disk_bytes_per_op"),
];

impl Arguments {
    /// Returns the reports of the floor, oxetcd and etcd. Only the servers get the flags in
    /// `setup`.
    fn measure(&self, verb: &str, setup: &str, seconds: u64) -> Result<[Value; 3]> {
        let load = format!(
            "{verb} --rate={} --duration={seconds}s --clients=100 --connections=1 \
             --key-size=48 --key-space-size=3000 --val-size={VALUE_BYTES}",
            self.rate
        );
        eprintln!("{verb} on the floor");
        let dir = tempfile::tempdir_in(&self.dir).context("failed to use --dir")?;
        let address = grpc::serve(Leader::start(dir.path())?)?;
        let line = format!("{load} --endpoints={address} --server-pid={}", std::process::id());
        let floor = self.bench(&line.split(' ').collect::<Vec<_>>())?;
        dir.close()?;

        let server = |name: &str, path: &PathBuf| {
            let mut comparison = self.bench(&[
                "compare",
                "--rounds=1",
                &format!("--{name}={}", path.display()),
                &format!("--dir={}", self.dir.display()),
                &format!("--workload={verb}=cluster {load} {setup}"),
            ])?;
            comparison.pointer_mut("/runs/0/report").map(Value::take).context("no report")
        };
        let reports = [floor, server("oxetcd", &self.oxetcd)?, server("etcd", &self.etcd)?];
        for report in &reports {
            let errors = &report["outcome"]["errors"];
            ensure!(errors.as_array().is_some_and(Vec::is_empty), "requests failed: {errors}");
        }
        Ok(reports)
    }

    fn bench(&self, words: &[&str]) -> Result<Value> {
        let mut command = Command::new(&self.oxetcd);
        command.arg("bench").args(words).args(["--warmup=1s", "--json=-"]);
        let output = command.stderr(Stdio::inherit()).output().context("failed to run --oxetcd")?;
        ensure!(output.status.success(), "{command:?} failed");
        serde_json::from_slice(&output.stdout).context("failed to parse the report")
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let writes = arguments.measure("put", "", arguments.seconds)?;
    let reads = arguments.measure("range", "--fill", arguments.seconds / 3)?;
    if writes[0]["costs"]["disk_shared"] == true {
        eprintln!("note: the bytes include other processes' writes to the device of --dir");
    }
    println!("| Request | Figure | Floor | oxetcd | etcd | oxetcd / etcd | Floor / etcd |");
    println!("|---|---|--:|--:|--:|--:|--:|");
    for (request, reports, figures) in
        [("Replicated write", writes, &FIGURES[..]), ("Linearizable read", reads, &FIGURES[..3])]
    {
        for (name, place) in figures {
            let [floor, oxetcd, etcd] = reports.each_ref().map(|report| {
                let value = report.pointer(place).and_then(Value::as_f64);
                value.with_context(|| format!("\"{name}\" could not be measured"))
            });
            let floor = floor?;
            let oxetcd = oxetcd?;
            let etcd = etcd?;
            let multiples =
                [oxetcd, etcd].map(|value| format!("{value:.0} ({:.1}×)", value / floor));
            let ratios = [oxetcd, floor].map(|value| format!("{:.2}", value / etcd));
            let cells = [multiples, ratios].concat().join(" | ");
            println!("| {request} | {name} | {floor:.0} | {cells} |");
        }
    }
    Ok(())
}
