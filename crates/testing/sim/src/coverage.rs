//! Adds up the tallies of many seeds, and finds the checks that have hardly run and the faults
//! that have hardly struck.

use std::collections::BTreeMap;

use crate::{
    allowance::{Allowance, Cause},
    tally::{Strike, Tally},
    verdict::Check,
};

/// The floor: each check must be effective in one of this many seeds.
pub const FLOOR_SEEDS: u64 = 200;
/// With fewer seeds, a rare check could miss the floor by chance.
pub const SEEDS_MIN: u64 = 1_000;

#[derive(Debug, Default)]
pub struct Coverage {
    seeds: u64,
    checks: BTreeMap<Check, Counts>,
    allowances: BTreeMap<Allowance, u64>,
    /// The number of seeds in which each fault has struck.
    strikes: BTreeMap<Strike, u64>,
}

#[derive(Debug, Default)]
struct Counts {
    ran: u64,
    excused: u64,
    /// The seeds in which the check was effective: it ran more often than it was excused.
    seeds: u64,
}

impl Coverage {
    pub fn add_seed(&mut self, tally: &Tally) {
        self.seeds += 1;
        for allowance in Allowance::ALL {
            *self.allowances.entry(*allowance).or_default() += tally.uses(*allowance);
        }
        for strike in Strike::ALL {
            *self.strikes.entry(*strike).or_default() += u64::from(tally.strikes(*strike) > 0);
        }

        // The product's assertions run where the simulator cannot count them.
        for check in Check::ALL.iter().filter(|check| **check != Check::Assertion) {
            let ran = tally.runs(*check);
            let excused: u64 = Allowance::of(*check).map(|it| tally.uses(it)).sum();
            let counts = self.checks.entry(*check).or_default();
            counts.ran += ran;
            counts.excused += excused;
            counts.seeds += u64::from(ran > excused);
        }
    }

    /// Returns the checks below the floor, or `None` if there are too few seeds to tell.
    pub fn below_floor(&self) -> Option<Vec<Check>> {
        let rare = self.checks.iter().filter(|(_, counts)| counts.seeds * FLOOR_SEEDS < self.seeds);
        (self.seeds >= SEEDS_MIN).then(|| rare.map(|(check, _)| *check).collect())
    }

    /// Returns the faults that have not struck in one seed for every full [`SEEDS_MIN`]. This floor
    /// is lower than that of the checks, because some faults need several rare draws.
    pub fn rare_faults(&self) -> Vec<Strike> {
        let rare = self.strikes.iter().filter(|(_, seeds)| **seeds < self.seeds / SEEDS_MIN);
        rare.map(|(strike, _)| *strike).collect()
    }

    pub fn summary(&self) -> String {
        let mut lines = vec!["seeds in which a fault struck".to_owned()];
        lines.extend(self.strikes.iter().map(|(strike, seeds)| format!("{seeds:>10} {strike:?}")));

        lines.extend(["checks".to_owned(), "       ran   excused  in seeds".to_owned()]);
        for (check, Counts { ran, excused, seeds }) in &self.checks {
            lines.push(format!("{ran:>10}{excused:>10}{seeds:>10} {check}"));
        }

        for cause in Cause::ALL {
            lines.push(format!("allowances for {}", cause.title()));
            for (allowance, uses) in self.allowances.iter().filter(|(it, _)| it.cause() == cause) {
                lines.push(format!("{uses:>10} {allowance:?} [{}]", allowance.check()));
            }
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tally::{excuse, ran, struck, take};

    /// Adds up seeds in which all other checks run, and `quota` stands for the quota's check.
    fn coverage(seeds: u64, quota: impl Fn(u64)) -> Coverage {
        let mut coverage = Coverage::default();
        for seed in 0..seeds {
            Check::ALL.iter().copied().filter(|check| *check != Check::Quota).for_each(ran);
            quota(seed);
            coverage.add_seed(&take());
        }
        coverage
    }

    #[test]
    fn a_check_must_run_in_enough_seeds_however_often_it_runs_in_each() {
        let in_first =
            |count| move |seed| (0..100).filter(|_| seed < count).for_each(|_| ran(Check::Quota));
        assert_eq!(coverage(1_000, in_first(5)).below_floor(), Some(vec![]));
        assert_eq!(coverage(1_000, in_first(4)).below_floor(), Some(vec![Check::Quota]));
        assert_eq!(coverage(999, in_first(0)).below_floor(), None);
    }

    #[test]
    fn a_check_that_is_always_excused_is_below_the_floor() {
        let coverage = coverage(1_000, |_| {
            ran(Check::Quota);
            excuse(Allowance::SparseFile);
        });
        assert_eq!(coverage.below_floor(), Some(vec![Check::Quota]));
        assert!(coverage.summary().contains("      1000      1000         0 quota:"));
        assert!(coverage.summary().contains("      1000 SparseFile"));
    }

    #[test]
    fn a_fault_must_strike_in_one_seed_of_a_thousand() {
        let pauses_once = |seed| {
            let strikes = Strike::ALL.iter().copied();
            strikes.filter(|it| *it != Strike::Pause || seed == 0).for_each(struck);
        };
        assert_eq!(coverage(1_000, pauses_once).rare_faults(), []);
        assert_eq!(coverage(2_000, pauses_once).rare_faults(), [Strike::Pause]);
    }

    #[test]
    fn the_summary_lists_defects_apart() {
        let summary = coverage(1, |_| ()).summary();
        let (defects, others) = summary.split_once("allowances for injected faults").unwrap();
        assert!(defects.contains("SparseFile") && !defects.contains("DiskError"));
        assert!(others.contains("DiskError") && !others.contains("SparseFile"));
    }
}
