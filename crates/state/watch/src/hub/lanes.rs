//! Decides where history is read next.
//!
//! Cursors that advance at the same speed never meet, so giving every watcher its turn would read
//! the history once for each. Instead, three lanes take turns. One of them sweeps the history and
//! collects the watchers that it passes, and the other two spare recent watchers the wait for it.
//!
//! Those lanes move only as fast as a client reads, so a long backlog would delay the other
//! watchers of its stream. A watcher is *small* until it has received one batch of bytes from
//! history. Each delivery beyond that lets a fourth lane read for the small watchers first.
//!
//! A watcher whose client keeps up is served by the current sweep or the next, whatever arrives
//! after it.

use super::WatchHub;
use crate::{history::History, scheduler::Place, watcher::Slot};

/// The turns of the sweep that pay for one of [`Lane::Newest`], whose reads the sweep may repeat.
const NEWEST_PRICE: usize = 4;
/// [`Lane::Newest`] can take eight turns before they are paid for. It takes more only while the
/// sweep waits for the disk.
const DEBT_MAX: usize = 8 * NEWEST_PRICE;
/// The turns that [`Lane::Small`] gets after a delivery of a long backlog. That may have filled the
/// stream's queue, so a single turn could be refused every time.
const SMALL_TURNS: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Lane {
    /// Serves the watchers that are within one read of the current revision.
    #[default]
    Current,
    /// Reads at the oldest cursor of the watchers that were waiting when the sweep began.
    Sweep,
    /// Serves the newest of the watchers that are too old for [`Lane::Current`].
    Newest,
    /// Serves only small watchers, beginning with the oldest so that they share one pass.
    Small,
}

pub(super) const LANES: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Lanes {
    next: Lane,
    /// The revision and the last ticket when the sweep began.
    sweep: Place,
    /// The turns of the sweep that [`Lane::Newest`] has used in advance.
    debt: usize,
    /// The turns that [`Lane::Small`] has left.
    small_turns: usize,
    /// The number of revisions in each lane's last read, if its bytes have limited it.
    pub(super) fitting: [Option<usize>; LANES],
}

impl Lanes {
    /// Returns the lane whose turn it is, if [`Lane::Small`] has none.
    pub(super) fn rotate(&mut self) -> Lane {
        let after = match self.next {
            Lane::Current => Lane::Sweep,
            Lane::Sweep => Lane::Newest,
            Lane::Newest | Lane::Small => Lane::Current,
        };
        std::mem::replace(&mut self.next, after)
    }

    /// Records that a lane has served watchers.
    pub(super) fn charge(&mut self, lane: Lane) {
        match lane {
            Lane::Current => {}
            Lane::Sweep => self.debt = self.debt.saturating_sub(1),
            Lane::Newest => self.debt = self.debt.min(DEBT_MAX) + NEWEST_PRICE,
            Lane::Small => self.small_turns = self.small_turns.saturating_sub(1),
        }
    }
}

impl WatchHub {
    fn is_small(&self, slot: Slot) -> bool {
        self.watcher(slot).backlog_bytes < self.budget.max_bytes
    }

    pub(super) fn is_served_by(&self, slot: Slot, lane: Lane) -> bool {
        lane != Lane::Small || self.is_small(slot)
    }

    /// Records a delivery to a waiting watcher.
    pub(super) fn record_backlog(&mut self, slot: Slot, bytes: usize) {
        if !self.is_small(slot) {
            self.lanes.small_turns = SMALL_TURNS;
        }
        let watcher = self.watcher_mut(slot);
        watcher.backlog_bytes = watcher.backlog_bytes.saturating_add(bytes);
    }

    /// Returns the number of revisions that a lane's next read is expected to cover.
    pub(super) fn reach(&self, lane: Lane) -> usize {
        self.lanes.fitting[lane as usize].unwrap_or(self.budget.max_revisions)
    }

    /// Returns the cursor at which a lane should read, and another for when that needs the disk.
    pub(super) fn starts(&mut self, lane: Lane, history: &dyn History) -> [Option<i64>; 2] {
        let back = |last: i64, lane| last.saturating_sub_unsigned(self.reach(lane) as u64);
        let old = back(history.revision(), Lane::Current);
        let newest = match lane {
            Lane::Sweep => return [self.sweep_start(history), None],
            Lane::Small if self.lanes.small_turns == 0 => None,
            Lane::Small => {
                return [self.scheduler.oldest(i64::MIN, |_, slot| self.is_small(slot)), None];
            }
            Lane::Current => self.scheduler.newest(i64::MAX).filter(|cursor| *cursor > old),
            Lane::Newest if self.lanes.debt >= DEBT_MAX && !self.loads.delays(Lane::Sweep) => None,
            Lane::Newest => self.scheduler.newest(old),
        };

        // The read begins as early as it can without missing the newest watcher.
        let first = newest.and_then(|it| self.scheduler.oldest(back(it, lane) + 1, |_, _| true));
        [first, newest.filter(|_| newest != first)]
    }

    /// Continues the sweep, or begins another if all its watchers have finished or are blocked.
    fn sweep_start(&mut self, history: &dyn History) -> Option<i64> {
        let Place { cursor, ticket } = self.lanes.sweep;
        let compacted = history.compact_revision();
        // A watcher that delays a compaction, or must be told of one, joins at once.
        let belongs = |it: Place, _| it.ticket <= ticket || it.cursor < compacted;

        self.scheduler.oldest(i64::MIN, belongs).filter(|start| *start <= cursor).or_else(|| {
            let start = self.scheduler.oldest(i64::MIN, |_, _| true)?;
            let ticket = self.scheduler.last_ticket;
            self.lanes.sweep = Place { cursor: history.revision(), ticket };
            Some(start)
        })
    }
}
