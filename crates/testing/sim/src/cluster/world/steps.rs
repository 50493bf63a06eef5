//! The event loop, which runs each event and schedules the resulting work of its member.

use ::backup::shipper::Event as ShipperEvent;
use api::ids::MemberId;
use raft_node::Input;
use rand::RngExt;

use super::{Event, Slot, Task, World, single_fault::SLOW_SYNC_US};
use crate::{
    cluster::{
        disk::ENOSPC,
        member::{Live, Output},
    },
    tally::{Strike, ran, struck},
    verdict::{Check, RunError, fail},
};

/// The interval between Raft ticks.
const TICK_US: u64 = 100_000;
/// How often a member runs its storage work, and commits if that is due.
const FLUSH_US: u64 = 100_000;
/// How often the lessor is ticked.
const LEASES_US: u64 = 500_000;
/// The extra duration of a sync of the term that a power loss will interrupt, so that peers learn
/// of the term first.
const UNSAVED_US: u64 = 400_000;
const STALL_US_MAX: u64 = 400_000;
const SLOW_CHORE_US_MAX: u64 = 12_000_000;

impl World {
    pub(super) fn step(&mut self) -> Result<(), RunError> {
        let Some(((at, sequence), event)) = self.events.pop_first() else {
            return fail(Check::Liveness, "nothing is due any more");
        };
        self.now_us = self.now_us.max(at);
        if let Some(until) = self.postponed(&event) {
            struck(Strike::Pause);
            self.events.insert((until, sequence), event);
            return Ok(());
        }

        self.mix(at);
        match event {
            Event::Start { member } => self.start(member)?,
            Event::Task { member, life, task } => {
                if self.lives(member, life) {
                    self.run_task(member, task)?;
                }
            }
            Event::Deliver(packet) => self.deliver(*packet)?,
            Event::SnapshotStatus { from, to, delivered } => {
                let to = MemberId(to);
                self.feed(from, Input::SnapshotStatus { to, delivered })?;
            }
            Event::Gone { member, observer } => {
                self.feed(observer, Input::Gone(MemberId(member)))?
            }
            Event::Retry { client, operation } => self.retry(client, operation)?,
            Event::Replace { member } => self.replace(member)?,
            Event::Client(client) => self.client_acts(client)?,
            Event::Operator => self.operator_acts()?,
            Event::Probe { member } => self.probe(member)?,
            Event::LateRead { member } => self.read_late(member)?,
            Event::Sample => self.sample()?,
            Event::GiveUp { client, operation } => self.client_gives_up(client, operation),
            Event::Fault(kind) => self.fault(kind)?,
            Event::Exit { member } => self.stop_removed(member),
            Event::Heal => self.cut.clear(),
            Event::PowerLoss { member } => self.lose_power(member)?,
            Event::End { member, life } => self.stop_gracefully(member, life)?,
            Event::Bucket { member, life, number, request } => {
                self.bucket(member, life, number, *request);
            }
            Event::Backup(incident) => self.incident(incident)?,
        }
        Ok(())
    }

    fn run_task(&mut self, member: u64, task: Task) -> Result<(), RunError> {
        let now_ms = self.clock(member);
        match task {
            Task::Tick => {
                self.schedule(TICK_US * self.slots[&member].tick_pace / 1000, member, Task::Tick);
                self.report_priority(member);
                self.dial_peers(member);
                self.feed(member, Input::Tick)?;
                self.note_lateness(member);
                Ok(())
            }
            Task::Timer => self.attempt(member, |live| live.settle(now_ms)),
            Task::Write => self.write(member),
            Task::Chore => {
                self.slot(member).is_chore_planned = false;
                self.attempt(member, |live| live.workers.run_chore())
            }
            Task::Apply => {
                self.slot(member).applying = false;
                self.attempt(member, |live| live.apply(now_ms))?;
                self.run_rounds(member)
            }
            Task::Flush => {
                self.schedule(FLUSH_US, member, Task::Flush);
                let steps = self.swarm.tuning.steps(&mut self.rng);
                self.attempt(member, |live| live.run_storage(steps, now_ms))?;
                self.compare_hashes(member)
            }
            Task::Leases => {
                self.schedule(LEASES_US, member, Task::Leases);
                self.with(member, |live| live.tick_leases(now_ms))
            }
            Task::Watch => {
                self.plan_watch_turn(member);
                self.watch_turn(member)
            }
            Task::Reads => self.run_rounds(member),
            Task::ExtendTrust => self.extend_trust(member),
            Task::Revoke { leases, term, decided } => self.revoke(member, leases, term, decided),
            Task::Ship => self.ship(member),
            Task::Shipped { number, response } => {
                self.notify_shipper(member, ShipperEvent::Done { number, response: *response })
            }
        }
    }

    /// Returns the time until which an event must wait because its member is paused.
    pub(super) fn postponed(&self, event: &Event) -> Option<u64> {
        let member = match event {
            Event::Task { member, .. } => member,
            Event::SnapshotStatus { from, .. } => from,
            Event::Gone { observer, .. } => observer,
            Event::Deliver(packet) => &packet.message.to,
            _ => return None,
        };
        let until = self.slots.get(member)?.paused_until_us;
        (until > self.now_us).then_some(until)
    }

