//! Compares the member's wall clock with the clock of the object storage.

/// A larger difference is not explained by latency or by the resolution of the `Date` header.
pub(super) const TOLERANCE_MS: u64 = 30_000;

/// Both clocks, as offsets from the monotonic clock, so that a jump of the wall clock shows at
/// once.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    wall: Option<i64>,
    storage: Option<i64>,
}

impl Clocks {
    pub(super) fn note_wall(&mut self, time_ms: u64, now_ms: u64) {
        self.wall = Some(time_ms.wrapping_sub(now_ms).cast_signed());
    }

    pub(super) fn note_storage(&mut self, time_ms: u64, now_ms: u64) {
        self.storage = Some(time_ms.wrapping_sub(now_ms).cast_signed());
    }

    /// How far the wall clock is ahead; 0 if the clocks agree, or if the storage has not reported a
    /// time.
    pub(super) fn ahead_ms(&self) -> i64 {
        let ahead = self.wall.zip(self.storage).map(|(wall, storage)| wall.saturating_sub(storage));
        ahead.filter(|ahead| ahead.unsigned_abs() > TOLERANCE_MS).unwrap_or(0)
    }
}
