//! The data types of a recorded history.

pub mod lease;
mod operation;
pub mod watch;

pub use self::operation::{
    Compare, Consistency, Event, Kv, Operation, Outcome, Relation, Request, Response, Step,
    StepResult, Target, in_range, show,
};

#[derive(Clone, Debug, Default)]
pub struct History {
    /// The clients' requests, in any order.
    pub operations: Vec<Operation>,
    pub watches: Vec<watch::Record>,
    pub leases: Vec<lease::Record>,
    /// Every compaction that may have taken effect, in any order.
    pub compactions: Vec<Compaction>,
    /// The last revision of the writes that [aged](crate::age) the store before any other request.
    /// The search for a linearization starts after them with no keys, so it rejects a linearizable
    /// read of a key that they have left. The other checkers treat them like any write.
    pub aged_until: i64,
}

/// A request for a compaction. It may take effect at any later time, even without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    pub invoked: u64,
    pub revision: i64,
}
