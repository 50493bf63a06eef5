//! Counts the actions of a torture run, the claims that it checked, and what it excused.

use std::{collections::BTreeMap, fmt, time::Duration};

use clap::ValueEnum;

use super::schedule::{Action, Step};
use crate::ledger::{Allowance, Claim, Counts, Ground, name};

/// The counts of one or more seeds.
#[derive(Debug, Default)]
pub struct Tally {
    /// Seeds that passed.
    pub seeds: usize,
    /// Actions that were carried out and have struck, by name.
    pub actions: BTreeMap<String, usize>,
    /// Claims that were made and held.
    pub claims: BTreeMap<Claim, usize>,
    /// Deviations that were let pass.
    pub excuses: BTreeMap<Allowance, usize>,
    /// Swaps, by direction and kind of stop, and again by their circumstances.
    pub swaps: BTreeMap<String, usize>,
    /// A lower bound of the uses of each shortcut.
    pub shortcuts: BTreeMap<String, usize>,
    /// Outcomes that need no excuse, such as an action that did not apply.
    pub notes: BTreeMap<String, usize>,
    /// Requests with a response.
    pub requests: u64,
    /// Those of them that were made to a calm cluster.
    pub calm_requests: usize,
    /// The longest time from the end of a fault until a request was sent that it excused.
    pub longest_recovery: Duration,
}

impl Tally {
    pub(super) fn held(&mut self, claim: Claim) {
        *self.claims.entry(claim).or_default() += 1;
    }

    /// Returns how often a claim was checked.
    pub fn checks(&self, claim: Claim) -> usize {
        self.claims.get(&claim).copied().unwrap_or(0)
    }

    fn uses(&self, allowance: Allowance) -> usize {
        self.excuses.get(&allowance).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, counts: Counts) {
        for (claim, count) in counts.checks {
            *self.claims.entry(claim).or_default() += count;
        }
        for (allowance, count) in counts.excuses {
            *self.excuses.entry(allowance).or_default() += count;
        }
        for (what, count) in counts.notes {
            *self.notes.entry(what.to_owned()).or_default() += count;
        }
        self.longest_recovery = self.longest_recovery.max(counts.longest_recovery);
    }

    pub(super) fn count(&mut self, action: Action, has_struck: bool) {
        match has_struck {
            true => *self.actions.entry(action.to_string()).or_default() += 1,
            false => self.note(&format!("{action} had nothing to strike")),
        }
    }

    /// Describes the actions of these steps that have never applied to the cluster and struck.
    pub fn missed(&self, steps: &[Step]) -> Vec<String> {
        let names = steps.iter().flat_map(|step| &step.actions).map(Action::to_string);
        let missed = names.filter(|name| !self.actions.contains_key(name));
        missed.map(|name| format!("the action {name} never struck")).collect()
    }

    pub(super) fn note(&mut self, what: &str) {
        *self.notes.entry(what.to_owned()).or_default() += 1;
    }

    /// Returns what a run lacks to count as a test: actions, requests to a calm cluster, or a check
    /// of a `required` claim.
    pub fn missing(&self, required: &[Claim]) -> Vec<String> {
        let unchecked = required.iter().filter(|claim| self.checks(**claim) == 0);
        let mut missing: Vec<_> = unchecked
            .map(|claim| format!("the claim {:?} was never checked", name(claim)))
            .collect();
        missing.extend(self.actions.is_empty().then(|| "no step was carried out".to_owned()));
        missing.extend((self.calm_requests == 0).then(|| "no calm cluster responded".to_owned()));
        missing
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seeds passed: {}, with {} requests", self.seeds, self.requests)?;
        writeln!(f, "requests to a calm cluster: {}", self.calm_requests)?;
        writeln!(f, "latest excused request: sent {:.1?} after a fault", self.longest_recovery)?;

        writeln!(f, "claims and their allowances:\n  checked  excused")?;
        for &claim in Claim::value_variants() {
            let allowances = Allowance::value_variants().iter().filter(|it| it.claim() == claim);
            let excused: usize = allowances.clone().map(|it| self.uses(*it)).sum();
            writeln!(f, "{:>9}{excused:>9}  {}", self.checks(claim), name(&claim))?;
            for allowance in allowances.filter(|it| it.ground() == Ground::Circumstance) {
                writeln!(f, "{:>18}    {}", self.uses(*allowance), name(allowance))?;
            }
        }

        writeln!(f, "of these, excused for defects of the product:")?;
        for defect in Allowance::value_variants().iter().filter(|it| it.ground() == Ground::Defect)
        {
            let claim = name(&defect.claim());
            writeln!(f, "{:>18}    {} ({claim})", self.uses(*defect), name(defect))?;
        }

        for (title, counts) in [
            ("actions", &self.actions),
            ("swaps", &self.swaps),
            ("shortcuts taken, at least", &self.shortcuts),
            ("notes", &self.notes),
        ] {
            writeln!(f, "{title}:")?;
            counts.iter().try_for_each(|(name, count)| writeln!(f, "  {count:>5}  {name}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_that_had_nothing_to_strike_is_missed() {
        let step: Step = "isolate+full-disk".parse().unwrap();
        let mut tally = Tally::default();
        tally.count(step.actions[0], true);
        tally.count(step.actions[1], false);
        assert_eq!(tally.missed(&[step]), ["the action full-disk never struck"]);
    }

    #[test]
    fn a_run_that_tested_nothing_is_not_a_success() {
        let mut tally = Tally::default();
        assert_eq!(tally.missing(&[Claim::Doctor]).len(), 3);
        tally.actions.insert("kill".into(), 1);
        tally.calm_requests = 1;
        tally.held(Claim::Doctor);
        assert_eq!(tally.missing(&[Claim::Doctor, Claim::Restore]).len(), 1);
    }
}
