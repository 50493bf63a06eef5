//! The command line of `oxetcd bench`.
//!
//! Flags follow etcd's `benchmark` tool. Where a name differs, that tool's spelling is an alias.

pub(crate) mod compare;
pub(crate) mod load;

use clap::{Args, Parser, Subcommand};
use load::{KeyArgs, ValueArgs};
use std::{path::PathBuf, time::Duration};

/// Benchmark etcd and oxetcd.
#[derive(Debug, Parser)]
#[command(name = "bench", disable_version_flag = true)]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// A subcommand.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// A load on a running server.
    #[command(flatten)]
    Verb(Box<Verb>),
    /// Benchmark the storage engine in this process, without the network or the WAL.
    #[command(subcommand)]
    Mvcc(MvccCommand),
    /// Start a server and measure its memory usage while it is idle.
    Idle(compare::IdleArgs),
    /// Fill a server with keys, kill it, and measure the time from restart to the first
    /// linearizable read.
    Restart(compare::RestartArgs),
    /// Run the same workloads against oxetcd and etcd alternately, and compare the results.
    Compare(compare::CompareArgs),
    /// Find the highest rate of Kubernetes requests that three members serve with a p99 of 100 ms.
    Capacity(compare::CapacityArgs),
    /// Measure restart time, memory, disk usage and CPU per operation as the number of keys grows.
    Scale(compare::ScaleArgs),
    /// Measure how much greedy clients delay a modest one, whether a member with limited memory
    /// survives them, and what the isolation costs.
    Isolation(compare::IsolationArgs),
    /// Generate the tables of the performance page from JSON comparisons.
    #[command(hide = true)]
    Page(PageArgs),
}

/// A load on a running server.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Verb {
    /// Benchmark the requests and watchers of a Kubernetes control plane, at a fixed rate. This
    /// replaces all keys under /oxetcd-bench/kubernetes/, and leaves its own keys there.
    Kubernetes(load::KubernetesArgs),
    /// Benchmark puts.
    Put(load::PutArgs),
    /// Benchmark reads of a single key or a range of keys.
    Range(load::RangeArgs),
    /// Benchmark streaming reads with the RangeStream RPC (etcd 3.7).
    RangeStream(load::RangeArgs),
    /// Benchmark transactions that put one or more keys.
    TxnPut(load::TxnPutArgs),
    /// Benchmark Kubernetes-style updates: put a key if its mod_revision matches, otherwise get it.
    TxnK8s(load::PutArgs),
    /// Benchmark a mix of read and write transactions.
    TxnMixed(load::TxnMixedArgs),
    /// Benchmark many watchers on one key; each delivered event counts as an operation.
    Watch(load::WatchArgs),
    /// Measure the latency from a put to its watch event, with one key per watcher.
    WatchLatency(load::WatchArgs),
    /// Benchmark watchers that start at a past revision, with concurrent reads; each watcher that
    /// catches up counts as an operation.
    WatchGet(load::WatchGetArgs),
    /// Benchmark software transactional memory (STM) transactions, which are retried on conflict.
    Stm(load::StmArgs),
    /// Benchmark lease grants.
    LeaseGrant(load::LeaseArgs),
    /// Benchmark lease keep-alives, with one lease and one stream per client.
    LeaseKeepalive(load::LeaseArgs),
}

impl Verb {
    /// Returns the name of the subcommand.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Kubernetes(_) => "kubernetes",
            Self::Put(_) => "put",
            Self::Range(_) => "range",
            Self::RangeStream(_) => "range-stream",
            Self::TxnPut(_) => "txn-put",
            Self::TxnK8s(_) => "txn-k8s",
            Self::TxnMixed(_) => "txn-mixed",
            Self::Watch(_) => "watch",
            Self::WatchLatency(_) => "watch-latency",
            Self::WatchGet(_) => "watch-get",
            Self::Stm(_) => "stm",
            Self::LeaseGrant(_) => "lease-grant",
            Self::LeaseKeepalive(_) => "lease-keepalive",
        }
    }

    /// Returns the options that all loads share.
    pub(crate) fn load(&self) -> &load::LoadArgs {
        match self {
            Self::Put(args) | Self::TxnK8s(args) => &args.load,
            Self::Range(args) | Self::RangeStream(args) => &args.put.load,
            Self::TxnPut(args) => &args.put.load,
            Self::TxnMixed(args) => &args.put.load,
            Self::Watch(args) | Self::WatchLatency(args) => &args.load,
            Self::WatchGet(args) => &args.load,
            Self::Stm(args) => &args.load,
            Self::Kubernetes(args) => &args.load,
            Self::LeaseGrant(args) | Self::LeaseKeepalive(args) => &args.load,
        }
    }

    pub(crate) fn load_mut(&mut self) -> &mut load::LoadArgs {
        match self {
            Self::Put(args) | Self::TxnK8s(args) => &mut args.load,
            Self::Range(args) | Self::RangeStream(args) => &mut args.put.load,
            Self::TxnPut(args) => &mut args.put.load,
            Self::TxnMixed(args) => &mut args.put.load,
            Self::Watch(args) | Self::WatchLatency(args) => &mut args.load,
            Self::WatchGet(args) => &mut args.load,
            Self::Stm(args) => &mut args.load,
            Self::Kubernetes(args) => &mut args.load,
            Self::LeaseGrant(args) | Self::LeaseKeepalive(args) => &mut args.load,
        }
    }
}

/// Parses a duration such as `10s`, `500ms` or `1h30m`, or a number of seconds.
fn duration(text: &str) -> Result<Duration, String> {
    match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string()),
        Err(_) => go_text::duration::parse(text),
    }
}

/// Parses a size such as `256` or `4KiB`.
fn size(text: &str) -> Result<usize, String> {
    usize::try_from(go_text::size::parse(text)?).map_err(|error| error.to_string())
}

/// Parses `name:password`.
fn user(text: &str) -> Result<User, String> {
    match text.split_once(':') {
        Some((name, password)) if !name.is_empty() => {
            Ok(User { name: name.to_owned(), password: password.to_owned() })
        }
        _ => Err("expected name:password".into()),
    }
}

/// The credentials of `--user`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) password: String,
}

fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number > 0.0 && number.is_finite() => Ok(number),
        _ => Err(format!("{text:?} is not a positive number")),
    }
}

/// Options of `page`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PageArgs {
    /// JSON files written by `compare`; their workloads are combined on one page.
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Markdown file to update; text outside its generated section is preserved. With -, the tables
    /// are printed instead.
    #[arg(long, default_value = "-")]
    pub(crate) out: PathBuf,
}

/// The operation to benchmark.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MvccCommand {
    /// Benchmark puts.
    Put(MvccArgs),
    /// Write keys, then benchmark deleting them.
    Delete(MvccArgs),
    /// Write keys, then benchmark reading them.
    Range(MvccArgs),
}

/// Options of all `mvcc` subcommands.
#[derive(Args, Clone, Debug)]
pub(crate) struct MvccArgs {
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
    #[command(flatten)]
    pub(crate) values: ValueArgs,
    /// Total number of operations.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) total: u64,
    /// Number of operations per transaction.
    #[arg(long, default_value_t = 1)]
    pub(crate) txn_ops: u64,
    /// Number of operations between backend commits.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) batch_limit: u64,
    /// Directory for the backend; commit times are meaningful only on a real disk.
    #[arg(long, default_value = "/var/tmp")]
    pub(crate) dir: PathBuf,
    /// Random seed for keys and values.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Write the results as JSON to this file; - prints JSON to standard output instead of text.
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
}

#[cfg(test)]
mod tests;
