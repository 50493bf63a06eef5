//! What clients asked about a lease, and what they were answered.

/// What became of one lease.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The lease.
    pub id: i64,
    /// What was done to it, in any order.
    pub actions: Vec<Action>,
}

/// One request about a lease.
#[derive(Clone, Copy, Debug)]
pub struct Action {
    /// When it was sent.
    pub invoked: u64,
    /// When it was answered or given up.
    pub returned: u64,
    /// What it was and how it ended.
    pub kind: Kind,
}

/// What a request about a lease was, and its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Granted or renewed, for so many nanoseconds.
    Lives {
        /// The answered time to live.
        ttl: u64,
    },
    /// A grant or a renewal without an answer, which may have had an effect.
    MayLive {
        /// The time to live that was asked for, in nanoseconds.
        ttl: u64,
    },
    /// Answered that there is no such lease.
    Gone,
    /// A revocation was sent, answered or not.
    Revoked,
}
