//! Timers of periodic tasks that share their wake-ups.

use std::{sync::LazyLock, time::Duration};

use tokio::time::{Instant, sleep};

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps for at most `period`, until its next multiple on a clock that the whole process shares.
/// Tasks with the same period, or with multiples of it, then wake their thread only once.
pub async fn next_tick(period: Duration) {
    sleep(until_tick(EPOCH.elapsed(), period)).await;
}

fn until_tick(elapsed: Duration, period: Duration) -> Duration {
    period - Duration::from_nanos((elapsed.as_nanos() % period.as_nanos().max(1)) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_start_at_different_times_wake_together() {
        let ms = Duration::from_millis;
        for (now, period) in [(4000, 1000), (4001, 1000), (4999, 1000), (4600, 500), (17, 5000)] {
            assert_eq!(ms(now) + until_tick(ms(now), ms(period)), ms(5000));
        }
    }
}
