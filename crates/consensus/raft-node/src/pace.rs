//! Limits the rate at which followers that are far behind receive committed entries.
//!
//! Sending the whole in-memory log at once would saturate the follower's disk and CPU, and the
//! leader's too if they share a machine. Reads of such entries therefore draw on a token bucket,
//! and a refused read is retried when the bucket has refilled. The limit never delays the cluster:
//!
//! - Each appended byte adds more than one byte to the bucket for each waiting follower, so a
//!   follower catches up under any load.
//! - Uncommitted entries and the most recent committed ones are never limited.
//! - The limit is suspended while the quorum needs a limited follower, commits are stalled, or
//!   leadership is being transferred.

use std::cell::Cell;

/// A follower that lacks at most this many committed bytes is not limited.
pub(crate) const NEAR_BYTES: u64 = 256 << 10;
/// The size limit for the entries of a rate-limited message. One entry always fits. Each message
/// costs the follower a sync.
pub(crate) const MESSAGE_BYTES: u64 = thresholds::CATCH_UP_MESSAGE_BYTES as u64;
/// The bytes that each appended byte adds to the bucket, per waiting follower.
const EARNED: i64 = 2;
/// The bucket's capacity, in milliseconds of its rate.
const BURST_MS: u64 = 100;

/// The token bucket. Raft reads the log through a shared reference, so reads update it through
/// cells.
#[derive(Debug)]
pub(crate) struct Pace {
    /// Bytes per millisecond. 0 disables the limit.
    rate_ms: i64,
    /// Negative if the last read took more than was available.
    bytes: Cell<i64>,
    /// Whether a refused read is waiting to be retried.
    refused: Cell<bool>,
    filled_at: Option<u64>,
    appended: u64,
    committed: u64,
    suspended: bool,
}

impl Pace {
    /// Creates a full bucket that refills at `rate` bytes per second. 0 disables the limit.
    pub(crate) fn new(rate: u64) -> Pace {
        let rate_ms = i64::try_from(rate.div_ceil(1000)).unwrap_or(i64::MAX / BURST_MS as i64);
        Pace {
            rate_ms,
            bytes: Cell::new(rate_ms.saturating_mul(BURST_MS as i64)),
            refused: Cell::new(false),
            filled_at: None,
            appended: 0,
            committed: 0,
            suspended: false,
        }
    }

    pub(crate) fn appended(&mut self, bytes: u64) {
        self.appended = self.appended.saturating_add(bytes);
    }

    /// Records the commit index, and whether pacing is suspended for now.
    pub(crate) fn observe(&mut self, committed: u64, suspended: bool) {
        self.committed = committed;
        self.suspended = suspended;
    }

    /// Returns the last index to which the limit applies, or 0 if it is off.
    pub(crate) fn paces_up_to(&self) -> u64 {
        if self.suspended || self.rate_ms == 0 { 0 } else { self.committed }
    }

    /// Returns whether a limited read may proceed now, and remembers a refusal.
    pub(crate) fn admits(&self) -> bool {
        let admitted = self.bytes.get() > 0;
        if !admitted {
            self.refused.set(true);
        }
        admitted
    }

    pub(crate) fn take(&self, bytes: u64) {
        let taken = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.bytes.set(self.bytes.get().saturating_sub(taken));
    }

    /// Refills the bucket for the elapsed time, and for the bytes appended while `waiting`
    /// followers waited. Returns whether a refused read may be retried now.
    pub(crate) fn fill(&mut self, now_ms: u64, waiting: usize) -> bool {
        let passed = now_ms.saturating_sub(self.filled_at.unwrap_or(now_ms)).min(BURST_MS) as i64;
        self.filled_at = Some(now_ms);
        let burst = self.rate_ms.saturating_mul(BURST_MS as i64);
        let appended = i64::try_from(std::mem::take(&mut self.appended)).unwrap_or(i64::MAX);
        let waiting = waiting.max(usize::from(self.refused.get()));
        let earned = appended.saturating_mul(EARNED).saturating_mul(waiting as i64);
        let filled = self.bytes.get().saturating_add(self.rate_ms.saturating_mul(passed));
        self.bytes.set(filled.min(burst).saturating_add(earned));
        let again = self.refused.get() && (self.suspended || self.bytes.get() > 0);
        if again {
            self.refused.set(false);
        }
        again
    }

    /// Returns in how many milliseconds a refused read may be retried.
    pub(crate) fn due_in_ms(&self) -> Option<u64> {
        let missing = 1_i64.saturating_sub(self.bytes.get()).max(0) as u64;
        self.refused.get().then(|| missing.div_ceil(self.rate_ms.max(1) as u64).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_refills_with_time_and_with_appends() {
        let mut pace = Pace::new(10_000_000);
        assert!(!pace.fill(5, 0));
        assert!(pace.admits());
        pace.take(1_000_000);
        assert!(!pace.admits());
        assert_eq!(pace.due_in_ms(), Some(1));
        pace.take(100_000);
        assert_eq!(pace.due_in_ms(), Some(11));
        assert!(!pace.fill(15, 1));
        assert!(pace.fill(16, 1));
        assert_eq!(pace.due_in_ms(), None);
        pace.take(2_000_000);
        assert!(!pace.admits());
        pace.appended(1_100_000);
        assert!(pace.fill(16, 1), "twice what was appended");
        // The bucket does not fill beyond its capacity.
        pace.fill(1_000_000, 0);
        assert_eq!(pace.bytes.get(), 1_000_000);
    }

    #[test]
    fn pacing_is_off_while_suspended_or_without_a_rate() {
        let mut pace = Pace::new(1000);
        pace.observe(50, false);
        assert_eq!(pace.paces_up_to(), 50);
        pace.take(1 << 40);
        assert!(!pace.admits());
        pace.observe(50, true);
        assert_eq!(pace.paces_up_to(), 0);
        assert!(pace.fill(0, 0), "a refused read may be retried");
        let mut pace = Pace::new(0);
        pace.observe(50, false);
        assert_eq!(pace.paces_up_to(), 0);
    }
}
