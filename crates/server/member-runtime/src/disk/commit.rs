//! Commits the window to the backend, and measures the backend afterwards.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use api::ids::RaftIndex;
use member_core::store::Parts;

use super::{StoreHandle, space};
use crate::common::{NodeEvent, fatal};

/// A commit that takes longer than this is logged.
const COMMIT_SLOW: Duration = Duration::from_secs(1);
/// The interval at which a commit that waits for the WAL checks whether the member has failed.
const WAL_POLL: Duration = Duration::from_millis(100);

pub(crate) fn parts(handle: &StoreHandle) -> Parts<'_> {
    Parts { store: &handle.status.shared.store, window: &handle.window, backend: &*handle.backend }
}

/// Commits the window to the backend and notifies the node thread. The storage thread calls
/// this, and so do other threads that need an up-to-date backend, for example to hash it.
pub fn flush(handle: &StoreHandle) {
    handle.status.progress.disarm_flush();
    let began = Cell::new(Instant::now());
    let bytes = handle.window.pending_bytes();
    let wait = |index| began.set(began.get() + await_wal(handle, index));
    match space::keeper::while_full(handle, || parts(handle).flush(wait)) {
        Ok(None) => {}
        Ok(Some(flushed)) => {
            let began = began.get();
            if began.elapsed() > COMMIT_SLOW {
                tracing::warn!(
                    took = %config::GoDuration::from(began.elapsed()),
                    "expected-duration" = %config::GoDuration::from(COMMIT_SLOW),
                    bytes,
                    "slow backend commit"
                );
            }
            let took = began.elapsed().as_secs_f64();
            handle.observers.metrics.backend_commit.observe(took);
            handle.observers.metrics.store.write.observe(took);
            let event = NodeEvent::Flushed { index: flushed.index, term: flushed.term };
            handle.node_inbox.push_quietly(event);
        }
        Err(error) => fatal("failed to commit to the backend", &error),
    }
    // The size can change without a new entry, because compaction deletes rows in the background.
    measure(handle, true);
}

/// Blocks until this member's WAL has the entry `index`, and returns how long that took.
fn await_wal(handle: &StoreHandle, index: RaftIndex) -> Duration {
    let began = Instant::now();
    while !handle.status.progress.durable.wait(index, WAL_POLL) {
        if executor::must_halt() {
            executor::halt();
        }
        // It is not the backend's disk that stalls.
        handle.disks.store_pulse.beat();
    }
    began.elapsed()
}

/// Measures the backend's file and the disks, for the quota, the status and the metrics.
pub(crate) fn refresh_size(handle: &StoreHandle) {
    measure(handle, false);
}

/// Works like [`refresh_size`], and also takes the logical size if rows have changed.
pub(crate) fn measure(handle: &StoreHandle, rows_changed: bool) {
    if let Err(error) = space::keeper::measure(handle, rows_changed) {
        fatal("failed to read the backend size", &error);
    }
}
