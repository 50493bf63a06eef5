//! The failure of a run, and the check that found it.

use std::fmt;

use member_core::wal_writer::WalError;
pub use mutants::Check;

/// A failure message is cut to this length, because it may quote large values.
const FAILURE_CHARS_MAX: usize = 6_000;

/// How the failure of a member begins whose WAL cannot be read.
pub(crate) const UNREADABLE_WAL: &str = "its WAL is unreadable";

/// The reason why a run or a member failed. A member's failure ends the run, unless an
/// [`Allowance`](crate::allowance::Allowance) excuses it.
#[derive(Debug, PartialEq)]
pub struct RunError {
    pub check: Check,
    pub what: String,
}

pub(crate) fn fail<T>(check: Check, what: impl fmt::Display) -> Result<T, RunError> {
    Err(RunError::new(check, what))
}

impl RunError {
    pub(crate) fn new(check: Check, what: impl fmt::Display) -> RunError {
        RunError { check, what: what.to_string() }
    }

    /// Adds where the failure occurred to its message.
    pub(crate) fn at(self, place: impl fmt::Display) -> RunError {
        RunError { what: format!("{place}: {}", self.what), ..self }
    }
}

impl From<WalError> for RunError {
    fn from(error: WalError) -> RunError {
        RunError::new(Check::Storage, error)
    }
}

impl From<backend::Error> for RunError {
    fn from(error: backend::Error) -> RunError {
        RunError::new(Check::Storage, error)
    }
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {:.FAILURE_CHARS_MAX$}", self.check, self.what)
    }
}

impl std::error::Error for RunError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_keeps_its_check_when_it_is_passed_on() {
        let failure = RunError::new(Check::Quota, "too much").at("member 2");
        assert_eq!(failure.to_string(), format!("[{}] member 2: too much", Check::Quota));
    }
}
