//! The options of the load commands.

use super::{User, duration, positive, size, user};
use crate::{
    grpc::Endpoint,
    load::{KeyPicker, KeySpace, Limit, Order, Pods, Source, Values},
};
use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use std::{path::PathBuf, time::Duration};

/// The number of requests without `--total` and `--duration`, as in etcd's tool.
const DEFAULT_TOTAL: u64 = 10_000;

/// Options that all loads share.
#[derive(Args, Clone, Debug)]
pub(crate) struct LoadArgs {
    /// Comma-separated client endpoints; connections are distributed across them.
    #[arg(long, alias = "endpoint", value_delimiter = ',', default_value = "127.0.0.1:2379",
        value_parser = Endpoint::parse)]
    pub(crate) endpoints: Vec<Endpoint>,
    #[command(flatten)]
    pub(crate) security: SecurityArgs,
    /// Number of gRPC connections, shared by the clients.
    #[arg(long, alias = "conns", default_value_t = 1)]
    pub(crate) connections: usize,
    /// Number of concurrent clients, each with one request in flight.
    #[arg(long, default_value_t = 1)]
    pub(crate) clients: usize,
    /// Total number of requests [default without --duration: 10000].
    #[arg(long)]
    pub(crate) total: Option<u64>,
    /// How long to send requests, such as 500ms, 10s or 2m.
    #[arg(long, value_parser = duration)]
    pub(crate) duration: Option<Duration>,
    /// Send this many requests per second, regardless of response times (open loop).
    #[arg(long, value_parser = positive)]
    pub(crate) rate: Option<f64>,
    /// How long to run the workload before measuring.
    #[arg(long, default_value = "0s", value_parser = duration)]
    pub(crate) warmup: Duration,
    /// Number of other keys, with values of 3,000 bytes, to write before the benchmark starts.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub(crate) preload: u64,
    /// Stop the benchmark if no request completes for this long.
    #[arg(long, default_value = "30s", value_parser = duration)]
    pub(crate) stall_timeout: Duration,
    /// Random seed for keys and values.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Write the report as JSON to this file; - prints JSON to standard output instead of text.
    #[arg(long)]
    pub(crate) json: Option<PathBuf>,
    /// Comma-separated process IDs of the servers, in the order of the endpoints; the report
    /// includes their CPU time, context switches, disk writes and memory usage.
    #[arg(long, value_delimiter = ',')]
    pub(crate) server_pid: Vec<u32>,
    /// An endpoint without TLS for the metrics of a member that this process has started.
    #[arg(skip)]
    pub(crate) metrics_endpoint: Option<Endpoint>,
    /// Background activity to run; the workload is measured once without it and once with it.
    #[arg(long = "background", value_name = "ACTIVITY", value_enum)]
    pub(crate) background: Option<Background>,
    /// Number of keys, revisions, leases or events that the background activity works on.
    #[arg(long = "background-keys", value_name = "COUNT", default_value_t = 100_000)]
    pub(crate) background_keys: u64,
    /// Size in bytes of the values written for the background activity.
    #[arg(
        long = "background-val-size",
        value_name = "BYTES",
        default_value_t = 256,
        value_parser = size
    )]
    pub(crate) background_val_size: usize,
    /// Number of watchers for --background catch-up.
    #[arg(long = "background-watchers", value_name = "COUNT", default_value_t = 10_000)]
    pub(crate) background_watchers: u64,
    /// Lease TTL in seconds for --background leases.
    #[arg(long = "background-ttl", value_name = "SECONDS", default_value_t = 5)]
    pub(crate) background_ttl: i64,
}

/// TLS and authentication.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct SecurityArgs {
    /// Verify server certificates using this CA bundle [default: the system's CAs].
    #[arg(long)]
    pub(crate) cacert: Option<PathBuf>,
    /// Path to the client TLS certificate.
    #[arg(long, requires = "key")]
    pub(crate) cert: Option<PathBuf>,
    /// Path to the client TLS private key.
    #[arg(long, requires = "cert")]
    pub(crate) key: Option<PathBuf>,
    /// Skip verification of server certificates.
    #[arg(long)]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Authenticate with these credentials, given as name:password.
    #[arg(long, value_parser = user)]
    pub(crate) user: Option<User>,
}

/// An activity that runs alongside a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Background {
    /// Ten clients repeatedly list --background-keys keys.
    Lists,
    /// Compact --background-keys revisions.
    Compaction,
    /// Download snapshots repeatedly.
    Snapshot,
    /// Defragment the backend.
    Defrag,
    /// --background-watchers watchers repeatedly start at a past revision and catch up.
    CatchUp,
    /// Let --background-keys previously granted leases expire.
    Leases,
}

