//! Rate-limits log lines that a misconfigured or overloaded peer would cause many times a second.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    last: Mutex<Option<Instant>>,
}

impl LogLimiter {
    /// Returns `true` at most once per [`INTERVAL`].
    pub(crate) fn may_log(&self) -> bool {
        let mut last = self.last.lock();
        let due = last.is_none_or(|last| last.elapsed() >= INTERVAL);
        if due {
            *last = Some(Instant::now());
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_is_allowed_per_interval() {
        let log_limiter = LogLimiter::default();
        assert!(log_limiter.may_log());
        assert!((0..1000).all(|_| !log_limiter.may_log()));
        tokio::time::advance(INTERVAL).await;
        assert!(log_limiter.may_log() && !log_limiter.may_log());
    }
}
