//! Compares every start from a checkpoint of the index with a start from all rows.

use std::sync::Arc;

use backend::Backend;
use mvcc::{CheckpointDir, CheckpointError, Origin, Store};
use vfs::mem::MemFs;

/// The folder of checkpoints on their file system.
pub(super) fn dir(fs: &MemFs) -> CheckpointDir {
    CheckpointDir::new(Arc::new(fs.clone()), "/".into())
}

/// Checks a store that was just opened, and tells whether that was from a checkpoint.
pub(super) fn check(store: &Store, backend: Arc<dyn Backend>) -> Result<bool, String> {
    match store.origin() {
        // A store that was copied has no files beside it.
        Origin::Rows | Origin::Refused(CheckpointError::File(_)) => Ok(false),
        Origin::Refused(error) => Err(format!("a sealed checkpoint is of no use: {error}")),
        Origin::Checkpoint { .. } => {
            let rebuilt = Store::open(backend).map_err(|error| error.to_string())?.store;
            let differs = "the index from the checkpoint differs from that of the rows";
            if store.has_index_of(&rebuilt) { Ok(true) } else { Err(differs.to_owned()) }
        }
    }
}
