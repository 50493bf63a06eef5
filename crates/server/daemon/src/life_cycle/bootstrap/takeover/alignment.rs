//! Decides whether etcd's database and the WAL describe the same writes, and which of them to
//! believe if they do not.
//!
//! Normally the WAL has every entry that the database has applied. A database can get *ahead* of it
//! in three ways. A follower applies committed entries while it writes them, so a crash can leave a
//! short gap. The WAL can be older than the database, as after a careless restore. Or etcd has run
//! with another WAL, and the two have different entries. This module does no I/O.

use api::ids::{RaftIndex, Term};
use repair::reports::Position;

/// The most entries that a crashed etcd is assumed to have applied before they were in its WAL.
const CRASH_GAP_MAX: u64 = 1_000;

/// Whether the member returns from etcd after it has run oxetcd reversibly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Swap {
    No,
    Yes,
    /// The default WAL directory also has a WAL that reaches the applied index. An etcd that lacked
    /// its `--wal-dir` has started that one, and has applied other entries to its database.
    WithOtherWal,
}

/// What the files say.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    /// The last entry that the database has applied. The term is 0 if etcd has not recorded it.
    pub(super) applied: Position,
    /// The WAL's entry at that index, or its last one if it ends earlier.
    pub(super) logged: Position,
    /// The commit index in the WAL.
    pub(super) commit: RaftIndex,
    pub(super) swap: Swap,
    /// Whether the database lists no other member.
    pub(super) is_only_member: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alignment {
    /// The WAL has every applied entry.
    Aligned,
    /// etcd has crashed before it wrote the last applied entries. The database is believed.
    Crashed,
    /// The database is ahead, and no crash explains it. The member can continue only at the WAL's
    /// index, and only if no other member depends on its indexes.
    WalOutdated,
    /// etcd's database and oxetcd's former backend have different writes. The operator must choose.
    Diverged,
}

impl Evidence {
    pub(super) fn alignment(&self) -> Alignment {
        match self.swap {
            Swap::WithOtherWal => Alignment::Diverged,
            Swap::No | Swap::Yes if !self.is_database_ahead() => Alignment::Aligned,
            Swap::No => Alignment::WalOutdated,
            // An only member is never a follower, so its entries must have gone to another WAL.
            Swap::Yes if self.is_only_member => Alignment::Diverged,
            Swap::Yes if self.may_be_crash() => Alignment::Crashed,
            Swap::Yes => Alignment::WalOutdated,
        }
    }

    fn is_database_ahead(&self) -> bool {
        let Evidence { applied, logged, commit, .. } = *self;
        let is_missing = logged.index < applied.index;
        // The WAL still has an uncommitted entry that the applied one was about to overwrite.
        let is_stale = commit < applied.index && logged.term < applied.term;
        is_missing || is_stale
    }

    /// A crash leaves a short gap. Continuing from the database also needs the term of its entry.
    fn may_be_crash(&self) -> bool {
        self.applied.term > Term(0) && self.applied.index.0 - self.logged.index.0 <= CRASH_GAP_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::{Alignment::*, *};

    const APPLIED: u64 = 5_000;

    /// Returns the evidence of a database at [`APPLIED`], and a WAL that lacks `gap` entries.
    fn files(applied_term: u64, gap: u64, logged_term: u64, commit: u64) -> Evidence {
        Evidence {
            applied: Position { index: RaftIndex(APPLIED), term: Term(applied_term) },
            logged: Position { index: RaftIndex(APPLIED - gap), term: Term(logged_term) },
            commit: RaftIndex(commit),
            swap: Swap::No,
            is_only_member: false,
        }
    }

    #[test]
    fn the_database_is_believed_only_after_a_short_gap_in_a_swap_with_other_members() {
        // Each has the results without a swap, after a swap, and after that of an only member.
        let in_wal = [Aligned, Aligned, Aligned];
        let crash = [WalOutdated, Crashed, Diverged];
        let no_crash = [WalOutdated, WalOutdated, Diverged];
        for (case, files, [plain, swapped, swapped_alone]) in [
            ("all entries are in the WAL", files(3, 0, 3, APPLIED), in_wal),
            ("only the commit index lags", files(3, 0, 3, APPLIED - 1), in_wal),
            ("the database has no term", files(0, 0, 3, APPLIED - 1), in_wal),
            ("the WAL has a newer term", files(3, 0, 4, APPLIED - 1), in_wal),
            ("the WAL has committed an older term", files(3, 0, 2, APPLIED), in_wal),
            ("the WAL has an older, uncommitted entry", files(3, 0, 2, APPLIED - 1), crash),
            ("one entry is missing", files(3, 1, 3, APPLIED - 1), crash),
            ("the longest gap of a crash", files(3, 1_000, 3, 1), crash),
            ("a longer gap", files(3, 1_001, 3, 1), no_crash),
            ("a gap, and the database has no term", files(0, 1, 3, 1), no_crash),
        ] {
            for (swap, is_only_member, expected) in [
                (Swap::No, false, plain),
                (Swap::No, true, plain),
                (Swap::Yes, false, swapped),
                (Swap::Yes, true, swapped_alone),
                (Swap::WithOtherWal, false, Diverged),
                (Swap::WithOtherWal, true, Diverged),
            ] {
                let evidence = Evidence { swap, is_only_member, ..files };
                assert_eq!(evidence.alignment(), expected, "{case}: {evidence:?}");
            }
        }
    }
}
