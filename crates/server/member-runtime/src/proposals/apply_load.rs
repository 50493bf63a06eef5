//! Tracks how busy the apply thread is, and whether long writes compete for it with other requests.
//! [`member_core::fair::long_writes`] has the rules that use this. Work is in microseconds.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use api::ids::RaftIndex;
use member_core::fair::long_writes::Pace;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) struct ApplyLoad {
    total_work: AtomicU64,
    /// The numbers of long writes that have been proposed, and that have ended.
    begun: AtomicU64,
    ended: AtomicU64,
    /// The value of `begun` at the last request that was not a long write.
    last_other: AtomicU64,
    pace: Mutex<Pace>,
    /// The time from which `pace` counts.
    origin: Instant,
}

/// A long write in flight, with the counts at its proposal.
pub(crate) struct LongWrite {
    begun: u64,
    ended: u64,
    committed: RaftIndex,
}

impl ApplyLoad {
    pub(super) fn new() -> ApplyLoad {
        ApplyLoad {
            total_work: AtomicU64::new(0),
            begun: AtomicU64::new(0),
            ended: AtomicU64::new(0),
            last_other: AtomicU64::new(0),
            pace: Mutex::default(),
            origin: Instant::now(),
        }
    }

    /// Counts the work of entries, before their results are delivered.
    pub(crate) fn add_work(&self, work: u64) {
        self.total_work.fetch_add(work, Relaxed);
    }

    pub(crate) fn total_work(&self) -> u64 {
        self.total_work.load(Relaxed)
    }

    /// Notes a client's request that is not a long write.
    pub(crate) fn note_other(&self) {
        // Requests on all threads share this value, so it is written only when it changes.
        let begun = self.begun.load(Relaxed);
        if self.last_other.load(Relaxed) < begun {
            self.last_other.fetch_max(begun, Relaxed);
        }
    }

    pub(crate) fn begin_long(&self, committed: RaftIndex) -> LongWrite {
        let ended = self.ended.load(Relaxed);
        LongWrite { begun: self.begun.fetch_add(1, Relaxed), ended, committed }
    }

    /// Returns whether there were requests during `write` that this member's long writes do not
    /// account for. `pending` is the number of other proposals that wait for their results.
    pub(crate) fn has_others(
        &self,
        write: &LongWrite,
        committed: RaftIndex,
        pending: usize,
    ) -> bool {
        let begun = self.begun.load(Relaxed);
        let overlapping = begun.saturating_sub(write.ended);
        let in_flight = begun.saturating_sub(self.ended.load(Relaxed));

        self.last_other.load(Relaxed) > write.begun
            || committed.0 > write.committed.0 + overlapping
            || pending as u64 >= in_flight
    }

    /// Ends a long write, and returns the pause for the work that it is `charged`.
    pub(crate) fn end_long(&self, _write: LongWrite, charged: Option<u64>) -> u64 {
        self.ended.fetch_add(1, Relaxed);
        let now = self.origin.elapsed().as_micros() as u64;
        charged.map_or(0, |work| self.pace.lock().pause(work, now))
    }
}
