//! Handles the progress requests of one watch stream.
//!
//! A member responds to such a request with one revision for the whole stream. In the proxy, the
//! watchers of a stream are fed by separate upstream watches, which may be connected to different
//! members. The proxy therefore reads the cluster's current revision, requests progress on those
//! watches until all of them have reached it, and then sends one notification. Like a member, it
//! drops a request that it cannot satisfy. Requests that arrive while another one is being handled
//! share the next notification.

use std::{pin::Pin, sync::Arc, time::Duration};

use api::etcdserverpb::RangeRequest;
use bytes::Bytes;
use tokio::time::{Instant, sleep_until, timeout};

use super::{caller::Caller, receiver::Outlet, upstream::Upstream};

/// The time allowed for reading the current revision.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which members are asked again. They ignore requests while a watch is catching
/// up.
const RETRY: Duration = Duration::from_millis(100);
/// The time after which a request is dropped.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How far one watcher has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    /// The client would resume after this revision, so a notification must not name an earlier one.
    pub(crate) passed: i64,
    /// All of the watcher's events up to this revision have been queued.
    pub(crate) complete: i64,
    /// The revision of the last upstream response, which the store has reached.
    pub(crate) store: i64,
}

/// Returns the highest revision that may be reported to all of these watchers, if it is at least
/// `wanted`. `wanted` is a revision that the cluster has reached, or 0.
pub(crate) fn common_revision(positions: &[Position], wanted: i64) -> Option<i64> {
    // A watcher that starts in the future is complete beyond the end of the store.
    let reached = positions.iter().map(|position| position.store).fold(wanted, i64::max);
    let revision = positions.iter().map(|position| position.complete).min()?.min(reached);
    let lowest = positions.iter().map(|position| position.passed).fold(wanted.max(1), i64::max);
    (lowest <= revision).then_some(revision)
}

/// An attempt to respond to the current request.
pub(crate) struct Attempt {
    /// The lowest revision that satisfies the request.
    pub(crate) wanted: i64,
    /// Whether it is time to request progress from the members.
    pub(crate) ask_members: bool,
}

enum State {
    Idle,
    Reading(Pin<Box<dyn Future<Output = i64> + Send>>),
    Waiting { wanted: i64, ask_at: Instant, deadline: Instant },
}

/// The pending progress requests of a stream.
pub(crate) struct Progress {
    upstream: Arc<Upstream>,
    caller: Caller,
    outlet: Arc<Outlet>,
    state: State,
    /// The key to read for a request whose handling has not begun.
    queued: Option<Bytes>,
}

impl Progress {
    pub(crate) fn new(upstream: Arc<Upstream>, caller: Caller, outlet: Arc<Outlet>) -> Progress {
        Progress { upstream, caller, outlet, state: State::Idle, queued: None }
    }

    /// Records a request. `key` is the start of a watched range, which the caller has permission to
    /// read.
    pub(crate) fn request(&mut self, key: &Bytes) {
        self.queued = Some(if key.is_empty() { Bytes::from_static(b"\0") } else { key.clone() });
    }

    /// Records that the current request has got its response.
    pub(crate) fn finish(&mut self) {
        self.state = State::Idle;
    }

    /// Waits until it is worth trying to respond to a request. This is cancel safe.
    pub(crate) async fn next_attempt(&mut self) -> Attempt {
        loop {
            match &mut self.state {
                State::Idle => {
                    let Some(key) = self.queued.take() else { return std::future::pending().await };
                    let read = current_revision(self.upstream.clone(), self.caller.clone(), key);
                    self.state = State::Reading(Box::pin(read));
                }
                State::Reading(read) => {
                    let wanted = read.await;
                    let now = Instant::now();
                    let ask_at = now + RETRY;
                    let deadline = now + TIMEOUT;
                    self.state = State::Waiting { wanted, ask_at, deadline };
                    return Attempt { wanted, ask_members: true };
                }
                State::Waiting { deadline, .. } if *deadline <= Instant::now() => {
                    self.state = State::Idle;
                }
                State::Waiting { wanted, ask_at, .. } => {
                    let ask_members = tokio::select! {
                        biased;
                        () = sleep_until(*ask_at) => true,
                        () = self.outlet.advanced.notified() => false,
                    };
                    if ask_members {
                        *ask_at = Instant::now() + RETRY;
                    }
                    return Attempt { wanted: *wanted, ask_members };
                }
            }
        }
    }
}

/// Returns the cluster's revision, or 0 if it cannot be read, for example without quorum or with an
/// expired token. Watches continue in both cases, and their progress is then reported as far as the
/// proxy knows it.
async fn current_revision(upstream: Arc<Upstream>, caller: Caller, key: Bytes) -> i64 {
    let request = RangeRequest { key, count_only: true, ..RangeRequest::default() };
    match timeout(READ_TIMEOUT, upstream.range(&caller, request)).await {
        Ok(Ok(response)) => response.header.map_or(0, |header| header.revision),
        Ok(Err(_)) | Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each watcher is given as (passed, complete, store).
    fn common(watchers: &[(i64, i64, i64)], wanted: i64) -> Option<i64> {
        let position = |&(passed, complete, store)| Position { passed, complete, store };
        common_revision(&watchers.iter().map(position).collect::<Vec<_>>(), wanted)
    }

    #[test]
    fn the_slowest_watcher_decides_the_revision() {
        assert_eq!(common(&[(3, 12, 12), (5, 10, 10)], 10), Some(10));
        assert_eq!(common(&[(3, 12, 12), (5, 5, 12)], 10), None, "one is catching up");
        assert_eq!(common(&[], 10), None);
    }

    #[test]
    fn the_revision_is_never_before_an_event_that_was_sent() {
        assert_eq!(common(&[(12, 12, 12), (5, 10, 10)], 10), None);
        assert_eq!(common(&[(12, 12, 12), (5, 13, 13)], 10), Some(12));
    }

    #[test]
    fn a_future_revision_is_never_reported() {
        assert_eq!(common(&[(99, 99, 10)], 10), None);
        assert_eq!(common(&[(10, 10, 10)], 10), Some(10), "it starts at the next revision");
        assert_eq!(common(&[(0, 0, 10)], 0), None);
    }
}
