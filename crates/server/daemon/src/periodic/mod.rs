//! The periodic tasks of a running member. Each runs until the member stops.

mod autopilot;
mod certificates;
pub(crate) mod cluster_version;
mod compactor;
pub(crate) mod corruption;
mod files;
mod scrub;
mod sync_times;

use std::time::Duration;

use member_runtime::{disk::space::defrag, handle::Handle, threads::usage_loop};
use membership::Member;
use tokio::task::JoinSet;

use self::{cluster_version::monitor, compactor::Compactor};
use crate::{life_cycle::bootstrap::contradictions, settings::Settings};

/// Returns all members except this one.
fn others(handle: &Handle) -> Vec<Member> {
    let membership = handle.shared().membership();
    membership.members().filter(|member| member.id != handle.member()).cloned().collect()
}

/// Cancels a task when the member stops.
async fn until_stop(handle: Handle, endless: impl Future<Output = ()>) {
    tokio::select! {
        () = endless => {}
        () = handle.progress().wait_stopping() => {}
    }
}

/// Learns what the peers run while they are up, for the locks that fail while one is down.
async fn survey_peers(handle: Handle) {
    loop {
        handle.survey_peers().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

pub(crate) fn spawn(handle: &Handle, settings: &Settings, tasks: &mut JoinSet<()>) {
    let Settings { config, security, .. } = settings;
    tasks.spawn(until_stop(
        handle.clone(),
        autopilot::run(handle.clone(), config.auto_membership()),
    ));
    tasks.spawn(until_stop(handle.clone(), certificates::watch(handle.clone(), security.clone())));
    tasks.spawn(until_stop(handle.clone(), security.clone().enforce_revocations()));
    tasks.spawn(until_stop(handle.clone(), sync_times::watch(handle.clone())));
    tasks.spawn(until_stop(handle.clone(), usage_loop::run(handle.clone())));
    tasks.spawn(until_stop(handle.clone(), contradictions::warn(handle.clone())));
    tasks.spawn(until_stop(handle.clone(), survey_peers(handle.clone())));

    tasks.spawn(until_stop(handle.clone(), files::watch(handle.clone())));

    tasks.spawn(monitor::watch_cluster(handle.clone(), settings.version_check));
    tasks.spawn(monitor::watch_storage(handle.clone(), settings.version_check));

    tasks.spawn(scrub::watch(handle.clone(), settings.dir().rebuild_advice()));
    if !config.scrub_interval().to_std().is_zero() {
        tasks.spawn(scrub::scrub(handle.clone(), config.scrub_interval().to_std()));
    }

    tasks.spawn(defrag::run(handle.store.clone(), config.clone()));
    if !config.downgrade_check_time().to_std().is_zero() {
        tasks.spawn(monitor::watch_downgrade(
            handle.clone(),
            config.downgrade_check_time().to_std(),
        ));
    }

    if !config.corrupt_check_time().to_std().is_zero() {
        tasks.spawn(corruption::check_periodically(
            handle.clone(),
            config.corrupt_check_time().to_std(),
        ));
    }
    if config.feature_gates().enabled("CompactHashCheck") {
        let period = config.compact_hash_check_time().to_std();
        tasks.spawn(corruption::check_compactions(handle.clone(), period));
    }

    if let Some(compactor) = Compactor::new(settings.retention) {
        tasks.spawn(compactor::run(handle.proposer.clone(), compactor));
    }
}
