//! The command line of `oxetcd bench`.
//!
//! Flags follow etcd's `benchmark` tool. Where a name differs, that tool's spelling is an alias.

pub(crate) mod compare;
pub(crate) mod kubernetes;
pub(crate) mod load;
pub(crate) mod mvcc;
pub(crate) mod page;
mod value;

use clap::{Parser, Subcommand};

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
    Mvcc(mvcc::MvccCommand),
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
    /// Draw SVG charts from JSON reports and comparisons.
    #[command(hide = true)]
    Plot(page::PlotArgs),
    /// Generate the tables of the performance page from JSON comparisons.
    #[command(hide = true)]
    Page(page::PageArgs),
}

/// A load on a running server.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Verb {
    /// Benchmark the requests and watchers of a Kubernetes control plane, at a fixed rate. This
    /// replaces all keys under /oxetcd-bench/kubernetes/, and leaves its own keys there.
    Kubernetes(kubernetes::KubernetesArgs),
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

#[cfg(test)]
mod tests;
