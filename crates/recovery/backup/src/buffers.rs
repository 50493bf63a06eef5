//! The sizes of the buffers with which a backup is written and restored.
//!
//! Larger buffers are faster, but a member must be able to restore its backup within the memory in
//! which it ran. Each buffer is therefore a share of that memory, and together they are smaller
//! than the queues of a running member.

/// About the memory that a row of a batch takes in addition to its key and value.
pub const ROW_BYTES: usize = 160;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buffers {
    /// The entries at which a member cuts a segment. A restore holds a whole one, both compressed
    /// and not.
    pub segment_bytes: usize,
    /// The rows in one commit of a full backup. Each commit waits for two syncs. Two batches are in
    /// memory at a time, and the backend has a copy of one.
    pub import_bytes: usize,
    /// The rows in one commit of replayed entries. The key index is in memory by then.
    pub replay_bytes: usize,
    /// The total size of the segments that are downloaded before their turn.
    pub download_bytes: u64,
    /// The parts of a merged segment that are decoded before their turn.
    pub parts_ahead: usize,
}

impl Buffers {
    /// The sizes beyond which more memory is not used.
    pub const LARGEST: Buffers = Buffers {
        segment_bytes: thresholds::BACKUP_SEGMENT_BYTES,
        import_bytes: 32 << 20,
        replay_bytes: 16 << 20,
        download_bytes: 128 << 20,
        parts_ahead: 8,
    };

    /// Returns the sizes for a process that may use this much memory.
    pub fn within(memory_bytes: usize) -> Buffers {
        let most = Buffers::LARGEST;
        let share = |divisor: usize| (memory_bytes / divisor).max(ROW_BYTES);
        Buffers {
            segment_bytes: share(64).min(most.segment_bytes),
            import_bytes: share(32).min(most.import_bytes),
            replay_bytes: share(64).min(most.replay_bytes),
            download_bytes: (share(32) as u64).min(most.download_bytes),
            // A member with more memory may have written the parts.
            parts_ahead: (share(64) / most.segment_bytes).min(most.parts_ahead),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffers_of_a_restore_take_at_most_a_sixth_of_any_memory() {
        for memory in (25..36).map(|power| 1 << power) {
            let it = Buffers::within(memory);
            let parts = 2 * it.segment_bytes + it.parts_ahead * Buffers::LARGEST.segment_bytes;
            // The backend keeps the page buffers of the import.
            let replay = it.import_bytes + 2 * it.replay_bytes + it.download_bytes as usize + parts;
            assert!(replay.max(3 * it.import_bytes) <= memory / 6, "{memory}: {it:?}");
        }
        assert_eq!(Buffers::within(4 << 30), Buffers::LARGEST);
    }
}
