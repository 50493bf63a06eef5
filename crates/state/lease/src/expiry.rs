//! A queue of deadlines, and the spreading of many deadlines after a leader change.

use std::collections::BTreeSet;

use api::ids::LeaseId;

/// The most leases that a new primary lets expire in any second. Revocation handles 1000 per
/// second, which leaves capacity for leases that expire normally.
const PACED_PER_SECOND: usize = 750;

/// Fewer leases than this can all expire at once without a backlog.
const PACED_FROM: usize = 1000;

/// Leases ordered by deadline. Each lease stores its own deadline, so a change costs one removal
/// and one insertion.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Deadlines(BTreeSet<(u64, LeaseId)>);

impl Deadlines {
    pub(crate) fn from_iter(all: impl IntoIterator<Item = (u64, LeaseId)>) -> Deadlines {
        Deadlines(all.into_iter().collect())
    }

    pub(crate) fn insert(&mut self, at: u64, id: LeaseId) {
        let new = self.0.insert((at, id));
        assert!(new, "lease {id} is in a deadline queue twice");
    }

    pub(crate) fn remove(&mut self, at: u64, id: LeaseId) {
        let was_present = self.0.remove(&(at, id));
        assert!(was_present, "lease {id} is not in the deadline queue at its recorded deadline");
    }

    /// Removes and returns the earliest lease if its deadline has been reached.
    pub(crate) fn pop_due(&mut self, now: u64) -> Option<LeaseId> {
        let first = *self.0.first()?;
        if first.0 > now {
            return None;
        }
        self.0.remove(&first);
        Some(first.1)
    }
}

/// Delays deadlines so that at most [`PACED_PER_SECOND`] fall in any second, keeping their order.
/// `sorted` must be ascending, in milliseconds.
pub(crate) fn pace(sorted: &mut [(u64, LeaseId)]) {
    debug_assert!(sorted.is_sorted(), "deadlines are paced in their order");
    if sorted.len() < PACED_FROM {
        return;
    }
    for at in PACED_PER_SECOND..sorted.len() {
        let earliest = sorted[at - PACED_PER_SECOND].0.saturating_add(1000);
        sorted[at].0 = sorted[at].0.max(earliest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leases(deadlines: impl Iterator<Item = u64>) -> Vec<(u64, LeaseId)> {
        deadlines.zip(1..).map(|(at, id)| (at, LeaseId(id))).collect()
    }

    #[test]
    fn few_leases_keep_their_deadlines() {
        let mut few = leases((0..999).map(|_| 5000));
        let before = few.clone();
        pace(&mut few);
        assert_eq!(few, before);
    }

    #[test]
    fn many_leases_expire_at_the_paced_rate_and_never_early() {
        let before = leases((0..10_000).map(|at| 60_000 + at / 9));
        let mut after = before.clone();
        pace(&mut after);
        assert!(before.iter().zip(&after).all(|(old, new)| new.0 >= old.0));
        assert!(after.is_sorted());
        for window in after.windows(PACED_PER_SECOND + 1) {
            assert!(window[PACED_PER_SECOND].0 >= window[0].0 + 1000);
        }
    }

    #[test]
    fn leases_already_spread_are_left_alone() {
        let mut spread = leases((0..5000).map(|at| at * 2));
        let before = spread.clone();
        pace(&mut spread);
        assert_eq!(spread, before);
    }
}
