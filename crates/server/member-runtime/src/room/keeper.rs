//! Keeps room in the store: refuses writes that do not fit, counts what was given back, waits for a full
//! disk.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use api::{
    error::Error,
    etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest, alarm_request::AlarmAction},
};
use backend::ReadTx;

use super::{Short, Space};
use crate::{failure::Failure, store_handle::StoreHandle, threads::storage_loop};

/// How long a write that finds no room waits for a compaction that is making some.
const PATIENCE: Duration = Duration::from_millis(500);
/// Between two attempts to commit to a full disk.
const FULL_PAUSE: Duration = Duration::from_millis(100);
/// Between two warnings of one.
const WARNING_PAUSE: Duration = Duration::from_secs(60);
/// The message about a full disk, in the log and in `Status`.
const FULL: &str = "no space left on device, or address space exhausted: writes are rejected, but reads and \
     deletes still work; free up disk space, or delete keys and compact (`etcdctl doctor` prints \
     the commands)";

fn space(handle: &StoreHandle) -> Space {
    let (allocated, in_use) = handle.status().progress().db_size();
    Space {
        quota: handle.status().limits().quota,
        allocated,
        in_use,
        counted: handle.status().progress().db_counted(),
        room: handle.status().progress().db_room(),
        log_room: handle.room().log_room(),
        wal_headroom: handle.room().wal_headroom,
        waiting: (handle.window().pending_bytes() + handle.status().progress().unsynced()) as u64,
    }
}

impl StoreHandle {
    /// Refuses a write for which there is no room, as etcd does before it looks at anything else in the
    /// request. That of the quota raises the alarm for it; a full disk is this member's own matter, and
    /// over once there is room.
    pub async fn check_quota(&self, cost: u64) -> Result<(), Failure> {
        if self.room().count_write(cost) {
            Box::pin(measure_aside(self)).await;
        }
        if cost == 0 || space(self).lacks(cost).is_none() {
            return Ok(());
        }
        // Rare: it is not to make the futures of all puts larger.
        Box::pin(look_again(self, cost)).await
    }
}

/// Measures on another thread, for a disk may hang. Then it keeps one thread, not one for each call.
async fn measure_aside(handle: &StoreHandle) {
    if handle.room().volumes.is_locked() {
        return;
    }
    let handle = handle.clone();
    let work = executor::blocking(move || storage_loop::refresh_size(&handle));
    let _in_time = tokio::time::timeout(PATIENCE, work).await;
}

async fn look_again(handle: &StoreHandle, cost: u64) -> Result<(), Failure> {
    // With the alarm on, the write is refused in any case.
    if !handle.status().shared().alarms().has(AlarmType::Nospace) {
        count(handle, || space(handle).lacks(cost).is_none()).await;
    }
    match space(handle).lacks(cost) {
        None => return Ok(()),
        Some(Short::Quota) => raise_no_space(handle).await,
        Some(Short::Disk) => warn(handle),
    }
    Err(Error::NoSpace.into())
}

/// Counts what deletes and compactions have given back by now, unless that is `known` by the time that
/// it is this one's turn.
pub async fn count(handle: &StoreHandle, known: impl Fn() -> bool) {
    let _one_counts = handle.room().counting.lock().await;
    if known() {
        return;
    }
    if let Some(revision) = handle.status().shared().store().compacting() {
        let _in_time = tokio::time::timeout(PATIENCE, handle.compactions().wait(revision)).await;
    }
    let counting = handle.clone();
    let work = executor::blocking(move || match counting.room().is_disk_full() {
        // A commit would wait for room: only what there is of it is looked at.
        true => storage_loop::refresh_size(&counting),
        false => storage_loop::flush(&counting),
    });
    let _in_time = tokio::time::timeout(PATIENCE, work).await;
}

/// Makes a commit, again and again while the disk is full: writes are refused meanwhile, reads go on, and
/// somebody may make room. What is not committed is in the log; there is a limit to what may wait.
pub(crate) fn while_full<T>(
    handle: &StoreHandle,
    commit: impl Fn() -> Result<T, backend::Error>,
) -> Result<T, backend::Error> {
    loop {
        let done = handle.room().store_pulse.during(&commit);
        let is_full = matches!(done, Err(backend::Error::Full(_)));
        handle.room().disk_full.store(is_full, Ordering::Relaxed);
        let may_wait = !handle.status().progress().stopping()
            && handle.window().pending_bytes() <= handle.status().limits().window_bytes_max;
        if !is_full || !may_wait {
            return done;
        }
        storage_loop::refresh_size(handle);
        warn(handle);
        std::thread::sleep(FULL_PAUSE);
    }
}

/// Measures the store and its disks.
pub(crate) fn measure(handle: &StoreHandle) -> Result<(), backend::Error> {
    // Held throughout: an older measurement must not take the place of a newer one.
    let mut volumes = handle.room().volumes.lock();
    let (store, log) = volumes.look(handle.room().is_disk_full());
    let size = handle.backend().size()?;
    handle
        .status()
        .progress()
        .set_db_size(backend::Size { room: size.room.min(store.for_puts), ..size });
    handle.room().store_free.store(store.in_all, Ordering::Relaxed);
    handle.room().log_room.store(log.for_puts, Ordering::Relaxed);
    handle.room().rejects_puts.store(space(handle).lacks_disk(0), Ordering::Relaxed);
    for (of, free) in [("store", store), ("log", log)] {
        let bytes = i64::try_from(free.for_puts).unwrap_or(i64::MAX);
        handle.observers().metrics().store.free.with_label_values(&[of]).set(bytes);
    }
    Ok(())
}

/// Describes a disk that is too full for a request of the largest size.
pub fn trouble(handle: &StoreHandle) -> Option<String> {
    let is_short = space(handle).lacks_disk(handle.status().limits().request_bytes_max as u64);
    (is_short || handle.room().is_disk_full()).then(|| FULL.to_owned())
}

fn warn(handle: &StoreHandle) {
    let mut warned = handle.room().warned.lock();
    if warned.is_none_or(|last| last.elapsed() > WARNING_PAUSE) {
        *warned = Some(Instant::now());
        let (allocated, in_use) = handle.status().progress().db_size();
        tracing::error!(
            "left-bytes" = handle.status().progress().db_room(),
            "left-for-log-bytes" = handle.room().log_room(),
            "current-db-size-bytes" = allocated,
            "current-db-size-in-use-bytes" = in_use,
            "{FULL}"
        );
    }
}

/// Whether a view keeps so much freed space from being used again that it must be given up.
pub fn pins_too_much(handle: &StoreHandle, view: &dyn ReadTx) -> bool {
    space(handle).pins_too_much(view.pinned_bytes())
}

/// Proposes the NOSPACE alarm of this member.
pub(crate) async fn raise_no_space(handle: &StoreHandle) {
    let alarm = Some(AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id: handle.status().member().0,
        alarm: AlarmType::Nospace as i32,
    });
    let request = InternalRaftRequest { alarm, ..Default::default() };
    if let Err(failure) = handle.proposer().propose(request).await {
        tracing::warn!(error = %failure.message(), "failed to raise the NOSPACE alarm");
    }
}
