//! The storage thread. It commits the window to the backend every 100 ms, or immediately when the
//! window is full, and runs compaction steps in between. Responses do not wait for it, because the WAL
//! already holds every applied entry.

use std::{
    sync::{Arc, mpsc},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use api::ids::{LeaseId, RaftIndex, Term};
use backend::Op;
use bytes::Bytes;
use member_core::{store::Parts, transfer::received};

use super::{NodeEvent, snapshots, spread::Spread};
use crate::{
    fatal::fatal, handle::Handle, inbox::Inbox, metrics::Compactions, room,
    store_handle::StoreHandle,
};

/// The interval at which free space is measured while idle, because other programs can fill the disks
/// too.
const IDLE_LOOK: Duration = Duration::from_secs(1);
/// A commit that takes longer than this is logged.
const COMMIT_SLOW: Duration = Duration::from_secs(1);

/// An event in the inbox of the storage thread.
pub(crate) enum StorageEvent {
    /// The window has received operations, and no flush is scheduled yet.
    Filled,
    /// The window has grown past its flush limit.
    Full,
    /// A compaction was applied, and its revisions are to be removed.
    Compact,
    /// The backend is to be replaced with a snapshot from the leader.
    Restore {
        /// The last entry in the snapshot.
        at: (RaftIndex, Term),
        /// The v2 rows that were sent with the snapshot.
        v2: Vec<Op>,
        /// Receives the keys that are attached to leases.
        done: mpsc::Sender<Vec<(LeaseId, Bytes)>>,
    },
    /// The thread is to flush the window and exit.
    Stop,
}

/// Runs until [`StorageEvent::Stop`].
pub(crate) fn run(handle: &Handle, inbox: &Arc<Inbox<StorageEvent>>) {
    let mut batch = Vec::new();
    let mut flush_at: Option<Instant> = None;
    let mut step_at = first_step(handle);
    loop {
        let look_at = Some(Instant::now() + IDLE_LOOK);
        inbox.drain(earliest(look_at, earliest(flush_at, step_at)), &mut batch);
        if is_due(look_at) {
            refresh_size(handle.store());
        }
        let mut flush_now = false;
        let mut stop = false;
        for event in batch.drain(..) {
            match event {
                StorageEvent::Filled => {
                    flush_at.get_or_insert_with(|| Instant::now() + handle.limits().flush_interval);
                }
                StorageEvent::Full => flush_now = true,
                StorageEvent::Compact => {
                    // The first step cannot run until the compaction is recorded in the backend.
                    flush_now = true;
                    // A new compaction must not postpone the next step of a running one.
                    step_at = step_at.or_else(|| first_step(handle));
                }
                StorageEvent::Restore { at, v2, done } => {
                    let _stopping = done.send(restore(handle, at, v2));
                    flush_at = None;
                    step_at = first_step(handle);
                }
                StorageEvent::Stop => stop = true,
            }
        }
        if flush_now || stop || is_due(flush_at) {
            flush_at = None;
            flush(handle.store());
        }
        if stop {
            return;
        }
        if is_due(step_at) {
            step_at = compaction_step(handle);
        }
    }
}

fn is_due(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at <= Instant::now())
}

fn earliest(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

/// Returns when to take the first step of a compaction, if one is queued.
fn first_step(handle: &Handle) -> Option<Instant> {
    let pause = handle.limits().compaction_pause.unwrap_or_default();
    handle.shared().store().compacting().map(|_| Instant::now() + pause)
}

/// Takes one step of the oldest compaction and commits what it removes. Returns when to take the next
/// step, if any compaction is left.
fn compaction_step(handle: &Handle) -> Option<Instant> {
    let began = Instant::now();
    let step = parts(handle.store()).compact(handle.limits().compaction_batch);
    let step = step.unwrap_or_else(|error| fatal("failed to compact the backend", &error))?;
    let first = *handle.observers().metrics().compaction_began.lock().get_or_insert(began);
    if step.must_flush {
        flush(handle.store());
    }
    count_step(&handle.observers().metrics().compactions, began, step.removed);
    if let Some(revision) = step.finished {
        *handle.observers().metrics().compaction_began.lock() = None;
        let took = first.elapsed();
        handle.observers().metrics().compactions.total.observe(took.as_secs_f64() * 1000.0);
        handle.store().compactions().finish(revision);
        tracing::info!(
            "compact-revision" = revision,
            took = %config::GoDuration::from(took),
            "finished scheduled compaction"
        );
    }
    let pause = step.pause(began.elapsed(), handle.limits().compaction_pause);
    handle.shared().store().compacting().map(|_| Instant::now() + pause)
}

fn parts(handle: &StoreHandle) -> Parts<'_> {
    Parts {
        store: handle.status().shared().store(),
        window: handle.window(),
        backend: &**handle.backend(),
    }
}

