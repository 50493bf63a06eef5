//! The readers that wait at a member.

use api::ids::Term;
use member_core::{
    reads::{HURRY_MS, Limits, Reads},
    renewals::{Renewals, Renewed},
};

use super::{boot::ELECTION_MS, history::Renewal};

/// As the server has them, but for the election timeouts in the first.
const LIMITS: Limits = Limits { timeout_ms: 5_000, retry_ms: 500, hurry_ms: HURRY_MS };

/// Who waits for a round.
pub(super) enum Waits {
    Read(usize),
    /// Whether the leader of a term led when it renewed a lease, or did not find it.
    Renewal {
        operation: usize,
        term: Term,
        asked_ms: u64,
        renewal: Renewal,
        renewed: Renewed,
    },
}

/// The readers of a member, the time at which their round is looked at next, and its renewals.
pub(super) struct Readers {
    pub(super) reads: Reads<Waits>,
    pub(super) due_ms: u64,
    pub(super) renewals: Renewals,
}

impl Default for Readers {
    fn default() -> Readers {
        Readers { reads: Reads::new(LIMITS), due_ms: 0, renewals: Renewals::new(ELECTION_MS) }
    }
}
