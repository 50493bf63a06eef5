//! Runs `member_core::autopilot` on every leader, in one seed of eight.
//!
//! In these seeds, the operator adds learners, some of which never start, and loses machines
//! permanently. It removes none of them, so the run passes only if the autopilot does. Each step is
//! also checked against facts that the simulator knows and the leader does not.

use std::collections::BTreeMap;

use api::{
    oxetcdpb::replication::State,
    raftpb::{ConfChange, Message, MessageType},
};
use member_core::{
    autopilot::{Autopilot, Policy, STABLE_MS, Step},
    replication::{ReplicationStatus, ReplicationTracker, SAMPLE_MS},
};
use membership::{Member, Membership};
use raft_node::Input;
use rand::RngExt;

use super::{Event, World, member_of};
use crate::{
    allowance::Allowance,
    cluster::{
        boot::ELECTION_MS,
        clocks::{Clocks, Wait},
        swarm::FaultKind,
    },
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// Both timeouts of the policy. They are shorter than some pauses and partitions, and longer than a
/// restart.
const TIMEOUT_MS: u64 = 7_000;
const SILENCE: Wait =
    Wait { length_ms: TIMEOUT_MS, jump_ms_max: 500, allowance: Allowance::FastAutopilotClock };

/// The autopilots of a run, and the observations against which their steps are checked.
#[derive(Default)]
pub(super) struct Pilots {
    /// By member and life.
    leaders: BTreeMap<(u64, u64), (ReplicationTracker, Autopilot)>,
    /// When a heartbeat response last arrived, by sender and receiver.
    heard_us: BTreeMap<(u64, u64), u64>,
    /// The last entry that each member has acknowledged to any leader.
    acknowledged: BTreeMap<u64, u64>,
    /// The length of the committed log when each learner was first seen.
    joined_at: BTreeMap<u64, u64>,
    operator_us: u64,
}

impl Pilots {
    pub(super) fn delivered(&mut self, message: &Message, now_us: u64) {
        match message.r#type() {
            MessageType::MsgHeartbeatResp if !message.reject => {
                self.heard_us.insert((message.from, message.to), now_us);
            }
            MessageType::MsgAppResp if !message.reject => {
                let last = self.acknowledged.entry(message.from).or_default();
                *last = message.index.max(*last);
            }
            _ => {}
        }
    }

    /// Returns an error if the observations do not justify a step.
    fn check_step(
        &self,
        step: Step,
        leader: u64,
        learners: &[u64],
        clocks: &Clocks,
        now_us: u64,
    ) -> Result<(), RunError> {
        let id = step.member().0;
        let caught_up = |id| self.acknowledged.get(id) >= self.joined_at.get(id).or(Some(&1));
        let lately =
            |at_us: &u64| !clocks.has_waited(leader, at_us / 1000..=now_us / 1000, SILENCE);

        ran(Check::Autopilot);
        let wrong = match step {
            Step::Promote(_) if caught_up(&id) => return Ok(()),
            Step::Promote(_) => "has not caught up",
            _ if self.heard_us.get(&(id, leader)).is_some_and(lately) => "answered lately",
            Step::RemoveDead(_) if !learners.iter().any(caught_up) => "has no replacement member",
            _ => return Ok(()),
        };
        fail(
            Check::Autopilot,
            format!("the autopilot of member {leader} decides on {step:?}, which {wrong}"),
        )
    }
}

/// One seed in this many has the autopilot.
const SEEDS: u64 = 8;

/// Faults that disturb a quorum are this many times rarer. Instead, every other step of the
/// autopilot is accompanied by a fault.
const CALMER: u64 = 5;
/// The interval between the operator's actions.
const OPERATOR_US: u64 = 2_000_000;

impl World {
    /// Enables the autopilot if this seed has it.
    pub(super) fn draw_autopilot(&mut self, seed: u64) {
        if seed % SEEDS == 4 {
            self.pilots = Some(Pilots::default());
            self.after(0, Event::Sample);
            // The autopilot waits for several stable seconds, which it would not get at the full
            // fault rate.
            let swarm = &mut self.swarm;
            let intervals = [
                &mut swarm.crash_ms,
                &mut swarm.blackout_ms,
                &mut swarm.partition_ms,
                &mut swarm.pause_ms,
                &mut swarm.disk_failure_ms,
                &mut swarm.full_disk_ms,
                &mut swarm.transfer_ms,
                &mut swarm.stop_ms,
            ];
            intervals.into_iter().flatten().for_each(|mean_ms| *mean_ms *= CALMER);
        }
    }

    /// Runs the autopilot of every leader, and lets the operator act.
    pub(super) fn sample(&mut self) -> Result<(), RunError> {
        self.after(SAMPLE_MS * 1000, Event::Sample);
        for member in self.slots.keys().copied().collect::<Vec<_>>() {
            self.run_autopilot(member)?;
        }
        let now_us = self.now_us;
        let Some(pilots) = self.pilots.as_mut().filter(|it| it.operator_us <= now_us) else {
            return Ok(());
        };
        pilots.operator_us = now_us + OPERATOR_US;
        self.operate()
    }

