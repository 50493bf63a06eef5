//! Defragments the backend on a low-priority thread, on request or when `member_core::defrag`
//! decides to. One defragmentation runs at a time.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use api::error::{Code, Error};
use backend::Defragmented;
use config::{Config, GoDuration};
use go_text::size;
use member_core::{
    compaction::SCARCE_WAIT_MS,
    defrag::{STEP_BYTES, Trigger, pause},
};
use tokio::sync::oneshot;

use super::{COMMIT_BYTES, keeper};
use crate::{
    common::Failure,
    disk::{self, store_handle::StoreHandle},
    handle::Handle,
};

/// The interval at which the file size is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The disk space that an automatic defragmentation leaves free, unless puts are already being
/// rejected. It covers the reserve and two WAL segments.
const SPARE_BYTES: u64 = 160 << 20;
/// The disk space that a requested defragmentation leaves free, so that it does not cause puts to
/// be rejected.
const REQUESTED_SPARE_BYTES: u64 = 64 << 20;

/// A defragmentation that a client has requested.
pub(super) struct Request {
    /// The compact revision when it arrived.
    revision: i64,
    /// Until when slow readers may delay the compactions up to that revision.
    readers_until: Instant,
    result: oneshot::Sender<Result<(), Failure>>,
}

/// Requests a defragmentation and waits for at most `timeout`. After that, it continues in the
/// background.
pub async fn request(handle: &StoreHandle, timeout: Duration) -> Result<(), Failure> {
    let (sender, result) = oneshot::channel();
    {
        let mut requests = handle.disks.requests.lock();
        requests.retain(|request| !request.result.is_closed());
        requests.push(Request {
            revision: handle.status.shared.store.compact_revision(),
            readers_until: Instant::now() + Duration::from_millis(SCARCE_WAIT_MS).min(timeout / 2),
            result: sender,
        });
    }
    handle.disks.requested.notify_one();
    tokio::select! {
        result = result => result.unwrap_or_else(|_| Err(Error::Stopped.into())),
        () = handle.status.progress.wait_stopping() => Err(Error::Stopped.into()),
        () = tokio::time::sleep(timeout) => {
            tracing::info!("responded before the client's deadline; defragmentation continues in the \
                 background");
            Ok(())
        }
    }
}

pub fn is_requested(handle: &StoreHandle) -> bool {
    !handle.disks.requests.lock().is_empty()
}

/// Returns how many bytes a requested defragmentation would release. Returns 0 if its copy would
/// not fit, or if the backend would soon take those bytes again.
pub fn gain(handle: &StoreHandle) -> u64 {
    let (allocated, in_use) = handle.status.progress.db_size();
    let fits = handle.disks.store_free.load(Ordering::Relaxed)
        >= in_use + spare(handle, REQUESTED_SPARE_BYTES);
    let gain = allocated.saturating_sub(in_use);
    if fits && gain >= 2 * COMMIT_BYTES { gain } else { 0 }
}

/// Returns the space that a copy must leave free, which is less once puts are being rejected
/// anyway.
fn spare(handle: &StoreHandle, usual: u64) -> u64 {
    if keeper::trouble(handle).is_some() { COMMIT_BYTES } else { usual }
}

/// Serves requests and checks the file size until the member stops.
pub async fn run(handle: Handle, config: Config) {
    let percent = config.auto_defrag_percent();
    let delay = config.auto_defrag_delay().to_std();
    let at_start_bytes = config.bootstrap_defrag_threshold_megabytes().saturating_mul(1 << 20);
    let mut trigger = Trigger::new(handle.member(), percent, delay.as_millis() as u64);
    let (allocated, in_use) = handle.progress().db_size();
    if at_start_bytes > 0 && allocated.saturating_sub(in_use) >= at_start_bytes {
        defragment(&handle, "--bootstrap-defrag-threshold-megabytes", SPARE_BYTES).await;
    }
    while !handle.progress().stopping() {
        let size = *handle.store.disks.size.lock();
        let spare = |usual| spare(&handle.store, usual);
        if is_requested(&handle.store) {
            defragment(&handle, "request", spare(REQUESTED_SPARE_BYTES)).await;
        } else if trigger.is_due(size, handle.status.clock.now_ms()) {
            let cause = if size.needs_other_pages { "page size" } else { "--auto-defrag-percent" };
            defragment(&handle, cause, spare(SPARE_BYTES)).await;
        }
        tokio::select! {
            () = executor::next_tick(CHECK_INTERVAL) => {}
            () = handle.store.disks.requested.notified() => {}
            () = handle.progress().wait_stopping() => {}
        }
    }
}

