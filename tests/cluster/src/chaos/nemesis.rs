//! The nemesis, which injects faults into a cluster and heals them.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api::etcdserverpb as pb;
use rand::{
    RngExt, SeedableRng,
    rngs::SmallRng,
    seq::{IndexedRandom, SliceRandom},
};
use tokio::task::JoinSet;

use super::{
    Plan,
    fault::{self, Fault},
    strikes::Pending,
    summary::Summary,
};
use crate::{
    binary::Kind,
    cluster::{Cluster, Member},
    injection::Injection,
    ledger::{Allowance, Cause, Claim, errors::Needs},
    load::{Clock, Load},
    network::{CLIENT, Rule, Wire, links_among},
    process::PATIENCE,
};

/// The interval at which the schedules are checked.
const TICK: Duration = Duration::from_millis(100);
/// How long a leadership transfer may take.
const TRANSFER_LIMIT: Duration = Duration::from_secs(10);
/// How long a fault that is meant for the leader waits for an election.
const ELECTION_LIMIT: Duration = Duration::from_secs(10);
/// XORed with the plan's seed to seed the defragmentations.
const DEFRAGMENTATION_SEED: u64 = 0x4755_6b65_6570;

pub(crate) struct Nemesis<'a> {
    pub(super) plan: &'a Plan,
    pub(crate) rng: SmallRng,
    clock: Clock,
    pub(crate) summary: Summary,
    /// Whether a member that runs etcd is only killed when a disk fault or a pause picks it.
    pub(crate) spares_etcd: bool,
    pub(super) pending: Vec<Pending>,
    process: Schedule,
    network: Schedule,
    operator: Instant,
    defragmentations: Defragmentations,
}

/// Schedules defragmentations, which overlap with all faults and have their own random generator.
struct Defragmentations {
    rng: SmallRng,
    due: Instant,
    in_flight: JoinSet<()>,
}

/// When the next fault of a class begins, or when the active one is healed.
struct Schedule {
    due: Instant,
    active: bool,
}

impl Schedule {
    fn new(rng: &mut SmallRng) -> Schedule {
        Schedule { due: soon(rng), active: false }
    }
}

/// Returns a random time for the next fault.
fn soon(rng: &mut SmallRng) -> Instant {
    Instant::now() + Duration::from_millis(rng.random_range(500..6000))
}

/// Returns the maximum duration of a fault in milliseconds. A single member serves nothing during a
/// fault, so more and shorter faults test it better.
fn longest(cluster: &Cluster, of_several: u64) -> u64 {
    if cluster.configured().len() == 1 { of_several.min(2500) } else { of_several }
}

/// Returns the leader if the fault is meant for it, and waits for an election that can succeed.
async fn aimed_leader(cluster: &Cluster, fault: Fault) -> Option<usize> {
    if !fault.aims_at_leader() {
        return None;
    }
    match cluster.running().len() > cluster.configured().len() / 2 {
        true => cluster.wait_leader(ELECTION_LIMIT).await.ok(),
        false => cluster.leader().await,
    }
}