impl LoadArgs {
    pub(crate) fn limit(&self) -> Limit {
        Limit::new(self.total, self.duration).unwrap_or(Limit::of_total(DEFAULT_TOTAL))
    }

    /// Returns how long no request may complete. This is extended for an open loop whose requests
    /// are further apart.
    pub(crate) fn stall(&self) -> Duration {
        let interval = self.rate.map_or(0.0, |rate| 2.0 / rate);
        let interval = Duration::try_from_secs_f64(interval).unwrap_or(Duration::MAX);
        self.stall_timeout.max(interval)
    }

    pub(crate) fn check(&self) -> Result<()> {
        ensure!(self.clients > 0, "--clients must be greater than zero");
        ensure!(self.connections > 0, "--connections must be greater than zero");
        ensure!(self.total != Some(0), "--total must be greater than zero");
        ensure!(self.duration != Some(Duration::ZERO), "--duration must be greater than zero");
        Ok(())
    }
}

/// Which keys are used.
#[derive(Args, Clone, Debug)]
pub(crate) struct KeyArgs {
    /// Key size in bytes, including the prefix.
    #[arg(long, default_value_t = 8)]
    pub(crate) key_size: usize,
    /// Prefix of every key.
    #[arg(long, default_value = "")]
    pub(crate) key_prefix: String,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) key_space_size: u64,
    /// Use keys in sequential order.
    #[arg(long, alias = "sequential-keys", conflicts_with = "random")]
    pub(crate) sequential: bool,
    /// Use keys in random order (the default).
    #[arg(long)]
    pub(crate) random: bool,
}

impl KeyArgs {
    pub(crate) fn space(&self) -> Result<KeySpace> {
        KeySpace::new(&self.key_prefix, self.key_size, self.key_space_size)
    }

    pub(crate) fn picker(&self, seed: u64) -> KeyPicker {
        let order = if self.sequential { Order::Sequential } else { Order::Random };
        KeyPicker::new(order, self.key_space_size, seed)
    }
}

/// Which values are put.
#[derive(Args, Clone, Debug)]
pub(crate) struct ValueArgs {
    /// Value size in bytes.
    #[arg(long, default_value_t = 256, value_parser = size)]
    pub(crate) val_size: usize,
    /// Use 2 KB Kubernetes Pod objects as values instead of random bytes.
    #[arg(long, conflicts_with = "val_size")]
    pub(crate) pods: bool,
}

impl ValueArgs {
    pub(crate) fn values(&self, seed: u64) -> Values {
        if self.pods { Values::Pods(Pods::new(seed)) } else { Values::new(self.val_size, seed) }
    }
}

/// Options of `put` and `txn-k8s`, which several other commands include.
#[derive(Args, Clone, Debug)]
pub(crate) struct PutArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
    #[command(flatten)]
    pub(crate) values: ValueArgs,
}

impl PutArgs {
    pub(crate) fn source(&self) -> Result<Source> {
        let space = self.keys.space()?;
        let seed = self.load.seed;
        Ok(Source { space, picker: self.keys.picker(seed), values: self.values.values(seed) })
    }
}

/// The consistency level of reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    /// The read reflects every write acknowledged before it started.
    #[value(alias = "l")]
    Linearizable,
    /// The read is served from the member's local data and may be stale.
    #[value(alias = "s")]
    Serializable,
}

/// Options of `range`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RangeArgs {
    #[command(flatten)]
    pub(crate) put: PutArgs,
    /// Consistency level of the reads.
    #[arg(long, value_enum, default_value_t = Consistency::Linearizable)]
    pub(crate) consistency: Consistency,
    /// Shorthand for --consistency serializable.
    #[arg(long, conflicts_with = "consistency")]
    pub(crate) serializable: bool,
    /// Number of keys in each range; 1 reads a single key.
    #[arg(long, default_value_t = 1)]
    pub(crate) span: u64,
    /// Maximum number of keys to return; 0 means no limit.
    #[arg(long, default_value_t = 0)]
    pub(crate) limit: i64,
    /// Return keys without their values.
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Return only the number of keys.
    #[arg(long)]
    pub(crate) count_only: bool,
    /// Write every key of the key space before the benchmark starts.
    #[arg(long)]
    pub(crate) fill: bool,
}

