//! The storage thread: commits the window to the store every 100 ms, or at once when it is full,
//! and takes the steps of a compaction in between.

use std::{
    sync::{Arc, mpsc},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use api::ids::{LeaseId, RaftIndex, Term};
use backend::{Op, engine::DbSum};
use bytes::Bytes;
use member_core::store::Parts;

use super::{NodeEvent, snapshots, spread::Spread};
use crate::{
    fatal::fatal, handle::Handle, inbox::Inbox, metrics::Compactions,
    peers::receive::received_path, room, store_handle::StoreHandle,
};

/// Between two looks at the disks while nothing is committed: others fill them too.
const IDLE_LOOK: Duration = Duration::from_secs(1);
/// A commit that takes longer is worth a warning.
const COMMIT_SLOW: Duration = Duration::from_secs(1);

/// An event in the inbox of the storage thread.
pub(crate) enum StorageEvent {
    /// There is something in the window that no flush is planned for.
    Filled,
    /// The window has grown past its flush limit.
    Full,
    /// A compaction was applied: remove what it drops.
    Compact,
    /// Replace the store by a snapshot of the leader.
    Restore {
        /// The entry that the snapshot ends with.
        at: (RaftIndex, Term),
        /// The rows of the v2 store that came with it.
        v2: Vec<Op>,
        /// The answer: the keys that exist with a lease.
        done: mpsc::Sender<Vec<(LeaseId, Bytes)>>,
    },
    /// Commit what there is and end the thread.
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
            refresh_size(handle);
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
                    // The first step waits for the mark of the compaction to be in the store.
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
            flush(handle);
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
    let step = parts(handle).compact(handle.limits().compaction_batch);
    let step = step.unwrap_or_else(|error| fatal("failed to compact the backend", &error))?;
    let first = *handle.observers().metrics().compaction_began.lock().get_or_insert(began);
    if step.must_flush {
        flush(handle);
    }
    count_step(&handle.observers().metrics().compactions, began, step.removed);
    if let Some(revision) = step.finished {
        *handle.observers().metrics().compaction_began.lock() = None;
        let took = first.elapsed();
        handle.observers().metrics().compactions.total.observe(took.as_secs_f64() * 1000.0);
        handle.compactions().finish(revision);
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
    Parts { store: handle.shared().store(), window: handle.window(), backend: &**handle.backend() }
}

fn count_step(compactions: &Compactions, began: Instant, removed: usize) {
    compactions.keys.inc_by(removed as u64);
    compactions.pause.observe(began.elapsed().as_secs_f64() * 1000.0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    compactions.last.set(now.as_secs() as i64);
}

/// Commits the window. Also called by those who must see the backend up to date (hashes, physical
/// compactions).
pub fn flush(handle: &StoreHandle) {
    handle.progress().disarm_flush();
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
            handle.proposer().node().push_quietly(event);
        }
        Err(error) => fatal("failed to commit to the backend", &error),
    }
    // A compaction's removals are committed without an index of their own.
    refresh_size(handle);
}

/// Replaces the store by the database of a snapshot that has arrived. Nothing else writes
/// meanwhile: the apply thread waits for the end of this, and the window is held.
fn restore(handle: &Handle, at: (RaftIndex, Term), v2: Vec<Op>) -> Vec<(LeaseId, Bytes)> {
    let (index, term) = at;
    let path = received_path(handle.snap_dir(), index);
    tracing::info!(path = %path.display(), "snapshot-index" = index.0, "restoring the backend from a snapshot");
    let broken = |error: &dyn std::fmt::Display| -> ! {
        fatal(&format!("failed to read the snapshot {}", path.display()), error)
    };
    DbSum::verify(&path).unwrap_or_else(|error| broken(&error));
    let db = backend::engine::open_db(&path).unwrap_or_else(|error| broken(&error));
    let bytes = std::fs::metadata(&path).map_or(0, |file| file.len());
    let mut spread = Spread::over(bytes);
    let imported = backend::image::import(&db).inspect(|op| {
        handle.room().store_pulse().beat();
        spread.pass(handle.progress().stopping(), op.as_ref().map_or(0, Op::bytes));
    });
    let store = handle.shared().store();
    // The changes of a planned flush are dropped with the window: the next ones must plan their own.
    handle.progress().disarm_flush();
    let replaced = parts(handle).install(at, imported, v2);
    let replaced = replaced.unwrap_or_else(|error| broken(&error));
    if replaced.unfinished_compaction.is_none() {
        handle.compactions().finish(store.compact_revision());
    }
    snapshots::remove_covered(handle.snap_dir(), index);
    handle.damaged().forget();
    refresh_size(handle);
    let event = NodeEvent::Flushed { index, term };
    handle.proposer().node().push_quietly(event);
    tracing::info!(
        "snapshot-index" = index.0,
        revision = store.revision(),
        "restored the backend from a snapshot"
    );
    replaced.attachments
}

/// Reads the size of the store, for quota, status and metrics.
pub(crate) fn refresh_size(handle: &StoreHandle) {
    if let Err(error) = room::keeper::measure(handle) {
        fatal("failed to read the backend size", &error);
    }
}
