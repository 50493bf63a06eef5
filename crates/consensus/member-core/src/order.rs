//! The order of durable writes. Everything that survives a loss of power follows from this page.
//!
//! ```text
//! a change      1  entry in the log of a quorum, synced     before  it is applied anywhere
//!               2  entry applied here                       before  its client hears of it
//!               3  changes and index in the store, as one   before  a snapshot record of the log behind them
//!               4  that record, synced                      before  segments of the log before it go
//!
//! a vote        5  term and vote in the log, synced         before  the candidate hears of it
//!               6  the term of a leader without others      before  its learners get entries of it
//!
//! a snapshot    7  the database of the leader, checked      before  raft hears of it
//! of the        8  `.snap` file, then record of the log     before  the ready that raft gives out after it
//! leader        9  that ready, synced: the record counts    before  the store is replaced, and segments go
//!              10  the store, replaced as one transaction   before  anything is read from it, or told
//!              11  and then only                            its database goes
//! ```
//!
//! 1, 5 and 6 are kept by `replica` (`node/ready.rs`), 2 and 10 by [`crate::apply`], 3 by `backend::Window`
//! and [`crate::snapshots`], 4, 8 and 9 by [`crate::log`], 7 by whoever receives the database. A start makes good
//! what a crash between 9 and 10 has left: it finds a record that the store does not cover, and the
//! database for it.
//!
//! The functions below end the process where an order is broken: what would follow is lost data.

use api::ids::RaftIndex;

/// Rule 3: the log records a snapshot at `index`, and the store has everything up to `stored`.
pub(crate) fn record(index: RaftIndex, stored: RaftIndex) {
    assert!(
        index <= stored,
        "a snapshot of the log at {index} is recorded while the store is at {stored}"
    );
}
