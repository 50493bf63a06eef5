//! A member's positions in its Raft log, which are always in this order:
//!
//! ```text
//!   compacted <= snapshot <= applied <= handed <= committed <= last
//!                snapshot <= persisted <= last
//! ```
//!
//! The exception is the installation of a snapshot from the leader. `snapshot` and `compacted` move
//! to its index first, and `applied` and `persisted` follow when the backend and the WAL have it.

use api::ids::RaftIndex;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Positions {
    /// The last entry that was discarded from memory.
    pub compacted: RaftIndex,
    /// The snapshot that is offered to followers that are too far behind.
    pub snapshot: RaftIndex,
    /// The last entry that the state machine has applied.
    pub applied: RaftIndex,
    /// The last entry given to the state machine.
    pub handed: RaftIndex,
    /// The last entry known to be on a quorum.
    pub committed: RaftIndex,
    /// The last entry on this member's disk.
    pub persisted: RaftIndex,
    pub last: RaftIndex,
}

impl Positions {
    /// Panics if the positions are out of order. `restoring` is set while a snapshot from the
    /// leader is being installed.
    pub(crate) fn check(&self, restoring: bool) {
        let log = self.compacted <= self.snapshot
            && self.applied <= self.handed
            && self.handed <= self.committed
            && self.committed <= self.last
            && self.persisted <= self.last;
        let store = restoring || (self.snapshot <= self.applied && self.snapshot <= self.persisted);
        assert!(
            log && store,
            "raft positions are ordered (compacted <= snapshot <= applied <= handed <= committed <= \
             last, snapshot <= persisted <= last): {self:?}, restoring: {restoring}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn positions(p: [u64; 7]) -> Positions {
        let [compacted, snapshot, applied, handed, committed, persisted, last] = p.map(RaftIndex);
        Positions { compacted, snapshot, applied, handed, committed, persisted, last }
    }

    #[test]
    fn ordered_positions_pass() {
        positions([0; 7]).check(false);
        positions([1, 2, 3, 4, 6, 5, 7]).check(false);
        positions([9, 9, 3, 9, 9, 3, 9]).check(true);
    }

    #[test]
    fn positions_out_of_order_panic() {
        for p in [
            [3, 2, 3, 4, 5, 5, 7],
            [1, 4, 3, 4, 5, 5, 7],
            [1, 2, 5, 4, 5, 5, 7],
            [1, 2, 3, 6, 5, 6, 7],
            [1, 2, 3, 4, 8, 5, 7],
            [1, 2, 3, 4, 5, 8, 7],
            [1, 2, 3, 4, 5, 1, 7],
        ] {
            let outcome = std::panic::catch_unwind(|| positions(p).check(false));
            assert!(outcome.is_err(), "{p:?} is out of order");
        }
    }
}
