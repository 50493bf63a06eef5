//! Finds a write rate somewhat below the limit of a disk.
//!
//! A cloud volume accepts writes quickly until its allowance is used up, and then stalls all of
//! them, including those of the WAL. The rate is cut after repeated stalls, and rises slowly
//! without them.

use std::time::Duration;

/// The interval at which the rate changes. It spans several periods of a throttle.
const WINDOW: Duration = Duration::from_millis(400);
/// A write that waits this long for the disk has stalled.
const STALL: Duration = Duration::from_millis(8);
/// A writer may catch up by this much, because a sleep ends late.
const SLACK: Duration = Duration::from_millis(5);
const RATE_MIN: f64 = 50e6;

/// Rates are in bytes per second, and times count from the first write.
#[derive(Debug, Default)]
pub(super) struct Rate {
    /// There is none until the disk has stalled.
    limit: Option<f64>,
    /// The highest rate of any window.
    best: f64,
    /// The time of the next write.
    due: Duration,
    /// The start of the current window, to which `bytes` and `stalls` belong.
    began: Duration,
    bytes: u64,
    stalls: u32,
}

impl Rate {
    /// Returns the pause after a write that has `waited` for the disk until `now`.
    pub(super) fn pause(&mut self, bytes: u64, waited: Duration, now: Duration) -> Duration {
        self.bytes += bytes;
        self.stalls += u32::from(waited >= STALL);
        if now >= self.began + WINDOW {
            self.best = self.best.max(self.bytes as f64 / (now - self.began).as_secs_f64());
            let limit = match self.stalls {
                0 | 1 => self.limit.map(|limit| limit * 1.01),
                _ => Some(self.limit.unwrap_or(self.best) * 0.75),
            };
            // Stalls that persist far below a rate that the disk has sustained have another cause.
            self.limit = limit.map(|it| it.clamp(self.best * 0.65, self.best * 1.5).max(RATE_MIN));
            self.began = now;
            self.bytes = 0;
            self.stalls = 0;
        }
        let Some(limit) = self.limit else { return Duration::ZERO };
        let share = Duration::from_secs_f64(bytes as f64 / limit);
        self.due = (self.due + share).max(now.saturating_sub(SLACK));
        self.due.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes for 100 s to a disk of 1,000 MB/s that admits a tenth of `limit` MB every 100 ms, and
    /// delays every 30th write by `noise_ms`. Returns the MB/s and the number of waits above 25 ms.
    fn run(limit: u64, noise_ms: u64) -> (u64, u32) {
        let mut rate = Rate::default();
        let mut now = Duration::ZERO;
        let mut writes = 0_u64;
        let mut long = 0;
        let mut period = 0;
        let mut used = 0;
        while now.as_secs() < 100 {
            let began = now;
            if used == limit / 5 {
                now = now.max(Duration::from_millis((period + 1) * 100));
            }
            if now.as_millis() as u64 / 100 > period {
                period = now.as_millis() as u64 / 100;
                used = 0;
            }
            writes += 1;
            used += 1;
            now += Duration::from_micros(500);
            if writes.is_multiple_of(30) {
                now += Duration::from_millis(noise_ms);
            }
            long += u32::from((now - began).as_millis() > 25);
            now += rate.pause(500_000, now - began, now);
        }
        (writes / 200, long)
    }

    #[test]
    fn a_writer_stays_just_below_any_limit() {
        for limit in [125, 250, 600] {
            let (rate, long) = run(limit, 0);
            assert!(rate > limit * 3 / 4 && long <= 5, "{limit}: {rate} MB/s, {long} long waits");
        }
    }

    #[test]
    fn a_disk_that_never_stalls_is_not_paced() {
        assert_eq!(run(5000, 0), (1000, 0));
    }

    #[test]
    fn unrelated_stalls_do_not_collapse_the_rate() {
        assert!(run(250, 15).0 > 125);
    }
}
