//! The periodic tasks of a running member. Each runs until the member stops.

mod autopilot;
mod certificates;
pub(crate) mod cluster_version;
mod compactor;
pub(crate) mod corruption;
mod scrub;
mod sync_times;

use std::time::Duration;

use tokio::task::JoinSet;

use member_runtime::{disk::space::defrag, handle::Handle, status::leadership};

use self::{cluster_version::monitor, compactor::Compactor};
use crate::{bootstrap::contradictions, tls_setup::Security};

/// The intervals of the periodic tasks.
#[derive(Clone, Debug)]
pub(crate) struct MonitorSettings {
    /// The interval at which the cluster version and the storage version are checked.
    pub(crate) version_check: Duration,
    /// `--downgrade-check-time`; zero disables the check.
    pub(crate) downgrade_check: Duration,
    /// `--corrupt-check-time`; zero disables the check.
    pub(crate) corrupt_check: Duration,
    /// `--compact-hash-check-time`, if the gate CompactHashCheck is enabled.
    pub(crate) compaction_check: Option<Duration>,
    pub(crate) defrag: defrag::Automatic,
    /// `--scrub-interval`; zero disables the scrub.
    pub(crate) scrub: Duration,
    /// `--auto-compaction-retention` and `--auto-compaction-mode`.
    pub(crate) retention: config::Retention,
}

/// Cancels a task when the member stops.
async fn until_stop(handle: Handle, endless: impl Future<Output = ()>) {
    tokio::select! {
        () = endless => {}
        () = handle.progress().wait_stopping() => {}
    }
}

pub(crate) fn spawn(
    handle: &Handle,
    settings: &MonitorSettings,
    security: &Security,
    dir: &datadir::DataDir,
    tasks: &mut JoinSet<()>,
) {
    tasks.spawn(until_stop(handle.clone(), autopilot::run(handle.clone())));
    tasks.spawn(until_stop(handle.clone(), certificates::watch(handle.clone(), security.clone())));
    tasks.spawn(until_stop(handle.clone(), sync_times::watch(handle.clone())));
    tasks.spawn(until_stop(handle.clone(), member_runtime::telemetry::usage::run(handle.clone())));
    tasks.spawn(until_stop(handle.clone(), contradictions::warn(handle.clone())));
    tasks.spawn(monitor::watch_cluster(handle.clone(), settings.version_check));
    tasks.spawn(monitor::watch_storage(handle.clone(), settings.version_check));
    tasks.spawn(leadership::watch_streams(handle.status.clone()));
    tasks.spawn(scrub::watch(handle.clone(), dir.rebuild_advice()));
    if !settings.scrub.is_zero() {
        tasks.spawn(scrub::scrub(handle.clone(), settings.scrub));
    }
    tasks.spawn(defrag::run(handle.clone(), settings.defrag));
    if !settings.downgrade_check.is_zero() {
        tasks.spawn(monitor::watch_downgrade(handle.clone(), settings.downgrade_check));
    }
    if !settings.corrupt_check.is_zero() {
        tasks.spawn(corruption::check_periodically(handle.clone(), settings.corrupt_check));
    }
    if let Some(period) = settings.compaction_check {
        tasks.spawn(corruption::check_compactions(handle.clone(), period));
    }
    if let Some(compactor) = Compactor::new(settings.retention) {
        tasks.spawn(compactor::run(handle.proposer.clone(), compactor));
    }
}
