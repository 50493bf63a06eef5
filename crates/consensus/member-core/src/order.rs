//! The order of durable writes. Recovery after a power loss depends on these rules.
//!
//! ```text
//!                  this is done                                before this
//! a write       1  a quorum has synced the entry to its WAL    any member applies it
//!               2  this member has applied the entry           its client gets a response
//!               3  its changes and index are in the backend,   the WAL records a later snapshot
//!                  and that snapshot's .snap file is synced
//!               4  that snapshot record is synced              earlier WAL segments are purged
//!
//! a vote        5  the term and vote are synced to the WAL     the candidate receives the vote
//!               6  a sole voter has synced its term            learners get that term's entries
//!
//! a snapshot    7  the received database is verified           Raft receives the snapshot message
//! from the      8  the .snap file, then the WAL record         the following ready is written
//! leader        9  that ready is synced                        the backend is replaced, or
//!                                                              segments are purged
//!              10  the backend is replaced in one transaction  anything in it is read or reported
//!              11  the backend is replaced                     the received database is deleted
//!
//! a membership 12  this member has synced its commit index     it applies the change
//! change
//!
//! the backend  13  this member's own WAL has synced the entry  its changes reach the backend, and
//!                                                              so any snapshot
//! ```
//!
//! `raft-node` (`node/ready.rs`) enforces rules 1, 5, 6 and 12, and [`crate::apply`] enforces 2
//! and 10. `backend::Window` and [`crate::snapshots`] enforce 3 for the backend,
//! [`crate::wal_writer`] enforces the rest of it, 4, 8 and 9, and the receiver of the database
//! enforces 7. After a crash between 9 and 10, startup finds a record that the backend does not
//! cover, and installs the received database. For rule 13, [`crate::store::Parts::flush`] waits for
//! [`crate::consensus::Job::Durable`].
//!
//! The function below panics if its rule is violated, because continuing would lose data.

use api::ids::RaftIndex;

/// Checks rule 3 before a snapshot at `index` is recorded. The backend contains everything up to
/// `stored`.
pub(crate) fn record(index: RaftIndex, stored: RaftIndex) {
    assert!(
        index <= stored,
        "a snapshot of the log at {index} is recorded while the store is at {stored}"
    );
}
