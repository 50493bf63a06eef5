//! Revision-based compaction, which keeps the newest N revisions and runs every five minutes.

pub(super) const INTERVAL_MS: u64 = 5 * 60 * 1000;

pub(crate) struct ByRevision {
    pub(super) retention: i64,
    /// The last compacted revision, or 0.
    last: i64,
}

impl ByRevision {
    pub(super) fn new(retention: i64) -> ByRevision {
        ByRevision { retention, last: 0 }
    }

    /// Returns the revision to compact at when the key space is at `revision`.
    pub(super) fn due(&self, revision: i64) -> Option<i64> {
        let target = revision.saturating_sub(self.retention);
        (target > 0 && target != self.last).then_some(target)
    }

    pub(super) fn compacted(&mut self, revision: i64) {
        self.last = revision;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_revisions_stay() {
        let mut compactor = ByRevision::new(10);
        assert_eq!(compactor.due(5), None);
        assert_eq!(compactor.due(10), None);
        assert_eq!(compactor.due(100), Some(90));
        assert_eq!(compactor.due(100), Some(90), "a failure is tried again");
        compactor.compacted(90);
        assert_eq!(compactor.due(100), None);
        assert_eq!(compactor.due(101), Some(91));
    }

    #[test]
    fn extreme_counts_do_not_overflow() {
        assert_eq!(ByRevision::new(i64::MAX).due(i64::MAX), None);
        assert_eq!(ByRevision::new(i64::MIN).due(7), Some(i64::MAX));
    }
}