fn count_step(compactions: &Compactions, began: Instant, removed: usize) {
    compactions.keys.inc_by(removed as u64);
    compactions.pause.observe(began.elapsed().as_secs_f64() * 1000.0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    compactions.last.set(now.as_secs() as i64);
}

/// Commits the window to the backend and notifies the node thread. Other threads also call this when
/// they need an up-to-date backend, for example to hash it.
pub fn flush(handle: &StoreHandle) {
    handle.status().progress().disarm_flush();
    let (began, bytes) = (Instant::now(), handle.window().pending_bytes());
    match room::keeper::while_full(handle, || parts(handle).flush()) {
        Ok(None) => {}
        Ok(Some(flushed)) => {
            if began.elapsed() > COMMIT_SLOW {
                tracing::warn!(
                    took = %config::GoDuration::from(began.elapsed()),
                    "expected-duration" = %config::GoDuration::from(COMMIT_SLOW),
                    bytes,
                    "slow backend commit"
                );
            }
            let took = began.elapsed().as_secs_f64();
            handle.observers().metrics().backend_commit.observe(took);
            handle.observers().metrics().store.write.observe(took);
            let event = NodeEvent::Flushed { index: flushed.index, term: flushed.term };
            handle.node_inbox().push_quietly(event);
        }
        Err(error) => fatal("failed to commit to the backend", &error),
    }
    // The size can change without a new entry, because compaction deletes rows in the background.
    refresh_size(handle);
}

/// Replaces the backend with a received snapshot. Nothing else writes meanwhile, because the apply
/// thread waits for this and the window is locked.
fn restore(handle: &Handle, at: (RaftIndex, Term), v2: Vec<Op>) -> Vec<(LeaseId, Bytes)> {
    let (index, term) = at;
    let path = received::received_path(handle.snap_dir(), index);
    tracing::info!(path = %path.display(), "snapshot-index" = index.0, "restoring the backend from a snapshot");
    let broken = |error: &dyn std::fmt::Display| -> ! {
        fatal(&format!("failed to read the snapshot {}", path.display()), error)
    };
    let comparing = crate::peers::RECEIVED_FILES.lock();
    let db = received::open(&**handle.fs(), &path).unwrap_or_else(|error| broken(&error));
    drop(comparing);
    let bytes = std::fs::metadata(&path).map_or(0, |file| file.len());
    let mut spread = Spread::over(bytes);
    let imported = backend::image::import(&db).inspect(|op| {
        handle.store().room().store_pulse().beat();
        spread.pass(handle.progress().stopping(), op.as_ref().map_or(0, Op::bytes));
    });
    let store = handle.shared().store();
    // The window is discarded along with its scheduled flush, so later writes must schedule a new one.
    handle.progress().disarm_flush();
    let replaced = parts(handle.store()).install(at, imported, v2);
    let replaced = replaced.unwrap_or_else(|error| broken(&error));
    if replaced.unfinished_compaction.is_none() {
        handle.store().compactions().finish(store.compact_revision());
    }
    snapshots::remove_covered(handle.snap_dir(), index);
    handle.store().damaged().forget();
    refresh_size(handle.store());
    let event = NodeEvent::Flushed { index, term };
    handle.node_inbox().push_quietly(event);
    tracing::info!(
        "snapshot-index" = index.0,
        revision = store.revision(),
        "restored the backend from a snapshot"
    );
    replaced.attachments
}

/// Measures the backend's size for the quota, the status and the metrics.
pub(crate) fn refresh_size(handle: &StoreHandle) {
    if let Err(error) = room::keeper::measure(handle) {
        fatal("failed to read the backend size", &error);
    }
}
