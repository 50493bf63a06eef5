//! The options of `mvcc`.

use super::load::{KeyArgs, ValueArgs};
use clap::{Args, Subcommand};
use std::path::PathBuf;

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
