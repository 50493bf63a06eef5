//! A short run in which one member of an otherwise healthy cluster is degraded, or only seems so.
//! Exactly the members that are cut off must refuse calls, and only a slow leader may be replaced.

use rand::{RngExt, seq::IndexedRandom};

use super::{
    Event, Priorities, Report, World,
    ailments::{Ailment, has_deadline},
    single_fault::{SECOND_US, SLOW_SYNC_US, SingleFault, tuned_world},
};
use crate::{
    cluster::Tuning,
    tally::ran,
    verdict::{Check, RunError, fail},
};

const BACKLOG: Ailment = Ailment::Backlog(600_000);
/// The first calm period, less the tick by which an observation may be late.
const CALM_US: u64 = 60 * SECOND_US - 200_000;
/// The attempts that `limits.md` asks for with one endpoint, without and with a deadline.
const ATTEMPTS_MIN: [usize; 2] = [20, 3];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    CutOff(Cut),
    Harmless(Harmless),
    Slow(Slow),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    Follower,
    Link,
    MtuHole,
    Leader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harmless {
    Pause,
    Backpressure,
    Snapshot,
    Distance,
    SlowDisk,
    SlowElection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slow {
    WithoutFlag,
    Etcd,
    Backlog,
    Preferred,
    EveryLeader,
    Relapses,
}

const CASES: [Case; 16] = [
    Case::CutOff(Cut::Follower),
    Case::CutOff(Cut::Link),
    Case::CutOff(Cut::MtuHole),
    Case::CutOff(Cut::Leader),
    Case::Harmless(Harmless::Pause),
    Case::Harmless(Harmless::Backpressure),
    Case::Harmless(Harmless::Snapshot),
    Case::Harmless(Harmless::Distance),
    Case::Harmless(Harmless::SlowDisk),
    Case::Harmless(Harmless::SlowElection),
    Case::Slow(Slow::WithoutFlag),
    Case::Slow(Slow::Etcd),
    Case::Slow(Slow::Backlog),
    Case::Slow(Slow::Preferred),
    Case::Slow(Slow::EveryLeader),
    Case::Slow(Slow::Relapses),
];

/// Runs one seed. Consecutive seeds take the cases in turn.
pub fn run(seed: u64) -> Result<Report, RunError> {
    let case = CASES[seed as usize % CASES.len()];
    run_case(seed, case).map_err(|failure| failure.at(format!("{case:?}")))
}

fn run_case(seed: u64, case: Case) -> Result<Report, RunError> {
    let mut world = tuned_world(seed, |tuning| tune(tuning, case));
    world.ailments.redirects = true;
    world.ailments.replaces_leader = case != Case::Slow(Slow::WithoutFlag);
    world.ailments.hides_fences = case == Case::Slow(Slow::Etcd);
    let leader = world.elect_first_leader()?;
    let follower = *world.others(leader).choose(&mut world.rng).expect("there are several voters");
    world.quiet = case == Case::Slow(Slow::Relapses);
    (0..world.swarm.clients).for_each(|client| world.after(0, Event::Client(client)));
    let warm_up_us = world.rng.random_range(0..SECOND_US / 4);
    world.pass(warm_up_us)?;

    match case {
        Case::CutOff(cut) => world.cut_off(cut, leader, follower)?,
        Case::Harmless(what) => world.disturb(what, leader, follower)?,
        Case::Slow(slow) => world.slow_down(slow, leader)?,
    }

    let refusing = &world.ailments.cut_off_us;
    require(Check::CutOff, refusing.is_empty(), &format!("members refuse calls: {refusing:?}"))?;
    world.check_replacements(case)?;
    world.history.check()?;
    Ok(world.into_report(0))
}

fn tune(tuning: &mut Tuning, case: Case) {
    // Without pre-votes, a member that is cut off deposes the leader by itself.
    tuning.raft.pre_vote |= matches!(case, Case::CutOff(_));
    if case == Case::Harmless(Harmless::Snapshot) {
        tuning.snapshot_count = 8;
        tuning.log.memory_count = 8;
        tuning.log.catchup = 4;
    }
}

fn require(check: Check, holds: bool, otherwise: &str) -> Result<(), RunError> {
    ran(check);
    if holds { Ok(()) } else { fail(check, otherwise) }
}

impl World {
    fn others(&self, member: u64) -> Vec<u64> {
        self.voters().into_iter().filter(|id| *id != member).collect()
    }

    fn isolate(&mut self, member: u64) {
        for other in self.others(member) {
            self.cut.extend([(member, other), (other, member)]);
        }
    }

    fn afflict(&mut self, member: u64, ailment: Ailment) {
        self.ailments.current = Some((ailment, Some(member)));
    }

    fn cut_off(&mut self, cut: Cut, leader: u64, follower: u64) -> Result<(), RunError> {
        let victim = if cut == Cut::Leader { leader } else { follower };
        match cut {
            Cut::Follower | Cut::Leader => self.isolate(victim),
            Cut::Link => self.cut.extend([(leader, victim), (victim, leader)]),
            Cut::MtuHole => self.afflict(victim, Ailment::MtuHole),
        }
        self.pass(SECOND_US * 99 / 100)?;
        require(Check::CutOff, self.ailments.cut_off_us.is_empty(), "a member refuses too early")?;

        // A leader takes up to two election timeouts to step down.
        self.pass(if cut == Cut::Leader { SECOND_US * 9 / 4 } else { SECOND_US })?;
        self.check_service(Check::CutOff)?;
        require(Check::CutOff, self.lateness(victim).is_cut_off, "the member does not refuse")?;
        if cut == Cut::Follower {
            self.check_sole_endpoint(victim)?;
        }

        self.pass(SECOND_US * 7 / 4)?;
        let ending = self.voters().into_iter().filter(|id| self.lateness(*id).is_leaderless);
        require(Check::CutOff, ending.eq([victim]), "the wrong members end their streams")?;

        self.cut.clear();
        self.ailments.current = None;
        self.pass(SECOND_US / 4)?;
        self.ailments.cut_off_us.remove(&victim);
        let verdict = self.lateness(victim);
        require(
            Check::CutOff,
            !verdict.is_cut_off && !verdict.is_leaderless,
            "the member still refuses",
        )
    }

    /// Checks that clients which know only a member that is cut off do not use up their attempts.
    fn check_sole_endpoint(&mut self, member: u64) -> Result<(), RunError> {
        let first = self.ailments.refusers.keys().last().map_or(0, |operation| operation + 1);
        self.ailments.sole_endpoint = Some(member);
        self.pass(SECOND_US)?;
        self.ailments.sole_endpoint = None;

        let waits = self.ailments.refusers.range(first..).all(|(operation, refusers)| {
            refusers.len() < ATTEMPTS_MIN[usize::from(has_deadline(*operation))]
        });
        require(Check::CutOff, waits, "a client with one endpoint uses up its attempts")
    }

    /// Checks that the calls which begin now succeed, on whichever member they land.
    fn check_service(&mut self, check: Check) -> Result<(), RunError> {
        for client in 0..self.swarm.clients {
            if let Some(operation) = self.clients[client].pending {
                self.client_gives_up(client, operation);
            }
        }
        let began_us = self.now_us + 1..self.now_us + SECOND_US / 2;
        self.pass(SECOND_US * 5 / 4)?;
        require(check, self.history.longest_wait_us(began_us).is_some(), "a request fails")
    }

    fn disturb(&mut self, what: Harmless, leader: u64, follower: u64) -> Result<(), RunError> {
        let term = self.live(leader).map(|live| live.term());
        let either = if self.rng.random() { leader } else { follower };
        match what {
            Harmless::Pause => self.slot(follower).paused_until_us = self.now_us + 2 * SECOND_US,
            Harmless::Backpressure => self.ailments.current = Some((Ailment::Backpressure, None)),
            Harmless::Snapshot => self.outrun(follower)?,
            Harmless::Distance => self.afflict(either, Ailment::Distance(250_000)),
            Harmless::SlowDisk => {
                self.single_fault = Some(SingleFault { avoided: 0, slow: either })
            }
            Harmless::SlowElection => {
                self.swarm.sync_us = (SLOW_SYNC_US / 2, SLOW_SYNC_US);
                self.slot(leader).paused_until_us = u64::MAX;
                return self.pass(3 * SECOND_US);
            }
        }
        self.pass(3 * SECOND_US)?;

        let is_punctual = self.voters().iter().all(|id| self.lateness(*id).late_ticks < 10);
        require(Check::CutOff, is_punctual, "a member counts as late")?;
        let stays = self.live(leader).map(|live| live.term()) == term;
        require(Check::CutOff, stays, "the leader is deposed")
    }

    /// Makes a follower need a snapshot, which takes long.
    fn outrun(&mut self, follower: u64) -> Result<(), RunError> {
        self.single_fault = Some(SingleFault { avoided: follower, slow: 0 });
        self.slot(follower).paused_until_us = self.now_us + 2 * SECOND_US;
        self.isolate(follower);
        self.pass(2 * SECOND_US)?;
        self.cut.clear();
        self.afflict(follower, Ailment::SlowSnapshot(2 * SECOND_US));
        Ok(())
    }

    fn slow_down(&mut self, slow: Slow, leader: u64) -> Result<(), RunError> {
        match slow {
            Slow::WithoutFlag | Slow::Etcd => {
                self.afflict(leader, Ailment::MtuHole);
                self.pass(3 * SECOND_US)?;
                let names =
                    |id: &u64| self.lateness(*id).slow_leader.is_some_and(|it| it.0 == leader);
                let is_named = self.others(leader).iter().all(names);
                require(Check::SlowLeader, is_named, "the leader is replaced, or not reported")
            }
            Slow::Backlog | Slow::Preferred => {
                if slow == Slow::Preferred {
                    self.prefer(leader);
                }
                self.afflict(leader, BACKLOG);
                self.await_successor(leader)?;
                self.check_service(Check::SlowLeader)?;
                self.quiet = true;
                self.pass(6 * SECOND_US)?;
                require(Check::SlowLeader, !self.leads(leader), "the slow leader returns")
            }
            Slow::EveryLeader => {
                self.ailments.current = Some((BACKLOG, None));
                self.pass(10 * SECOND_US)
            }
            Slow::Relapses => self.relapse(),
        }
    }

    fn await_successor(&mut self, leader: u64) -> Result<(), RunError> {
        let deadline_us = self.now_us + 10 * SECOND_US;
        while self.leads(leader) && self.now_us < deadline_us {
            self.pass(SECOND_US / 4)?;
        }
        require(Check::SlowLeader, !self.leads(leader), "the slow leader stays")
    }

    /// Gives the members priorities, of which that of `leader` is the highest.
    fn prefer(&mut self, leader: u64) {
        for seed in (0..).step_by(16) {
            self.priorities = Some(Priorities { seed, yielded_us: Default::default() });
            if self.others(leader).iter().all(|id| self.priority(*id) < self.priority(leader)) {
                return;
            }
        }
    }

    /// Pauses three leaders for 400 of every 500 ms, with a calm minute between them.
    fn relapse(&mut self) -> Result<(), RunError> {
        for round in 0..3 {
            self.pass(if round == 0 { 0 } else { 62 * SECOND_US })?;
            let Some(leader) = self.leader() else { return fail(Check::Liveness, "nobody leads") };
            for _ in 0..16 {
                self.slot(leader).paused_until_us = self.now_us + 400_000;
                self.pass(SECOND_US / 2)?;
            }
            require(Check::SlowLeader, round == 2 || !self.leads(leader), "a paused leader stays")?;
        }
        Ok(())
    }

    /// Checks that members leave only a slow leader, and at doubling intervals.
    fn check_replacements(&self, case: Case) -> Result<(), RunError> {
        let may_replace =
            matches!(case, Case::Slow(it) if it != Slow::WithoutFlag && it != Slow::Etcd);
        for (member, times) in &self.ailments.replaced_us {
            let is_rare = times.windows(2).zip(0..).all(|(at, n)| at[1] - at[0] >= CALM_US << n);
            let is_justified = times.is_empty() || may_replace && is_rare;
            let what = format!("member {member} leaves its leader at {times:?} us");
            require(Check::SlowLeader, is_justified, &what)?;
        }
        Ok(())
    }
}
