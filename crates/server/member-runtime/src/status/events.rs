//! Events that the member's threads signal to streams and periodic tasks. Each event is a counter,
//! so a busy receiver misses none.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use tokio::sync::watch;

#[derive(Default)]
pub struct MemberEvents {
    /// A leader's first entry of its term was applied.
    first_commit: watch::Sender<u64>,
    /// The cluster version was set.
    cluster_version: watch::Sender<u64>,
    /// The member has become leaderless, so streams that require a leader must be closed.
    leaderless: watch::Sender<u64>,
    /// The value of [`apply::Shared::auth_changes`], which is up to a second old.
    auth_changes: watch::Sender<u64>,
    /// Whether more of a snapshot has arrived since the last Raft tick.
    pub(crate) snapshot_arrives: AtomicBool,
    /// The clock time of the last Raft tick, in milliseconds.
    ticked_ms: AtomicU64,
    /// A tick is late if it comes this many milliseconds after the previous one.
    late_from_ms: u64,
}

impl MemberEvents {
    pub fn new(late_from: Duration) -> MemberEvents {
        MemberEvents { late_from_ms: late_from.as_millis() as u64, ..MemberEvents::default() }
    }

    pub fn first_commit(&self) {
        self.first_commit.send_modify(|count| *count += 1);
    }

    pub fn watch_first_commit(&self) -> watch::Receiver<u64> {
        self.first_commit.subscribe()
    }

    pub fn cluster_version(&self) {
        self.cluster_version.send_modify(|count| *count += 1);
    }

    pub fn watch_cluster_version(&self) -> watch::Receiver<u64> {
        self.cluster_version.subscribe()
    }

    pub(crate) fn leaderless(&self) {
        self.leaderless.send_modify(|count| *count += 1);
    }

    pub fn watch_leaderless(&self) -> watch::Receiver<u64> {
        self.leaderless.subscribe()
    }

    pub(crate) fn auth_changes(&self, count: u64) {
        self.auth_changes.send_if_modified(|known| std::mem::replace(known, count) != count);
    }

    pub fn watch_auth_changes(&self) -> watch::Receiver<u64> {
        self.auth_changes.subscribe()
    }

    pub(crate) fn ticked(&self, now_ms: u64) {
        self.ticked_ms.store(now_ms, Ordering::Release);
    }

    /// Returns the time of the last Raft tick, which is cheaper to read than the clock.
    pub fn ticked_ms(&self) -> u64 {
        self.ticked_ms.load(Ordering::Acquire)
    }

    pub(crate) fn is_tick_late(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.ticked_ms()) >= self.late_from_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tick_is_late_after_its_limit() {
        let events = MemberEvents::new(Duration::from_millis(300));
        events.ticked(4000);
        assert!(!events.is_tick_late(4299) && events.is_tick_late(4300));
        events.ticked(9000);
        assert!(!events.is_tick_late(9000));
    }
}
