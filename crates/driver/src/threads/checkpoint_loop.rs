//! The checkpoint thread: takes the steps of `mvcc::Checkpointer`, with the pauses that these ask for.
//!
//! Its priority is the usual one: it takes the lock of the index, and must keep up with the writers.

use std::{
    path::Path,
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use mvcc::{CheckpointDir, CheckpointRules, CheckpointStep, Checkpointer, Origin};
use storage::engine::{STORE_NAME, disk_room};

use crate::handle::Handle;

/// The place of checkpoints: the folder of the store, so that they go where that goes.
pub fn dir(fs: &Arc<dyn vfs::Fs>, snap_dir: &Path) -> CheckpointDir {
    CheckpointDir::new(fs.clone(), snap_dir.join(STORE_NAME))
}

/// Runs until the sender of `ended` is dropped.
pub(crate) fn run(handle: &Handle, ended: &mpsc::Receiver<()>) {
    let store = handle.shared().store();
    match store.origin() {
        Origin::Rows => {}
        Origin::Refused(error) => {
            tracing::warn!(%error, "could not use the checkpoint of the index; read all revisions");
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
            tracing::warn!(%error, "gave up the checkpoint of the index; a start reads all revisions");
            CheckpointStep::Unused
        });
        if let CheckpointStep::Sealed { revision, bytes } = step {
            tracing::info!(revision, bytes, "saved a checkpoint of the index");
        }
        pause = step.pause(began.elapsed());
    }
}
