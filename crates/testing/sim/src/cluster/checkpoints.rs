//! Compares every index that is loaded from a checkpoint with one that is rebuilt from the
//! backend's rows.

use std::sync::Arc;

use backend::Backend;
use mvcc::{CheckpointDir, Origin, Store};
use vfs::mem::MemFs;

use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

pub(super) fn dir(fs: &MemFs) -> CheckpointDir {
    CheckpointDir::new(Arc::new(fs.clone()), "/".into())
}

/// Checks a key space that was just opened, and returns whether it was loaded from a checkpoint.
pub(super) fn check(store: &Store, backend: Arc<dyn Backend>) -> Result<bool, RunError> {
    match &store.origin {
        Origin::Rows => Ok(false),
        Origin::Refused(error) => {
            fail(Check::Checkpoints, format!("a sealed checkpoint is of no use: {error}"))
        }
        Origin::Checkpoint { .. } => {
            let rebuilt =
                Store::open(backend).map_err(|error| RunError::new(Check::Restart, error))?.store;

            ran(Check::Checkpoints);
            let differs = "the index from the checkpoint differs from that of the rows";
            if store.has_index_of(&rebuilt) { Ok(true) } else { fail(Check::Checkpoints, differs) }
        }
    }
}
