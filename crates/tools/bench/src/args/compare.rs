//! The options of the subcommands that start their own servers.

use super::{duration, load::ValueArgs};
use clap::Args;
use std::{path::PathBuf, time::Duration};

/// How a server is started, and where.
#[derive(Args, Clone, Debug)]
pub(crate) struct HostArgs {
    /// Directory in which to create data directories; must not be on an in-memory file system. Use
    /// an otherwise empty file system to count only the servers' writes to the device.
    #[arg(long, default_value = "/var/tmp")]
    pub(crate) dir: PathBuf,
    /// Directory in which to create WAL directories, to put them on another disk [default: inside
    /// the data directories].
    #[arg(long)]
    pub(crate) wal_dir: Option<PathBuf>,
    /// Allow --dir to be on an in-memory file system.
    #[arg(long)]
    pub(crate) allow_tmpfs: bool,
    /// Additional flag to pass to every server; may be repeated.
    #[arg(long = "server-arg", allow_hyphen_values = true)]
    pub(crate) server_args: Vec<String>,
}

/// Options of `idle`.
#[derive(Args, Clone, Debug)]
pub(crate) struct IdleArgs {
    /// Path to the server binary, which is started under the name `etcd`.
    #[arg(long)]
    pub(crate) server: PathBuf,
    #[command(flatten)]
    pub(crate) host: HostArgs,
    /// How long to wait after the server's first response before measuring.
    #[arg(long, default_value = "3s", value_parser = duration)]
    pub(crate) rest: Duration,
    /// Write the results as JSON to this file; - prints JSON to standard output instead of text.
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
}

/// Options of `isolation`.
#[derive(Args, Clone, Debug)]
pub(crate) struct IsolationArgs {
    /// Path to the oxetcd binary.
    #[arg(long)]
    pub(crate) oxetcd: PathBuf,
    /// Path to an etcd binary, whose latencies are shown alongside.
    #[arg(long)]
    pub(crate) etcd: Option<PathBuf>,
    /// Path to another oxetcd binary, with which throughput and CPU time are compared.
    #[arg(long)]
    pub(crate) baseline: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) host: HostArgs,
    /// Tables to measure.
    #[arg(long, value_delimiter = ',', default_value = "latency,alone,memory,cpu")]
    #[arg(value_parser = ["latency", "alone", "memory", "cpu"])]
    pub(crate) tables: Vec<String>,
    /// How long each greedy client runs.
    #[arg(long, default_value = "3s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// Number of keys of 256 bytes to write first.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) keys: usize,
    /// Number of watchers that do not read, each on its own connection.
    #[arg(long, default_value_t = 1000)]
    pub(crate) watchers: usize,
    /// Limit in bytes on the data of the process in the memory table, as with `ulimit -d`.
    #[arg(long, default_value_t = 1_000_000_000)]
    pub(crate) memory_limit: u64,
}

/// What `restart` does to a server.
#[derive(Args, Clone, Debug)]
pub(crate) struct FillArgs {
    /// Number of keys to write before killing the server.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) keys: u64,
    /// Value size in bytes.
    #[arg(long, default_value_t = 1024)]
    pub(crate) val_size: usize,
    /// Number of puts per transaction while writing the keys.
    #[arg(long, default_value_t = 1)]
    pub(crate) txn_ops: usize,
    /// Number of times to write each key.
    #[arg(long, default_value_t = 1)]
    pub(crate) revisions: u64,
    /// Drop the server's files from the page cache before the restart.
    #[arg(long)]
    pub(crate) cold: bool,
    /// How long to wait after the first read following the restart before measuring memory.
    #[arg(long, default_value = "2s", value_parser = duration)]
    pub(crate) rest: Duration,
}

/// Options of `restart`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RestartArgs {
    /// Path to the server binary, which is started under the name `etcd`.
    #[arg(long)]
    pub(crate) server: PathBuf,
    #[command(flatten)]
    pub(crate) host: HostArgs,
    #[command(flatten)]
    pub(crate) fill: FillArgs,
    /// Write the results as JSON to this file; - prints JSON to standard output instead of text.
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
}

