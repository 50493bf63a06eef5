//! Checks two claims of the backup: after a healthy status, a restore succeeds and reaches the
//! reported revision, and a successful restore has the state of the model.

use std::time::{Duration, Instant};

use crate::history::History;
use anyhow::{Context, Result, anyhow, ensure};
use rand::Rng;
use serde_json::Value;

use super::{
    model::Observed,
    run::{PATIENCE, PAUSE, Run},
    tally::Claim,
};
use crate::{binary::Kind, cluster::Output};

/// The restore point that a healthy status reports.
pub(super) struct Point {
    revision: i64,
    timeline: String,
    transcript: String,
}

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Latest,
    Revision(i64),
    /// A moment on the clock of the history.
    At(u64),
}

/// A data directory that `etcdutl restore` has created.
struct Restored {
    target: Target,
    revision: i64,
    start: i64,
    output: Output,
}

impl Run<'_> {
    /// Returns one member's status, which is `null` if it does not respond.
    async fn status(&self, slot: usize) -> Result<(Value, Option<Point>)> {
        let flags = self.cluster.client_flags(&[slot]);
        let output = self.tool("etcdctl backup status -w json", &flags).await?;
        let status = serde_json::from_str::<Value>(&output.stdout).unwrap_or_default()[0].clone();
        let point = (status["health"] == "healthy").then(|| Point {
            revision: status["revision"].as_i64().unwrap_or(0),
            timeline: status["history"].as_str().unwrap_or_default().to_owned(),
            transcript: output.transcript,
        });
        Ok((status, point))
    }

    /// Asks any member for the status, whatever faults are active, and checks a healthy one.
    pub(super) async fn check_backup(&mut self) -> Result<()> {
        let mut slots = self.members_of(Kind::Oxetcd);
        slots.retain(|slot| self.cluster.running().contains(slot));
        if !slots.is_empty() {
            let slot = self.pick(&slots);
            if let (_, Some(point)) = self.status(slot).await? {
                let is_targeted = self.chance(0.6);
                return self.test_restore(&point, is_targeted).await;
            }
        }
        self.tally.note("the backup was not reported as healthy");
        Ok(())
    }

    /// Waits until the backup of a cluster without faults is healthy and includes a write of the
    /// current epoch.
    pub(super) async fn await_backup(&mut self) -> Result<Point> {
        if self.members_of(Kind::Oxetcd).is_empty() {
            self.take_over(0).await?;
        }
        let ours = self.members_of(Kind::Oxetcd);
        let deadline = Instant::now() + PATIENCE;
        let mut status = Value::Null;
        while Instant::now() < deadline {
            match self.cluster.leader().await {
                Some(leader) if ours.contains(&leader) => {
                    let point;
                    (status, point) = self.status(leader).await?;
                    if let Some(point) = point.filter(|point| point.revision > self.plan.origin) {
                        return Ok(point);
                    }
                    if self.may_conflict && status["problems"] == "conflict" {
                        let flags = self.cluster.client_flags(&[leader]);
                        self.tool("etcdctl backup now --accept-timeline", &flags).await?;
                        self.tally.note("a timeline had to be accepted");
                    }
                }
                // Nothing is uploaded while etcd leads. A failed transfer is repeated.
                Some(_) => drop(self.cluster.move_leader(ours[0]).await),
                None => self.settle().await?,
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(anyhow!("the backup does not become healthy: {status}"))
    }

    /// Restores on the spare machine while the cluster continues, and keeps the state for the
    /// comparison.
    pub(super) async fn test_restore(&mut self, point: &Point, is_targeted: bool) -> Result<()> {
        let slot = self.scenario.scratch();
        let target = if is_targeted { self.draw_target(point) } else { Target::Latest };
        let restored = self.restore_first(&[slot], point, target, false).await?;
        let member = self.cluster.member(slot);
        member.join_as(&member.initial_entry(), "new");
        member.start()?;
        let observed = self.observe_restored(slot, &restored).await?;
        self.restored.push((observed, restored.output));
        self.retire(slot)
    }

    fn draw_target(&mut self, point: &Point) -> Target {
        let origin = self.plan.origin;
        let now = self.clock.now();
        if point.revision > origin && self.chance(0.5) {
            return Target::Revision(self.nemesis.rng.random_range(origin + 1..=point.revision));
        }
        let ago = Duration::from_millis(self.nemesis.rng.random_range(1000..15_000));
        Target::At(now.saturating_sub(ago.as_nanos() as u64).max(self.opened))
    }

    /// Restores the first of `slots`. A refused target is replaced by the latest state, which must
    /// not be refused. It may need the timeline of `point` if that has a rival, or if the cluster
    /// has returned to earlier peer URLs.
    async fn restore_first(
        &mut self,
        slots: &[usize],
        point: &Point,
        mut target: Target,
        has_rival: bool,
    ) -> Result<Restored> {
        let mut selection = Vec::new();
        let output = loop {
            let mut flags = selection.clone();
            match target {
                Target::Latest => {}
                Target::Revision(revision) => flags.push(format!("--revision={revision}")),
                Target::At(moment) => flags.push(format!("--at={}", self.wall_time(moment))),
            }
            let output = self.restore(slots[0], slots, flags).await?;
            let has_moved = output.transcript.contains("with other peer URLs was restored");
            if output.succeeded {
                break output;
            } else if selection.is_empty() && (has_rival || has_moved) {
                self.tally.note("a restore was refused without --timeline");
                selection.push(format!("--timeline={}", point.timeline));
            } else if target != Target::Latest {
                if !output.transcript.contains("cannot restore ") {
                    return Err(anyhow!(output.transcript).context(Claim::Restore));
                }
                self.tally.note("a restore to a revision or a time was refused");
                target = Target::Latest;
            } else {
                let error = anyhow!("{}{}", point.transcript, output.transcript);
                return Err(error.context(Claim::BackupStatus));
            }
        };
        let revision: i64 = output.word_after("restored revision ")?.parse()?;
        let start = output.word_after("new revisions start after ")?.parse()?;
        self.nemesis.log(&format!("restored {target:?} as revision {revision}"));
        let refuted = match target {
            Target::Latest => (revision < point.revision).then_some(Claim::BackupStatus),
            Target::Revision(wanted) => (revision != wanted).then_some(Claim::Restore),
            Target::At(_) => None,
        };
        if let Some(claim) = refuted {
            let status = &point.transcript;
            let restore = &output.transcript;
            return Err(anyhow!("the restore reached revision {revision}:\n{status}{restore}")
                .context(claim));
        }
        if target == Target::Latest {
            self.tally.held(Claim::BackupStatus);
        }
        Ok(Restored { target, revision, start, output })
    }

    /// Runs `etcdutl restore` for one member of a new cluster of `slots`.
    async fn restore(
        &mut self,
        slot: usize,
        slots: &[usize],
        mut flags: Vec<String>,
    ) -> Result<Output> {
        flags.push(format!("--from={}", self.bucket));
        flags.push(format!("--initial-cluster={}", self.cluster.initial_cluster(slots)));
        flags.push(self.cluster.data_dir_flag(slot));
        let member = self.cluster.member(slot);
        flags.push(format!("--name={}", member.name()));
        flags.push(format!("--initial-advertise-peer-urls={}", member.peer_url()));
        flags.extend(member.wal_dir().map(|dir| format!("--wal-dir={}", dir.display())));
        let output = self.tool("etcdutl restore", &flags).await?;
        if output.succeeded {
            // What a successful command has written must be durable.
            self.crash(slot)?;
        }
        Ok(output)
    }

    async fn observe_restored(&mut self, slot: usize, restored: &Restored) -> Result<Observed> {
        let observed = self.observe(slot, restored.revision, restored.start).await;
        let moment = if let Target::At(moment) = restored.target { Some(moment) } else { None };
        Ok(Observed { moment, ..observed.context(Claim::Restore)? })
    }

    /// Compares a restored state with the model and the completed history of its epoch.
    pub(super) fn compare_restore(
        &mut self,
        observed: &Observed,
        output: &Output,
        history: &History,
    ) -> Result<()> {
        let compared = self.model.check(observed).and(self.model.check_moment(observed, history));
        compared.with_context(|| output.transcript.clone()).context(Claim::Restore)?;
        self.tally.held(Claim::Restore);
        Ok(())
    }

    /// Deletes the data of all members, restores the cluster, and continues with the restored
    /// state.
    pub(super) async fn restore_cluster(&mut self, starts_empty: bool) -> Result<()> {
        self.take_over(0).await?;
        let point = self.await_backup().await?;
        let (history, last) = self.close_epoch().await?;
        let slots = self.cluster.configured();
        self.wipe_all(&slots)?;
        if starts_empty {
            self.run_empty(&slots).await?;
            self.wipe_all(&slots)?;
        }
        let target = if starts_empty || self.chance(0.4) {
            Target::Latest
        } else {
            self.draw_target(&point)
        };
        let restored = self.restore_first(&slots, &point, target, starts_empty).await?;
        for &slot in &slots[1..] {
            // These are the flags of the command that the first restore printed for the others.
            let flag =
                |flag| Ok(format!("{flag}={}", restored.output.word_after(&format!(" {flag} "))?));
            let flags = ["--timeline", "--index", "--start-revision"].into_iter().map(flag);
            self.restore(slot, &slots, flags.collect::<Result<_>>()?).await?.success()?;
        }
        // A restored cluster continues its backup under the same URL, or begins a new one.
        if self.chance(0.3) {
            self.bucket = self.scenario.bucket(self.plan.epoch);
            self.scenario.configure(self.cluster, &self.bucket);
        } else {
            // The timeline of the empty cluster is still there.
            self.may_conflict |= starts_empty;
            // The restored state may be from before the cluster moved to its peer URLs.
            self.may_conflict |=
                restored.output.transcript.contains("does not continue the backup");
        }
        slots.iter().try_for_each(|&slot| self.cluster.member(slot).start())?;
        for &slot in &slots {
            let observed = self.observe_restored(slot, &restored).await?;
            self.compare_restore(&observed, &restored.output, &history)?;
        }
        let Restored { revision, start, .. } = restored;
        if start <= last {
            return Err(anyhow!("revisions after {start} were used before").context(Claim::Restore));
        }
        self.is_reversible = self.has_markers();
        self.model.rewind(revision, start);
        self.open_epoch(start);
        Ok(())
    }

    fn wipe_all(&mut self, slots: &[usize]) -> Result<()> {
        let initial_cluster = self.cluster.initial_cluster(slots);
        slots.iter().for_each(|&slot| self.cluster.member(slot).kill());
        slots.iter().try_for_each(|&slot| {
            self.cluster.member(slot).join_as(&initial_cluster, "new");
            self.cluster.member(slot).wipe()
        })
    }

    /// Starts the members without their data, as a supervisor would, until they have backed up
    /// their empty state.
    async fn run_empty(&mut self, slots: &[usize]) -> Result<()> {
        self.settle().await?;
        let deadline = Instant::now() + PATIENCE;
        loop {
            for &slot in slots {
                if self.status(slot).await?.0["bases"].as_u64() > Some(0) {
                    return Ok(());
                }
            }
            ensure!(Instant::now() < deadline, "the empty cluster takes no full backup");
            tokio::time::sleep(PAUSE).await;
        }
    }
}
