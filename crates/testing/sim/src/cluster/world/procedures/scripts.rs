//! The procedures. Each draws its variant, and the pauses between its steps.

use ::repair::{reports::Fault, rules::advice::Remedy};
use rand::RngExt;

use super::{Fleet, History, Mode, checks::Cause};
use crate::{
    cluster::world::driver::Site,
    verdict::{Check, RunError, fail},
};

const PRODUCTION: [usize; 3] = [0, 1, 2];
const STAGING: [usize; 3] = [3, 4, 5];
/// The rounds within which every member has asked its peers and callers twice.
const NOTICE_ROUNDS: u64 = 25;

impl Fleet {
    pub(super) fn run_script(&mut self) -> Result<(), RunError> {
        match self.rng.random_range(0..16) {
            0..3 => self.clone_for_staging(),
            3..7 => self.restore_first_member(),
            7 => self.force_in_place(),
            8 => self.reuse_address(),
            11 => self.miss_an_addition(),
            12 if self.mode != Mode::Automatic && self.rng.random() => self.move_unannounced(),
            9 | 10 if self.mode != Mode::Default => self.heal_corrupt_rows(),
            13 | 14 => self.abandon_recovery(),
            15 if self.mode != Mode::Automatic => self.recover_beside_empty_members(),
            _ => self.recover_beside_old_members(),
        }
    }

    /// Makes a staging cluster from a copy of one volume, while it can reach the original.
    fn clone_for_staging(&mut self) -> Result<(), RunError> {
        if self.mode != Mode::Automatic && self.rng.random_bool(0.3) {
            self.hosts.iter_mut().for_each(|host| host.server.runs_etcd = self.rng.random());
        }
        let production = &PRODUCTION[..self.rng.random_range(1..=3)];
        self.found(production)?;

        let source = self.rng.random_range(0..production.len());
        let clone = STAGING[0];
        self.note("volumes are cloned", source);
        let copy = self.hosts[source].server.copy_volume(self.rng.random());
        self.install(clone, Some(copy), History::Second);
        let can_tell = !self.server(source).runs_etcd && !self.server(clone).runs_etcd;
        if production.len() > 1 && can_tell && self.rng.random() {
            self.start_duplicate(clone)?;
        }
        if production.len() > 1 || self.rng.random() {
            self.force(clone, &[clone])?;
        } else {
            self.start(clone, &[clone]);
            self.await_writes(Check::ProcedureEnds, &[clone])?;
        }

        let staging = &STAGING[..self.rng.random_range(2..=3)];
        self.update_address(clone)?;
        if self.rng.random_bool(0.3) {
            self.restart(source);
        }
        self.grow(staging)?;
        self.expect_both(&[production, staging].concat())
    }

    /// Starts the copy of one of several members without `--force-new-cluster`.
    fn start_duplicate(&mut self, clone: usize) -> Result<(), RunError> {
        self.start(clone, &[clone]);
        self.wait_until(Check::CopyWaits, "the copy has started", |fleet| {
            let server = fleet.server(clone);
            server.live().is_some() || matches!(server.remedy(), Some(Remedy::SeparateCopy(_)))
        })?;
        self.expect_held(clone)
    }

