//! Tests the rollback from oxetcd to a real etcd, as `docs/start/rollback.md` describes it.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use crate::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, until},
    http,
    judgement::Evidence,
    load::{self, Clock, Load},
    measure,
    upgrade::tool,
};

/// The pause after each step, during which only the clients are active.
const STEP_PAUSE: Duration = Duration::from_secs(1);
/// An etcd leader checks every 5 s whether it can finish a downgrade.
const DOWNGRADE_CHECK: Duration = Duration::from_secs(6);
/// The size of the values that fill the backend, which is that of a small Kubernetes object.
const VALUE_BYTES: usize = 4000;
const VALUES: u32 = 250;

#[derive(Clone, Debug)]
pub struct Programs {
    pub etcd: Binary,
    pub oxetcd: Binary,
}

/// How a member is stopped and prepared before the other program starts on its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Switch {
    Stopped,
    StoppedAndExported,
    KilledAndExported,
}

impl Programs {
    /// Migrates three etcd members to oxetcd and back, one at a time, under `rate` requests a
    /// second. Then checks the clients' history.
    pub fn migrate_and_roll_back(&self, rate: u32) -> Result<()> {
        let options = Options::of(self.etcd.clone(), 3).flag("--snapshot-count=500");
        let evidence = Cluster::with(options, async |cluster| {
            let plan = load::Plan { rate, kept_leases: 4, keep: 1000, ..load::Plan::default() };
            let load = Load::start(cluster.servers(), plan, Clock::start());
            load.write_large();
            wait_version(cluster, self.etcd.release()).await?;
            for slot in 0..3 {
                self.replace(cluster, &load, slot, Switch::Stopped, &self.oxetcd).await?;
            }
            let url = cluster.member(0).client_url().to_owned();
            let words = ["ctl", "finalize-migration", "--endpoints"];
            until(async || tool(&self.oxetcd, &words, url.as_ref()), READY_LIMIT).await?;
            wait_version(cluster, self.oxetcd.release()).await?;
            let orderly = self.downgrade(cluster).await?;
            self.replace(cluster, &load, 0, orderly, &self.etcd).await?;
            until(async || cluster.move_leader(0).await, READY_LIMIT).await?;
            tokio::time::sleep(DOWNGRADE_CHECK).await;
            self.replace(cluster, &load, 1, Switch::KilledAndExported, &self.etcd).await?;
            until(async || cluster.move_leader(2).await, READY_LIMIT).await?;
            self.replace(cluster, &load, 2, orderly, &self.etcd).await?;
            // Migrate a second time, on a data directory with leftovers from the first migration.
            self.replace(cluster, &load, 0, Switch::Stopped, &self.oxetcd).await?;
            self.replace(cluster, &load, 0, Switch::StoppedAndExported, &self.etcd).await?;
            ensure!(load.lost_leases() == 0, "leases ended though a client kept them alive");
            let evidence = Evidence::collect(cluster, load).await;
            ensure_no_crash(cluster)?;
            Ok(evidence)
        })?;
        let judgement = evidence.judge(None)?;
        print!("{judgement}");
        ensure!(judgement.is_ok(), "clients saw what must not be");
        Ok(())
    }

    /// Fills and stops three new oxetcd members, exports each, and starts etcd on the data.
    pub fn all_at_once(&self) -> Result<()> {
        Cluster::with(Options::of(self.oxetcd.clone(), 3), async |cluster| {
            // An election can fail a put, and repeating the puts does no harm.
            let fill = async || {
                measure::fill(cluster.connection(0), 64, VALUES, VALUE_BYTES).await?;
                Ok(())
            };
            until(fill, READY_LIMIT).await?;
            wait_version(cluster, self.oxetcd.release()).await?;
            let before = cluster.wait_equal(READY_LIMIT).await?;
            for slot in 0..3 {
                cluster.member(slot).terminate().await?;
            }
            for slot in 0..3 {
                self.export(cluster, slot, true)?;
                cluster.member(slot).install(&self.etcd);
                cluster.member(slot).start()?;
            }
            cluster.wait_ready(READY_LIMIT).await?;
            let after = cluster.wait_equal(READY_LIMIT).await?;
            ensure!(before == after, "revision and hash: {before:?} before, {after:?} after");
            let put =
                async || Ok(cluster.connection(0).put("after", "the export").await.map(drop)?);
            until(put, READY_LIMIT).await?;
            ensure_no_crash(cluster)
        })
    }

