//! Corrupts disks, and decides which failures of a member that explains. Apart from reporting the
//! file in which a bit was flipped, a corrupt member must pass the same checks as any other.

use rand::RngExt;

use super::{Event, World};
use crate::{
    allowance::Allowance,
    cluster::member::wal_dir,
    tally::{Strike, excuse, struck},
    verdict::{Check, RunError, UNREADABLE_WAL},
};

/// After this long, a membership change has taken effect or is lost.
const CHANGE_US: u64 = 20_000_000;

/// What a member says about a row that fails its checksum.
const CORRUPT_ROW: &str = "the backend is corrupt: ";

/// Where the simulator has flipped a bit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Damage {
    Wal,
    Backend,
}

impl Damage {
    fn allowance_for(self, failure: &RunError) -> Option<Allowance> {
        match (self, failure.check) {
            (Damage::Backend, _) if failure.what.contains(CORRUPT_ROW) => {
                Some(Allowance::CorruptRow)
            }
            (Damage::Wal, Check::Restart) if failure.what.contains(UNREADABLE_WAL) => {
                Some(Allowance::CorruptWal)
            }
            (Damage::Wal, Check::Rollback) if failure.what.contains(UNREADABLE_WAL) => {
                Some(Allowance::CorruptOldSegment)
            }
            _ => None,
        }
    }
}

impl World {
    /// Crashes a member, and flips a bit on its disk or wipes the disk. This affects one member at
    /// a time, and only if the others keep a quorum.
    pub(super) fn corrupt(&mut self, victim: u64) -> Result<(), RunError> {
        // An operator finishes one membership change before starting the next.
        let changed = self.members_changed_us;
        let is_changing = changed > 0 && self.now_us < changed + CHANGE_US;
        let mut voters = self.voters();
        voters.retain(|id| self.slots.get(id).is_some_and(|slot| !slot.gone));
        if voters.len() < 3 || !voters.contains(&victim) {
            return Ok(());
        }
        if is_changing || self.is_replacing() || self.waits_for_autopilot() {
            excuse(Allowance::OneLossAtATime);
            return Ok(());
        }

        self.crash(victim, false)?;
        let kind = self.rng.random_range(0..5);
        let seed = self.rng.random();
        let has_lmdb = self.swarm.tuning.lmdb;
        let slot = self.slot(victim);
        let Some(disk) = &mut slot.disk else { return Ok(()) };
        let (fault, damage, is_done) = match kind {
            0 => ("wiped disks", None, true),
            1 | 2 if has_lmdb => {
                ("bits turned over in stores", Some(Damage::Backend), disk.corrupt_backend(seed))
            }
            _ => {
                ("bits turned over in logs", Some(Damage::Wal), disk.corrupt_wal(&wal_dir(), seed))
            }
        };
        if !is_done {
            return Ok(());
        }

        slot.is_corrupt = true;
        slot.damage = damage;
        self.count(fault);
        struck(match damage {
            None => Strike::WipedDisk,
            Some(Damage::Wal) => Strike::FlippedWal,
            Some(Damage::Backend) => Strike::FlippedBackend,
        });
        if damage.is_none() {
            self.retire(victim);
        }
        Ok(())
    }

    /// Returns the failure of a member, unless it reports the damage that its disk has.
    pub(super) fn excuse_damage(&self, member: u64, failure: RunError) -> Result<(), RunError> {
        let Some(damage) = self.slots[&member].damage else {
            return Err(failure.at(format!("member {member}")));
        };
        match damage.allowance_for(&failure) {
            Some(allowance) => excuse(allowance),
            None => return Err(failure.at(format!("member {member} with a corrupt {damage:?}"))),
        }
        Ok(())
    }

    /// Handles a failure that stops a member. If its damage explains that, it is replaced.
    pub(super) fn found_corruption(
        &mut self,
        member: u64,
        failure: RunError,
    ) -> Result<(), RunError> {
        self.excuse_damage(member, failure)?;
        self.retire(member);
        Ok(())
    }

    /// Replaces a corrupt member that still runs after the faults. The server's periodic scrub is
    /// not simulated.
    pub(super) fn scrub(&mut self, member: u64) {
        excuse(Allowance::DormantCorruption);
        self.retire(member);
    }

    fn retire(&mut self, member: u64) {
        let slot = self.slot(member);
        slot.live = None;
        slot.disk = None;
        self.disconnect_clients(member);
        self.count("damaged members replaced");
        self.after(1_000_000, Event::Replace { member });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_explains_only_the_report_of_its_own_file() {
        let wal = RunError::new(Check::Restart, "crc mismatch").at(UNREADABLE_WAL);
        let row = RunError::new(Check::Storage, CORRUPT_ROW);
        let other = RunError::new(Check::Storage, "a row is missing");
        let lost = RunError::new(Check::DurableEntries, raft_node::Refusal::LogLost);
        let judge = |damage: Damage| [&wal, &row, &other, &lost].map(|it| damage.allowance_for(it));

        assert_eq!(judge(Damage::Wal), [Some(Allowance::CorruptWal), None, None, None]);
        assert_eq!(judge(Damage::Backend), [None, Some(Allowance::CorruptRow), None, None]);
    }
}
