//! Sizes the steps of a compaction, and decides how long it waits for slow readers.
//!
//! Steps need no pauses, because their commits have only a few writes in flight (`commits`).

use std::time::Duration;

/// The pause after a step that could do nothing.
pub const BLOCKED_PAUSE: Duration = Duration::from_millis(10);
/// A step may always delete this many revisions.
const DELETIONS_MIN: usize = 50;
/// The most pages that a deletion needs. It copies a leaf of two buckets, and the originals are not
/// free yet when the next step does the same.
const PAGES_PER_DELETION: u64 = 4;

/// Returns whether the running compaction hurries, because a request or the lack of space
/// `is_pressing`, or a later compaction waits. The last case bounds the history on a disk with high
/// latency, where one write in flight removes fewer revisions than clients add.
pub fn hurries(store: &mvcc::Store, is_pressing: bool) -> bool {
    is_pressing || store.has_waiting_compaction()
}

/// Returns the number of revisions that the next step deletes. That is half a `batch` unless it
/// `hurries`, because the clients' changes and a shutdown wait for its commit. The step must also
/// fit into the `free_pages` of the file and the disk, or a full disk could never be relieved.
pub fn deletions(batch: usize, hurries: bool, free_pages: u64) -> usize {
    let wanted = if hurries { batch } else { batch.div_ceil(2) };
    let fitting = usize::try_from(free_pages / PAGES_PER_DELETION).unwrap_or(usize::MAX);
    wanted.min(fitting.max(DELETIONS_MIN))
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
    use std::sync::Arc;

    use api::ids::{LeaseId, RaftIndex, Term};
    use backend::{Backend, Window, mem::MemBackend};

    use super::*;
    use crate::{commits::writes_in_flight, store::Parts};

    /// Returns the duration of a step at 20 ms of latency. An aged store needs a write for every
    /// three deletions, and the syncs take four more round trips.
    fn step_ms(removed: usize, hurries: bool) -> usize {
        20 * (4 + removed.div_ceil(3).div_ceil(writes_in_flight(0, 1, hurries)))
    }

    #[test]
    fn the_history_stays_bounded_at_500_puts_a_second_on_a_disk_with_high_latency() {
        const KEYS: usize = 100;
        const PUT_MS: usize = 2;
        const CYCLE_PUTS: usize = 4000;
        let backend = Arc::new(MemBackend::new());
        let store = mvcc::Store::open(backend.clone()).unwrap().store;
        let parts = Parts { store: &store, window: &Window::new(), backend: &*backend };

        let mut busy_until_ms = 0;
        for puts in (KEYS..=8 * CYCLE_PUTS).step_by(KEYS) {
            let mut ops = Vec::new();
            let mut txn = store.write(&mut ops);
            for key in 0..KEYS {
                txn.put(key.to_string().into(), "v".into(), LeaseId(0));
            }
            txn.end();
            if puts.is_multiple_of(CYCLE_PUTS) {
                let rows = backend.read().unwrap().count_revisions().unwrap() as usize;
                assert!(rows <= KEYS + 2 * CYCLE_PUTS, "{rows} rows after {puts} puts");
                store.compact(store.revision(), &mut ops).unwrap();
            }
            parts.window.append(ops, (RaftIndex(puts as u64), Term(1)), store.revision());

            let now_ms = puts * PUT_MS;
            while busy_until_ms <= now_ms {
                parts.flush(|_in_wal| ()).unwrap();
                let hurries = hurries(&store, false);
                let step = parts.compact(1000, deletions(1000, hurries, u64::MAX)).unwrap();
                let Some(step) = step else { break };
                if step.must_flush {
                    busy_until_ms = now_ms + step_ms(step.removed, hurries);
                }
            }
        }
    }

    #[test]
    fn a_step_is_larger_in_a_hurry_and_smaller_on_a_full_disk() {
        assert_eq!([false, true].map(|hurries| deletions(1000, hurries, u64::MAX)), [500, 1000]);
        assert_eq!([512, 0].map(|free_pages| deletions(1000, true, free_pages)), [128, 50]);
        assert_eq!(deletions(1, false, 0), 1);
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
}
