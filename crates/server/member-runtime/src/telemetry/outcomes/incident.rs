//! Decides whether the requests that failed or were slow amount to an incident, and whether it is
//! over. These requests are called *affected*, and `ok` is the running count of all others.
//!
//! The [`History`] has only the seconds in which an affected request ended, for a minute before the
//! last. It stores no verdict. Each query judges the periods from one of those seconds to the last,
//! and reports the longest that is an incident and is not over.
//!
//! For example, a client sends puts at 10, 15 and 20 s, and each times out after 5 s. From 25 s on,
//! that is an incident: its requests have ended in three different seconds, have begun over at
//! least 3 s, and are at least 5% of all. Any of these ends it:
//!
//! - **Successes.** Here the first one does, because there was none during the incident. If only
//!   one request in five had failed, it would take about 20 in a row and 2 s without a failure,
//!   because five failures were to be expected beside that many.
//! - **Silence.** The failures were 5 s apart, so the next is due at 30 s, and overdue after 35 s.
//! - **A leader** that the member finds after 20 s, when the last affected request began. The third
//!   since 10 s does not count, so an incident continues while elections repeat.

use std::collections::VecDeque;

use api::oxetcdpb::{RequestOutcomes, StageTime};

use super::stages::Stages;

const KEPT_MS: u64 = 60_000;
/// An incident affects at least this share of the requests.
const PERCENT_MIN: u64 = 5;
/// Its requests end in this many different seconds, and begin over at least this period. A single
/// pause does neither, however many requests it delays.
const SECONDS_MIN: usize = 3;
const PERIOD_MIN_MS: u64 = 3_000;
/// If some requests succeeded during an incident, it ends when this many affected ones were to be
/// expected among the successes since, and after this time at the earliest.
const EXPECTED_MIN: u64 = 5;
const QUIET_MIN_MS: u64 = 2_000;
/// Without successes, it ends when the next affected request is overdue by this time.
const OVERDUE_MS: u64 = 5_000;
/// The longest of this many last intervals says when the next one is due.
const INTERVALS: usize = 4;

pub(super) struct Affected<'a> {
    pub(super) began_ms: u64,
    /// `None` if the request was only slow.
    pub(super) error: Option<&'a str>,
    pub(super) stages: Stages,
}

/// The affected requests that ended in one second.
#[derive(Default)]
struct Second {
    first_began_ms: u64,
    last_ended_ms: u64,
    ok_before: u64,
    failed: u64,
    slow: u64,
    stages: Stages,
}

#[derive(Default)]
pub(super) struct History {
    /// Oldest first.
    seconds: VecDeque<Second>,
    last_began_ms: u64,
    ok_at_last: u64,
    last_error: String,
    /// The last three times at which the member found a leader, newest first.
    leaders_ms: [u64; 3],
}

impl History {
    pub(super) fn add(&mut self, now_ms: u64, ok: u64, request: &Affected<'_>) {
        if self.seconds.back().is_none_or(|last| last.last_ended_ms / 1000 < now_ms / 1000) {
            self.seconds.retain(|second| second.last_ended_ms + KEPT_MS > now_ms);
            let second = Second { first_began_ms: now_ms, ok_before: ok, ..Second::default() };
            self.seconds.push_back(second);
        }

        let second = self.seconds.back_mut().expect("the current second has been added");
        second.first_began_ms = second.first_began_ms.min(request.began_ms);
        second.last_ended_ms = now_ms;
        second.stages = second.stages + request.stages;
        if let Some(error) = request.error {
            second.failed += 1;
            error.clone_into(&mut self.last_error);
        } else {
            second.slow += 1;
        }
        self.last_began_ms = self.last_began_ms.max(request.began_ms);
        self.ok_at_last = ok;
    }

    pub(super) fn found_leader(&mut self, now_ms: u64) {
        self.leaders_ms.rotate_right(1);
        self.leaders_ms[0] = now_ms;
    }

    /// Returns the longest recent period that is a continuing incident. Shorter ones are tried too,
    /// because clients send far fewer requests during an outage than before it.
    pub(super) fn incident(&self, now_ms: u64, ok: u64) -> Option<RequestOutcomes> {
        let seconds = Vec::from_iter(&self.seconds);
        let last_start = seconds.len().checked_sub(SECONDS_MIN)?;
        (0..=last_start).find_map(|start| self.incident_in(&seconds[start..], now_ms, ok))
    }

