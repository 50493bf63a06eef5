//! The readers of clocks for the layers below, which get plain numbers.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Milliseconds since this process began, as the core counts time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Instant,
}

impl Clock {
    /// A clock that starts at 0 now.
    pub(crate) fn start() -> Clock {
        Clock { origin: Instant::now() }
    }

    /// Milliseconds since [`Clock::start`].
    pub(crate) fn now_ms(&self) -> u64 {
        self.ms_at(Instant::now())
    }

    /// Milliseconds from [`Clock::start`] to `time`.
    pub(crate) fn ms_at(&self, time: Instant) -> u64 {
        let uptime = time.saturating_duration_since(self.origin);
        u64::try_from(uptime.as_millis()).expect("uptime fits 64 bits")
    }
}

/// Milliseconds since 1970.
pub fn unix_ms() -> u64 {
    u64::try_from(unix_ns() / 1_000_000).unwrap_or(0)
}

/// Nanoseconds since 1970.
pub fn unix_ns() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
