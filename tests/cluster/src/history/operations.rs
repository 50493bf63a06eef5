//! A recorded history: what the checks judge.

pub mod lease;
mod operation;
pub mod watch;

pub use self::operation::{
    Compare, Consistency, Event, Kv, Operation, Outcome, Relation, Request, Response, Step,
    StepResult, Target, in_range, show,
};

/// All that was recorded of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// What clients asked for, in any order.
    pub operations: Vec<Operation>,
    /// What watchers were sent.
    pub watches: Vec<watch::Record>,
    /// What became of leases.
    pub leases: Vec<lease::Record>,
}
