//! The least number of checks that a long run needs of every claim.
//!
//! Drawn seeds can miss a drill by chance. A run therefore ends with the drills of the claims that
//! are short of checks, and fails only if even those do not check them.

use std::time::Duration;

use clap::ValueEnum;

use super::{
    schedule::{self, Action, Config, Drill, Facilities, Origin, Step},
    tally::Tally,
};
use crate::{
    chaos::fault::Fault,
    ledger::{Claim, name},
};

/// Every claim needs one check, and another for each such part of a run.
const PERIOD: Duration = Duration::from_secs(15 * 60);
/// The number of schedules in a row that may add none of the missing checks.
const FRUITLESS_MAX: usize = 3;

pub struct Floor {
    checks: usize,
    /// The number of checks that were missing before each additional schedule.
    missing: Vec<usize>,
}

impl Floor {
    pub fn of(run: Duration) -> Floor {
        Floor { checks: 1 + (run.as_secs() / PERIOD.as_secs()) as usize, missing: Vec::new() }
    }

    fn short_claims(&self, tally: &Tally) -> Vec<Claim> {
        let all = Claim::value_variants().iter().copied();
        all.filter(|claim| tally.checks(*claim) < self.checks).collect()
    }

    /// Describes the claims that have too few checks.
    pub fn shortfalls(&self, tally: &Tally) -> Vec<String> {
        let describe = |claim| {
            let count = tally.checks(claim);
            format!("the claim {:?} has {count} of {} checks", name(&claim), self.checks)
        };
        self.short_claims(tally).into_iter().map(describe).collect()
    }

    /// Returns a seed after `last`, and steps that check the claims which have too few checks.
    /// Returns `None` if there are no such claims, or if their drills keep missing them.
    pub fn next_schedule(&mut self, tally: &Tally, last: u64) -> Option<(u64, Vec<Step>)> {
        let claims = self.short_claims(tally);
        let missing: usize = claims.iter().map(|claim| self.checks - tally.checks(*claim)).sum();
        let fruitless = self.missing.iter().filter(|earlier| **earlier == missing).count();
        if missing == 0 || fruitless == FRUITLESS_MAX {
            return None;
        }
        self.missing.push(missing);

        let mut seeds = (1..).map(|more| last.wrapping_add(more));
        let seed = seeds.find(|seed| suits(&schedule::draw(*seed, Facilities::ALL).0, &claims))?;
        let mut actions: Vec<Action> = claims.into_iter().map(action_for).collect();
        actions.dedup();
        let step = |action| Step { actions: vec![action], seed: seed as u16 };
        Some((seed, actions.into_iter().map(step).collect()))
    }
}

/// Returns whether a cluster is quick to test, and every drill applies to it.
fn suits(config: &Config, claims: &[Claim]) -> bool {
    let is_plain = config.members == 3
        && config.origin == Origin::Oxetcd
        && config.memory_mib.is_none()
        && config.old_versions == 0;
    let has_all = config.backup && config.volatile && config.short_log;
    is_plain && has_all && config.paging == claims.contains(&Claim::Paging)
}

fn action_for(claim: Claim) -> Action {
    Action::Drill(match claim {
        Claim::History | Claim::ServerLog | Claim::Requests | Claim::Commands | Claim::Doctor => {
            Drill::Doctor
        }
        Claim::Exits | Claim::Durability => Drill::CrashAfterWrite,
        Claim::Compaction => Drill::Compact,
        Claim::Defragmentation => return Action::Fault(Fault::Defragment),
        Claim::BackupStatus | Claim::Restore => Drill::TestRestore,
        // The slow reader only needs some time without faults.
        Claim::Paging | Claim::RestoreToRevision | Claim::RestoreToTime => Drill::RestorePoints,
        Claim::Recovery | Claim::OneCluster => Drill::RecoverTwice,
        Claim::Repair => Drill::CorruptBackend,
        Claim::Membership => Drill::ConcurrentChanges,
        Claim::Swap | Claim::Renewal => Drill::SwapInRenewal,
        Claim::EtcdCanStart => Drill::SwapJoiner,
        Claim::Conversion | Claim::ConversionPowerLoss => Drill::ConvertPages,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_fails_the_run_only_if_its_own_drill_keeps_missing_it() {
        let mut floor = Floor::of(PERIOD);
        let mut tally = Tally::default();
        tally.claims.extend(Claim::value_variants().iter().map(|claim| (*claim, 2)));
        assert!(floor.next_schedule(&tally, 1).is_none() && floor.shortfalls(&tally).is_empty());

        tally.claims.insert(Claim::RestoreToTime, 1);
        for _ in 0..FRUITLESS_MAX {
            let (_, steps) = floor.next_schedule(&tally, 1).unwrap();
            assert_eq!(steps[0].actions, [Action::Drill(Drill::RestorePoints)]);
        }
        assert!(floor.next_schedule(&tally, 1).is_none());
        assert_eq!(floor.shortfalls(&tally), [r#"the claim "restore-to-time" has 1 of 2 checks"#]);
    }
}
