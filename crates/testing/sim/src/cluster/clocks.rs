//! The faults of the members' clocks, and by how much they can shorten a wait.

use std::{collections::BTreeMap, ops::RangeInclusive};

use crate::{allowance::Allowance, tally::excuse};

#[derive(Default)]
pub(super) struct Clocks {
    /// The speed of each member's clock, in thousandths.
    pub(super) paces: BTreeMap<u64, u64>,
    /// The member, the time and the distance of each jump, in milliseconds.
    pub(super) jumps: Vec<(u64, u64, u64)>,
}

/// A time that a member must let pass before it acts.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) length_ms: u64,
    /// The most of one clock jump that the member may count.
    pub(super) jump_ms_max: u64,
    pub(super) allowance: Allowance,
}

impl Clocks {
    /// Returns whether a period of simulated time covers a wait, if necessary with what the
    /// member's clock has gained in that period.
    pub(super) fn has_waited(
        &self,
        member: u64,
        period_ms: RangeInclusive<u64>,
        wait: Wait,
    ) -> bool {
        let passed_ms = period_ms.end().saturating_sub(*period_ms.start());
        if passed_ms >= wait.length_ms {
            return true;
        }

        let jumps =
            self.jumps.iter().filter(|(id, at_ms, _)| *id == member && period_ms.contains(at_ms));
        let jumped_ms: u64 = jumps.map(|(.., ms)| wait.jump_ms_max.min(*ms)).sum();
        let own_ms = (passed_ms * self.paces[&member]).div_ceil(1000) + jumped_ms;
        if own_ms < wait.length_ms {
            return false;
        }

        excuse(wait.allowance);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_shortened_only_by_what_the_members_own_clock_gained_during_it() {
        let clocks = Clocks { paces: [(1, 1000), (2, 1050)].into(), jumps: vec![(1, 5_000, 900)] };
        let allowance = Allowance::FastLeaseClock;
        let wait = Wait { length_ms: 2_100, jump_ms_max: 500, allowance };
        let waited = |member, period_ms| clocks.has_waited(member, period_ms, wait);

        assert!(waited(1, 0..=2_100) && !waited(1, 0..=2_099));
        assert!(waited(1, 4_000..=5_600) && !waited(1, 4_000..=5_599));
        assert!(waited(2, 4_000..=6_000) && !waited(2, 4_000..=5_999));
        assert_eq!(crate::tally::take().uses(allowance), 2);
    }
}