impl<'a> Nemesis<'a> {
    pub(crate) fn new(plan: &'a Plan, clock: Clock) -> Nemesis<'a> {
        let mut rng = SmallRng::seed_from_u64(plan.seed);
        let process = Schedule::new(&mut rng);
        let network = Schedule::new(&mut rng);
        let operator = soon(&mut rng);
        let mut defragmentations = SmallRng::seed_from_u64(plan.seed ^ DEFRAGMENTATION_SEED);
        let due = soon(&mut defragmentations);
        let defragmentations =
            Defragmentations { rng: defragmentations, due, in_flight: JoinSet::new() };
        let summary = Summary::default();
        Nemesis {
            plan,
            rng,
            clock,
            summary,
            spares_etcd: false,
            pending: Vec::new(),
            process,
            network,
            operator,
            defragmentations,
        }
    }

    /// Injects faults for the duration of the plan.
    pub(super) async fn inject_faults(&mut self, cluster: &mut Cluster, load: &Load) -> Result<()> {
        let began = Instant::now();
        let mut last_report = Instant::now();
        while began.elapsed() < self.plan.duration {
            let now = Instant::now();
            if now >= self.process.due {
                self.process(cluster).await?;
            }
            if self.plan.wired && now >= self.network.due {
                self.network(cluster).await?;
            }
            if now >= self.operator {
                self.operator(cluster).await?;
                self.operator = soon(&mut self.rng) + Duration::from_secs(3);
            }
            if now >= self.defragmentations.due {
                self.defragment(cluster);
            }
            self.collect_crashes(cluster);
            if last_report.elapsed() > Duration::from_secs(60) {
                last_report = Instant::now();
                let minutes = began.elapsed().as_secs() / 60;
                let (completed, pending) = load.counts();
                println!("{minutes} min: {completed} answered, {pending} unanswered");
            }
            tokio::time::sleep(TICK).await;
        }

        self.inject_untested(cluster).await?;
        self.summary.duration = began.elapsed();
        Ok(())
    }

    /// Injects single faults until one of each planned class has struck. What a short run draws
    /// depends on its timing.
    async fn inject_untested(&mut self, cluster: &mut Cluster) -> Result<()> {
        let deadline = Instant::now() + 2 * PATIENCE;
        loop {
            self.heal_network(cluster)?;
            self.heal_processes(cluster)?;
            let Some(class) = self.untested_class() else { return Ok(()) };
            ensure!(Instant::now() < deadline, "none of these faults has struck: {class:?}");

            self.settle(cluster).await?;
            let fault = fault::draw(class, cluster.configured().len(), &mut self.rng);
            let due = if class == fault::NETWORK {
                self.inject_network_fault(cluster, fault).await?;
                self.network.due
            } else {
                self.inject_process_fault(cluster, fault).await?;
                self.process.due
            };
            tokio::time::sleep_until(due.into()).await;
            self.collect_crashes(cluster);
        }
    }

    /// Heals the network and the disks, and makes every member run.
    pub(super) async fn heal_all(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.heal_network(cluster)?;
        self.heal_processes(cluster)?;
        self.collect_crashes(cluster);
        self.heal_processes(cluster)?;
        if self.plan.members < 3 {
            self.promote_last(cluster).await?;
            self.heal_processes(cluster)?;
        }
        self.defragmentations.in_flight.shutdown().await;
        Ok(())
    }

    /// Starts to defragment one member, and does not wait, so that faults can interrupt it. Only
    /// etcd may fail other requests meanwhile.
    pub(crate) fn defragment(&mut self, cluster: &mut Cluster) {
        let Defragmentations { rng, due, in_flight } = &mut self.defragmentations;
        *due = soon(rng) + Duration::from_secs(4);
        while in_flight.try_join_next().is_some() {}
        let Some(&slot) = cluster.running().choose(rng) else { return };
        let mut maintenance = cluster.connection(slot).maintenance;
        let ledger = cluster.ledger.clone();
        if cluster.member(slot).binary.kind == Kind::Etcd {
            ledger.disturb(slot);
        }

        in_flight.spawn(async move {
            let request = maintenance.defragment(pb::DefragmentRequest {});
            if ledger.request(slot, Needs::Scan, request).await.is_ok() {
                ledger.checked(Claim::Defragmentation, 1);
            }
        });
        self.count(Fault::Defragment, &format!("[{slot}]"));
    }

    /// Records the members that have crashed, and schedules their restart.
    pub(crate) fn collect_crashes(&mut self, cluster: &mut Cluster) {
        let crashes = cluster.crashes();
        for crash in &crashes {
            self.log(&format!("CRASH {crash}"));
        }
        let ended = cluster.configured().into_iter().any(|slot| {
            let member = cluster.member(slot);
            !member.is_running() && !member.paused && !member.is_frozen()
        });
        if ended && !self.process.active {
            self.process.active = true;
            self.process.due = Instant::now() + Duration::from_secs(1);
        }
        self.summary.crashes.extend(crashes);
    }

    pub(crate) fn log(&self, what: &str) {
        if self.plan.verbose {
            println!("{:9.3} s  {what}", self.clock.now() as f64 / 1e9);
        }
    }

    /// Logs and counts an operator's action.
    pub(super) fn count(&mut self, fault: Fault, about: &str) {
        self.log(&format!("{fault} {about}"));
        *self.summary.faults.entry(fault).or_default() += 1;
    }

    /// Injects a process or disk fault, or heals the active one.
    async fn process(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.process.active {
            self.heal_processes(cluster)?;
            self.process.due = soon(&mut self.rng);
            return Ok(());
        }
        let faults = if self.plan.disks && self.rng.random_bool(0.3) {
            fault::DISK
        } else if self.plan.power_loss && self.rng.random_bool(0.7) {
            fault::VOLATILE
        } else {
            fault::PROCESS
        };
        let fault = fault::draw(faults, cluster.configured().len(), &mut self.rng);
        self.inject_process_fault(cluster, fault).await
    }

    /// Injects a process or disk fault, which lasts until [`Nemesis::heal_processes`].
    pub(crate) async fn inject_process_fault(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<()> {
        let leader = aimed_leader(cluster, fault).await;
        let victims = self.victims(cluster, fault, leader);
        self.log(&format!("{fault} {victims:?}"));

        let mut injections = Vec::new();
        for slot in victims {
            injections.push(self.afflict(cluster, fault, slot).await?);
        }
        let has_target = leader.is_some() || !fault.aims_at_leader();
        self.track(Pending { fault, injections, has_target });

        self.process.active = true;
        let hold = Duration::from_millis(self.rng.random_range(100..longest(cluster, 8000)));
        self.process.due = Instant::now() + hold;
        Ok(())
    }

    /// Applies a process or disk fault to one member.
    async fn afflict(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
        slot: usize,
    ) -> Result<Injection> {
        let member = cluster.member(slot);
        let is_pause = matches!(fault, Fault::Pause | Fault::PauseLeader | Fault::PauseMajority);
        let is_spared = self.spares_etcd && member.binary.kind == Kind::Etcd;
        if is_spared && (is_pause || fault::VOLATILE.contains(&fault)) {
            member.kill();
            cluster.ledger.excuse(Allowance::EtcdSpared);
            return Ok(Injection::new(fault.to_string()));
        }

        let injection = match fault {
            Fault::FullDisk => return member.break_disk(true),
            Fault::FailSync => member.break_disk(false)?,
            Fault::Freeze | Fault::FreezeLeader => member.freeze_disk()?,
            Fault::SlowSync | Fault::SlowSyncLeader => {
                member.slow_disk(Duration::from_millis(self.rng.random_range(20..600)))?
            }
            _ => return self.signal(member, fault).await,
        };
        self.await_strike(cluster, &injection).await?;
        Ok(injection)
    }

    /// Stops or ends a process, which strikes at once unless it has exited by itself.
    async fn signal(&mut self, member: &mut Member, fault: Fault) -> Result<Injection> {
        let has_struck = match fault {
            Fault::Pause | Fault::PauseLeader | Fault::PauseMajority => {
                member.pause().map(|()| true)?
            }
            Fault::Terminate => {
                let stopped = member.terminate().await;
                stopped.map_err(|error| self.summary.crashes.push(format!("{error:#}"))).is_ok()
            }
            _ => member.kill_if_alive(),
        };
        if fault::VOLATILE.contains(&fault) {
            let lost = member.lose_power()?;
            self.summary.unsynced += lost.unsynced;
            self.summary.lost += lost.lost;
        }

        let injection = Injection::new(fault.to_string());
        if has_struck {
            injection.strike();
        }
        Ok(injection)
    }

    fn victims(&mut self, cluster: &Cluster, fault: Fault, leader: Option<usize>) -> Vec<usize> {
        let mut all = cluster.running();
        all.shuffle(&mut self.rng);
        match fault {
            Fault::KillAll | Fault::PowerLossAll => all,
            Fault::KillMajority | Fault::PauseMajority | Fault::PowerLossMajority => {
                all.truncate(all.len() / 2 + 1);
                all
            }
            _ => Vec::from_iter(leader.or(all.first().copied())),
        }
    }

    pub(crate) fn heal_processes(&mut self, cluster: &mut Cluster) -> Result<()> {
        for slot in cluster.configured() {
            let member = cluster.member(slot);
            member.heal_disk();
            if member.is_frozen() {
                member.thaw_disk()?;
            }
            if member.paused {
                member.resume()?;
            } else if !member.is_running() {
                member.start()?;
            }
        }
        if self.process.active {
            self.log("processes run");
        }
        self.conclude_healed(|fault| !fault::NETWORK.contains(fault));
        self.process.active = false;
        Ok(())
    }

    /// Injects a network fault, or heals the active one.
    async fn network(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.network.active {
            self.heal_network(cluster)?;
            self.network.due = soon(&mut self.rng);
            return Ok(());
        }
        let fault = fault::draw(fault::NETWORK, cluster.configured().len(), &mut self.rng);
        self.inject_network_fault(cluster, fault).await
    }

    /// Injects a network fault, which lasts until [`Nemesis::heal_network`].
    pub(crate) async fn inject_network_fault(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<()> {
        let mut all = cluster.configured();
        let leader = aimed_leader(cluster, fault).await;
        all.shuffle(&mut self.rng);
        let victim = leader.unwrap_or(all[0]);
        cluster.ledger.begin(Cause::Network, 0);
        let injection = self.impair(cluster.network.wire()?, fault, victim, &all);

        self.await_strike(cluster, &injection).await?;
        let has_target = leader.is_some() || !fault.aims_at_leader();
        self.track(Pending { fault, injections: vec![injection], has_target });

        self.network.active = true;
        let hold = Duration::from_millis(self.rng.random_range(500..longest(cluster, 10_000)));
        self.network.due = Instant::now() + hold;
        Ok(())
    }

    /// Applies a network fault to the links of `victim`, or to those between `all` members, which
    /// are in a random order.
    fn impair(&mut self, wire: &Wire, fault: Fault, victim: usize, all: &[usize]) -> Injection {
        let peers = all.iter().copied().filter(|&peer| peer != victim);
        let mut about = victim.to_string();
        let injection = match fault {
            Fault::Isolate | Fault::IsolateLeader => wire.partition(&[victim]),
            Fault::Mute => wire.impair(peers.map(|peer| (victim, peer)), Rule::Cut),
            Fault::Deaf | Fault::DeafLeader => {
                wire.impair(peers.map(|peer| (peer, victim)), Rule::Cut)
            }
            Fault::Unplug => wire.unplug(victim),
            Fault::Halves => {
                let side = &all[..all.len() / 2];
                about = format!("{side:?}");
                wire.partition(side)
            }
            Fault::Ring => {
                // With three members, one pair is cut. With five, each reaches its two neighbours.
                let is_cut = |&(a, b): &(usize, usize)| match all.len() {
                    ..=3 => a < 2 && b < 2,
                    members => (2..members - 1).contains(&a.abs_diff(b)),
                };
                let cut = links_among(0..all.len()).filter(is_cut);
                about = format!("{all:?}");
                wire.impair(cut.map(|(a, b)| (all[a], all[b])), Rule::Cut)
            }
            _ => {
                let rule = match fault {
                    Fault::Lossy => Rule::Loss(self.rng.random_range(0.01..0.2)),
                    _ => Rule::Jitter(Duration::from_millis(self.rng.random_range(5..150))),
                };
                about = format!("{rule:?}");
                wire.impair(links_among(all.iter().copied().chain([CLIENT])), rule)
            }
        };

        self.log(&format!("{fault} {about}"));
        injection
    }

    pub(super) fn has_fault(&self) -> bool {
        self.process.active || self.network.active
    }

    pub(super) fn has_network_fault(&self) -> bool {
        self.network.active
    }

    pub(crate) fn heal_network(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.network.active {
            cluster.network.wire()?.heal();
            cluster.ledger.end(&[Cause::Network], 0);
            self.log("network whole");
        }
        self.conclude_healed(|fault| fault::NETWORK.contains(fault));
        self.network.active = false;
        Ok(())
    }

    async fn operator(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.plan.members < 3 {
            return self.operate_few(cluster).await;
        }
        let fault = fault::draw(fault::OPERATOR, self.plan.members, &mut self.rng);
        self.operate(cluster, fault).await
    }

    /// Moves the leadership or replaces a member, in a cluster of three or more.
    pub(crate) async fn operate(&mut self, cluster: &mut Cluster, fault: Fault) -> Result<()> {
        if fault == Fault::MoveLeader {
            return self.move_leader(cluster).await;
        }
        self.count(fault, "");
        self.prepare_change(cluster)?;
        let changed = match fault {
            Fault::Rotate => self.rotate(cluster).await,
            _ => self.replace(cluster).await,
        };
        self.heal_processes(cluster)?;
        changed
    }

    pub(super) async fn move_leader(&mut self, cluster: &mut Cluster) -> Result<()> {
        let mut all = cluster.running();
        all.shuffle(&mut self.rng);
        let Some(&to) = all.first() else { return Ok(()) };
        let leads_already = cluster.leader().await == Some(to);
        self.log(&format!("{} [{to}]", Fault::MoveLeader));

        let moved = tokio::time::timeout(TRANSFER_LIMIT, cluster.move_leader(to)).await;
        // The ledger has the errors of its requests.
        if moved.is_err() {
            cluster.ledger.judge_abandoned(to, TRANSFER_LIMIT);
        }
        self.conclude(Fault::MoveLeader, matches!(moved, Ok(Ok(()))) && !leads_already);
        Ok(())
    }

    /// Starts all members, which a membership change needs, and heals the network half of the time.
    pub(super) fn prepare_change(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.heal_processes(cluster)?;
        self.process.due = soon(&mut self.rng);
        if self.rng.random() {
            self.heal_network(cluster)?;
            self.network.due = soon(&mut self.rng);
        }
        Ok(())
    }
}
