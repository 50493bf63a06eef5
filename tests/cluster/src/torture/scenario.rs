//! Sets up the cluster of a seed, and runs its steps.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use tokio::time::timeout;

use super::{
    run::Run,
    schedule::{Config, Origin, Step},
    shortcuts::{self, Switch},
    tally::Tally,
};
use crate::{
    binary::{Binary, Kind},
    chaos,
    cluster::{Cluster, Options},
    ledger::{Claim, Ledger, calm::Bound},
    load,
    recovery::enable_auth,
};

/// The time after which a step, or the final checks, count as stalled. Every wait within them has a
/// shorter limit of its own.
const STEP_LIMIT: Duration = Duration::from_secs(20 * 60);

/// How long after a fault requests may still fail. A dead peer connection is given up after 5 s, an
/// election with a split vote takes up to 4 s, and etcd holds a lost request for 7 s. A process
/// starts while the first of these passes.
const RECOVERY: Duration = Duration::from_secs(20);
/// What is added for each million old versions, which a member indexes or receives when it starts.
const RECOVERY_PER_MILLION: Duration = Duration::from_secs(30);

/// Half of the round trip between distant members.
const DISTANCE_MS: u64 = 20;

/// A cluster to test.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Decides the requests, and what lossy links and disks drop.
    pub seed: u64,
    pub config: Config,
    pub oxetcd: Binary,
    pub etcd: Option<Binary>,
    /// Whether etcd can be started on a copy of a member without reaching the cluster.
    pub has_namespaces: bool,
    /// Requests per second.
    pub rate: u32,
    /// Whether requests must succeed once the cluster is calm, which a busy machine cannot ensure.
    pub becomes_calm: bool,
    /// The switches that all members get instead of those that the seed draws.
    pub shortcuts: Vec<Switch>,
    /// Where logs and data are written.
    pub directory: PathBuf,
}

/// A schedule that failed.
#[derive(Debug)]
pub struct Failure {
    /// The number of steps that had begun.
    pub steps: usize,
    pub error: anyhow::Error,
}

impl Failure {
    /// Returns the refuted claim; `None` for a stall or a failed command.
    pub fn claim(&self) -> Option<Claim> {
        self.error.downcast_ref().copied()
    }
}

impl Scenario {
    /// Runs the steps, and then the final checks. No step but the first begins after `deadline`.
    pub fn run(
        &self,
        steps: &[Step],
        deadline: Option<Instant>,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let plan = self.plan();
        let mut begun = 0;
        // The last slot is the machine for test restores, which clients do not use.
        let wal_dirs = self.config.wal_dir;
        let memory_limit = self.config.memory_mib.map(|mib| mib << 20);
        let options = Options { wal_dirs, memory_limit, ..plan.options().spare(2) };
        let bucket = self.bucket(0);
        let mut ledger = Ledger::default();
        let prepare = |cluster: &mut Cluster| {
            ledger = cluster.ledger.clone();
            if self.becomes_calm {
                ledger.set_bound(self.bound());
            }
            for slot in 0..=self.scratch() {
                cluster.member(slot).successor = Some(self.oxetcd.clone());
                let switches = shortcuts::text(&shortcuts::draw(self.seed, slot, &self.shortcuts));
                println!("shortcuts of slot {slot}: {switches}");
                cluster.member(slot).environment.push(("OXETCD_SHORTCUTS", switches));
            }
            if let (Origin::Reversible, Some(etcd)) = (self.config.origin, &self.etcd) {
                // The spare slot does not have it, because a joining member must not need it.
                let variable = ("ETCD_REVERSIBLE_TO", format!("3.{}", etcd.release().1));
                (0..self.config.members)
                    .for_each(|slot| cluster.member(slot).environment.push(variable.clone()));
            }
            self.configure(cluster, &bucket);
        };
        let result = Cluster::with_prepared(options, prepare, async |cluster| {
            if self.config.auth {
                enable_auth(cluster).await?;
            }
            let start = timeout(STEP_LIMIT, Run::start(self, &plan, cluster, tally));
            let mut run = start.await.context("the start has stalled")??;
            // Aging would take thousands of these round trips.
            if self.config.distant {
                let distance = run.cluster.network.wire()?.set_distance_ms(DISTANCE_MS);
                // A single member has a peer only if a step adds one.
                if let Some(distance) = distance.filter(|_| self.config.members == 1) {
                    distance.allow_miss();
                }
            }

            for step in steps {
                if begun > 0 && deadline.is_some_and(|deadline| Instant::now() > deadline) {
                    break;
                }
                begun += 1;
                run.nemesis.log(&format!("step {begun}: {step}"));
                timeout(STEP_LIMIT, run.step(step)).await.context("the step has stalled")??;
            }
            timeout(STEP_LIMIT, run.finish()).await.context("the final checks have stalled")??;
            self.check_shortcuts(run.cluster, &plan, run.tally)
        });

        tally.add(ledger.counts());
        tally.seeds += usize::from(result.is_ok());
        result.map_err(|error| Failure { steps: begun, error })
    }

