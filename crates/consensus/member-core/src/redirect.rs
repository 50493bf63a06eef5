//! Decides whether a member that is cut off refuses a request, so that the client repeats it on
//! another member.
//!
//! etcd's Go client makes 100 attempts, and pauses for 25 ms after each round over a quorum of its
//! endpoints. A client whose request keeps returning is *stranded*: it has no other member that
//! serves. Its request must wait here, because it would otherwise fail within three seconds.
//! Whenever that is in doubt, the request is served.
//!
//! A request is recognized by a fingerprint of its sender and contents. Its connection is no part
//! of that, because a load balancer may use a new one for each attempt.

use std::collections::BTreeMap;

use mutants::{Mutant, is_on};

use crate::lateness::cut_off_after_ms;

/// How often a request returns before its client counts as stranded.
const RETURNS_MAX: u32 = 8;
/// An attempt counts as a return only if the client has paused before it. Concurrent calls that
/// happen to be equal therefore do not count.
const PAUSE_MS: i64 = 15;
/// A request that has not returned for this long has been served elsewhere.
const GAP_MS: u64 = 400;
/// The same for a watch stream, whose client may pause for 100 ms after each of its endpoints.
const STREAM_GAP_MS: u64 = 1000;
/// The pause of the Go client before it reopens a keep-alive stream.
const REOPEN_MS: u64 = 500;
/// The longest time for which the renewals of a lease are refused.
const RENEWAL_PATIENCE_MS: u64 = 4000;
/// How long all requests on the connection of a stranded client are served.
const STRANDED_MS: u64 = 2000;
/// Deadlines within the same period of this length count as equal.
const DEADLINE_STEP_MS: u64 = 250;
/// The most entries, which take about 4 MB. A request that cannot be remembered is served.
const ENTRIES_MAX: usize = 1 << 15;

/// A unary call that has just arrived, and of which nothing has been proposed.
#[derive(Clone, Copy)]
pub struct Attempt {
    pub connection: u64,
    pub fingerprint: u64,
    /// The time until its deadline, as the client has sent it.
    pub timeout_us: Option<u64>,
}

/// A renewal that waits for the leader.
#[derive(Clone, Copy)]
pub struct Renewal {
    pub fingerprint: u64,
    /// The granted TTL of its lease.
    pub ttl_ms: u64,
}

impl Renewal {
    /// Returns how long its client may look for another member. A renewal is due when two thirds of
    /// the TTL are left. It may have been sent late, and have waited until the member counted as
    /// cut off, and then for a heartbeat interval.
    pub fn spare_ms(&self, timeouts: Timeouts) -> u64 {
        let Timeouts { heartbeat_ms, election_ms, .. } = timeouts;
        let waited_ms = cut_off_after_ms(heartbeat_ms, election_ms) + heartbeat_ms;
        (self.ttl_ms / 3 * 2).saturating_sub(waited_ms + 3 * REOPEN_MS)
    }
}

/// The member's own timeouts.
#[derive(Clone, Copy)]
pub struct Timeouts {
    pub heartbeat_ms: u64,
    pub election_ms: u64,
    pub request_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Request { fingerprint: u64, deadline: Option<u64> },
    StrandedConnection(u64),
}

struct Entry {
    since_ms: u64,
    until_ms: u64,
    returns: u32,
    /// When the last attempt that counted was sent, from an arbitrary origin.
    sent_ms: i64,
}

impl Entry {
    /// Counts an attempt, and returns whether its client is stranded.
    fn count(&mut self, sent_ms: i64) -> bool {
        if sent_ms >= self.sent_ms + PAUSE_MS {
            self.sent_ms = sent_ms;
            self.returns = RETURNS_MAX.min(self.returns + 1);
        }
        self.returns == RETURNS_MAX
    }
}

/// The requests that a member has recently refused.
#[derive(Default)]
pub struct Returns {
    entries: BTreeMap<Key, Entry>,
    swept_ms: u64,
}

