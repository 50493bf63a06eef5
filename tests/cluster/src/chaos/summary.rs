//! The report of a chaos run.

use std::{collections::BTreeMap, fmt, time::Duration};

use super::fault::Fault;
use crate::{
    judgement::Judgement,
    ledger::{Allowance, name},
};

#[derive(Debug, Default)]
pub struct Summary {
    pub seed: u64,
    /// The descriptions of the members' executables.
    pub members: Vec<String>,
    pub voters: usize,
    /// How long faults were injected.
    pub duration: Duration,
    /// The faults that have struck.
    pub faults: BTreeMap<Fault, usize>,
    /// The faults that have had nothing to strike.
    pub missed: BTreeMap<Fault, usize>,
    /// The deviations that were let pass.
    pub excuses: BTreeMap<Allowance, usize>,
    /// File system changes that were unsynced at a power loss.
    pub unsynced: usize,
    /// How many of those were lost, entirely or in part.
    pub lost: usize,
    /// The numbers of delivered and dropped packets.
    pub packets: Option<(u64, u64)>,
    /// Panics, and exits and errors that nothing excuses.
    pub crashes: Vec<String>,
    pub judgement: Judgement,
}

impl Summary {
    pub fn is_ok(&self) -> bool {
        self.judgement.is_ok() && self.crashes.is_empty()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { seed, voters, .. } = self;
        let members = self.members.join(", ");
        writeln!(f, "chaos: seed {seed}, {voters} members ({members}), {:.0?}", self.duration)?;
        let faults: usize = self.faults.values().sum();
        writeln!(f, "faults: {faults}")?;
        for (fault, count) in &self.faults {
            writeln!(f, "  {fault:<24} {count}")?;
        }
        writeln!(f, "had nothing to strike:")?;
        for (fault, count) in &self.missed {
            writeln!(f, "  {fault:<24} {count}")?;
        }
        writeln!(f, "excused:")?;
        for (allowance, count) in &self.excuses {
            writeln!(f, "  {:<24} {count}", name(allowance))?;
        }

        if self.unsynced > 0 {
            let Summary { unsynced, lost, .. } = self;
            writeln!(f, "disks: of {unsynced} changes without a sync {lost} lost with the power")?;
        }
        if let Some((carried, dropped)) = self.packets {
            writeln!(f, "packets: {carried} carried, {dropped} dropped")?;
        }
        write!(f, "{}", self.judgement)?;
        writeln!(f, "crashes: {}", self.crashes.len())?;
        for crash in &self.crashes {
            writeln!(f, "- {crash}")?;
        }
        write!(f, "result: {}", if self.is_ok() { "PASSED" } else { "FAILED" })
    }
}
