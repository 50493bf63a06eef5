//! The command line: what can be typed, checked as far as text can be.
//!
//! Names follow etcd's `benchmark` tool where it has one; its spelling is kept as an alias.

pub(crate) mod compare;
pub(crate) mod load;
pub(crate) mod mvcc;
pub(crate) mod page;
mod value;

use clap::{Parser, Subcommand};

/// Load generator for etcd and oxetcd.
#[derive(Debug, Parser)]
#[command(name = "bench", disable_version_flag = true)]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// A verb.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// A load on a running server.
    #[command(flatten)]
    Verb(Verb),
    /// Put into the store itself, within this process: no network, no log.
    #[command(subcommand)]
    Mvcc(mvcc::MvccCommand),
    /// Start a server, let it rest, print its memory.
    Idle(compare::IdleArgs),
    /// Fill a server, kill it, and time its restart to the first linearizable read.
    Restart(compare::RestartArgs),
    /// Run the same loads on two servers in turn and print both.
    Compare(compare::CompareArgs),
    /// Grow a store from size to size; print restart, memory, disk and cost per operation at each.
    Scale(compare::ScaleArgs),
    /// Draw the plots of reports and comparisons (SVG).
    Plot(page::PlotArgs),
    /// Write the page about performance from comparisons.
    Page(page::PageArgs),
}

/// A load on a running server.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Verb {
    /// Put keys.
    Put(load::PutArgs),
    /// Read a key, or a span of keys.
    Range(load::RangeArgs),
    /// Read a key, or a span of keys, as a stream of answers (etcd 3.7).
    RangeStream(load::RangeArgs),
    /// Put several keys per transaction.
    TxnPut(load::TxnPutArgs),
    /// Write as Kubernetes does: compare mod_revision, put, else get.
    TxnK8s(load::PutArgs),
    /// Transactions that read, mixed with transactions that write.
    TxnMixed(load::TxnMixedArgs),
    /// Many watchers of one key: an operation is an event delivered.
    Watch(load::WatchArgs),
    /// Watchers each of a key of its own: time from put to event.
    WatchLatency(load::WatchArgs),
    /// Watchers that begin in the past, and reads meanwhile: an operation is a watcher that has
    /// caught up.
    WatchGet(load::WatchGetArgs),
    /// Read and write keys in software transactions that are taken again when they conflict.
    Stm(load::StmArgs),
    /// Grant leases.
    LeaseGrant(load::LeaseArgs),
    /// Keep leases alive, each client its own, over a stream each.
    LeaseKeepalive(load::LeaseArgs),
}

impl Verb {
    /// The name of the verb.
    pub(crate) fn name(&self) -> &'static str {
        match self {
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

    /// The options that every load has.
    pub(crate) fn load(&self) -> &load::LoadArgs {
        match self {
            Self::Put(args) | Self::TxnK8s(args) => &args.load,
            Self::Range(args) | Self::RangeStream(args) => &args.put.load,
            Self::TxnPut(args) => &args.put.load,
            Self::TxnMixed(args) => &args.put.load,
            Self::Watch(args) | Self::WatchLatency(args) => &args.load,
            Self::WatchGet(args) => &args.load,
            Self::Stm(args) => &args.load,
            Self::LeaseGrant(args) | Self::LeaseKeepalive(args) => &args.load,
        }
    }

    /// The options of the load, to be changed.
    pub(crate) fn load_mut(&mut self) -> &mut load::LoadArgs {
        match self {
            Self::Put(args) | Self::TxnK8s(args) => &mut args.load,
            Self::Range(args) | Self::RangeStream(args) => &mut args.put.load,
            Self::TxnPut(args) => &mut args.put.load,
            Self::TxnMixed(args) => &mut args.put.load,
            Self::Watch(args) | Self::WatchLatency(args) => &mut args.load,
            Self::WatchGet(args) => &mut args.load,
            Self::Stm(args) => &mut args.load,
            Self::LeaseGrant(args) | Self::LeaseKeepalive(args) => &mut args.load,
        }
    }
}

#[cfg(test)]
mod tests;
