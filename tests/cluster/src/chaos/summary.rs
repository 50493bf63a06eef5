//! The report of a chaos run.

use std::{collections::BTreeMap, fmt, time::Duration};

use super::fault::Fault;
use crate::judgement::Judgement;

#[derive(Debug, Default)]
pub struct Summary {
    pub seed: u64,
    /// The descriptions of the members' executables.
    pub members: Vec<String>,
    pub voters: usize,
    /// How long faults were injected.
    pub duration: Duration,
    pub faults: BTreeMap<Fault, usize>,
    /// Membership changes and leadership transfers that were refused or timed out.
    pub failed_changes: usize,
    /// Removed members that exited on their own.
    pub removed_exited: usize,
    /// Removed members that had to be killed after ten seconds.
    pub removed_killed: usize,
    /// File system changes that were unsynced at a power loss.
    pub unsynced: usize,
    /// How many of those were lost, entirely or in part.
    pub lost: usize,
    /// Processes that exited, as expected, because their disk was full or failing.
    pub exits_for_disk: usize,
    /// The numbers of delivered and dropped packets.
    pub packets: Option<(u64, u64)>,
    /// Panics and unexpected exits.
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
        writeln!(f, "changes refused or unanswered, then tried again: {}", self.failed_changes)?;
        let Summary { removed_exited, removed_killed, .. } = self;
        writeln!(
            f,
            "removed members: {removed_exited} ended by themselves, {removed_killed} had to be killed"
        )?;
        if self.unsynced + self.exits_for_disk > 0 {
            let Summary { unsynced, lost, exits_for_disk, .. } = self;
            writeln!(
                f,
                "disks: of {unsynced} changes without a sync {lost} lost with the power; \
                 {exits_for_disk} processes ended for a full or failing disk"
            )?;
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
