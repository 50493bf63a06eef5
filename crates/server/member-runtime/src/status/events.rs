//! Events from the driver's threads to the loops that watch over a member. They are counted, so
//! that a busy loop misses none.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::sync::watch;

/// The events of one member.
pub struct MemberEvents {
    /// A leader's first entry of its term was applied.
    first_commit: watch::Sender<u64>,
    /// The cluster version was set.
    cluster_version: watch::Sender<u64>,
    /// Fires when streams that require a leader must be closed.
    leaderless: watch::Sender<u64>,
    /// When raft ticked last, in clock milliseconds.
    ticked_ms: AtomicU64,
    /// Milliseconds between two ticks from which on the second is late.
    late_from_ms: u64,
}

impl MemberEvents {
    /// Nothing has happened. A tick is late when it comes `late_from` after the one before.
    pub fn new(late_from: Duration) -> MemberEvents {
        MemberEvents {
            first_commit: watch::Sender::new(0),
            cluster_version: watch::Sender::new(0),
            leaderless: watch::Sender::new(0),
            ticked_ms: AtomicU64::new(0),
            late_from_ms: late_from.as_millis() as u64,
        }
    }

    /// A leader's first entry of its term was applied.
    pub fn first_commit(&self) {
        self.first_commit.send_modify(|count| *count += 1);
    }

    /// Sees every [`MemberEvents::first_commit`] from now on.
    pub fn watch_first_commit(&self) -> watch::Receiver<u64> {
        self.first_commit.subscribe()
    }

    /// The cluster version was set.
    pub fn cluster_version(&self) {
        self.cluster_version.send_modify(|count| *count += 1);
    }

    /// Sees every [`MemberEvents::cluster_version`] from now on.
    pub fn watch_cluster_version(&self) -> watch::Receiver<u64> {
        self.cluster_version.subscribe()
    }

    /// Streams that need a leader end now.
    pub fn leaderless(&self) {
        self.leaderless.send_modify(|count| *count += 1);
    }

    /// Sees every [`MemberEvents::leaderless`] from now on.
    pub fn watch_leaderless(&self) -> watch::Receiver<u64> {
        self.leaderless.subscribe()
    }

    /// Raft has ticked.
    pub(crate) fn ticked(&self, now_ms: u64) {
        self.ticked_ms.store(now_ms, Ordering::Release);
    }

    /// Whether the next tick of raft is late.
    pub(crate) fn is_tick_late(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.ticked_ms.load(Ordering::Acquire)) >= self.late_from_ms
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