    fn incident_in(&self, seconds: &[&Second], now_ms: u64, ok: u64) -> Option<RequestOutcomes> {
        let began_ms = seconds.iter().map(|second| second.first_began_ms).min()?;
        let failed: u64 = seconds.iter().map(|second| second.failed).sum();
        let slow: u64 = seconds.iter().map(|second| second.slow).sum();
        let affected = failed + slow;
        let ok_during = self.ok_at_last - seconds[0].ok_before;
        if self.last_began_ms < began_ms + PERIOD_MIN_MS
            || affected * 100 < (affected + ok_during) * PERCENT_MIN
        {
            return None;
        }

        let quiet_ms = now_ms - seconds.last()?.last_ended_ms;
        let succeeded_since = ok - self.ok_at_last;
        let has_recovered = succeeded_since * affected > EXPECTED_MIN * ok_during
            && (ok_during == 0 || quiet_ms >= QUIET_MIN_MS);
        let intervals = seconds.windows(2).map(|two| two[1].last_ended_ms - two[0].last_ended_ms);
        let has_ceased = quiet_ms > intervals.rev().take(INTERVALS).max()? + OVERDUE_MS;
        // Repeated elections are an incident themselves.
        let [newest_ms, _, third_ms] = self.leaders_ms;
        let has_new_leader = newest_ms > self.last_began_ms && third_ms <= began_ms;
        if has_recovered || has_ceased || has_new_leader {
            return None;
        }

        let stages = seconds.iter().fold(Stages::default(), |sum, second| sum + second.stages);
        let stages = stages.named().into_iter();
        Some(RequestOutcomes {
            window_ms: now_ms - began_ms,
            total: affected + ok_during + succeeded_since,
            failed,
            slow,
            quiet_ms,
            succeeded_since,
            last_error: if failed > 0 { self.last_error.clone() } else { String::new() },
            stages: stages
                .map(|(name, took)| StageTime { stage: name.into(), ms: took.as_millis() as u64 })
                .collect(),
            ..RequestOutcomes::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(history: &mut History, began_ms: u64, ended_ms: u64, ok: u64) {
        let request = Affected { began_ms, error: Some("timeout"), stages: Stages::default() };
        history.add(ended_ms, ok, &request);
    }

    /// Returns the history of one client whose puts time out at 15, 20 and 25 seconds.
    fn outage() -> History {
        let mut history = History::default();
        // An earlier failure, and the many successes after it, must not hide the outage.
        fail(&mut history, 9_000, 10_000, 0);
        for began_ms in [10_000, 15_000, 20_000] {
            fail(&mut history, began_ms, began_ms + 5_000, 9_000);
        }
        history
    }

    #[test]
    fn an_outage_lasts_between_rare_requests_and_ends_with_a_success_or_with_silence() {
        let found = outage().incident(34_000, 9_000).unwrap();
        assert_eq!((found.failed, found.total, found.window_ms), (3, 3, 24_000));
        assert_eq!(outage().incident(25_001, 9_001), None);
        assert_eq!(outage().incident(36_000, 9_000), None);
    }

    #[test]
    fn a_new_leader_ends_an_outage_unless_it_fails_too_or_elections_continue() {
        let mut history = outage();
        history.found_leader(24_000);
        assert_eq!(history.incident(25_000, 9_000), None);
        fail(&mut history, 25_000, 30_000, 9_000);
        assert!(history.incident(30_000, 9_000).is_some());
        history.found_leader(31_000);
        history.found_leader(33_000);
        assert!(history.incident(33_000, 9_000).is_some());
    }

    #[test]
    fn one_pause_is_no_incident_however_many_requests_it_fails() {
        let mut history = History::default();
        (0..2_500).for_each(|began_ms| fail(&mut history, began_ms, began_ms + 5_000, 0));
        assert_eq!(history.incident(7_500, 0), None);
    }

    #[test]
    fn partial_failure_needs_a_share_of_the_requests_and_outlasts_a_few_successes() {
        let with_successes = |each: u64| {
            let mut history = History::default();
            (1..=10).for_each(|n| fail(&mut history, n * 1000 - 500, n * 1000, n * each));
            history
        };
        assert_eq!(with_successes(100).incident(10_000, 1000), None);
        assert!(with_successes(4).incident(12_000, 48).is_some());
        assert_eq!(with_successes(4).incident(12_000, 70), None);
    }
}
