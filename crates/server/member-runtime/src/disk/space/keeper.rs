//! Measures the backend and the disks, judges what fits, and retries commits on a full disk.

use std::{
    cell::Cell,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use api::{etcdserverpb::AlarmType, status::DISK_FULL};
use backend::ReadTx;

use super::{COMMIT_BYTES, Space};
use crate::{
    common::fatal,
    disk::{storage_version, store_handle::StoreHandle},
};

/// The pause between attempts to commit to a full disk.
const FULL_PAUSE: Duration = Duration::from_millis(100);
/// The pause between warnings about a full disk.
const WARNING_PAUSE: Duration = Duration::from_secs(60);
/// What follows [`DISK_FULL`] in the log and in `Status`.
const FULL_DETAILS: &str = "or address space exhausted: writes are rejected, but reads and deletes \
     still work; free up disk space, or delete keys and compact (`etcdctl doctor` prints \
     the commands)";

pub(super) fn space(handle: &StoreHandle) -> Space {
    let (allocated, in_use) = handle.status.progress.db_size();
    Space {
        quota: handle.status.limits.quota,
        allocated,
        in_use,
        page_bytes: handle.disks.page_bytes(),
        counted: handle.status.progress.db_counted(),
        backend_free: handle.status.progress.db_free(),
        wal_free: handle.disks.wal_free(),
        wal_headroom: handle.disks.wal_headroom,
        waiting: (handle.window.pending_bytes() + handle.status.progress.unsynced()) as u64,
    }
}

/// Returns whether writes are accepted, and still would be after the data has grown by `bytes`.
pub(crate) fn fits(handle: &StoreHandle, bytes: u64) -> bool {
    space(handle).lacks(bytes).is_none() && !handle.status.shared.alarms().has(AlarmType::Nospace)
}

/// Commits, and retries while the disk is full and the pending changes are within their limit.
/// Those changes are safe in the WAL. Meanwhile puts are rejected and reads continue.
pub(crate) fn while_full<T>(
    handle: &StoreHandle,
    commit: impl Fn() -> Result<T, backend::Error>,
) -> Result<T, backend::Error> {
    loop {
        let done = handle.disks.store_pulse.during(&commit);
        let is_full = matches!(done, Err(backend::Error::Full(_)));
        handle.disks.disk_full.store(is_full, Ordering::Relaxed);
        let may_wait = !handle.status.progress.stopping()
            && handle.window.pending_bytes() <= handle.status.limits.queue_bytes_max();
        if !is_full || !may_wait {
            return done;
        }
        refresh_size(handle);
        warn(handle);
        std::thread::sleep(FULL_PAUSE);
    }
}

/// Measures the backend's file and the disks, for the quota, the status and the metrics.
pub(crate) fn refresh_size(handle: &StoreHandle) {
    measure(handle, false);
}

/// Works like [`refresh_size`], and also takes the logical size and the storage version if
/// rows have changed.
pub(crate) fn measure(handle: &StoreHandle, rows_changed: bool) {
    if let Err(error) = try_measure(handle, rows_changed) {
        fatal("failed to read the backend size", &error);
    }
}

/// Measures the backend and the disks. The logical size is taken only after rows have changed,
/// because during a commit it would lack the revisions that are being written.
fn try_measure(handle: &StoreHandle, rows_changed: bool) -> Result<(), backend::Error> {
    // Held throughout: an older measurement must not take the place of a newer one.
    let mut volumes = handle.disks.volumes.lock();
    let (store, log) = volumes.measure(handle.disks.is_disk_full());
    let size = handle.backend.size()?;
    if rows_changed {
        handle.status.progress.set_db_logical(size.logical, handle.window.taken_growth());
        let version = storage_version::version(handle);
        *handle.storage_version.lock() = version;
    }
    handle
        .status
        .progress
        .set_db_size(backend::Size { free: size.free.min(store.for_puts), ..size });
    *handle.disks.size.lock() = size;
    handle.disks.page_bytes.store(size.page_bytes, Ordering::Relaxed);
    handle.disks.store_free.store(store.total, Ordering::Relaxed);
    handle.disks.wal_free.store(log.for_puts, Ordering::Relaxed);
    handle.disks.rejects_puts.store(space(handle).lacks_disk(0), Ordering::Relaxed);
    for (of, free) in [("store", store), ("log", log)] {
        let bytes = i64::try_from(free.for_puts).unwrap_or(i64::MAX);
        handle.observers.metrics.store.free.with_label_values(&[of]).set(bytes);
    }
    Ok(())
}

/// Returns a message if the disk is too full for a large request. The size is capped, so that a
/// generous `--max-request-bytes` does not make a working member unhealthy.
pub fn trouble(handle: &StoreHandle) -> Option<String> {
    let large = COMMIT_BYTES.min(handle.status.limits.request_bytes_max as u64);
    let is_short = space(handle).lacks_disk(large);
    (is_short || handle.disks.is_disk_full()).then(|| format!("{DISK_FULL}, {FULL_DETAILS}"))
}

/// Returns a function that tells whether a deleted file may still be freed gradually, because
/// nothing waits for its space or for the thread that frees it. Once it is false it stays so,
/// because whoever has begun to wait for that thread continues to.
pub(crate) fn may_wait(handle: &StoreHandle) -> impl Fn() -> bool + Send + use<> {
    let handle = handle.clone();
    let hurries = Cell::new(false);
    move || {
        let needs_space = handle.disks.is_wal_disk_low() || trouble(&handle).is_some();
        hurries.set(hurries.get() || needs_space || handle.status.progress.stopping());
        !hurries.get()
    }
}

pub(super) fn warn(handle: &StoreHandle) {
    let mut warned = handle.disks.warned.lock();
    if warned.is_none_or(|last| last.elapsed() > WARNING_PAUSE) {
        *warned = Some(Instant::now());
        let (allocated, in_use) = handle.status.progress.db_size();
        conditions::raise!(
            ERROR,
            DISK_FULL[""],
            "left-bytes" = handle.status.progress.db_free(),
            "left-for-log-bytes" = handle.disks.wal_free(),
            "current-db-size-bytes" = allocated,
            "current-db-size-in-use-bytes" = in_use,
            "{DISK_FULL}, {FULL_DETAILS}"
        );
    }
}

/// Returns whether a read transaction pins so much freed space that it must be aborted.
pub fn pins_too_much(handle: &StoreHandle, view: &dyn ReadTx) -> bool {
    space(handle).pins_too_much(view.pinned_bytes())
}