    /// Lowers the cluster version to that of etcd. Returns how to switch a member that stops
    /// gracefully.
    async fn downgrade(&self, cluster: &mut Cluster) -> Result<Switch> {
        let mut switch = Switch::StoppedAndExported;
        for minor in (self.etcd.release().1..self.oxetcd.release().1).rev() {
            let url = cluster.member(0).client_url().to_owned();
            let target = format!("3.{minor}");
            // After a timeout, the request may have taken effect all the same. The members' logs
            // decide.
            let words = ["ctl", "--endpoints", &url, "downgrade", "enable"];
            let mut enabled = Err(anyhow!("the downgrade was not requested"));
            let ready = format!(r#"ready to downgrade","target-version":"{target}.0""#);
            for slot in 0..3 {
                let check_ready = async || {
                    if enabled.is_err() {
                        enabled = tool(&self.oxetcd, &words, target.as_ref());
                    }
                    let is_ready = cluster.member(slot).log().contains(&ready);
                    ensure!(is_ready, "{slot} is not ready; the command returned {enabled:?}");
                    Ok(())
                };
                until(check_ready, READY_LIMIT).await?;
            }
            println!("  downgrade enable {target}: all members are ready");
            switch = Switch::Stopped;
        }
        Ok(switch)
    }

    async fn replace(
        &self,
        cluster: &mut Cluster,
        load: &Load,
        slot: usize,
        switch: Switch,
        by: &Binary,
    ) -> Result<()> {
        let began = Instant::now();
        match switch {
            Switch::KilledAndExported => cluster.member(slot).kill(),
            _ => cluster.member(slot).terminate().await?,
        }
        if switch != Switch::Stopped {
            self.export(cluster, slot, false)?;
        }
        cluster.member(slot).install(by);
        cluster.start(slot).await?;
        let away = began.elapsed();
        tokio::time::sleep(STEP_PAUSE).await;
        // The load compacts a revision within seconds, so each attempt takes a new one.
        let mut revision = 0;
        let compare = async || {
            revision = load.newest();
            cluster.wait_equal_at(revision, STEP_PAUSE).await
        };
        until(compare, READY_LIMIT).await?;
        println!(
            "  {slot}: {switch:?}, {} serves after {away:.1?}; equal at {revision}",
            by.describe()
        );
        ensure_no_crash(cluster)
    }

    fn export(&self, cluster: &mut Cluster, slot: usize, all_stopped: bool) -> Result<()> {
        let target = format!("--target-version=3.{}", self.etcd.release().1);
        let all_stopped = format!("--all-stopped={all_stopped}");
        let words = ["utl", "export", &target, &all_stopped, "--data-dir"];
        tool(&self.oxetcd, &words, &cluster.member(slot).data_dir())
    }
}

fn ensure_no_crash(cluster: &mut Cluster) -> Result<()> {
    let crashes = cluster.crashes();
    ensure!(crashes.is_empty(), "{}", crashes.join("\n"));
    Ok(())
}

/// Waits until every member has this cluster version.
async fn wait_version(cluster: &Cluster, (major, minor): (u32, u32)) -> Result<()> {
    let look = async || {
        for server in cluster.servers() {
            let body = http::ask(&server.address, "GET /version", &[], "").await?.body;
            ensure!(body.contains(&format!(r#""etcdcluster":"{major}.{minor}.0""#)), "{body}");
        }
        Ok(())
    };
    until(look, READY_LIMIT).await
}
