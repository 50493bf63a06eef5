//! The checkpoint thread: takes the steps of `mvcc::Checkpointer`, with the pauses that these ask for.
//!
//! Its priority is the usual one: it takes the lock of the index, and must keep up with the writers.

use std::{
    path::Path,
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use backend::engine::{STORE_NAME, disk_room};
use mvcc::{CheckpointDir, CheckpointRules, CheckpointStep, Checkpointer, Origin, Threads};

use crate::handle::Handle;

/// Threads that build the index at a start. One at a time reads the checkpoint, which is an eighth of
/// the work: more would wait.
const OPENING_THREADS_MAX: usize = 8;

/// The place of checkpoints: the folder of the store, so that they go where that goes.
pub fn dir(fs: &Arc<dyn vfs::Fs>, snap_dir: &Path) -> CheckpointDir {
    CheckpointDir::new(fs.clone(), snap_dir.join(STORE_NAME)).opened_on(Threads::new(on_all_cores))
}

/// Calls `work` once for each core, at the same time. A thread that cannot be had is done without.
fn on_all_cores(work: &(dyn Fn() + Sync)) {
    let cores = thread::available_parallelism().map_or(1, usize::from).min(OPENING_THREADS_MAX);
    thread::scope(|scope| {
        for _ in 1..cores {
            let _started = thread::Builder::new().name("open".to_owned()).spawn_scoped(scope, work);
        }
        work();
    });
}

/// Runs until the sender of `ended` is dropped.
pub(crate) fn run(handle: &Handle, ended: &mpsc::Receiver<()>) {
    let store = handle.shared().store();
    match store.origin() {
        Origin::Rows => {}
        Origin::Refused(error) => {
            tracing::warn!(%error, "could not use the index checkpoint; rebuilt the index from all revisions");
        }
        Origin::Checkpoint { revision, added, removed } => {
            tracing::info!(revision, added, removed, "restored the index from its checkpoint");
        }
    }
    let dir = dir(handle.fs(), handle.snap_dir());
    let mut checkpointer = Checkpointer::new(store, dir, CheckpointRules::default());
    let mut pause = Duration::ZERO;
    while ended.recv_timeout(pause) == Err(mpsc::RecvTimeoutError::Timeout) {
        let began = Instant::now();
        let free_bytes = disk_room(handle.snap_dir()).unwrap_or(u64::MAX);
        let step = checkpointer.step(store, free_bytes).unwrap_or_else(|error| {
            tracing::warn!(%error, "disabled the index checkpoint; the next start will rebuild the index from all \
                 revisions");
            CheckpointStep::Unused
        });
        if let CheckpointStep::Sealed { revision, bytes } = step {
            tracing::info!(revision, bytes, "saved an index checkpoint");
        }
        pause = step.pause(began.elapsed());
    }
}
