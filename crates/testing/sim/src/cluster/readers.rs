//! The reads and lease renewals that wait at a member for a ReadIndex round.

use api::ids::Term;
use member_core::{
    reads::{HURRY_MS, Limits, Reads},
    renewals::{Renewals, Renewed},
};

use super::{boot::ELECTION_MS, history::Renewal};

/// The server's limits, except that its timeout also includes election timeouts.
const LIMITS: Limits = Limits { timeout_ms: 5_000, retry_ms: 500, hurry_ms: HURRY_MS };

/// An operation that waits for a round.
pub(super) enum Waiter {
    Read(usize),
    /// A renewal whose result is valid only if the member still led in `term`.
    Renewal {
        operation: usize,
        term: Term,
        asked_ms: u64,
        renewal: Renewal,
        renewed: Renewed,
    },
}

/// The waiting operations of a member, the time of the next step of their round, and its renewals.
pub(super) struct Readers {
    pub(super) reads: Reads<Waiter>,
    pub(super) due_ms: u64,
    pub(super) renewals: Renewals,
}

impl Default for Readers {
    fn default() -> Readers {
        Readers { reads: Reads::new(LIMITS), due_ms: 0, renewals: Renewals::new(ELECTION_MS) }
    }
}
