//! Injects faults at random times.

use api::ids::MemberId;
use raft_node::Input;
use rand::RngExt;
use vfs::fault::{Fault, Operation};

use super::{Event, World, reconfiguration::removal};
use crate::{
    cluster::{disk::EIO, member::Ended, swarm::FaultKind},
    tally::{Strike, struck},
    verdict::RunError,
};

impl World {
    pub(super) fn plan_faults(&mut self) {
        for kind in FaultKind::ALL {
            self.plan(kind);
        }
    }

    fn plan(&mut self, kind: FaultKind) {
        let Some(mean) = self.swarm.mean_ms(kind) else { return };
        let delay = self.rng.random_range(mean * 100..mean * 2000);
        self.after(delay, Event::Fault(kind));
    }

    pub(super) fn fault(&mut self, kind: FaultKind) -> Result<(), RunError> {
        if !self.faulty {
            return Ok(());
        }
        self.plan(kind);
        let running = self.running();
        if running.is_empty() {
            return Ok(());
        }

        let victim = running[self.rng.random_range(0..running.len())];
        match kind {
            FaultKind::Membership if self.waits_for_autopilot() => {}
            FaultKind::Crash => {
                self.count("losses of power and killed processes");
                let mid_write = self.rng.random();
                self.crash(victim, mid_write)?;
            }
            FaultKind::Blackout => {
                self.count("blackouts");
                for id in running {
                    let mid_write = self.rng.random();
                    self.crash(id, mid_write)?;
                }
            }
            FaultKind::Partition => self.partition(),
            FaultKind::Pause => {
                self.count("pauses");
                // A paused leader is replaced without noticing it.
                let leader = self.leader().filter(|_| self.rng.random_bool(0.5));
                let victim = leader.unwrap_or(victim);
                let longest = if self.rng.random_bool(0.3) { 15_000_000 } else { 5_000_000 };
                let length = self.rng.random_range(100_000..longest);
                self.slot(victim).paused_until_us = self.now_us + length;
            }
            FaultKind::DiskFailure => {
                self.count("disk failures");
                let operation = match self.rng.random_range(0..3) {
                    0 => Operation::Write,
                    _ => Operation::Sync,
                };
                let nth = self.rng.random_range(1..4);
                if let Some(live) = &mut self.slot(victim).live {
                    live.plan_disk_failure(operation, nth, Fault::Error(EIO));
                }
            }
            FaultKind::FullDisk => self.fill_disk(victim),
            FaultKind::Corruption => self.corrupt(victim)?,
            FaultKind::ClockJump => {
                self.count("clock jumps");
                let ms = self.rng.random_range(10..5_000);
                struck(Strike::ClockJump);
                self.slot(victim).clock_ahead_ms += ms;
                let jump = (victim, self.now_us / 1000, ms);
                self.history.clocks.jumps.push(jump);
            }
            FaultKind::Defragmentation => {
                self.count("defragmentations");
                let now_ms = self.clock(victim);
                self.attempt(victim, |live| live.defragment(now_ms))?;
                if self.rng.random_bool(0.3) {
                    self.crash(victim, false)?;
                }
            }
            FaultKind::Transfer => {
                self.count("transfers");
                let leader = self.leader();
                if let Some(leader) = leader {
                    self.feed(leader, Input::TransferLeader(MemberId(victim)))?;
                }
            }
            FaultKind::Membership => self.change_members()?,
            FaultKind::Stop => self.stop(victim)?,
        }
        Ok(())
    }

    /// Makes the next WAL write, which may partly succeed, or the next backend commit fail with a
    /// full disk.
    fn fill_disk(&mut self, victim: u64) {
        self.count("full disks");
        let store = self.rng.random();
        let bytes = self.rng.random_range(0..200);
        let Some(live) = &mut self.slot(victim).live else { return };
        match store {
            true => live.workers.env.backend.fill(),
            // The WAL tries once more after it has released its reserved space.
            false => {
                for nth in [1, 2] {
                    live.plan_disk_failure(Operation::Write, nth, Fault::ShortWrite(bytes));
                }
            }
        }
    }

    /// Returns whether a corrupt member has not been removed yet.
    pub(super) fn is_replacing(&self) -> bool {
        self.slots.values().any(|slot| slot.is_corrupt && !slot.gone)
    }

    /// Heals or removes a corrupt member, and retries until that has succeeded. A new member is
    /// added later by the ordinary membership changes.
    pub(super) fn replace(&mut self, member: u64) -> Result<(), RunError> {
        if self.heal(member)? {
            return Ok(());
        }
        let ids: Vec<u64> = self.slots.keys().copied().collect();
        if ids.iter().any(|id| self.is_removed(*id, member)) {
            self.slot(member).gone = true;
            self.members_changed_us = self.now_us;
            return Ok(());
        }
        self.after(2_000_000, Event::Replace { member });
        let Some(leader) = self.leader() else { return Ok(()) };
        self.propose_change(leader, removal(member))
    }

    /// Cuts a member's power or kills its process, and restarts it later. A kill is sometimes
    /// followed by a power loss, to check that the restarted member does not rely on unsynced
    /// writes.
    pub(super) fn crash(&mut self, member: u64, mid_write: bool) -> Result<(), RunError> {
        let killed = self.rng.random_bool(0.3);
        let off_us = self.end_life(member, mid_write, killed)?;
        if killed && self.faulty && self.rng.random_bool(0.3) {
            let later = off_us + self.rng.random_range(1_000..300_000);
            self.after(later, Event::PowerLoss { member });
        }
        Ok(())
    }

