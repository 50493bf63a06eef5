//! Rate-limits log lines that a misconfigured or overloaded peer would cause many times a second.

use std::{collections::BTreeMap, panic::Location, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    last: Mutex<BTreeMap<&'static Location<'static>, Instant>>,
}

impl LogLimiter {
    /// Returns `true` at most once per [`INTERVAL`] to each call site. Scripts wait for some
    /// messages, so a frequent one must not suppress another.
    #[track_caller]
    pub(crate) fn may_log(&self) -> bool {
        let mut last = self.last.lock();
        let due = last.get(Location::caller()).is_none_or(|last| last.elapsed() >= INTERVAL);
        if due {
            last.insert(Location::caller(), Instant::now());
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_is_allowed_per_interval_and_call_site() {
        let log_limiter = LogLimiter::default();
        let frequent = || log_limiter.may_log();
        assert!(frequent());
        assert!((0..1000).all(|_| !frequent()));
        assert!(log_limiter.may_log());
        tokio::time::advance(INTERVAL).await;
        assert!(frequent() && !frequent());
    }
}