    fn run_autopilot(&mut self, member: u64) -> Result<(), RunError> {
        let now_ms = self.clock(member);
        let slot = &self.slots[&member];
        let live =
            slot.live.as_ref().filter(|it| it.leads() && slot.paused_until_us <= self.now_us);
        let (Some(live), Some(pilots)) = (live, &mut self.pilots) else { return Ok(()) };
        let new = || (ReplicationTracker::new(ELECTION_MS), Autopilot::default());
        let (monitor, pilot) = pilots.leaders.entry((member, slot.life)).or_insert_with(new);
        let status = live.consensus.node().status();
        let peers = live.consensus.node().peers();

        // Simulated members do not publish names, so each counts as started from its first start.
        let published = |it: &Member| match self.slots.get(&it.id.0) {
            Some(slot) if slot.life > 0 => member_of(it.id.0, it.is_learner),
            _ => Member { name: String::new(), ..it.clone() },
        };
        let known = live.workers.env.shared.membership();
        let members = Membership::from_members(known.cluster_id, 1, known.members().map(published));
        drop(known);

        let view = monitor.sample(&status, &peers, &members, now_ms);
        let policy = Policy {
            enabled: true,
            dead_after_ms: TIMEOUT_MS,
            start_within_ms: TIMEOUT_MS,
            permanent_learners: String::new(),
        };
        let step = pilot.step(&view, &policy);

        let learners: Vec<u64> = peers.iter().filter(|it| it.learner).map(|it| it.id.0).collect();
        for learner in &learners {
            pilots.joined_at.entry(*learner).or_insert(status.positions.committed.0);
        }
        let Some(step) = step else {
            self.pause_follower(&view);
            return Ok(());
        };
        pilots.check_step(step, member, &learners, &self.history.clocks, self.now_us)?;
        // Corruption of another member is a second loss, which two voters would not survive.
        if self.is_replacing()
            && matches!(step, Step::RemoveDead(id) if !self.slots[&id.0].is_corrupt)
        {
            excuse(Allowance::RemovalWithheld);
            return Ok(());
        }

        self.count(match step {
            Step::Promote(_) => "autopilot: promotions proposed",
            Step::RemoveDead(_) => "autopilot: removals of dead voters proposed",
            Step::RemoveUnstarted(_) => "autopilot: removals of unstarted members proposed",
        });
        self.members_changed_us = self.now_us;
        let change = ConfChange { id: self.id(), ..step.change() };
        let term = status.term;
        let members_at = status.members_at;
        if self.faulty && self.rng.random() {
            self.count("autopilot: steps met by a fault");
            let kind = FaultKind::ALL[self.rng.random_range(0..FaultKind::ALL.len())];
            let delay_us = 2 * self.delay();
            self.after(delay_us, Event::Fault(kind));
        }
        self.feed(member, Input::ChangeAsLeader { change, term, members_at })
    }

    /// Pauses a follower shortly before a learner is ready, for more or less than the autopilot's
    /// timeout. Random faults almost never hit that moment.
    fn pause_follower(&mut self, view: &[ReplicationStatus]) {
        let halfway = STABLE_MS / 2 - SAMPLE_MS..STABLE_MS / 2;
        let is_due = view.iter().any(|it| it.member.is_learner && halfway.contains(&it.stable_ms));
        let follower = view.iter().find(|it| !it.member.is_learner && it.state == State::InSync);
        if let Some(follower) =
            follower.filter(|_| is_due && self.faulty && self.rng.random_bool(0.7))
        {
            self.count("autopilot: voters paused beside a learner");
            let length_ms = self.rng.random_range(TIMEOUT_MS / 2..TIMEOUT_MS * 3 / 2);
            self.slot(follower.member.id.0).paused_until_us = self.now_us + length_ms * 1000;
        }
    }

    /// Loses a machine if the membership has not changed yet, or adds a learner.
    fn operate(&mut self) -> Result<(), RunError> {
        let Some(leader) = self.leader().filter(|_| !self.is_replacing()) else { return Ok(()) };
        let voters = self.voters();
        let untouched = self.members_changed_us == 0 && voters.len() >= 3;
        // Corruption and manual changes wait for a replacement, so seeds that have them get fewer
        // losses.
        let crowded = self.swarm.corruption_ms.or(self.swarm.membership_ms).is_some();
        let chance = if crowded { 0.05 } else { 0.3 };
        if self.faulty && untouched && self.rng.random_bool(chance) {
            self.count("autopilot: machines lost for good");
            self.members_changed_us = self.now_us;
            let victim = voters[self.rng.random_range(0..voters.len())];
            self.stop_removed(victim);
            return Ok(());
        }

        let lost = voters.iter().any(|id| self.slots[id].gone);
        let grows = self.faulty && voters.len() < 6 && self.rng.random_bool(0.4);
        if self.members().len() > voters.len() || !(lost || grows) {
            return Ok(());
        }

        let id = self.next_member;
        self.next_member += 1;
        self.members_changed_us = self.now_us;
        self.add_slot(id, Vec::new());
        if self.faulty && self.rng.random_bool(0.25) {
            self.stop_removed(id);
        }
        let change = self.membership(|members| members.addition(&member_of(id, true)));
        self.propose_change(leader, change)
    }

    /// Returns whether a permanently stopped member may still be in the membership. Only the
    /// autopilot changes the membership then.
    pub(super) fn waits_for_autopilot(&self) -> bool {
        let lingers = |id: &u64| self.leader().is_none_or(|leader| !self.is_removed(leader, *id));
        self.pilots.is_some() && self.slots.iter().any(|(id, slot)| slot.gone && lingers(id))
    }

    /// Returns whether the autopilot, if there is one, has promoted every learner.
    pub(super) fn autopilot_is_done(&self) -> bool {
        self.pilots.is_none() || self.members() == self.voters()
    }
}
