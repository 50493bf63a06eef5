//! Decides whether a drawn fault has struck, has had nothing to strike, or fails the run.
//!
//! The load makes every member send packets and sync its WAL, so a fault that begins alone must
//! strike. One that overlaps another may find its victim idle. So may a full disk, because a member
//! reserves its space in advance.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{
    fault::{self, Fault},
    nemesis::Nemesis,
};
use crate::{cluster::Cluster, injection::Injection, process::PATIENCE};

const POLL: Duration = Duration::from_millis(10);

/// An active fault that has not been counted yet.
pub(super) struct Pending {
    pub(super) fault: Fault,
    /// One for each victim, or one for all links.
    pub(super) injections: Vec<Injection>,
    /// False if it was meant for the leader, but there was none.
    pub(super) has_target: bool,
}

impl Pending {
    fn has_struck(&self) -> bool {
        let has_victim = self.has_target && !self.injections.is_empty();
        has_victim && self.injections.iter().all(Injection::has_struck)
    }
}

impl Nemesis<'_> {
    /// Counts a new fault if it has struck, and otherwise keeps it until it is healed.
    pub(super) fn track(&mut self, pending: Pending) {
        pending.injections.iter().for_each(Injection::allow_miss);
        match pending.has_struck() {
            true => self.conclude(pending.fault, true),
            false => self.pending.push(pending),
        }
    }

    /// Counts the pending faults that have just been healed.
    pub(super) fn conclude_healed(&mut self, is_healed: impl Fn(&Fault) -> bool) {
        let healed = Vec::from_iter(self.pending.extract_if(.., |it| is_healed(&it.fault)));
        healed.iter().for_each(|it| self.conclude(it.fault, it.has_struck()));
    }

    pub(super) fn conclude(&mut self, fault: Fault, has_struck: bool) {
        if !has_struck {
            self.log(&format!("{fault} had nothing to strike"));
        }
        let counts = if has_struck { &mut self.summary.faults } else { &mut self.summary.missed };
        *counts.entry(fault).or_default() += 1;
    }

    /// Returns whether this fault has ever been injected, with or without effect.
    pub(crate) fn has_injected(&self, fault: Fault) -> bool {
        self.summary.faults.contains_key(&fault)
            || self.summary.missed.contains_key(&fault)
            || self.pending.iter().any(|it| it.fault == fault)
    }

    /// Returns a class of faults that the plan is meant to test, and of which none has struck.
    pub(super) fn untested_class(&self) -> Option<&'static [Fault]> {
        let classes = [
            (fault::DISK, self.plan.disks),
            (fault::VOLATILE, self.plan.power_loss),
            (fault::PROCESS, !self.plan.disks && !self.plan.power_loss),
            (fault::NETWORK, self.plan.wired),
        ];
        let mut planned = classes.into_iter().filter_map(|(class, is_on)| is_on.then_some(class));
        planned.find(|class| !class.iter().any(|fault| self.summary.faults.contains_key(fault)))
    }

    /// Waits until a fault of a link or a disk has struck, unless another fault is active.
    pub(super) async fn await_strike(
        &self,
        cluster: &mut Cluster,
        injection: &Injection,
    ) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !injection.has_struck() && !self.has_fault() {
            for slot in cluster.configured() {
                let member = cluster.member(slot);
                member.observe_freeze();
                // An exit is judged elsewhere, and can leave the victim idle.
                if member.pid().is_none() || member.ensure_alive().is_err() {
                    return Ok(());
                }
            }
            if Instant::now() > deadline {
                return injection.ensure_struck().context("under load, and with no other fault");
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{chaos::Plan, load::Clock};

    #[test]
    fn only_a_fault_that_strikes_its_target_counts_as_tested() {
        let plan = Plan { disks: true, ..Plan::default() };
        let mut nemesis = Nemesis::new(&plan, Clock::start());
        let fault = Fault::FreezeLeader;
        for (has_target, strikes) in [(true, false), (false, true), (true, true)] {
            assert_eq!(nemesis.untested_class(), Some(fault::DISK));
            let injection = Injection::new("a stall");
            nemesis.track(Pending { fault, injections: vec![injection.clone()], has_target });
            if strikes {
                injection.strike();
            }
            nemesis.conclude_healed(|_| true);
        }

        assert_eq!(nemesis.untested_class(), None);
        assert_eq!([nemesis.summary.faults[&fault], nemesis.summary.missed[&fault]], [1, 2]);
    }
}
