//! Limits how often a client may ping (`--grpc-keepalive-min-time`), by the rules of grpc-go's
//! server.
//!
//! A ping that follows the previous one too soon is a strike, and the third strike closes the
//! connection. Without a call in flight, the minimum interval is two hours. The first ping after
//! the server has sent headers or data resets the strikes, because clients use pings to measure
//! their bandwidth.

use std::time::Duration;

use tokio::time::Instant;

const STRIKES_MAX: u8 = 2;
/// The minimum interval between pings while no call is in flight.
const IDLE_MIN: Duration = Duration::from_secs(2 * 60 * 60);

pub(super) struct PingLimit {
    interval_min: Duration,
    last: Option<Instant>,
    strikes: u8,
}

impl PingLimit {
    pub(super) fn new(interval_min: Duration) -> PingLimit {
        PingLimit { interval_min, last: None, strikes: 0 }
    }

    /// Counts a ping, and returns whether the client has exceeded the limit. `has_responded` means
    /// that headers or data were sent since the last ping, and `has_calls` that calls are in
    /// flight.
    pub(super) fn count(&mut self, now: Instant, has_responded: bool, has_calls: bool) -> bool {
        let before = self.last.replace(now);
        if has_responded {
            self.strikes = 0;
            return false;
        }
        let interval_min = if has_calls { self.interval_min } else { IDLE_MIN };
        if before.is_some_and(|before| now < before + interval_min) {
            self.strikes = self.strikes.saturating_add(1);
        }
        self.strikes > STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends pings at an interval of `seconds`, and returns the index of the first one over the
    /// limit.
    fn pings(limit: &mut PingLimit, seconds: u64, has_calls: bool) -> usize {
        let start = Instant::now();
        let ping = |at: usize| start + Duration::from_secs(seconds) * at as u32;
        (0..100).find(|at| limit.count(ping(*at), false, has_calls)).unwrap_or(100)
    }

    fn limit() -> PingLimit {
        PingLimit::new(Duration::from_secs(5))
    }

    #[test]
    fn the_fourth_early_ping_exceeds_the_limit() {
        assert_eq!(pings(&mut limit(), 4, true), 3);
        assert_eq!(pings(&mut limit(), 5, true), 100);
        assert_eq!(pings(&mut limit(), 5, false), 3);
        assert_eq!(pings(&mut limit(), 7199, false), 3);
        assert_eq!(pings(&mut limit(), 7200, false), 100);
    }

    #[test]
    fn a_response_resets_the_strikes() {
        let mut limit = limit();
        let now = Instant::now();
        for _ in 0..20 {
            for _ in 0..2 {
                assert!(!limit.count(now, false, true));
            }
            assert!(!limit.count(now, true, true));
        }
        assert!(!limit.count(now, false, true));
        assert!(!limit.count(now, false, true));
        assert!(limit.count(now, false, true));
    }

    #[test]
    fn strikes_do_not_expire() {
        let mut limit = limit();
        let now = Instant::now();
        for at in [0, 1, 100, 101, 200] {
            assert!(!limit.count(now + Duration::from_secs(at), false, true), "{at}");
        }
        assert!(limit.count(now + Duration::from_secs(201), false, true));
    }
}
