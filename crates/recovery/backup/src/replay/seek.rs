//! Finds the state at a point in time from the timestamps that a replay passes.
//!
//! The replay stops at the first exact timestamp that is not before the target, so the state has
//! every write that was acknowledged before the target. The state is accepted only if a timestamp
//! also shows that its last write was sent before the target.

use api::ids::Term;
use mutants::{Mutant, is_on};

use crate::{
    plan::{Nearest, Point, Reason},
    segment::{Mark, SAMPLING_MS, TOLERANCE_MS},
};

#[derive(Clone, Copy, Debug)]
pub(super) struct Seek {
    target_ms: u64,
    trusted_ms: (u64, u64),
    /// The last point that is known to have no write from after the target.
    before: Point,
    /// Whether a write was applied that may have been sent after the target.
    has_doubt: bool,
    /// The term at the previous timestamp, if that one was exact.
    exact_in: Option<Term>,
    /// Whether the state is known to be right only to within [`SAMPLING_MS`].
    is_coarse: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The current state is the one at the target.
    Exact,
    /// The current state may also have writes from up to [`SAMPLING_MS`] after the target, which
    /// the given point lacks.
    Coarse(Point),
    /// The state at the target cannot be determined.
    Not(Reason, Nearest),
}

impl Seek {
    /// Starts at a full backup that is not later than the target.
    pub(super) fn new(
        target_ms: u64,
        trusted_ms: (u64, u64),
        full_backup: Point,
        term: Term,
    ) -> Seek {
        let exact_in = Some(term);
        Seek {
            target_ms,
            trusted_ms,
            before: full_backup,
            has_doubt: false,
            exact_in,
            is_coarse: false,
        }
    }

    /// Notes that an entry has changed data.
    pub(super) fn wrote(&mut self) {
        self.has_doubt = !is_on(Mutant::RestoreTakesLaterState);
    }

    /// Passes a timestamp at the point `here`, whose entry has the given term. Returns the result
    /// if the replay must stop.
    pub(super) fn pass(&mut self, mark: Mark, here: Point, term: Term) -> Option<Found> {
        let late_ms = mark.time_ms.saturating_sub(self.target_ms);
        // One leader sampled without a break, so the writes were committed right after the previous
        // sample.
        let is_next_sample = mark.exact && self.exact_in == Some(term);
        if late_ms <= TOLERANCE_MS {
            self.has_doubt = false;
        } else if self.has_doubt && mark.sampled && (is_next_sample || late_ms <= SAMPLING_MS) {
            self.has_doubt = false;
            self.is_coarse = true;
        }
        if late_ms == 0 {
            self.before = here;
        }
        self.exact_in = mark.exact.then_some(term);

        // A segment with sampled timestamps is named after the last one even if that is not exact,
        // and such a time is shown as the end of a span.
        let may_end_span = mark.sampled && mark.time_ms == self.target_ms;
        let covers_target = mark.exact && mark.time_ms >= self.target_ms;
        if !covers_target && !may_end_span {
            return None;
        }

        let nearest = |after| Nearest { before: Some(self.before), after };
        Some(if self.before.time_ms < self.trusted_ms.0 || mark.time_ms > self.trusted_ms.1 {
            let after = Some(here).filter(|here| here.index > self.before.index);
            Found::Not(Reason::ClockJumped, nearest(after))
        } else if self.has_doubt {
            Found::Not(Reason::NoTimestamps, nearest(Some(here)))
        } else if self.is_coarse {
            Found::Coarse(self.before)
        } else {
            Found::Exact
        })
    }

    /// Returns the nearest points when the entries end at `end` without a result.
    pub(super) fn nearest(&self, end: Point) -> Nearest {
        match self.has_doubt || self.is_coarse {
            true => Nearest { before: Some(self.before), after: Some(end) },
            false => Nearest { before: Some(end), after: None },
        }
    }
}
