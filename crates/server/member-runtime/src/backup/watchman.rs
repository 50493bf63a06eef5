//! Tells the log when something is wrong with the backup, and when that is over.

use std::time::{Duration, Instant};

use ::backup::shipper::Status;
use config::GoDuration;

/// A write that is not in the bucket after so long is worth a warning.
const LATE_MS: u64 = 60_000;
/// So are so many requests that failed one after another: some seconds.
const FAILURES: u64 = 3;
/// Between two warnings of the same.
const PAUSE: Duration = Duration::from_secs(300);

/// A problem of the backup, from bad to worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Failing,
    Behind,
}

/// Knows what was told.
#[derive(Default)]
pub(super) struct Watchman {
    warned: Option<(Trouble, Instant)>,
}

impl Watchman {
    /// Looks at the backup.
    pub(super) fn look(&mut self, status: &Status, now: Instant) {
        match self.news(status, now) {
            None => {}
            Some(None) => tracing::info!("the backup has caught up"),
            Some(Some(Trouble::Failing)) => {
                tracing::warn!(
                    error = status.last_error,
                    "failed to write the backup to object storage"
                );
            }
            Some(Some(Trouble::Behind)) => tracing::warn!(
                lag = %GoDuration::from(Duration::from_millis(status.behind_ms)),
                entries = status.entries_behind,
                error = status.last_error,
                "the backup is lagging; recent writes cannot be restored from it yet"
            ),
        }
    }

    /// Returns the news that is due: a trouble, or `Some(None)` when it is over.
    fn news(&mut self, status: &Status, now: Instant) -> Option<Option<Trouble>> {
        let trouble = if status.behind_ms >= LATE_MS {
            Trouble::Behind
        } else if status.failures_in_a_row >= FAILURES {
            Trouble::Failing
        } else {
            let is_over = status.failures_in_a_row == 0 && self.warned.take().is_some();
            return is_over.then_some(None);
        };
        let is_known = |(told, at)| told >= trouble && now - at < PAUSE;
        if self.warned.is_some_and(is_known) {
            return None;
        }
        self.warned = Some((trouble, now));
        Some(Some(trouble))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_is_told_once_in_a_while_and_at_once_when_it_grows() {
        let began = Instant::now();
        let mut watchman = Watchman::default();
        let mut told = |second, behind_ms, failures_in_a_row| {
            let status = Status { behind_ms, failures_in_a_row, ..Status::default() };
            watchman.news(&status, began + Duration::from_secs(second))
        };
        assert_eq!(told(0, 900, 0), None);
        assert_eq!(told(1, 900, 2), None);
        assert_eq!(told(2, 900, 3), Some(Some(Trouble::Failing)));
        assert_eq!(told(3, 900, 4), None);
        assert_eq!(told(60, 60_000, 9), Some(Some(Trouble::Behind)));
        assert_eq!(told(70, 59_000, 9), None);
        assert_eq!(told(359, 90_000, 9), None);
        assert_eq!(told(361, 90_000, 9), Some(Some(Trouble::Behind)));
        assert_eq!(told(370, 0, 0), Some(None));
        assert_eq!(told(371, 0, 0), None);
    }
}