    fn expect_held(&mut self, at: usize) -> Result<(), RunError> {
        for _ in 0..NOTICE_ROUNDS {
            if self.server(at).live().is_some() {
                return fail(Check::CopyWaits, format!("the copy on host {at} takes part in Raft"));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Expects the hosts of two histories to keep serving, and to report each other's calls.
    fn expect_both(&mut self, hosts: &[usize]) -> Result<(), RunError> {
        self.wait(NOTICE_ROUNDS)?;
        self.await_writes(Check::QuorumKept, hosts)?;
        self.wait_until(Check::ForksApart, "the forks are reported", |fleet| {
            hosts.iter().all(|at| fleet.reports_callers(*at))
        })
    }

    /// Gives the first member of a grown cluster data in which it is alone under the same IDs,
    /// while none, one or both of the others run.
    fn restore_first_member(&mut self) -> Result<(), RunError> {
        self.found(&[0])?;
        let old = match self.mode != Mode::Automatic && self.rng.random() {
            // A restore starts a new Raft log, and derives the IDs from the flags again.
            true => self.first_volume(0, &[0], ""),
            false => self.hosts[0].server.copy_volume(self.rng.random()),
        };
        self.grow(&PRODUCTION)?;
        self.await_writes(Check::ProcedureEnds, &PRODUCTION)?;

        let running = [0, 1, 1, 2, 2][self.rng.random_range(0..5_usize)];
        self.note("sole voters return on old data", running);
        (1 + running..3).for_each(|at| self.stop(at));
        self.install(0, Some(old), History::Second);
        self.hosts[0].cause = Some(Cause::OldData);
        self.wait_up_to(NOTICE_ROUNDS)?;
        let listed = if self.rng.random() { &PRODUCTION[..] } else { &[0] };
        self.start(0, listed);
        if running == 2 {
            return self.give_way_to_quorum();
        }

        // With the flag, even a member without a quorum holds it back.
        if self.mode == Mode::Automatic {
            self.wait_up_to(2 * NOTICE_ROUNDS)?;
            self.stop(1);
        }
        self.await_writes(Check::NoVerdict, &[0])?;
        self.wait_up_to(NOTICE_ROUNDS)?;
        self.bring_old_members_back()
    }

    /// Starts the original's quorum while the restored member runs, which may have grown by then.
    fn bring_old_members_back(&mut self) -> Result<(), RunError> {
        let has_grown = self.rng.random_bool(0.7);
        if has_grown {
            self.stop(1);
            self.grow(&[0, 3])?;
        }

        self.start(1, &PRODUCTION);
        self.start(2, &PRODUCTION);
        if has_grown { self.expect_both(&[0, 1, 2, 3]) } else { self.give_way_to_quorum() }
    }

    /// Expects the restored member to wait while the others serve, and then resolves that.
    fn give_way_to_quorum(&mut self) -> Result<(), RunError> {
        self.await_writes(Check::QuorumKept, &[1, 2])?;
        self.wait_until(Check::CopyWaits, "the old data is held back", |fleet| {
            let remedy = fleet.server(0).remedy();
            matches!(remedy, Some(Remedy::JudgeWitness(_) | Remedy::DropOutdated { .. }))
        })?;

        if self.mode == Mode::Automatic {
            self.install(0, None, History::Original);
            self.start(0, &PRODUCTION);
            return self.await_writes(Check::ProcedureEnds, &PRODUCTION);
        }

        self.expect_held(0)?;
        self.stop(2);
        match self.rng.random_range(0..3) {
            0 => self.stop(1),
            1 => self.restart(0),
            _ => {}
        }
        self.await_writes(Check::NoVerdict, &[0])
    }

    /// Forces a member at its own address, whether or not the others run, and adds them again.
    fn force_in_place(&mut self) -> Result<(), RunError> {
        self.found(&PRODUCTION)?;
        for at in [1, 2] {
            self.hosts[at].cause = Some(Cause::Forced);
            if self.rng.random() {
                self.stop(at);
            }
        }
        self.force(0, &PRODUCTION)?;
        self.wait_up_to(NOTICE_ROUNDS)?;

        if self.mode == Mode::Automatic {
            self.restart(1);
            self.restart(2);
        } else {
            self.stop(2);
            self.grow(&PRODUCTION)?;
        }
        self.await_writes(Check::ProcedureEnds, &PRODUCTION)
    }

    /// Lets a voter return to a leader that was added while it was down, and so is a stranger.
    fn miss_an_addition(&mut self) -> Result<(), RunError> {
        self.found(&[0, 1, 2, 3])?;
        self.stop(3);
        self.add(&[0, 1, 2, 4])?;
        self.move_leader(4)?;

        self.restart(3);
        self.await_writes(Check::ProcedureEnds, &[3])
    }

    /// Starts a member at an address that its peers do not have, as when its name resolves late.
    fn move_unannounced(&mut self) -> Result<(), RunError> {
        self.found(&PRODUCTION)?;
        self.stop(2);
        self.wait_up_to(NOTICE_ROUNDS)?;

        self.note("volumes are moved", 2);
        let volume = self.hosts[2].server.volume.take();
        self.install(3, volume, History::Original);
        self.start(3, &[3]);
        self.await_writes(Check::ProcedureEnds, &[0, 1, 3])
    }

    /// Starts an unrelated cluster at the address of a lost member.
    fn reuse_address(&mut self) -> Result<(), RunError> {
        self.found(&PRODUCTION)?;

        self.install(0, Some(self.first_volume(0, &[0], "unrelated")), History::Second);
        self.hosts[0].server.runs_etcd = self.mode == Mode::Automatic || self.rng.random();
        self.start(0, &[0]);
        self.wait(NOTICE_ROUNDS)?;
        self.await_writes(Check::QuorumKept, &PRODUCTION)
    }

    /// Recovers a member that is cut off, and perhaps rolls it back to etcd. That must stop the
    /// others, even if they have a quorum or one of them waits to be healed.
    fn recover_beside_old_members(&mut self) -> Result<(), RunError> {
        self.found(&PRODUCTION)?;
        self.hosts[0].is_cut_off = true;
        self.recover(0)?;
        if self.rng.random() {
            self.note("recovered hosts return to etcd", 0);
            self.restart(0);
            self.hosts[0].server.runs_etcd = true;
        }
        if self.mode != Mode::Default && self.rng.random_bool(0.7) {
            self.restart(1);
            self.hosts[1].server.volume().fault = Some(Fault::Files("it is corrupt".to_owned()));
        }

        self.hosts[0].is_cut_off = false;
        self.hosts[1].cause = Some(Cause::Recovered);
        self.hosts[2].cause = Some(Cause::Recovered);
        self.wait_until(Check::ProcedureEnds, "the old members are fenced", |fleet| {
            fleet.hosts[1..3].iter().all(|host| {
                let is_fenced = host.server.volume.iter().any(|it| it.fence.is_some());
                host.history == History::Second || is_fenced && host.server.live().is_none()
            })
        })?;
        self.await_writes(Check::ProcedureEnds, &[0])
    }

    /// Lets a running member find corrupt rows, and restarts hosts while it heals.
    fn heal_corrupt_rows(&mut self) -> Result<(), RunError> {
        self.found(&PRODUCTION)?;

        let victim = self.rng.random_range(0..3);
        self.note("hosts find corrupt rows", victim);
        self.hosts[victim].server.volume().fault = Some(Fault::Rows("it is corrupt".to_owned()));
        self.hosts[victim].cause = Some(Cause::Corrupted);
        for _ in 0..self.rng.random_range(0..4) {
            self.wait_up_to(12)?;
            let at = self.rng.random_range(0..3);
            self.restart(at);
        }

        self.wait_until(Check::ProcedureEnds, "it heals", |it| {
            it.server(victim).fault().is_none()
        })?;
        self.await_writes(Check::ProcedureEnds, &PRODUCTION)
    }
}
