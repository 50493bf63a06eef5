//! Decides what an operator must be told about a start revision, so that no revision falls in
//! silence.
//!
//! As long as no start is ahead of the clock, every served revision is behind it. A revision can
//! therefore fall only if this start is behind the clock, or if an earlier one was ahead. Both are
//! reported.

use mutants::{Mutant, is_on};

use super::{MARGIN, of_clock};

/// The members of one restore share its start revision for this long.
pub const SHARED_MS: u64 = 24 * 3_600_000;

/// How a start revision was determined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// By [`super::above`], during this restore.
    Clock,
    /// By adding `--bump-revision`, which may be 0, to the revision of a snapshot.
    Bumped,
    /// By a number in `--start-revision`.
    Given,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warning {
    /// Clients may have seen revisions up to `clock`.
    Behind { clock: i64 },
    /// A recent restore may have chosen the revision. It is right for a further member of that
    /// restore, and too low if that cluster has served. Without a record, both look the same.
    Shared,
    /// A later restore that follows the clock must add `bump`.
    Ahead { bump: i64 },
}

impl Warning {
    pub fn about(start: i64, choice: Choice, now_ms: u64) -> Option<Warning> {
        let clock = of_clock(now_ms);
        if start > clock {
            return Some(Warning::Ahead { bump: (start - clock).saturating_add(MARGIN) });
        }
        let is_recent = start >= of_clock(now_ms.saturating_sub(SHARED_MS));
        match choice {
            _ if start == clock => None,
            Choice::Clock => None,
            Choice::Bumped if is_on(Mutant::BumpFallsSilently) => None,
            Choice::Given if is_recent && is_on(Mutant::ReusedStartSilent) => None,
            Choice::Given if is_recent => Some(Warning::Shared),
            Choice::Bumped | Choice::Given => Some(Warning::Behind { clock }),
        }
    }
}