    /// Cuts a member's power, for example soon after a kill or before a leader has saved its term.
    pub(super) fn lose_power(&mut self, member: u64) -> Result<(), RunError> {
        if !self.faulty {
            return Ok(());
        }
        if self.slots[&member].live.is_some() {
            self.count("losses of power soon after a kill, or before a term is saved");
        }
        self.end_life(member, false, false).map(|_| ())
    }

    /// Stops a member abruptly, and returns the delay until its restart.
    fn end_life(&mut self, member: u64, mid_write: bool, killed: bool) -> Result<u64, RunError> {
        let seed = (!killed).then(|| self.rng.random());
        let longest = if self.rng.random_bool(0.3) { 100_000 } else { 4_000_000 };
        let off_us = self.rng.random_range(1_000..longest);
        if killed {
            self.count("of all ends: only the process");
        }
        let now_ms = self.clock(member);
        if let Some(live) = self.slot(member).live.as_mut().filter(|_| mid_write) {
            let outputs = live.tear(seed, now_ms);
            self.handle_visible_outputs(member, outputs)?;
        }
        let slot = self.slot(member);
        let Some(live) = slot.live.take() else { return Ok(off_us) };
        slot.disk = Some(live.crash(seed));
        struck(if killed { Strike::Kill } else { Strike::PowerLoss });
        slot.paused_until_us = 0;
        if killed {
            self.close_sockets(member);
        }
        self.disconnect_clients(member);
        self.after(off_us, Event::Start { member });
        Ok(off_us)
    }

    /// Begins a graceful stop, usually of the leader, which first transfers leadership and waits
    /// briefly.
    fn stop(&mut self, victim: u64) -> Result<(), RunError> {
        let leader = self.leader().filter(|_| self.rng.random_bool(0.7));
        let member = leader.unwrap_or(victim);
        let voters = self.voters();
        let others: Vec<u64> = voters.into_iter().filter(|id| *id != member).collect();
        let transferee = others.get(self.rng.random_range(0..others.len().max(1))).copied();
        if let (Some(_), Some(transferee)) = (leader, transferee) {
            self.feed(member, Input::TransferLeader(MemberId(transferee)))?;
        }
        let delay = self.rng.random_range(1_000..1_100_000);
        let life = self.slots[&member].life;
        self.after(delay, Event::End { member, life });
        Ok(())
    }

    /// Completes a graceful stop. The backend must keep every applied entry, even after a power
    /// loss.
    pub(super) fn stop_gracefully(&mut self, member: u64, life: u64) -> Result<(), RunError> {
        if !self.faulty || !self.lives(member, life) || self.slots[&member].is_corrupt {
            return Ok(());
        }
        self.count("members stopped in order");
        let now_ms = self.clock(member);
        let seed = self.rng.random();
        let off_us = self.rng.random_range(1_000..2_000_000);
        let Some(live) = self.slot(member).live.take() else { return Ok(()) };
        let Ended { disk, outputs, applied, is_injected } = live.end(seed, now_ms);
        self.handle_visible_outputs(member, outputs)?;
        let slot = self.slot(member);
        slot.disk = Some(disk);
        match applied {
            Ok(applied) => slot.kept = applied,
            Err(_) if is_injected => {}
            Err(fatal) => return self.found_corruption(member, fatal),
        }
        slot.paused_until_us = 0;
        self.close_sockets(member);
        self.disconnect_clients(member);
        self.after(off_us, Event::Start { member });
        Ok(())
    }

    /// Cuts links: it isolates one member, splits the cluster in two, or cuts random links in one
    /// direction.
    fn partition(&mut self) {
        self.count("partitions");
        let ids: Vec<u64> = self.slots.keys().copied().collect();
        let shape = self.rng.random_range(0..3);
        let alone = ids[self.rng.random_range(0..ids.len())];
        let half: Vec<bool> = ids.iter().map(|_| self.rng.random()).collect();
        for (a, from) in ids.iter().enumerate() {
            for (b, to) in ids.iter().enumerate() {
                let cut = match shape {
                    0 => *from == alone || *to == alone,
                    1 => half[a] != half[b],
                    _ => self.rng.random_bool(0.3),
                };
                if cut && from != to {
                    self.cut.insert((*from, *to));
                    // A firewall that rejects connections makes a running member look dead.
                    if self.rng.random_bool(0.3) {
                        self.after(0, Event::Gone { member: *from, observer: *to });
                    }
                }
            }
        }
        let length = self.rng.random_range(100_000..8_000_000);
        self.after(length, Event::Heal);
    }

    pub(super) fn leader(&self) -> Option<u64> {
        self.slots.keys().copied().find(|id| self.leads(*id))
    }

    /// Returns whether the member is running and considers itself the leader.
    pub(super) fn leads(&self, member: u64) -> bool {
        self.live(member).is_some_and(|live| live.leads())
    }

    /// Stops a member permanently.
    pub(super) fn stop_removed(&mut self, member: u64) {
        let slot = self.slot(member);
        slot.live = None;
        slot.disk = None;
        slot.gone = true;
        self.disconnect_clients(member);
    }
}
