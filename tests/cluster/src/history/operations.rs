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
}

/// A request for a compaction. It may take effect at any later time, even without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    pub invoked: u64,
    pub revision: i64,
}