impl Returns {
    /// Returns whether a call is refused. One that is served waits for up to `request_timeout_ms`,
    /// and is served again at once if the client then repeats it.
    pub fn refuses_call(&mut self, now_ms: u64, call: Attempt, request_timeout_ms: u64) -> bool {
        if self.is_stranded(now_ms, call.connection) {
            return false;
        }

        // The timeout of a retry has shrunk, unlike that of a poll. A round timeout says nothing,
        // because a proxy may set the same one for each attempt.
        let timeout_ms = call.timeout_us.filter(|us| us % 10_000 != 0).map(|us| us / 1000);
        let deadline = timeout_ms.map(|ms| (now_ms + ms) / DEADLINE_STEP_MS);
        let sent_ms = timeout_ms.map_or(now_ms as i64, |ms| -(ms as i64));

        let key = Key::Request { fingerprint: call.fingerprint, deadline };
        let Some(entry) = self.entry(now_ms, key, sent_ms) else { return false };
        let is_stranded = entry.count(sent_ms) && !is_on(Mutant::StrandedClientRefused);
        entry.until_ms = now_ms + GAP_MS + if is_stranded { request_timeout_ms } else { 0 };

        // A newer call with the same contents may come from another program on the same host.
        if is_stranded
            && deadline.is_some()
            && sent_ms >= entry.sent_ms
            && let Some(connection) =
                self.entry(now_ms, Key::StrandedConnection(call.connection), 0)
        {
            connection.until_ms = now_ms + STRANDED_MS;
        }
        !is_stranded
    }

    /// Returns whether a new stream is refused. Clients reopen streams without a limit, so the
    /// count starts again soon after it is reached.
    pub fn refuses_stream(&mut self, now_ms: u64, connection: u64, fingerprint: u64) -> bool {
        if self.is_stranded(now_ms, connection) {
            return false;
        }
        let key = Key::Request { fingerprint, deadline: None };
        let Some(entry) = self.entry(now_ms, key, now_ms as i64) else { return false };
        if entry.returns == RETURNS_MAX {
            return false;
        }
        let is_stranded = entry.count(now_ms as i64);
        entry.until_ms = now_ms + if is_stranded { GAP_MS } else { STREAM_GAP_MS };
        !is_stranded
    }

    /// Returns whether the keep-alive stream on which these renewals wait is ended. A stranded
    /// client must be back before any of its leases can expire.
    pub fn ends_renewals(
        &mut self,
        now_ms: u64,
        renewals: impl Iterator<Item = Renewal>,
        timeouts: Timeouts,
    ) -> bool {
        let mut ends = true;
        for renewal in renewals {
            let key = Key::Request { fingerprint: renewal.fingerprint, deadline: None };
            let Some(entry) = self.entry(now_ms, key, now_ms as i64) else { return false };
            let stays = entry.count(now_ms as i64)
                || now_ms >= entry.since_ms + renewal.spare_ms(timeouts).min(RENEWAL_PATIENCE_MS);
            // The client may try every other member before it returns.
            entry.until_ms = now_ms + timeouts.request_ms + 2 * REOPEN_MS;
            ends &= !stays;
        }
        ends
    }

    pub fn is_stranded(&self, now_ms: u64, connection: u64) -> bool {
        self.has(now_ms, Key::StrandedConnection(connection))
    }

