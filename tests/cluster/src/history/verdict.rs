//! The results of the checkers.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Ok,
    Violation(Violation),
    /// The check is undecided, because it reached a limit or part of the history is unknown.
    Unknown(String),
}

impl Verdict {
    pub fn is_ok(&self) -> bool {
        *self == Verdict::Ok
    }
}

/// A broken rule, with the operations that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The short name of the rule.
    pub rule: &'static str,
    /// What was observed, and what was expected.
    pub message: String,
    /// The start and end of the violation, on the clock of the history.
    pub window: (u64, u64),
    /// The relevant operations, as indexes into [`crate::history::History::operations`].
    pub operations: Vec<usize>,
}

impl Violation {
    pub fn new(rule: &'static str, at: u64, message: String) -> Violation {
        Violation { rule, message, window: (at, at), operations: Vec::new() }
    }

    /// Adds the operations that show the violation.
    pub fn with(mut self, operations: &[usize]) -> Violation {
        self.operations.extend_from_slice(operations);
        self
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, to) = self.window;
        write!(f, "{}: {} (", self.rule, self.message)?;
        write!(f, "{}..{} ms", from / 1_000_000, to / 1_000_000)?;
        if !self.operations.is_empty() {
            write!(f, ", operations {:?}", self.operations)?;
        }
        write!(f, ")")
    }
}

/// The first violations in the order of discovery, and the count of all.
#[derive(Clone, Debug, Default)]
pub struct Violations {
    pub kept: Vec<Violation>,
    /// Returns the number of all violations, including those that were not stored.
    pub count: usize,
}

/// The number of violations that are stored in full. A single bug can cause thousands.
const KEPT: usize = 50;

impl Violations {
    pub fn push(&mut self, violation: Violation) {
        self.count += 1;
        if self.kept.len() < KEPT {
            self.kept.push(violation);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the first violation as a verdict, or `Ok` if there is none.
    pub fn verdict(&self) -> Verdict {
        self.kept.first().map_or(Verdict::Ok, |first| Verdict::Violation(first.clone()))
    }
}
