//! Rejects writes that exceed the quota or the free disk space, after a recount.

use std::time::Duration;

use api::{error::Error, etcdserverpb::AlarmType};

use super::{
    Shortage,
    keeper::{refresh_size, space, warn},
};
use crate::{
    common::RpcError,
    disk::{commit::flush, store_handle::StoreHandle},
};

/// How long a write that does not fit waits for a running compaction.
const WAIT_MAX: Duration = Duration::from_millis(500);

impl StoreHandle {
    /// Rejects a write that does not fit. Like etcd, callers check this before anything else.
    /// Exceeding the quota raises the NOSPACE alarm. A full disk affects only this member, until
    /// there is space.
    pub async fn check_quota(&self, cost: u64) -> Result<(), RpcError> {
        if self.disks.count_write(cost) {
            Box::pin(measure_in_background(self)).await;
        }
        if cost == 0 || space(self).lacks(cost).is_none() {
            return Ok(());
        }
        // This path is rare, so it is boxed to keep the future of every put small.
        Box::pin(recheck(self, cost)).await
    }
}

/// Measures on another thread, because the disk may stall. A stall then blocks only one such
/// thread.
async fn measure_in_background(handle: &StoreHandle) {
    if handle.disks.volumes.is_locked() {
        return;
    }
    let handle = handle.clone();
    let work = executor::blocking(move || refresh_size(&handle));
    let _in_time = tokio::time::timeout(WAIT_MAX, work).await;
}

async fn recheck(handle: &StoreHandle, cost: u64) -> Result<(), RpcError> {
    // With the alarm on, the write is refused in any case.
    let has_alarm = || handle.status.shared.alarms().has(AlarmType::Nospace);
    if !has_alarm() {
        // No slow reader is worth a rejected write.
        let revision = handle.status.shared.store.compact_revision();
        handle.end_wait_for_readers(revision, "a write does not fit into the backend");
        count(handle, || has_alarm() || space(handle).lacks(cost).is_none()).await;
    }
    match space(handle).lacks(cost) {
        None => return Ok(()),
        Some(Shortage::Quota) => {
            // In a task of its own, the alarm does not become part of this call's audit record.
            let raise =
                handle.proposer.clone().raise_alarm(handle.status.member, AlarmType::Nospace);
            let _stopped = executor::spawn(raise).await;
        }
        Some(Shortage::Disk) => warn(handle),
    }
    Err(Error::NoSpace.into())
}

/// Measures the space that deletes and compactions have freed. Callers take turns, and one skips
/// the work if `known` is true when its turn comes.
pub(super) async fn count(handle: &StoreHandle, known: impl Fn() -> bool) {
    // The time in the queue counts, so that the callers do not wait for a compaction one after
    // another.
    let deadline = tokio::time::Instant::now() + WAIT_MAX;
    let _one_counts = handle.disks.counting.lock().await;
    if known() {
        return;
    }
    if let Some(revision) = handle.status.shared.store.compacting() {
        let _in_time = tokio::time::timeout_at(deadline, handle.compactions.wait(revision)).await;
    }
    let counting = handle.clone();
    let work = executor::blocking(move || match counting.disks.is_disk_full() {
        // A commit would wait for space, so only the current size is measured.
        true => refresh_size(&counting),
        false => flush(&counting),
    });
    let _in_time = tokio::time::timeout(WAIT_MAX, work).await;
}