    fn has(&self, now_ms: u64, key: Key) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.until_ms > now_ms)
    }

    /// Returns the current entry of `key`, or a new one if there is space.
    fn entry(&mut self, now_ms: u64, key: Key, sent_ms: i64) -> Option<&mut Entry> {
        if now_ms >= self.swept_ms + GAP_MS {
            self.swept_ms = now_ms;
            self.entries.retain(|_, entry| entry.until_ms > now_ms);
        }

        if !self.has(now_ms, key) {
            if self.entries.len() >= ENTRIES_MAX {
                return None;
            }
            let entry = Entry { since_ms: now_ms, until_ms: now_ms, returns: 0, sent_ms };
            self.entries.insert(key, entry);
        }
        self.entries.get_mut(&key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUTS: Timeouts = Timeouts { heartbeat_ms: 100, election_ms: 1000, request_ms: 7000 };

    fn refuses(returns: &mut Returns, now_ms: u64, call: (u64, u64, Option<u64>)) -> bool {
        let (connection, fingerprint, timeout_us) = call;
        let attempt = Attempt { connection, fingerprint, timeout_us };
        returns.refuses_call(now_ms, attempt, TIMEOUTS.request_ms)
    }

    /// Returns the time that is left of a minute.
    fn shrinking(now_ms: u64) -> Option<u64> {
        Some(59_999_987 - 1000 * now_ms)
    }

    /// Returns the first of 100 attempts that is served.
    fn first_served(pause_ms: u64, mut refuses: impl FnMut(u64) -> bool) -> Option<u64> {
        (0..100).find(|attempt| !refuses(attempt * pause_ms))
    }

    #[test]
    fn a_call_that_keeps_returning_is_served_whatever_its_connection_and_timeout() {
        let timeouts: [fn(u64) -> Option<u64>; 3] = [shrinking, |_| None, |_| Some(15_000_000)];
        for timeout in timeouts {
            let mut returns = Returns::default();
            let mut attempt = |now_ms| refuses(&mut returns, now_ms, (now_ms, 1, timeout(now_ms)));
            assert_eq!(first_served(25, &mut attempt), Some(8));
            assert!(!attempt(7225), "a read that has timed out here keeps its attempts");
            assert!(attempt(20_000));
        }
    }

    #[test]
    fn polls_and_bursts_of_equal_calls_are_not_returns() {
        let mut returns = Returns::default();
        assert_eq!(first_served(20, |at| refuses(&mut returns, at, (1, 1, shrinking(0)))), None);
        assert_eq!(first_served(0, |at| refuses(&mut returns, at, (1, 2, None))), None);
        assert_eq!(first_served(500, |at| refuses(&mut returns, at, (1, 3, None))), None);
    }

    #[test]
    fn only_a_call_with_a_deadline_strands_its_connection_for_a_while() {
        let mut returns = Returns::default();
        first_served(25, |at| refuses(&mut returns, at, (1, 1, shrinking(at))));
        first_served(25, |at| refuses(&mut returns, at, (2, 2, None)));
        assert!(!refuses(&mut returns, 300, (1, 3, None)) && !returns.refuses_stream(300, 1, 4));
        assert!(refuses(&mut returns, 300, (2, 3, None)));
        assert!(refuses(&mut returns, 2200, (1, 3, None)));
    }

    #[test]
    fn a_new_call_that_equals_a_returning_one_does_not_strand_its_connection() {
        let mut returns = Returns::default();
        first_served(25, |at| refuses(&mut returns, at + 10, (1, 1, shrinking(at))));
        assert!(!refuses(&mut returns, 220, (2, 1, shrinking(0))));
        assert!(returns.is_stranded(220, 1) && !returns.is_stranded(220, 2));
    }

    #[test]
    fn a_stream_that_keeps_returning_is_served_and_later_ones_are_refused_again() {
        let mut returns = Returns::default();
        assert_eq!(first_served(700, |at| returns.refuses_stream(at, 1, 1)), Some(8));
        assert!(!returns.refuses_stream(5900, 1, 1));
        assert!(returns.refuses_stream(6000, 1, 1));
    }

    #[test]
    fn the_shortest_lease_limits_how_often_its_stream_is_ended() {
        for (ttl_ms, endings) in [(2000, 0), (4000, 0), (5000, 1), (10_000, 7), (60_000, 7)] {
            let mut returns = Returns::default();
            let leases =
                [Renewal { fingerprint: 1, ttl_ms: 60_000 }, Renewal { fingerprint: 2, ttl_ms }];
            let ends = |at| returns.ends_renewals(at, leases.into_iter(), TIMEOUTS);
            assert_eq!(first_served(600, ends), Some(endings), "{ttl_ms}");
        }
    }

    #[test]
    fn a_short_election_timeout_leaves_a_lease_no_more_time() {
        let short = Timeouts { heartbeat_ms: 10, election_ms: 100, ..TIMEOUTS };
        assert_eq!(Renewal { fingerprint: 1, ttl_ms: 4000 }.spare_ms(short), 0);
    }

    #[test]
    fn a_call_that_cannot_be_remembered_is_served() {
        let mut returns = Returns::default();
        let refused = (0..).take_while(|it| refuses(&mut returns, 0, (1, *it, None))).count();
        assert_eq!(refused, ENTRIES_MAX);
        assert!(refuses(&mut returns, GAP_MS, (1, 0, None)));
        assert_eq!(returns.entries.len(), 1);
    }
}