/// Waits for the compactions that precede a defragmentation, so that their revisions are not
/// copied. Returns the compact revision up to which it serves requests.
async fn wait_for_compactions(handle: &Handle) -> i64 {
    let compactions = &handle.store.compactions;
    let requests = &handle.store.disks.requests;
    // The oldest request waits only for the compactions that came before it.
    let oldest = requests.lock().iter().map(|request| request.revision).min();
    let awaited = oldest.unwrap_or_else(|| handle.shared().store.compact_revision());
    let mut pinned_ms = 0;
    while compactions.finished() < awaited {
        if handle.shared().store.pinned_compaction().is_some_and(|pinned| pinned <= awaited) {
            let readers_until = requests.lock().iter().map(|request| request.readers_until).min();
            if readers_until.is_some_and(|until| until <= Instant::now()) {
                handle.store.end_wait_for_readers(awaited, "a defragmentation was requested");
            } else if readers_until.is_none() && pinned_ms >= 2 * SCARCE_WAIT_MS {
                // An automatic defragmentation is no reason to abort readers.
                return compactions.finished();
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
            pinned_ms += 10;
            continue;
        }

        // Waiting for a compaction makes it hurry, which only a client's request is worth.
        if is_requested(&handle.store) {
            let _in_time = tokio::time::timeout(CHECK_INTERVAL, compactions.wait(awaited)).await;
        } else {
            tokio::time::sleep(CHECK_INTERVAL / 10).await;
        }
        if handle.store.disks.is_disk_full() || handle.progress().stopping() {
            break;
        }
    }
    awaited.max(compactions.finished())
}

/// Defragments once, and leaves `spare` bytes of the disk free meanwhile.
async fn defragment(handle: &Handle, cause: &'static str, spare: u64) {
    let compacted = wait_for_compactions(handle).await;
    keeper::count(&handle.store, || false).await;
    let (allocated, in_use) = handle.progress().db_size();
    tracing::info!(
        cause,
        "current-db-size-bytes" = allocated,
        "current-db-size-in-use-bytes" = in_use,
        "defragmenting"
    );

    let began = Instant::now();
    let metrics = &handle.observers().metrics.store;
    metrics.defragmenting.set(1);
    let outcome = run_on_thread(handle.clone(), in_use, spare).await;
    metrics.defragmenting.set(0);

    match &outcome {
        Ok(()) => {
            metrics.defrag.observe(began.elapsed().as_secs_f64());
            let (now, in_use) = handle.progress().db_size();
            tracing::info!(
                "current-db-size-bytes-diff" = now as i64 - allocated as i64,
                "current-db-size-bytes" = now,
                "current-db-size-in-use-bytes" = in_use,
                "page-bytes" = handle.store.disks.page_bytes(),
                took = %GoDuration::from(began.elapsed()),
                "finished defragmenting directory"
            );
        }
        Err(failure) => tracing::warn!(error = %failure.message(), "failed to defragment"),
    }

    // A request that arrived after a later compaction stays queued for the next defragmentation.
    let mut requests = handle.store.disks.requests.lock();
    for request in requests.extract_if(.., |request| request.revision <= compacted) {
        let _client_left = request.result.send(outcome.clone());
    }
}

async fn run_on_thread(handle: Handle, in_use: u64, spare: u64) -> Result<(), Failure> {
    check_free_space(&handle, in_use + spare)?;
    let (sender, outcome) = oneshot::channel();
    let work = move || {
        executor::priority::set_background();
        let outcome = take_steps(&handle, spare);
        drop(handle);
        let _stopping = sender.send(outcome);
    };
    executor::spawn_thread("defrag", work)
        .map_err(|error| failed(format!("failed to start a thread to defragment: {error}")))?;
    outcome.await.map_err(failed)?
}

/// Runs all steps of a defragmentation. After a failure, the remaining steps delete the copy.
fn take_steps(handle: &Handle, spare: u64) -> Result<(), Failure> {
    let mut outcome = Ok(());
    let mut may_swap = false;
    while !handle.progress().stopping() {
        let began = Instant::now();
        let step = take_step(handle, may_swap).unwrap_or_else(|error| {
            outcome = Err(failed(error));
            Defragmented::Released
        });
        let took = began.elapsed();
        may_swap = matches!(step, Defragmented::Copied(bytes) if bytes < STEP_BYTES);

        disk::refresh_size(&handle.store);
        match step {
            Defragmented::Copied(_) => {
                outcome = check_free_space(handle, spare);
                if outcome.is_err() {
                    handle.store.backend.abandon_defragmentation();
                }
            }
            Defragmented::Swapped => {
                handle.observers().metrics.store.defrag_blocking.observe(took.as_secs_f64())
            }
            Defragmented::Held | Defragmented::Released => {}
            Defragmented::Done => return outcome,
        }
        std::thread::sleep(rest(step, took, keeper::trouble(&handle.store).is_some()));
    }
    handle.store.backend.abandon_defragmentation();
    Err(Error::Stopped.into())
}

/// Takes one step. It hurries if it `may_swap` the files, which blocks commits, or if a full disk
/// is rejecting puts.
fn take_step(handle: &Handle, may_swap: bool) -> Result<Defragmented, backend::Error> {
    let store = &handle.store;
    let step = || disk::bounded(store, || store.backend.defragment(STEP_BYTES)).0;
    if may_swap || keeper::trouble(store).is_some() { disk::hurrying(store, step) } else { step() }
}

/// Returns the pause after a step. While a full disk rejects puts, clients wait for the space, so
/// only a step that could do nothing is followed by one.
fn rest(step: Defragmented, took: Duration, is_disk_full: bool) -> Duration {
    let hurries = is_disk_full && !matches!(step, Defragmented::Held);
    if hurries { Duration::ZERO } else { pause(step, took) }
}

fn check_free_space(handle: &Handle, needed: u64) -> Result<(), Failure> {
    let free = handle.store.disks.store_free.load(Ordering::Relaxed);
    if free >= needed && !handle.store.disks.is_disk_full() {
        return Ok(());
    }
    let message = format!(
        "no space left on device to defragment: {} required, {} available; free up disk space, \
         or delete keys and compact, which frees space inside the backend without a copy",
        size::bytes(needed),
        size::bytes(free)
    );
    Err(Failure::new(Code::ResourceExhausted, message.into()))
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(Code::Unknown, error.to_string().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_ends_the_pauses_but_causes_no_busy_wait() {
        let pauses = |step, is_disk_full| !rest(step, Duration::ZERO, is_disk_full).is_zero();
        assert!(pauses(Defragmented::Copied(1), false) && pauses(Defragmented::Held, true));
        assert!(!pauses(Defragmented::Copied(1), true) && !pauses(Defragmented::Released, true));
    }
}