impl RangeArgs {
    pub(crate) fn is_serializable(&self) -> bool {
        self.serializable || self.consistency == Consistency::Serializable
    }
}

/// Options of `txn-put`.
#[derive(Args, Clone, Debug)]
pub(crate) struct TxnPutArgs {
    #[command(flatten)]
    pub(crate) put: PutArgs,
    /// Number of puts per transaction.
    #[arg(long, default_value_t = 1)]
    pub(crate) txn_ops: usize,
}

/// Options of `txn-mixed`.
#[derive(Args, Clone, Debug)]
pub(crate) struct TxnMixedArgs {
    #[command(flatten)]
    pub(crate) put: PutArgs,
    /// Ratio of read transactions to write transactions.
    #[arg(long, default_value = "1", value_parser = positive)]
    pub(crate) rw_ratio: f64,
    /// Number of keys in each read.
    #[arg(long, default_value_t = 1)]
    pub(crate) span: u64,
    /// Write every key of the key space before the benchmark starts.
    #[arg(long)]
    pub(crate) fill: bool,
}

/// Options of `watch` and `watch-latency`. --total, --duration and --rate count puts. Without
/// --rate the next put waits until the events of the last one are all delivered.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Key size in bytes.
    #[arg(long, default_value_t = 8)]
    pub(crate) key_size: usize,
    #[command(flatten)]
    pub(crate) values: ValueArgs,
    /// Number of watchers.
    #[arg(long, default_value_t = 100)]
    pub(crate) watchers: usize,
    /// Number of watch streams, shared by the watchers [default: one per connection].
    #[arg(long)]
    pub(crate) streams: Option<usize>,
}

/// Options of `watch-get`. --total and --duration count watchers.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchGetArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) values: ValueArgs,
    /// Number of past events that each watcher must catch up on.
    #[arg(long, default_value_t = 8)]
    pub(crate) events: u64,
    /// Interval between the concurrent reads.
    #[arg(long, default_value = "20ms", value_parser = duration)]
    pub(crate) get_interval: Duration,
}

/// The isolation level of software transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Isolation {
    /// Reads are not checked for conflicts.
    #[value(alias = "c")]
    ReadCommitted,
    /// The transaction commits only if the keys that it read are unchanged.
    #[value(alias = "r")]
    RepeatableReads,
    /// All reads use one revision, and the keys that were read must be unchanged at commit.
    #[value(alias = "s")]
    Serializable,
    /// Like serializable, and the keys that are written must also be unchanged.
    #[value(alias = "ss")]
    SerializableSnapshot,
}

/// Options of `stm`.
#[derive(Args, Clone, Debug)]
pub(crate) struct StmArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) values: ValueArgs,
    /// Key size in bytes.
    #[arg(long, default_value_t = 8)]
    pub(crate) key_size: usize,
    /// Number of keys that the transactions contend for.
    #[arg(long, default_value_t = 1000)]
    pub(crate) keys: u64,
    /// Number of keys per transaction.
    #[arg(long, default_value_t = 1)]
    pub(crate) keys_per_txn: u64,
    /// Fraction of transactions that write, from 0 to 1.
    #[arg(long, default_value = "0.5")]
    pub(crate) txn_wr_ratio: f64,
    /// Isolation level of the transactions.
    #[arg(long, value_enum, default_value_t = Isolation::RepeatableReads)]
    pub(crate) isolation: Isolation,
}

/// Options of `lease-grant` and `lease-keepalive`.
#[derive(Args, Clone, Debug)]
pub(crate) struct LeaseArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Lease TTL in seconds.
    #[arg(long, default_value_t = 60)]
    pub(crate) ttl: i64,
}

/// Options of `kubernetes`, which is always an open loop.
#[derive(Args, Clone, Debug)]
#[command(
    mut_arg("rate", |arg| arg.default_value("500")),
    mut_arg("clients", |arg| arg.default_value("300")),
    mut_arg("connections", |arg| arg.default_value("3"))
)]
pub(crate) struct KubernetesArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Number of pods to create before measuring; the other objects are created in proportion.
    #[arg(long, default_value_t = 3000)]
    pub(crate) initial_pods: u64,
    /// How often to compact the history of all keys in the cluster, which cannot be undone. The
    /// default is never.
    #[arg(long, default_value = "0", value_parser = duration)]
    pub(crate) compact_interval: Duration,
    /// List the requests that take longer than this in the JSON report, with their times. The
    /// default is to list none.
    #[arg(long, default_value = "0", value_parser = duration)]
    pub(crate) list_slower_than: Duration,
}
