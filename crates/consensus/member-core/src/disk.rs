//! Whether the disk of the log is stuck: a sync that takes longer than an election.
//!
//! Entries reach followers while the leader's own sync is under way, so that a leader whose disk
//! hangs would go on sending heartbeats and never apply anything: nobody would take its place.
//!
//! A leader gives up only a disk that is slower than those of the others: a quorum has what its own
//! disk does not, and has had it for half an election timeout. Where all disks are overloaded
//! nobody would lead any better.

use std::collections::VecDeque;

/// The action to take about a disk that may be stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It works.
    Fine,
    /// It has just been found to be stuck: leadership should go elsewhere.
    HandOver,
    /// It is stuck, and handing over is under way.
    Waiting,
    /// Handing over took too long: no leadership, no ticks.
    Silent,
}

/// The syncs under way, oldest first.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    syncs: VecDeque<(u64, u64)>,
    patience_ms: u64,
    /// Since when the others have had more than this disk.
    behind_since_ms: Option<u64>,
    found_at_ms: Option<u64>,
}

impl DiskWatch {
    /// A watch that loses patience after an election timeout.
    pub(crate) fn new(patience_ms: u64) -> DiskWatch {
        DiskWatch { syncs: VecDeque::new(), patience_ms, behind_since_ms: None, found_at_ms: None }
    }

    /// A ready has to be synced.
    pub(crate) fn begin(&mut self, ready: u64, now_ms: u64) {
        self.syncs.push_back((ready, now_ms));
    }

    /// Everything up to this ready is synced.
    pub(crate) fn end(&mut self, ready: u64) {
        while self.syncs.front().is_some_and(|(first, _)| *first <= ready) {
            self.syncs.pop_front();
        }
    }

    /// Asked with each tick; `behind` when more is committed than is on this disk.
    pub(crate) fn look(&mut self, now_ms: u64, leads: bool, behind: bool) -> Verdict {
        let behind_since = behind.then(|| self.behind_since_ms.unwrap_or(now_ms));
        self.behind_since_ms = behind_since;
        let is_slowest =
            behind_since.is_some_and(|at| now_ms.saturating_sub(at) >= self.patience_ms / 2);
        let oldest = self.syncs.front().map(|(_, began)| *began);
        let is_stuck = oldest.is_some_and(|began| now_ms.saturating_sub(began) >= self.patience_ms);
        if !is_stuck || (leads && !is_slowest) {
            self.found_at_ms = None;
            return Verdict::Fine;
        }
        match self.found_at_ms {
            None => {
                self.found_at_ms = Some(now_ms);
                Verdict::HandOver
            }
            Some(found) if now_ms.saturating_sub(found) < self.patience_ms => Verdict::Waiting,
            Some(_) => Verdict::Silent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_sync_is_found_told_once_and_forgotten() {
        let mut watch = DiskWatch::new(1_000);
        assert_eq!(watch.look(0, true, true), Verdict::Fine);
        watch.begin(1, 0);
        watch.begin(2, 500);
        assert_eq!(watch.look(500, true, true), Verdict::Fine);
        watch.end(1);
        assert_eq!(watch.look(1_000, true, true), Verdict::Fine);
        assert_eq!(watch.look(1_500, true, true), Verdict::HandOver);
        assert_eq!(watch.look(2_000, true, true), Verdict::Waiting);
        assert_eq!(watch.look(2_500, true, true), Verdict::Silent);
        watch.begin(3, 2_500);
        watch.end(3);
        assert_eq!(watch.look(10_500, true, true), Verdict::Fine);
    }

    #[test]
    fn a_leader_keeps_a_disk_that_is_no_slower_than_the_others() {
        let mut watch = DiskWatch::new(1_000);
        watch.begin(1, 0);
        // Nobody has what it waits for; a follower with such a disk does not campaign either way.
        assert_eq!(watch.look(5_000, true, false), Verdict::Fine);
        // The others have just been faster.
        assert_eq!(watch.look(6_000, true, true), Verdict::Fine);
        assert_eq!(watch.look(6_250, true, false), Verdict::Fine);
        assert_eq!(watch.look(7_000, true, true), Verdict::Fine);
        assert_eq!(watch.look(7_500, true, true), Verdict::HandOver);
        assert_eq!(watch.look(8_000, false, false), Verdict::Waiting);
    }
}
