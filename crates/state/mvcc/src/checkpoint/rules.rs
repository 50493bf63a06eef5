//! The limits that decide when checkpoints are written, and how fast.

use std::time::Duration;

/// The next checkpoint is due when `1 / SHARE` of the index has changed. Startup then reads few
/// rows, and each change causes at most `SHARE` index entries of about 30 bytes to be written.
const SHARE: u64 = 16;
/// With less free disk space, the files are removed. That happens well before puts are rejected.
pub(crate) const FREE_BYTES_MIN: u64 = 256 << 20;
/// The minimum additional free space per version for a first checkpoint. It covers both files if
/// keys are short.
const FREE_BYTES_PER_VERSION: u64 = 64;
/// The bytes that are written between two syncs. A WAL sync may have to wait for this much.
pub(super) const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

/// The shortest pause after a step that is on schedule. It limits writing to 35 MB/s.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(15);
/// The longest pause, which is also the polling interval of a store that has a checkpoint.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The polling interval of a store that gets no checkpoint.
pub(crate) const PAUSE_UNUSED: Duration = Duration::from_secs(1);

/// Returns the memory that a start may use for the removals since a checkpoint of `file_bytes`.
/// After more removals it reads all rows, so that it needs little more memory than the index.
pub(super) fn removal_bytes_max(file_bytes: u64) -> u64 {
    (file_bytes / 4).max(10 << 20)
}

/// The thresholds and step sizes for writing checkpoints.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointRules {
    /// A smaller store gets no checkpoint, because it starts quickly anyway. An existing checkpoint
    /// is removed below half of this size.
    pub(crate) versions_min: u64,
    pub(crate) step_bytes: usize,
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
    /// Returns rules for tests and the simulator, with the smallest possible steps.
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

    /// Returns the size at which a step ends even in the middle of a chunk.
    pub(crate) fn step_bytes_max(&self) -> usize {
        self.step_bytes.saturating_mul(2).max(256)
    }

    /// Returns the number of index changes between the starts of two checkpoints.
    pub(crate) fn interval(&self, versions: u64) -> i64 {
        (versions / SHARE).max(self.versions_min / 2).max(1) as i64
    }

    /// Whether a store without a checkpoint should get one. `version_bytes` is the size per version
    /// in the last file.
    pub(crate) fn wants_first(&self, versions: u64, version_bytes: u64, free_bytes: u64) -> bool {
        let needed = versions.saturating_mul(FREE_BYTES_PER_VERSION.max(2 * version_bytes));
        versions >= self.versions_min && free_bytes >= FREE_BYTES_MIN.saturating_add(needed)
    }

    /// Returns whether the writing must hurry to finish before writers have `added` a third of the
    /// interval. Removals do not count, because the file cannot be sealed before their compaction
    /// ends.
    pub(crate) fn is_late(&self, versions: u64, written: u64, added: i64) -> bool {
        3 * i128::from(added) * i128::from(versions)
            > i128::from(written) * i128::from(self.interval(versions))
    }
}