/// Options of `scale`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ScaleArgs {
    /// Path to the oxetcd binary, which is started under the name `etcd`.
    #[arg(long)]
    pub(crate) oxetcd: Option<PathBuf>,
    /// Path to the etcd binary. If only one server is given, its results are printed without
    /// ratios.
    #[arg(long)]
    pub(crate) etcd: Option<PathBuf>,
    /// Comma-separated key counts to measure, in ascending order.
    #[arg(long, value_delimiter = ',', default_value = "10000,100000,1000000,10000000")]
    pub(crate) keys: Vec<u64>,
    /// Skip key counts above this number for etcd.
    #[arg(long, requires = "etcd")]
    pub(crate) etcd_max_keys: Option<u64>,
    #[command(flatten)]
    pub(crate) values: ValueArgs,
    /// How long to measure gets, and then puts, at each key count; 0 skips them.
    #[arg(long, default_value = "3s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// How long to run the workload before measuring.
    #[arg(long, default_value = "1s", value_parser = duration)]
    pub(crate) warmup: Duration,
    /// How long to wait after the first read following the restart before measuring memory and disk
    /// usage.
    #[arg(long, default_value = "2s", value_parser = duration)]
    pub(crate) rest: Duration,
    /// Also list all keys with RangeStream, and measure the time to the first response and the peak
    /// memory usage.
    #[arg(long)]
    pub(crate) list: bool,
    #[command(flatten)]
    pub(crate) host: HostArgs,
    /// Write the results as JSON to this file; - prints JSON to standard output instead of text.
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
}

/// Options of `capacity`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CapacityArgs {
    /// Path to the oxetcd binary, which is started under the name `etcd`.
    #[arg(long)]
    pub(crate) oxetcd: Option<PathBuf>,
    /// Path to the etcd binary.
    #[arg(long)]
    pub(crate) etcd: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) host: HostArgs,
    /// Instead of the `kubernetes` workload, store a Lease object and ten pods for this many nodes,
    /// and find how many of the nodes can renew their Lease every 10 s.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1000..))]
    pub(crate) nodes: Option<u32>,
    /// How long a rate must be held.
    #[arg(long, default_value = "2m", value_parser = duration)]
    pub(crate) duration: Duration,
    /// How long to try each rate during the search.
    #[arg(long, default_value = "3s", value_parser = duration)]
    pub(crate) probe_duration: Duration,
}

/// Options of `compare`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CompareArgs {
    /// Path to the oxetcd binary, which is started under the name `etcd`.
    #[arg(long)]
    pub(crate) oxetcd: Option<PathBuf>,
    /// Path to the etcd binary. If only one server is given, its results are printed without
    /// ratios.
    #[arg(long)]
    pub(crate) etcd: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) host: HostArgs,
    /// Number of times to run each workload on each server; the medians are reported.
    #[arg(long, default_value_t = 3)]
    pub(crate) rounds: usize,
    /// How long to measure each workload.
    #[arg(long, default_value = "10s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// How long to run the workload before measuring.
    #[arg(long, default_value = "2s", value_parser = duration)]
    pub(crate) warmup: Duration,
    /// Before each run, wait up to this long for the machine to become idle.
    #[arg(long, default_value = "0s", value_parser = duration)]
    pub(crate) await_quiet: Duration,
    /// Comma-separated names of the workloads to run [default: all].
    #[arg(long, value_delimiter = ',')]
    pub(crate) workloads: Vec<String>,
    /// Custom workload, as `name=command --option ...`; may be repeated. Before the command, put
    /// `cluster` to run it on three members, `follower` to connect to a follower first instead of
    /// the leader, or `tls` to use mutual TLS, in any combination.
    #[arg(long = "workload")]
    pub(crate) own: Vec<String>,
    /// Also print the CPU time and context switches of each kind of server thread.
    #[arg(long)]
    pub(crate) profile: bool,
    /// List the built-in workloads and their command lines.
    #[arg(long)]
    pub(crate) list: bool,
    /// Number of keys for the `restart` workloads.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) restart_keys: u64,
    /// Number of clients for the `tls-reconnect` workload, each with its own connection.
    #[arg(long, default_value_t = 3000)]
    pub(crate) reconnect_clients: usize,
    /// Write all runs as JSON to this file; - prints JSON to standard output instead of text.
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
}
