//! The options of `kubernetes`.

use super::{load::LoadArgs, value::duration};
use clap::Args;
use std::time::Duration;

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
}
