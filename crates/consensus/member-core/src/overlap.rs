//! Decides when waiting requests begin a new batch while earlier batches are still open.
//!
//! With one batch at a time, a request waits for the open batch before its own begins, which
//! doubles its latency between distant members. With a batch for each request, nothing is shared. A
//! batch therefore begins if none is open, or if the newest is older than both [`GAP_MS`] and an
//! eighth of the oldest one's age. Within a data centre, batches end before that and never overlap.
//! Across any distance about eight are open, and about 50 after five seconds without a response.
//!
//! Time only paces the batches. No result depends on it.

/// The shortest time between the starts of two open batches.
const GAP_MS: u64 = 2;
/// The number of batches that begin within the age of the oldest.
const PARTS: u64 = 8;

/// The pacing of one kind of batches. One task, the driver, begins them and waits for their ends.
#[derive(Debug, Default)]
pub struct Overlap {
    driver: Driver,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Driver {
    #[default]
    Absent,
    /// It takes another turn by the time when the next batch may begin.
    Punctual,
    /// A batch may begin, but no request was waiting at its last turn.
    Asleep,
}

/// What the caller must do after it has added a request.
#[must_use]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joined {
    StartDriver,
    WakeDriver,
    Wait,
}

/// When the oldest and the newest open batch began.
#[derive(Clone, Copy, Debug)]
pub struct Open {
    pub oldest_ms: u64,
    pub newest_ms: u64,
}

/// What the driver does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    Begin,
    /// It takes another turn when a batch ends, when it is woken, or at this time.
    Wait(Option<u64>),
    Exit,
}

impl Overlap {
    pub fn join(&mut self) -> Joined {
        match std::mem::replace(&mut self.driver, Driver::Punctual) {
            Driver::Absent => Joined::StartDriver,
            Driver::Asleep => Joined::WakeDriver,
            Driver::Punctual => Joined::Wait,
        }
    }

    pub fn turn(&mut self, has_waiting: bool, open: Option<Open>, now_ms: u64) -> Turn {
        let turn = match open.map(Open::next_ms) {
            Some(next_ms) if now_ms < next_ms => Turn::Wait(Some(next_ms)),
            _ if has_waiting => Turn::Begin,
            Some(_) => Turn::Wait(None),
            None => Turn::Exit,
        };
        self.driver = match turn {
            Turn::Begin | Turn::Wait(Some(_)) => Driver::Punctual,
            Turn::Wait(None) => Driver::Asleep,
            Turn::Exit => Driver::Absent,
        };
        turn
    }
}

impl Open {
    fn next_ms(self) -> u64 {
        let span_ms = self.newest_ms.saturating_sub(self.oldest_ms);
        self.newest_ms + GAP_MS.max(span_ms / (PARTS - 1))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Lets a request arrive in each millisecond for five seconds. Returns the most batches that
    /// were open at once, and the longest time between the starts of two.
    fn load(round_trip_ms: u64) -> (usize, u64) {
        let mut overlap = Overlap::default();
        let mut began = VecDeque::new();
        let mut most = 0;
        let mut longest_ms = 0;
        let mut last_ms = 0;
        for now_ms in 0..5_000 {
            began.retain(|began_ms| began_ms + round_trip_ms > now_ms);
            let ends = began.front().copied().zip(began.back().copied());
            let open = ends.map(|(oldest_ms, newest_ms)| Open { oldest_ms, newest_ms });
            if overlap.turn(true, open, now_ms) == Turn::Begin {
                began.push_back(now_ms);
                most = most.max(began.len());
                longest_ms = longest_ms.max(now_ms - last_ms);
                last_ms = now_ms;
            }
        }
        (most, longest_ms)
    }

    #[test]
    fn batches_overlap_only_across_a_distance_and_stay_few() {
        assert_eq!(load(2), (1, 2));
        let (most, longest_ms) = load(40);
        assert!(most <= 16 && longest_ms <= 5, "{most} batches, {longest_ms} ms apart");
        assert!(load(10_000).0 < 60);
    }

    #[test]
    fn the_driver_is_woken_only_if_it_has_no_timer_for_the_next_batch() {
        let mut overlap = Overlap::default();
        let open = Some(Open { oldest_ms: 10, newest_ms: 10 });
        assert_eq!(overlap.join(), Joined::StartDriver);
        assert_eq!(overlap.turn(true, None, 10), Turn::Begin);
        assert_eq!(overlap.turn(false, open, 10), Turn::Wait(Some(12)));
        assert_eq!(overlap.join(), Joined::Wait);
        assert_eq!(overlap.turn(false, open, 12), Turn::Wait(None));
        assert_eq!([overlap.join(), overlap.join()], [Joined::WakeDriver, Joined::Wait]);
        assert_eq!(overlap.turn(false, None, 13), Turn::Exit);
        assert_eq!(overlap.join(), Joined::StartDriver);
    }
}
