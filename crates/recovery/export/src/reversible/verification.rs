//! Reads etcd's database slowly in the background, because an idle member may keep it for months.

use std::io;

use backend::bbolt::Checksum;
use vfs::File;

/// The bytes that one step reads.
pub(super) const STEP_BYTES: u64 = 2 << 20;
/// The pause between two passes.
pub(super) const PAUSE_MS: u64 = 600_000;

#[derive(Default)]
pub(super) struct Verification {
    checksum: Checksum,
    start_at_ms: u64,
}

impl Verification {
    /// Reads the next part of the file if that is due, and fails if the file is corrupt.
    pub(super) fn step(&mut self, file: &dyn File, now_ms: u64) -> io::Result<()> {
        if now_ms < self.start_at_ms {
            return Ok(());
        }
        let left = file.len()?.saturating_sub(self.checksum.bytes);
        let mut chunk = vec![0; left.min(STEP_BYTES) as usize];
        file.read_full_at(&mut chunk, self.checksum.bytes)?;
        self.checksum.add(&chunk);
        if left <= STEP_BYTES {
            self.start_at_ms = now_ms + PAUSE_MS;
            if std::mem::take(&mut self.checksum).is_wrong() {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        Ok(())
    }
}
