//! Executes the steps of one schedule on one cluster.

use std::time::{Duration, Instant, SystemTime};

use crate::history::History;
use anyhow::{Context, Result, anyhow, bail, ensure};
use api::etcdserverpb as pb;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

use super::{
    backups::Restored,
    coverage::{Point, Target},
    model::{Model, Observed},
    scenario::Scenario,
    schedule::{Action, Config, Drill, Origin, SWAPS, Step},
    tally::Tally,
};
use crate::{
    age::Age,
    binary::Kind,
    chaos::{
        self,
        fault::{self, Fault},
        nemesis::Nemesis,
    },
    cluster::{Cluster, Output, until},
    judgement::Evidence,
    ledger::{Allowance, Claim},
    load::{self, Clock, Load},
};

/// How long anything that must happen may take, even with an unoptimized binary on an overloaded
/// machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);
/// The pause between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// How long the load continues on a calm cluster at the end of a seed. It exceeds the time limits
/// of the clients and watchers, so a request without a response is noticed.
const CALM: Duration = Duration::from_secs(10);

/// A scenario in progress.
pub(super) struct Run<'a> {
    pub(super) scenario: &'a Scenario,
    /// The plan of the current load.
    pub(super) plan: load::Plan,
    pub(super) cluster: &'a mut Cluster,
    pub(super) nemesis: Nemesis<'a>,
    pub(super) clock: Clock,
    pub(super) tally: &'a mut Tally,
    /// `None` between two epochs.
    load: Option<Load>,
    /// When the current load started.
    pub(super) opened: u64,
    pub(super) model: Model,
    /// Test restores of this epoch, which are compared with the model when it closes.
    pub(super) restored: Vec<(Observed, Restored)>,
    /// The healthy statuses of the backup in this epoch.
    pub(super) points: Vec<Point>,
    /// The backup URL.
    pub(super) bucket: String,
    /// Whether the test has forked the backup at this URL: by a gap while etcd may have led, by a
    /// recovery that drops writes or forms two clusters, or by a restore beside another cluster.
    /// It is cleared once the fork is resolved.
    pub(super) may_conflict: bool,
    /// Whether the test has accepted a timeline at this URL. The other timeline remains there.
    pub(super) has_resolved_fork: bool,
    /// Whether etcd must be able to start on the data directory of every member.
    pub(super) is_reversible: bool,
    /// Whether the test has let the cluster version rise to that of oxetcd, by a recovery, a repair
    /// or a restore. It has no meaning while `is_reversible` is set.
    pub(super) may_be_newer: bool,
}

impl<'a> Run<'a> {
    /// Ages the store of a new cluster, and starts the load.
    pub(super) async fn start(
        scenario: &'a Scenario,
        plan: &'a chaos::Plan,
        cluster: &'a mut Cluster,
        tally: &'a mut Tally,
    ) -> Result<Run<'a>> {
        let clock = Clock::start();
        let mut run = Run {
            scenario,
            plan: plan.load,
            cluster,
            nemesis: Nemesis::new(plan, clock),
            clock,
            tally,
            load: None,
            opened: 0,
            model: Model::default(),
            restored: Vec::new(),
            points: Vec::new(),
            bucket: scenario.bucket(0),
            may_conflict: scenario.config.origin == Origin::Mixed,
            has_resolved_fork: false,
            is_reversible: matches!(scenario.config.origin, Origin::Etcd | Origin::Reversible),
            may_be_newer: false,
        };
        run.nemesis.spares_etcd = true;
        run.nemesis.log(&format!("the time is {}", run.wall_time(0)));