    /// Counts the shortcuts that were taken. A member that ran oxetcd at the start and at the end
    /// must have taken those that were forced on.
    fn check_shortcuts(
        &self,
        cluster: &mut Cluster,
        plan: &chaos::Plan,
        tally: &mut Tally,
    ) -> Result<()> {
        let members = self.config.members;
        let configured = cluster.configured();
        // The member of a test restore does not count, because it gets no load.
        for (slot, binary) in plan.binaries[..self.scratch()].iter().enumerate() {
            let member = cluster.member(slot);
            let kinds = [binary.kind, member.binary.kind];
            let has_stayed =
                slot < members && configured.contains(&slot) && kinds == [Kind::Oxetcd; 2];
            let log = member.log();
            for switch in shortcuts::draw(self.seed, slot, &self.shortcuts) {
                let uses = switch.check(&log, has_stayed && switch.suits(members));
                *tally.shortcuts.entry(switch.name.to_owned()).or_default() +=
                    uses.with_context(|| format!("slot {slot}"))?;
            }
        }
        Ok(())
    }

    fn plan(&self) -> chaos::Plan {
        let Config { members, tls, wired, volatile, keep, .. } = self.config;
        let mut binaries = vec![self.oxetcd.clone(); members + 2];
        match (self.config.origin, &self.etcd) {
            (Origin::Mixed, Some(etcd)) => binaries[0] = etcd.clone(),
            (Origin::Etcd, Some(etcd)) => binaries[..members].fill(etcd.clone()),
            _ => {}
        }
        let mut flags = vec!["--bcrypt-cost=4".to_owned()];
        flags.extend(self.config.short_log.then(|| "--snapshot-count=100".to_owned()));
        let load = load::Plan {
            clients: 3,
            object_clients: 3,
            keys: 50,
            rate: self.rate,
            leases: 2,
            watchers: 1,
            bulk: self.config.paging,
            seed: self.seed,
            keep,
            ..load::Plan::default()
        };
        chaos::Plan {
            members,
            binaries,
            duration: Duration::ZERO,
            seed: self.seed,
            wired,
            disks: false,
            power_loss: volatile,
            tls,
            load,
            flags,
            directory: Some(self.directory.clone()),
            verbose: true,
        }
    }

    fn bound(&self) -> Bound {
        let millions = self.config.old_versions as f64 / 1e6;
        let recovery = RECOVERY + RECOVERY_PER_MILLION.mul_f64(millions);
        Bound { recovery, outsider: self.scratch() }
    }

    /// Returns the slot for test restores.
    pub(super) fn scratch(&self) -> usize {
        self.config.members + 1
    }

    /// Returns the backup URL of a cluster that begins with this epoch.
    pub(super) fn bucket(&self, epoch: u32) -> String {
        format!("file://{}/backup-{epoch}", self.directory.display())
    }

    /// Sets the flags that etcd does not have.
    pub(super) fn configure(&self, cluster: &mut Cluster, bucket: &str) {
        let flags = [
            (self.config.backup, format!("--backup-url={bucket}")),
            (self.config.self_heal, "--self-heal".to_owned()),
            (self.config.replace_slow_leader, "--replace-slow-leader".to_owned()),
            (self.config.short_log, "--snapshot-catchup-entries=20".to_owned()),
            (self.config.paging, format!("--client-memory-bytes={}", 16 << 20)),
        ];
        let flags: Vec<_> = flags.into_iter().filter_map(|(on, flag)| on.then_some(flag)).collect();
        (0..self.scratch()).for_each(|slot| cluster.member(slot).oxetcd_flags.clone_from(&flags));
    }
}
