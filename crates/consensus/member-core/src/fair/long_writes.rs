//! Shares the apply thread between long writes and all other requests.
//!
//! Both rules follow a write's *work*, which is the time for which it has occupied the apply
//! thread. The time that it has waited to be committed delays nobody, and is never charged.
//!
//! - As many long writes are in flight as can be applied during one commit ([`window`]).
//! - While the member has other requests, they get a fifth of the time ([`Pace`]).
//!
//! All times are in microseconds.

use super::admission::write_window;

/// The window in which long writes run one at a time. It applies while their work is unknown.
pub const WINDOW_MIN: u64 = 1;
/// The cost of deleting 50,000 keys. The check of a deletion's memory does not count the writes in
/// flight, so those must stay few.
const WINDOW_MAX: u64 = 80_000;
/// The length of a pause as a multiple of the work before it.
const PAUSE_FACTOR: u64 = 4;
/// The longest pause. Waiting writes time out if nothing is applied for much longer.
const PAUSE_MAX: u64 = 4_000_000;

/// Returns the window after a long write of an estimated `cost`, which has `waited` for its commit
/// while the apply thread was idle.
pub fn window(cost: u64, work: u64, waited: u64) -> u64 {
    // The next writes may be dearer than this one, so their estimates are bounded too.
    let most = write_window(waited).min(WINDOW_MAX);
    (cost.saturating_mul(waited) / work.max(1)).clamp(WINDOW_MIN, most)
}

/// The pauses after long writes. Those of writes that were in flight together add up.
#[derive(Debug, Default)]
pub struct Pace {
    paused_until: u64,
}

impl Pace {
    /// Charges the `work` that has ended at `now`, and returns how long its write keeps its turn.
    pub fn pause(&mut self, work: u64, now: u64) -> u64 {
        // Work that was done during a pause prolongs it.
        let begin = now.max(self.paused_until + work);
        self.paused_until = (begin + PAUSE_FACTOR * work).min(now + PAUSE_MAX);
        self.paused_until - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_in_flight_lasts_for_one_commit() {
        let in_flight = |work, waited| window(8_000, work, waited).div_ceil(8_000);
        assert_eq!(in_flight(10_000, 40_000), 4);
        assert_eq!(in_flight(500_000, 40_000), 1);
        assert_eq!(in_flight(0, 40_000), 10);
        assert_eq!(in_flight(10, 1_000), 1);
        assert_eq!(in_flight(10, 0), 1);
    }

    #[test]
    fn pauses_add_up_to_a_limit_and_idle_time_earns_no_credit() {
        let mut pace = Pace::default();
        assert_eq!([100, 110, 120].map(|now| pace.pause(10, now)), [40, 80, 120]);
        assert_eq!(pace.pause(10, 1_000), 40);
        assert_eq!(pace.pause(PAUSE_MAX, 2_000), PAUSE_MAX);
    }
}
