//! Decides when a member that was removed from the cluster exits.
//!
//! Until a remaining voter has learned that the removal is committed, the others may need this
//! member's vote or its commit index. In a cluster of two they always do. A voter shows that it
//! knows by rejecting this member's connections, and it can then inform the rest itself.

use mutants::{Mutant, is_on};

/// The time that a removed member keeps running in any case, so that its clients get their
/// responses.
const GRACE_MS: u64 = 1_000;
/// The number of heartbeat intervals after which it exits although no voter has rejected it. This
/// is a minute by default. Time during which the process is paused does not count.
const TICKS_MAX: u32 = 600;

#[derive(Debug)]
pub(crate) struct Removal {
    since_ms: u64,
    ticks: u32,
    /// Whether a remaining voter is known to have applied the removal.
    pub(crate) is_confirmed: bool,
}

impl Removal {
    pub(crate) fn new(now_ms: u64) -> Removal {
        Removal { since_ms: now_ms, ticks: 0, is_confirmed: is_on(Mutant::RemovedExitsEarly) }
    }

    /// Counts a heartbeat interval, and returns whether the member must exit.
    pub(crate) fn tick(&mut self, now_ms: u64) -> bool {
        self.ticks = self.ticks.saturating_add(1);
        self.since_ms + GRACE_MS <= now_ms && (self.is_confirmed || TICKS_MAX <= self.ticks)
    }
}
