//! Paces bulk work by sleeping between its pieces, so that it does not starve clients of disk or
//! CPU time. Use it only on threads that may block.

use std::time::{Duration, Instant};

/// The minimum rate in bytes per second, which is negligible for a disk.
const RATE_MIN: u64 = 12 << 20;
/// The longest time over which work is spread, because Raft entries pile up behind a snapshot in
/// transit.
const STRETCH_MAX: Duration = Duration::from_secs(20);
/// Shorter pauses are accumulated.
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// The rate limiter of one job.
pub(crate) struct Pacer {
    /// In bytes per second.
    rate: f64,
    began: Instant,
    done: u64,
}

impl Pacer {
    /// Paces a job of `total` bytes that starts now.
    pub(crate) fn over(total: u64) -> Pacer {
        Pacer::at_least(RATE_MIN, total)
    }

    /// Works like [`Pacer::over`], with another minimum rate.
    pub(crate) fn at_least(rate_min: u64, total: u64) -> Pacer {
        let rate = (total as f64 / STRETCH_MAX.as_secs_f64()).max(rate_min as f64);
        Pacer { rate, began: Instant::now(), done: 0 }
    }

    /// Counts `bytes` as done, and sleeps until the next piece is due. Work that is done in a
    /// hurry is not counted, so no later pause makes up for it.
    pub(crate) fn pass(&mut self, hurries: bool, bytes: usize) {
        if hurries {
            return;
        }
        self.done += bytes as u64;
        let pause = self.ahead(Instant::now());
        if pause >= PAUSE_MIN {
            std::thread::sleep(pause);
        }
    }

    /// Returns how far the job is ahead of its rate. A job that is behind moves its start time
    /// forward instead of catching up in a burst.
    fn ahead(&mut self, now: Instant) -> Duration {
        let due = self.began + Duration::from_secs_f64(self.done as f64 / self.rate);
        if let Some(late) = now.checked_duration_since(due) {
            self.began += late;
        }
        due.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_paced_and_does_not_catch_up_after_a_delay() {
        let mut pacer = Pacer::over(100 << 20);
        let start = pacer.began;
        pacer.done = 6 << 20;
        assert_eq!(pacer.ahead(start), Duration::from_millis(500));
        assert_eq!(pacer.ahead(start + Duration::from_millis(400)), Duration::from_millis(100));
        assert_eq!(pacer.ahead(start + Duration::from_millis(700)), Duration::ZERO);
        pacer.done = 12 << 20;
        assert_eq!(pacer.ahead(start + Duration::from_millis(700)), Duration::from_millis(500));
    }

    #[test]
    fn hurried_work_causes_no_later_pause() {
        let mut pacer = Pacer::over(100 << 20);
        pacer.pass(true, 50 << 20);
        assert_eq!(pacer.ahead(pacer.began), Duration::ZERO);
    }

    #[test]
    fn a_large_job_takes_at_most_the_maximum_time() {
        let mut pacer = Pacer::over(100 << 30);
        pacer.done = 100 << 30;
        assert!(pacer.ahead(pacer.began) <= STRETCH_MAX);
    }
}