        if scenario.config.old_versions > 0 {
            run.age().await?;
        }
        run.open_epoch(run.model.aged_until.max(1));
        Ok(run)
    }

    /// Writes old versions where the load watches: the remaining keys lie between two ranges that
    /// it reads and deletes, and the tombstones inside one.
    async fn age(&mut self) -> Result<()> {
        let versions = self.scenario.config.old_versions;
        let age = Age { versions, kept: "g/010-old/", deleted: "g/010/old/" };
        let leader = self.cluster.wait_leader(PATIENCE).await?;
        let written = age.write(&self.cluster.connection(leader)).await;
        self.ensure_no_crash()?;

        self.model = Model::aged(age, &written?).context(Claim::History)?;
        self.cluster.wait_equal(PATIENCE).await?;
        self.nemesis.log(&format!("the store has {versions} old versions"));
        Ok(())
    }

    /// Formats a moment of the history as a date and time.
    pub(super) fn wall_time(&self, moment: u64) -> String {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
        go_text::moment::format((now - (self.clock.now() - moment)) as i64)
    }

    /// Returns the moment of a date and time, or 0 for one before the history.
    pub(super) fn moment_of(&self, wall_time: &str) -> Option<u64> {
        let now = self.clock.now();
        let unix = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
        Some((go_text::moment::parse(wall_time)? as u64).saturating_sub(unix - now))
    }

    /// Carries out a step, and then heals all faults.
    pub(super) async fn step(&mut self, step: &Step) -> Result<()> {
        self.nemesis.rng = SmallRng::seed_from_u64(step.seed.into());
        self.idle(500..2500).await;
        self.sample_backup().await?;

        let before = self.nemesis.summary.faults.clone();
        let mut faults = Vec::new();
        let mut is_disturbed = false;
        for &action in &step.actions {
            if !self.applies(action) {
                self.tally.note(&format!("{action} did not apply to the cluster"));
                continue;
            }
            match action {
                Action::Fault(fault) => {
                    is_disturbed |= self.fault(fault).await?;
                    faults.push(fault);
                }
                Action::Drill(drill) => {
                    let has_struck = self.drill(drill).await?;
                    self.tally.count(action, has_struck);
                }
            }
        }

        if is_disturbed {
            self.idle(200..5000).await;
        }
        self.settle().await?;
        for fault in faults {
            let has_struck = self.nemesis.summary.faults.get(&fault) > before.get(&fault);
            self.tally.count(Action::Fault(fault), has_struck);
        }
        self.check_copies().await
    }

    fn applies(&mut self, action: Action) -> bool {
        let Config { members, backup, wired, volatile, short_log, .. } = self.scenario.config;
        let has_etcd = self.scenario.etcd.is_some();
        match action {
            Action::Fault(Fault::Grow) => members == 1,
            Action::Fault(Fault::Promote | Fault::Shrink | Fault::Freeze | Fault::FreezeLeader) => {
                false
            }
            Action::Fault(it) if members == 1 && !it.applies_to_single_member() => false,
            Action::Fault(it) if fault::NETWORK.contains(&it) => wired,
            Action::Fault(it) if fault::VOLATILE.contains(&it) => volatile,
            Action::Fault(_) | Action::Drill(Drill::Compact | Drill::Doctor) => true,
            Action::Drill(
                Drill::TestRestore
                | Drill::RestorePoints
                | Drill::Restore
                | Drill::RestoreAfterEmptyStart,
            ) => backup,
            Action::Drill(
                Drill::Export
                | Drill::Swap
                | Drill::SwapJoiner
                | Drill::SwapAfterChanges
                | Drill::Finalize,
            ) => has_etcd,
            Action::Drill(Drill::SwapInRenewal) => has_etcd && short_log,
            Action::Drill(Drill::SwapAfterSnapshot) => has_etcd && short_log && members > 1,
            Action::Drill(Drill::SwapCorrupt) => has_etcd && members > 1,
            Action::Drill(Drill::SwapAfterFullDisk) => has_etcd && volatile,
            Action::Drill(Drill::ConvertPages) => self.scenario.config.memory_mib.is_none(),
            Action::Drill(Drill::Takeover) => !self.members_of(Kind::Etcd).is_empty(),
            Action::Drill(
                Drill::ConcurrentChanges | Drill::CrashAfterChanges | Drill::CrashAfterWrite,
            ) => true,
            Action::Drill(_) => members > 1,
        }
    }

    /// Begins a fault, and returns whether it lasts.
    async fn fault(&mut self, fault: Fault) -> Result<bool> {
        let Run { nemesis, cluster, .. } = self;
        match fault {
            Fault::Defragment => {
                nemesis.defragment(cluster);
                Ok(false)
            }
            Fault::Grow => nemesis.grow_and_shrink(cluster).await.map(|()| false),
            _ if fault::OPERATOR.contains(&fault) => {
                nemesis.operate(cluster, fault).await.map(|()| false)
            }
            _ if fault::NETWORK.contains(&fault) => {
                nemesis.inject_network_fault(cluster, fault).await.map(|()| true)
            }
            _ => nemesis.inject_process_fault(cluster, fault).await.map(|()| true),
        }
    }

    /// Carries out a drill. Returns false if its fault has had nothing to strike.
    async fn drill(&mut self, drill: Drill) -> Result<bool> {
        if !matches!(drill, Drill::Compact | Drill::Doctor | Drill::TestRestore | Drill::Swap) {
            self.settle().await?;
        }
        if SWAPS.contains(&drill) {
            self.make_reversible().await?;
        }

        let done = match drill {
            Drill::Compact => {
                let slot = self.pick(&self.cluster.configured());
                let physical = self.chance(0.5);
                self.load().compact(slot, physical).await
            }
            Drill::Doctor => self.check_doctor().await,
            Drill::TestRestore => self.check_backup().await,
            Drill::RestorePoints => self.restore_points().await,
            Drill::CorruptBackend | Drill::CorruptWal => {
                return self.corrupt(drill == Drill::CorruptWal).await;
            }
            Drill::Export => self.export().await,
            Drill::Takeover => self.take_over(0).await,
            Drill::Recover => self.recover().await,
            Drill::RecoverBehind => self.recover_behind().await,
            Drill::RecoverTwice => self.recover_twice().await,
            Drill::Restore | Drill::RestoreAfterEmptyStart => {
                self.restore_cluster(drill != Drill::Restore).await
            }
            Drill::ConcurrentChanges => self.change_concurrently().await,
            Drill::CrashAfterChanges => self.crash_after_changes().await,
            Drill::CrashAfterWrite => self.crash_after_write().await,
            Drill::SlowLeader => return self.slow_leader().await,
            Drill::ConvertPages => self.convert_pages().await,
            Drill::Swap => self.swap_at_random().await,
            Drill::SwapInRenewal => self.swap_in_renewal().await,
            Drill::SwapAfterSnapshot => self.swap_after_snapshot().await,
            Drill::SwapJoiner => self.swap_joiner().await,
            Drill::SwapAfterChanges => self.swap_after_changes().await,
            Drill::SwapCorrupt => self.swap_corrupt().await,
            Drill::SwapAfterFullDisk => self.swap_after_full_disk().await,
            Drill::Finalize => self.finalize().await,
        };
        done.map(|()| true)
    }

    /// Waits until the doctor and the backup report health, checks their claims, lets the load
    /// run on a calm cluster during a defragmentation, and checks the history.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.nemesis.log("final checks");
        if self.scenario.config.backup {
            let point = self.await_backup().await?;
            self.test_restore(&point, Target::Latest).await?;
        }
        self.await_doctor().await?;

        if self.scenario.becomes_calm {
            let recovery = self.cluster.ledger.until_calm().context("a fault has not ended")?;
            tokio::time::sleep(recovery).await;
            // A defragmentation of etcd would end the calm.
            if self.members_of(Kind::Etcd).is_empty() {
                self.nemesis.defragment(self.cluster);
            }
            tokio::time::sleep(CALM).await;
        }
        if self.scenario.config.paging && self.tally.checks(Claim::Paging) == 0 {
            let has_paged = async || self.load().has_paged().then_some(()).context("none arrives");
            until(has_paged, PATIENCE).await.context("wait for a whole large response")?;
        }

        self.close_epoch().await?;
        for slot in self.cluster.configured() {
            let status =
                self.ask(slot, async |mut to| to.auth.auth_status(pb::AuthStatusRequest {}).await);
            let is_same = status.await?.into_inner().enabled == self.scenario.config.auth;
            ensure!(is_same, "slot {slot} has another authentication status");
        }
        self.ensure_no_crash()
    }

    /// Ends all faults, and waits until every member serves.
    pub(super) async fn settle(&mut self) -> Result<()> {
        self.nemesis.heal_network(self.cluster)?;
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.ensure_no_crash()?;
            self.nemesis.heal_processes(self.cluster)?;
            match self.cluster.wait_ready(Duration::from_secs(20)).await {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() > deadline => {
                    bail!("after all faults ended: {error:#}")
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// Fails if a member has crashed, or has logged or returned an error that nothing excuses.
    pub(super) fn ensure_no_crash(&mut self) -> Result<()> {
        self.nemesis.collect_crashes(self.cluster);
        let crashes = &self.nemesis.summary.crashes;
        if !crashes.is_empty() {
            return Err(anyhow!("a member crashed: {}", crashes.join("\n")).context(Claim::Exits));
        }
        self.cluster.ledger.ensure_clean()
    }

    pub(super) fn excuse(&self, allowance: Allowance) {
        self.cluster.ledger.excuse(allowance);
    }

    /// Starts the load on a cluster that was at this revision when it began to serve.
    pub(super) fn open_epoch(&mut self, origin: i64) {
        self.plan.origin = origin;
        self.points.clear();
        self.opened = self.clock.now();
        self.plan.seed = self.plan.seed.wrapping_add(self.plan.epoch.into());
        let servers = self.cluster.servers()[..self.scenario.scratch()].to_vec();
        self.load = Some(Load::start(servers, self.plan, self.clock));
    }

    /// Stops the load, checks its history and the test restores, and updates the model. Returns the
    /// history and the last revision.
    pub(super) async fn close_epoch(&mut self) -> Result<(History, i64)> {
        let load = self.load.take().expect("an epoch is open");
        self.plan.epoch += 1;
        let mut evidence = Evidence::collect(self.cluster, load).await;
        self.ensure_no_crash()?;
        let paged = load::bulk::whole_responses(&evidence.history);
        self.tally.calm_requests += self.calm_responses(&evidence.history);
        self.model.complete(&mut evidence.history);
        let judgement = evidence.judge(Some(&self.scenario.directory))?;
        let (true, Some(report), Ok((revision, ..))) =
            (judgement.is_ok(), &judgement.report, &judgement.hash)
        else {
            return Err(anyhow!("{judgement}").context(Claim::History));
        };
        self.tally.held(Claim::History);
        (0..paged).for_each(|_| self.tally.held(Claim::Paging));
        self.tally.requests += judgement.requests.0;
        self.nemesis.log(&format!(
            "{} requests up to revision {revision} are consistent",
            judgement.requests.0
        ));
        self.model.learn(&judgement.history, &report.serial.change_log);
        for (observed, restored) in std::mem::take(&mut self.restored) {
            self.compare_restore(&observed, &restored, &judgement.history)?;
        }
        Ok((judgement.history, *revision))
    }

    /// Counts the requests that got a response while a failure would not have been excused.
    fn calm_responses(&self, history: &History) -> usize {
        let answered = history.operations.iter().filter(|it| it.response().is_some());
        let times = answered
            .map(|it| self.clock.system_time(it.invoked)..self.clock.system_time(it.returned));
        times.filter(|time| self.cluster.ledger.is_calm(time)).count()
    }

    pub(super) fn load(&mut self) -> &mut Load {
        self.load.as_mut().expect("an epoch is open")
    }

    /// Runs a command of the binary under test.
    pub(super) async fn tool(&self, words: &str, flags: &[String]) -> Result<Output> {
        self.cluster.tool(&self.scenario.oxetcd, words, flags).await
    }

    /// Returns the members that run one of the two programs.
    pub(super) fn members_of(&mut self, kind: Kind) -> Vec<usize> {
        let mut slots = self.cluster.configured();
        slots.retain(|&slot| self.cluster.member(slot).binary.kind == kind);
        slots
    }

    /// Stops a member abruptly: with a loss of power half of the time, if its disk supports that.
    pub(super) fn crash(&mut self, slot: usize) -> Result<()> {
        self.cluster.member(slot).kill();
        if self.scenario.config.volatile && self.chance(0.5) {
            self.cluster.member(slot).lose_power()?;
        }
        Ok(())
    }

    pub(super) fn pick(&mut self, slots: &[usize]) -> usize {
        *slots.choose(&mut self.nemesis.rng).expect("there is a member to pick")
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.nemesis.rng.random_bool(probability)
    }

    /// Sleeps for a random number of milliseconds while the clients continue.
    pub(super) async fn idle(&mut self, ms: std::ops::Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.nemesis.rng.random_range(ms))).await;
    }

    /// Reads the key space of a member that has just been started on restored or recovered data.
    pub(super) async fn observe(
        &mut self,
        slot: usize,
        revision: i64,
        start: i64,
    ) -> Result<Observed> {
        self.cluster.wait_member(slot, Instant::now() + PATIENCE).await?;
        let server = self.cluster.server(slot);
        let read = self.ask(slot, async |_| load::state_at(&server, start).await);
        let keys = read.await.with_context(|| format!("read revision {start}"))?;
        Ok(Observed { revision, keys, moment: None })
    }
}
