//! Paces a compaction by the bytes that it writes, and decides how long it waits for slow readers.
//!
//! Deleting 1,000 adjacent revisions rewrites a few dozen pages, but deleting 1,000 scattered ones
//! rewrites thousands. A sync of the WAL waits behind such a commit, and it stalls for much longer
//! once a disk's throughput allowance is used up.

use std::time::Duration;

use crate::store::Step;

/// The number of bytes that one step should write.
const STEP_BYTES: u64 = 1 << 20;
/// The pause after a step of that size, which limits a compaction to about 50 MB/s.
const STEP_PAUSE: Duration = Duration::from_millis(20);
const ETCD_PAUSE: Duration = Duration::from_millis(10);
/// The fewest deletions in a step. A compaction starts with this number, because its oldest
/// revisions are the most scattered.
const DELETIONS_MIN: usize = 100;

/// The size of the next compaction step, and the pause before it.
#[derive(Debug)]
pub struct Pace {
    batch: usize,
    fixed_pause: Option<Duration>,
    deletions: usize,
}

impl Pace {
    /// Paces steps of at most `batch` revisions. With a `fixed_pause` from the flags, nothing is
    /// adapted.
    pub fn new(batch: usize, fixed_pause: Option<Duration>) -> Pace {
        let deletions = if fixed_pause.is_some() { batch } else { batch.min(DELETIONS_MIN) };
        Pace { batch, fixed_pause, deletions }
    }

    pub fn deletions(&self) -> usize {
        self.deletions
    }

    /// Records a step that wrote `written` bytes to the backend's file, and returns the pause after
    /// it. `is_awaited` says whether something waits for a compaction to finish.
    pub fn after(
        &mut self,
        step: &Step,
        took: Duration,
        written: u64,
        is_awaited: bool,
    ) -> Duration {
        if let Some(pause) = self.fixed_pause {
            return pause;
        }
        if step.is_blocked {
            return ETCD_PAUSE;
        }
        let shortest = (took / 2).min(ETCD_PAUSE);
        if step.is_behind || (is_awaited && step.finished.is_none()) {
            // At the usual pace the backend would reach its quota, or the waiting request its
            // timeout.
            self.deletions = self.batch;
            return shortest;
        }
        if step.finished.is_some() {
            *self = Pace::new(self.batch, None);
        } else if step.removed > 0 {
            let fitting = step.removed as u64 * STEP_BYTES / written.max(STEP_BYTES / 4);
            self.deletions = (fitting as usize).max(DELETIONS_MIN).min(self.batch);
        }
        shortest.max(STEP_PAUSE.mul_f64(written as f64 / STEP_BYTES as f64)).min(5 * STEP_PAUSE)
    }
}

/// How long a compaction waits for readers when writes are already rejected, memory is running out,
/// or a defragmentation is requested.
pub const SCARCE_WAIT_MS: u64 = 2000;
/// How long it waits for them if a request needs its rows to be gone.
const AWAITED_WAIT_MS: u64 = 60_000;

/// A compaction that waits for readers.
#[derive(Clone, Copy, Debug)]
pub struct Delay {
    pub waited_ms: u64,
    /// The growth of the backend since compactions have fallen behind.
    pub grown: u64,
    pub is_scarce: bool,
    /// Whether a limit other than the backend's size has refused a write that it could make room
    /// for.
    pub is_needed: bool,
    pub is_awaited: bool,
}

impl Delay {
    /// Returns why the readers must give way, if they must. `fits` says whether the backend can
    /// grow by some bytes. Readers get a quarter of the free space, so that the compaction has the
    /// time of the rest.
    pub fn must_end(&self, fits: impl Fn(u64) -> bool) -> Option<&'static str> {
        if self.is_scarce {
            (self.waited_ms >= SCARCE_WAIT_MS).then_some("the member is out of space or memory")
        } else if self.is_needed && self.waited_ms >= SCARCE_WAIT_MS {
            Some("a prefix quota or the memory refuses writes")
        } else if !fits(3 * self.grown) {
            Some("the backend is filling up")
        } else {
            (self.is_awaited && self.waited_ms >= AWAITED_WAIT_MS)
                .then_some("a physical compaction was requested")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Step =
        Step { finished: None, removed: 0, must_flush: true, is_blocked: false, is_behind: false };

    /// Returns the deletions and the pause in milliseconds of three steps that take 2 ms each.
    fn steps(pace: &mut Pace, step: Step, bytes_per_deletion: u64) -> [(usize, u128); 3] {
        [(); 3].map(|()| {
            let step = Step { removed: pace.deletions(), ..step };
            let written = step.removed as u64 * bytes_per_deletion;
            (step.removed, pace.after(&step, Duration::from_millis(2), written, false).as_millis())
        })
    }

    #[test]
    fn steps_are_small_while_deletions_are_scattered() {
        let pace = &mut Pace::new(1000, None);
        assert_eq!(steps(pace, STEP, 8192), [(100, 15), (128, 20), (128, 20)]);
        assert_eq!(steps(pace, STEP, 128), [(128, 1), (512, 1), (1000, 2)]);
        assert_eq!(steps(pace, Step { finished: Some(7), ..STEP }, 0)[1], (100, 1));
    }

    #[test]
    fn a_compaction_hurries_when_the_next_one_waits() {
        let behind = Step { is_behind: true, ..STEP };
        assert_eq!(steps(&mut Pace::new(1000, None), behind, 8192)[1], (1000, 1));
    }

    #[test]
    fn a_compaction_hurries_while_a_request_waits_for_it() {
        let mut pace = Pace::new(1000, None);
        let took = Duration::from_millis(2);
        let step = Step { removed: 100, ..STEP };
        assert_eq!((pace.after(&step, took, STEP_BYTES, true), pace.deletions()), (took / 2, 1000));
        // The next compaction starts with small steps again.
        pace.after(&Step { finished: Some(7), ..step }, took, STEP_BYTES, true);
        assert_eq!(pace.deletions(), DELETIONS_MIN);
    }

    #[test]
    fn readers_give_way_only_when_their_space_is_needed() {
        let ends = |waited_ms, grown, is_scarce, is_awaited| {
            Delay { waited_ms, grown, is_scarce, is_needed: false, is_awaited }
                .must_end(|bytes| grown + bytes <= 100)
                .is_some()
        };
        assert!(!ends(u64::MAX, 25, false, false) && ends(0, 26, false, false));
        assert!(!ends(100, 101, true, true) && ends(2000, 0, true, false));
        assert!(!ends(59_000, 0, false, true) && ends(60_000, 0, false, true));
    }

    #[test]
    fn readers_give_way_to_a_refused_write_after_a_short_time() {
        let delay =
            Delay { waited_ms: 0, grown: 0, is_scarce: false, is_needed: true, is_awaited: false };
        assert_eq!(delay.must_end(|_| true), None);
        assert!(Delay { waited_ms: SCARCE_WAIT_MS, ..delay }.must_end(|_| true).is_some());
    }

    #[test]
    fn a_blocked_compaction_does_not_spin() {
        let blocked = Step { is_blocked: true, is_behind: true, ..STEP };
        assert_eq!(Pace::new(1000, None).after(&blocked, Duration::ZERO, 0, true), ETCD_PAUSE);
    }

    #[test]
    fn the_flags_fix_the_size_and_the_pause() {
        let pace = &mut Pace::new(5000, Some(Duration::from_millis(300)));
        assert_eq!(steps(pace, STEP, 8192), [(5000, 300); 3]);
    }
}
