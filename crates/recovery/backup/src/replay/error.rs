//! The reasons why a replay fails.

use api::ids::{ClusterId, RaftIndex};
use apply::OpenError;
use mvcc::HashKv;

use crate::{plan::PlanError, segment::Joint};

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("cannot open the snapshot of the full backup: {0}")]
    Open(#[from] OpenError),
    /// The segments do not determine the state that was asked for.
    #[error(transparent)]
    Target(#[from] PlanError),
    #[error(transparent)]
    Storage(#[from] backend::Error),
    #[error(
        "the snapshot of the full backup ends at entry {found}, but its name has entry {expected}"
    )]
    OtherFullBackup { found: RaftIndex, expected: RaftIndex },
    #[error("the segment belongs to cluster {found}, expected cluster {expected}")]
    OtherCluster { found: ClusterId, expected: ClusterId },
    #[error("entries {from} to {to} are missing")]
    Missing { from: RaftIndex, to: RaftIndex },
    /// A segment does not continue from the last applied entry.
    #[error(
        "the segments are not contiguous: the previous one ends with {expected}, but the next \
         one follows {found}"
    )]
    OtherEntry { expected: Joint, found: Joint },
    #[error("entry {index} is corrupt: {what}")]
    Entry { index: RaftIndex, what: String },
    /// The restored key space differs from that of the members.
    #[error(
        "hash mismatch after entry {index}: the restored data has hash {:08x}, but the cluster \
         recorded {:08x} at revision {}",
        found.hash, expected.hash, expected.revision
    )]
    Hash { index: RaftIndex, found: HashKv, expected: HashKv },
    #[error(
        "the restored data has revision {found}, but the cluster had reached {expected}, so its \
         members had different data. If it still runs, take a full backup. To restore this state \
         anyway, select the Raft index {index}"
    )]
    Revision { index: RaftIndex, found: i64, expected: i64 },
}

impl ReplayError {
    /// Returns whether the backup is corrupt, as opposed to a local failure or a release that is
    /// too old.
    pub fn is_corruption(&self) -> bool {
        match self {
            ReplayError::Storage(error) | ReplayError::Open(OpenError::Storage(error)) => {
                error.is_corruption()
            }
            ReplayError::Open(OpenError::OlderThanCluster(_)) => false,
            _ => true,
        }
    }
}
