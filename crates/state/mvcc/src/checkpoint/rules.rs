//! When a checkpoint is written, and how fast: every limit of it.

use std::time::Duration;

/// The next checkpoint is due when this part of the index has changed. So a start reads few rows, and a
/// change costs the disk at most so many entries of the index, of about 30 bytes each.
const SHARE: u64 = 16;
/// Free bytes of the disk below which the files are removed: well before puts are refused.
pub(crate) const FREE_BYTES_MIN: u64 = 256 << 20;
/// Free bytes for each version that a first checkpoint needs beyond that, at least: both files
/// with short keys.
const ROOM_BYTES_PER_VERSION: u64 = 64;
/// Bytes that are written between two syncs: a sync of the log may wait for as much.
pub(super) const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

/// The least pause after a step that is on time, which makes 35 MB/s at most.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(15);
/// The longest, and that between two looks at a large store.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Between two looks at a store that gets no checkpoint.
pub(crate) const PAUSE_UNUSED: Duration = Duration::from_secs(1);

/// The sizes by which checkpoints are written.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointRules {
    /// A smaller store gets none, for it starts quickly anyway; one of half the size loses its own.
    pub(crate) versions_min: u64,
    /// Bytes that a step writes.
    pub(crate) step_bytes: usize,
    /// The most keys in a stored chunk.
    pub(crate) chunk_keys: usize,
}

impl Default for CheckpointRules {
    fn default() -> CheckpointRules {
        CheckpointRules {
            versions_min: thresholds::CHECKPOINT_VERSIONS_MIN as u64,
            step_bytes: thresholds::CHECKPOINT_STEP_BYTES,
            chunk_keys: usize::MAX,
        }
    }
}

impl CheckpointRules {
    /// Rules for tests and the simulator: a checkpoint from so many versions on, in the smallest steps,
    /// and with at most `chunk_keys` in a chunk.
    pub fn small(versions_min: u64, chunk_keys: usize) -> CheckpointRules {
        CheckpointRules { versions_min, step_bytes: 1, chunk_keys: chunk_keys.max(1) }
    }

    /// Changes the number of versions at which a store gets a checkpoint, so that tests can run the
    /// default rules on a small store.
    pub fn starting_at(self, versions_min: u64) -> CheckpointRules {
        CheckpointRules { versions_min, ..self }
    }

    /// Changes the number of bytes that a step writes, so that a small store takes several steps.
    pub fn in_steps_of(self, step_bytes: usize) -> CheckpointRules {
        CheckpointRules { step_bytes: step_bytes.max(1), ..self }
    }

    /// The changes of the index from the beginning of one checkpoint to that of the next.
    pub(crate) fn interval(&self, versions: u64) -> i64 {
        (versions / SHARE).max(self.versions_min / 2).max(1) as i64
    }

    /// Whether a store without a checkpoint gets one. A version took `version_bytes` in the last file.
    pub(crate) fn wants_first(&self, versions: u64, version_bytes: u64, free_bytes: u64) -> bool {
        let room = versions.saturating_mul(ROOM_BYTES_PER_VERSION.max(2 * version_bytes));
        versions >= self.versions_min && free_bytes >= FREE_BYTES_MIN.saturating_add(room)
    }

    /// Returns whether the writing must hurry to finish before writers have `added` a third of the
    /// interval. Removals do not count, because the file cannot be sealed before their compaction ends.
    pub(crate) fn is_late(&self, versions: u64, written: u64, added: i64) -> bool {
        3 * i128::from(added) * i128::from(versions)
            > i128::from(written) * i128::from(self.interval(versions))
    }
}
