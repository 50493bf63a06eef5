//! Decides when each request starts and when the load is over.
//!
//! In a closed loop, a client sends its next request as soon as it has a response. A server that
//! stalls then gets fewer requests, and only one request per client sees the stall. In an open
//! loop, request n is due at n / rate regardless of the server, and its latency counts from that
//! time. This corrects for coordinated omission.
//!
//! Every load is bounded by a count, a duration, or both.

use crate::load::Timer;
use anyhow::{Context as _, Result};
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// The bound of a load. At least one field is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    total: Option<u64>,
    duration: Option<Duration>,
}

impl Limit {
    /// Returns a limit that is reached by count or by time, whichever comes first, or `None` if
    /// neither is given.
    pub(crate) fn new(total: Option<u64>, duration: Option<Duration>) -> Option<Self> {
        (total.is_some() || duration.is_some()).then_some(Self { total, duration })
    }

    pub(crate) fn of_duration(duration: Duration) -> Self {
        Self { total: None, duration: Some(duration) }
    }

    pub(crate) fn of_total(total: u64) -> Self {
        Self { total: Some(total), duration: None }
    }
}

/// Hands out the start times of a load's requests.
#[derive(Debug)]
pub(crate) struct Pacer {
    pub(crate) begun: Instant,
    limit: Limit,
    /// The nanoseconds per request of an open loop, and its timer.
    open: Option<(f64, Timer)>,
    issued: Cell<u64>,
}

impl Pacer {
    /// Starts the clock. With a `rate` in requests per second, the load is an open loop.
    pub(crate) fn begin(limit: Limit, rate: Option<f64>) -> Result<Self> {
        let open = match rate {
            Some(rate) => Some((1e9 / rate, Timer::start().context("failed to create a timer")?)),
            None => None,
        };
        Ok(Self { begun: Instant::now(), limit, open, issued: Cell::new(0) })
    }

    /// Waits until the next request is due, and returns the time from which its latency counts.
    /// Returns `None` when the load is over.
    pub(crate) async fn next_start(&self) -> Option<Instant> {
        match &self.open {
            None => {
                let now = Instant::now();
                self.claim(now).map(|_slot| now)
            }
            Some((nanos_per_request, timer)) => {
                let at = self.begun + offset(self.issued.get(), *nanos_per_request);
                self.claim(at)?;
                timer.wait_until(at).await;
                Some(at)
            }
        }
    }

    /// Takes the next slot for a request that starts at `at`.
    fn claim(&self, at: Instant) -> Option<u64> {
        let slot = self.issued.get();
        if self.limit.total.is_some_and(|total| slot >= total) {
            return None;
        }
        // Even a load that was stalled for its whole duration makes one request.
        let is_over =
            |duration: Duration| at >= self.begun + duration && (slot > 0 || duration.is_zero());
        if self.limit.duration.is_some_and(is_over) {
            return None;
        }
        self.issued.set(slot + 1);
        Some(slot)
    }
}

/// Returns the time from the beginning of an open loop to the start of request `slot`.
fn offset(slot: u64, nanos_per_request: f64) -> Duration {
    // An `f64` holds nanoseconds exactly for 104 days.
    Duration::from_nanos((slot as f64 * nanos_per_request) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_is_even() {
        assert_eq!(offset(0, 1e9 / 3.0), Duration::ZERO);
        assert_eq!(offset(3, 1e9 / 3.0), Duration::from_secs(1));
        assert_eq!(offset(3_000_000, 1e9 / 3.0), Duration::from_secs(1_000_000));
    }

    #[test]
    fn a_limit_has_a_bound() {
        assert_eq!(Limit::new(None, None), None);
        assert!(Limit::new(Some(1), None).is_some());
    }

    #[tokio::test(flavor = "local")]
    async fn a_closed_loop_ends_by_count() {
        let pacer = Pacer::begin(Limit::of_total(3), None).expect("no timer needed");
        for _ in 0..3 {
            assert!(pacer.next_start().await.is_some());
        }
        assert_eq!(pacer.next_start().await, None);
    }

    #[tokio::test(flavor = "local")]
    async fn an_open_loop_ends_by_time_and_keeps_intended_starts() {
        let limit = Limit::of_duration(Duration::from_millis(50));
        let pacer = Pacer::begin(limit, Some(1000.0)).expect("timer");
        // The load is behind schedule. The start times are in the past, but still 1 ms apart.
        std::thread::sleep(Duration::from_millis(60));
        let mut starts = Vec::new();
        while let Some(start) = pacer.next_start().await {
            starts.push(start);
        }
        assert_eq!(starts.len(), 50);
        for (slot, start) in starts.iter().enumerate() {
            assert_eq!(*start - pacer.begun, Duration::from_millis(slot as u64));
        }
    }
}