    /// Adds a value to the digest of the run.
    pub(super) fn mix(&mut self, value: u64) {
        self.report.digest =
            (self.report.digest.rotate_left(5) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    pub(super) fn lives(&self, member: u64, life: u64) -> bool {
        self.slots.get(&member).is_some_and(|slot| slot.live.is_some() && slot.life == life)
    }

    pub(super) fn start(&mut self, member: u64) -> Result<(), RunError> {
        let seed = self.rng.random();
        let pace =
            self.rng.random_range(if self.single_fault.is_some() { 1000..1010 } else { 900..1100 });
        let slot = self.slot(member);
        let Some(disk) = slot.disk.take() else { return Ok(()) };

        let live = match Live::start(slot.identity.clone(), disk, seed) {
            Ok(live) => slot.live.insert(live),
            Err(failure) => return self.found_corruption(member, failure.at("cannot start")),
        };

        let applied = live.applied();
        let kept = slot.kept;
        if applied < kept {
            let what = format!("member {member} stopped at entry {kept} and starts at {applied}");
            return fail(Check::Restart, what);
        }
        let checked = live.check_wal_for_etcd().and_then(|()| live.check_snapshot_file());
        checked.or_else(|failure| self.excuse_damage(member, failure))?;
        self.check_vote_is_kept(member)?;
        self.check_change_is_kept(member)?;

        let slot = self.slot(member);
        slot.life += 1;
        if slot.is_corrupt && !self.faulty {
            self.scrub(member);
            return Ok(());
        }

        let slot = self.slot(member);
        slot.writing = false;
        slot.applying = false;
        slot.is_chore_planned = false;
        slot.tick_pace = pace;
        self.schedule(pace, member, Task::Tick);
        self.schedule(FLUSH_US, member, Task::Flush);
        self.schedule(LEASES_US, member, Task::Leases);
        self.plan_watch_turn(member);
        self.begin_shipping(member);
        self.with(member, |_| ())
    }

    /// Checks that a member that has just started cannot vote a second time in a term.
    fn check_vote_is_kept(&self, member: u64) -> Result<(), RunError> {
        let Slot { live: Some(live), granted: (term, candidate), .. } = &self.slots[&member] else {
            return Ok(());
        };
        if *term > 0 {
            ran(Check::DurableVotes);
        }
        let status = live.consensus.node().status();
        let is_bound = status.vote.0 == *candidate || status.vote == raft_node::ABSTENTION;
        if status.term.0 > *term || status.term.0 == *term && is_bound {
            return Ok(());
        }
        fail(
            Check::DurableVotes,
            format!("member {member} has forgotten its vote for {candidate} in term {term}"),
        )
    }

    /// Passes an input to a member, if it is running.
    pub(super) fn feed(&mut self, member: u64, input: Input) -> Result<(), RunError> {
        let now_ms = self.clock(member);
        self.attempt(member, |live| live.handle(input, now_ms))
    }

    /// Calls `act` on a running member, and handles its output.
    pub(super) fn with(
        &mut self,
        member: u64,
        act: impl FnOnce(&mut Live),
    ) -> Result<(), RunError> {
        self.attempt(member, |live| {
            act(live);
            Ok(())
        })
    }

    /// Like `with`, but `act` may fail, which stops the member.
    pub(super) fn attempt(
        &mut self,
        member: u64,
        act: impl FnOnce(&mut Live) -> Result<(), RunError>,
    ) -> Result<(), RunError> {
        let Some(live) = &mut self.slot(member).live else { return Ok(()) };
        let outcome = act(live);

        let outputs = std::mem::take(&mut live.workers.env.outputs);
        if let Err(fatal) = outcome {
            let is_injected = live.workers.env.excuse_injected(&fatal);
            if is_injected {
                let is_full = fatal.what.contains(&format!("(os error {ENOSPC})"));
                struck(if is_full { Strike::FullDisk } else { Strike::FailedDisk });
            }
            self.handle_visible_outputs(member, outputs)?;
            return match is_injected {
                true => self.crash(member, false),
                false => self.found_corruption(member, fatal),
            };
        }

        for output in outputs {
            self.handle_output(member, output)?;
        }
        self.schedule_jobs(member);
        self.schedule_chore(member);
        self.set_timer(member);
        Ok(())
    }

    /// Handles the output of a member that has since stopped, as far as others have seen it.
    pub(super) fn handle_visible_outputs(
        &mut self,
        member: u64,
        outputs: Vec<Output>,
    ) -> Result<(), RunError> {
        let mut visible = outputs.into_iter().filter(Output::is_visible);
        visible.try_for_each(|output| self.handle_output(member, output))
    }

    /// Occasionally compares the hash of a member's backend with those of others at the same index.
    pub(super) fn compare_hashes(&mut self, member: u64) -> Result<(), RunError> {
        let is_sampled = self.rng.random_bool(0.1);
        let slot = &self.slots[&member];
        let Some(live) = slot.live.as_ref().filter(|live| is_sampled && live.is_settled()) else {
            return Ok(());
        };
        let hash = match live.try_hash() {
            Ok(hash) => hash,
            Err(failure) => return self.excuse_damage(member, failure),
        };
        if self.swarm.tuning.lmdb {
            live.check_size().map_err(|failure| failure.at(format!("member {member}")))?;
        }

        let index = live.applied().0;
        let (known, first) = *self.hashes.entry(index).or_insert((hash, member));
        if first != member {
            ran(Check::Hashes);
            self.report.hashes += 1;
        }
        if known == hash {
            return Ok(());
        }
        fail(Check::Hashes, format!("member {member} differs from others after entry {index}"))
    }

    fn set_timer(&mut self, member: u64) {
        let due_in_ms = self.live(member).and_then(|live| live.consensus.node().due_in_ms());
        let Some(delay_us) = due_in_ms.map(|ms| ms.max(1) * 1000) else { return };
        let due_us = self.now_us + delay_us;
        if !(self.now_us + 1..=due_us).contains(&self.slots[&member].timer_us) {
            self.slot(member).timer_us = due_us;
            self.schedule(delay_us, member, Task::Timer);
        }
    }

    /// Schedules the next jobs of the WAL and the state machine.
    pub(super) fn schedule_jobs(&mut self, member: u64) {
        let (least, most) = self.swarm.sync_us;
        let mut sync_us = self.rng.random_range(least..most);
        let slow = self.rng.random_range(0..1000) < self.swarm.slow_syncs && self.faulty;
        let is_slow_disk = |(slow, _): &(u64, u64)| *slow == member && self.faulty;
        let slow_disk = self.swarm.slow_disk.filter(is_slow_disk);
        // Only one factor applies, because both together would outlast the run.
        sync_us *= slow_disk.map_or(if slow { 100 } else { 1 }, |(_, times)| times);
        if self.single_fault.is_some_and(|it| it.slow == member) {
            sync_us = SLOW_SYNC_US;
        }

        let mut apply_us = self.rng.random_range(1..500);
        let stalls = self.faulty && self.rng.random_range(0..1000) < self.swarm.apply_stalls;
        let stall_us = self.rng.random_range(1..STALL_US_MAX);
        let install_us = self.rng.random_range(1..3_000_000);

        let slot = self.slot(member);
        let Some(live) = &slot.live else { return };
        let write = live.must_write() && !slot.writing;
        // Only a member that needs no other vote can lead before its term is saved.
        let unsaved = write && live.leads() && live.term().0 > live.workers.vote.0;
        let apply = live.must_apply() && !slot.applying;
        slot.writing |= write;
        slot.applying |= apply;

        // A backlog is applied without further stalls, so that it cannot grow without limit.
        if stalls && live.workers.commits.len() == 1 {
            apply_us = stall_us;
        }
        if live.must_install() && self.faulty {
            apply_us = install_us;
        }
        if write && slow {
            struck(Strike::SlowSync);
            self.count("slow syncs");
        }
        if unsaved && self.faulty && self.rng.random_bool(0.3) {
            sync_us += UNSAVED_US;
            self.after(sync_us - 1, Event::PowerLoss { member });
        }

        if write {
            self.schedule(sync_us, member, Task::Write);
        }
        if apply {
            let stalled_us = self.slots[&member].stalled_until_us.saturating_sub(self.now_us);
            self.schedule(apply_us.max(stalled_us), member, Task::Apply);
        }
    }

    /// Schedules the WAL's chore, which is sometimes so slow that later snapshots overtake it.
    fn schedule_chore(&mut self, member: u64) {
        let has_chore = self.live(member).is_some_and(|live| live.workers.chore.is_some());
        if !has_chore || std::mem::replace(&mut self.slot(member).is_chore_planned, true) {
            return;
        }

        // A member that is cut off is the most likely to get a snapshot from the leader next.
        let is_cut_off = self.cut.iter().any(|(_, to)| *to == member);
        let is_slow = self.faulty && self.rng.random_bool(if is_cut_off { 0.5 } else { 0.05 });
        let longest = if is_slow { SLOW_CHORE_US_MAX } else { 2 * self.swarm.sync_us.1 };
        let delay_us = self.rng.random_range(0..longest);
        self.schedule(delay_us, member, Task::Chore);
    }

    fn write(&mut self, member: u64) -> Result<(), RunError> {
        let now_ms = self.clock(member);
        self.slot(member).writing = false;
        let overtakes = self.live(member).is_some_and(Live::overtakes_chore);
        if overtakes && self.faulty && self.rng.random_bool(0.5) {
            self.count("crashes while a snapshot overtakes a chore");
            return self.crash(member, true);
        }

        self.attempt(member, |live| live.write(now_ms))?;
        let voted = |live: &mut Live| std::mem::take(&mut live.workers.voted);
        let voted = self.slot(member).live.as_mut().is_some_and(voted);
        if voted && self.faulty && self.rng.random_range(0..1000) < self.swarm.vote_crashes {
            self.count("power losses after a vote");
            self.crash(member, false)?;
        }
        Ok(())
    }
}
