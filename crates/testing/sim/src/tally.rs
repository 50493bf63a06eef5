//! Counts how often each check ran, each allowance was used and each fault struck.
//!
//! A run has one thread, so the counts belong to the thread. A run only adds to them and never
//! reads them, so they cannot influence it.

mod strike;

use std::cell::RefCell;

pub use self::strike::Strike;
use crate::{allowance::Allowance, verdict::Check};

#[derive(Clone, Debug, PartialEq)]
pub struct Tally {
    runs: [u64; Check::ALL.len()],
    uses: [u64; Allowance::ALL.len()],
    strikes: [u64; Strike::ALL.len()],
}

thread_local! {
    static TALLY: RefCell<Tally> = RefCell::default();
}

/// Counts one comparison by a check, whether it passes, fails or is then excused.
pub fn ran(check: Check) {
    TALLY.with_borrow_mut(|tally| tally.runs[check as usize] += 1);
}

/// Counts one case that would have failed without this allowance.
pub fn excuse(allowance: Allowance) {
    TALLY.with_borrow_mut(|tally| tally.uses[allowance as usize] += 1);
}

pub fn struck(strike: Strike) {
    TALLY.with_borrow_mut(|tally| tally.strikes[strike as usize] += 1);
}

/// Returns what this thread has counted since the last call.
pub fn take() -> Tally {
    TALLY.take()
}

impl Default for Tally {
    fn default() -> Tally {
        Tally {
            runs: [0; Check::ALL.len()],
            uses: [0; Allowance::ALL.len()],
            strikes: [0; Strike::ALL.len()],
        }
    }
}

impl Tally {
    pub fn runs(&self, check: Check) -> u64 {
        self.runs[check as usize]
    }

    pub fn strikes(&self, strike: Strike) -> u64 {
        self.strikes[strike as usize]
    }

    pub fn uses(&self, allowance: Allowance) -> u64 {
        self.uses[allowance as usize]
    }
}
