//! Checks the claims of the backup: after a healthy status, a restore succeeds and reaches the
//! reported revision, and a restore to any target has the state of the model.

use std::time::{Duration, Instant};

use crate::history::History;
use anyhow::{Context, Result, anyhow, ensure};
use rand::RngExt;
use serde_json::Value;

use super::{
    coverage::{self, Point, Target},
    model::Observed,
    run::{PATIENCE, PAUSE, Run},
    schedule::Origin,
};
use crate::{
    binary::Kind,
    cluster::{Output, until},
    ledger::{Allowance, Cause, Claim},
};

/// A data directory that `etcdutl restore` has created.
pub(super) struct Restored {
    target: Target,
    revision: i64,
    start: i64,
    output: Output,
}

impl Run<'_> {
    /// Returns one member's status, which is `null` if it does not respond.
    async fn status(&mut self, slot: usize) -> Result<(Value, Option<Point>)> {
        let flags = self.cluster.client_flags(&[slot]);
        let output = self.tool("etcdctl backup status -w json", &flags).await?;
        let status = match serde_json::from_str::<Value>(&output.stdout) {
            Err(_) if !output.succeeded => Value::Null,
            all => all.with_context(|| output.transcript.clone())?[0].clone(),
        };
        if status["health"] != "healthy" {
            return Ok((status, None));
        }

        let point = Point {
            revision: status["revision"].as_i64().context("the status has no revision")?,
            moment: status["time"].as_str().and_then(|it| self.moment_of(it)).unwrap_or(0),
            timeline: status["history"].as_str().context("the status has no timeline")?.to_owned(),
            term: self.term_of_leader(slot).await.filter(|_| status["doing"] == "shipping"),
            seen: self.clock.now(),
            transcript: output.transcript,
        };
        self.points.push(point.clone());
        Ok((status, Some(point)))
    }

    /// Notes the leader's status, which commits the backup to the targets that it covers.
    pub(super) async fn sample_backup(&mut self) -> Result<()> {
        if self.scenario.config.backup
            && let Some(leader) = self.cluster.leader().await
            && self.members_of(Kind::Oxetcd).contains(&leader)
        {
            self.status(leader).await?;
        }
        Ok(())
    }

    /// Asks any member for the status, whatever faults are active, and checks a healthy one.
    pub(super) async fn check_backup(&mut self) -> Result<()> {
        let mut slots = self.members_of(Kind::Oxetcd);
        slots.retain(|slot| self.cluster.running().contains(slot));
        if !slots.is_empty() {
            let slot = self.pick(&slots);
            if let (_, Some(point)) = self.status(slot).await? {
                let target =
                    if self.chance(0.6) { self.draw_target(&point) } else { Target::Latest };
                self.sample_backup().await?;
                return self.test_restore(&point, target).await;
            }
        }
        self.tally.note("the backup was not reported as healthy");
        Ok(())
    }

    /// Waits until the backup of a cluster without faults is healthy and includes a write of the
    /// current epoch.
    pub(super) async fn await_backup(&mut self) -> Result<Point> {
        self.await_target(Target::Revision(self.plan.origin + 1)).await
    }

    async fn await_target(&mut self, target: Target) -> Result<Point> {
        if self.members_of(Kind::Oxetcd).is_empty() {
            self.take_over(0).await?;
        }
        let ours = self.members_of(Kind::Oxetcd);
        let deadline = Instant::now() + PATIENCE;
        let mut status = Value::Null;
        let mut has_accepted = false;
        while Instant::now() < deadline {
            match self.cluster.leader().await {
                Some(leader) if ours.contains(&leader) => {
                    let point;
                    (status, point) = self.status(leader).await?;
                    if let Some(point) = point.filter(|point| target.is_reached_by(point)) {
                        if has_accepted {
                            self.note_resolved_fork();
                        }
                        return Ok(point);
                    }
                    if self.may_conflict && status["problems"] == "conflict" {
                        let flags = self.cluster.client_flags(&[leader]);
                        self.tool("etcdctl backup now --accept-timeline", &flags).await?;
                        self.excuse(Allowance::TimelineConflict);
                        has_accepted = true;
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

    /// Stops excusing conflicts, unless etcd can still lead and so fork the backup again.
    fn note_resolved_fork(&mut self) {
        self.has_resolved_fork = true;
        self.may_conflict =
            self.scenario.config.origin == Origin::Mixed || !self.members_of(Kind::Etcd).is_empty();
    }

    /// Returns whether the test has ever forked the backup at the current URL.
    pub(super) fn has_forked(&self) -> bool {
        self.may_conflict || self.has_resolved_fork
    }

    /// Restores the revision and the time of a write between two healthy statuses, and tries again
    /// if an election has excused a refusal.
    pub(super) async fn restore_points(&mut self) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !self.restore_new_write().await? {
            ensure!(
                Instant::now() < deadline,
                "restores to a revision or a time keep being refused"
            );
        }
        Ok(())
    }

    /// Returns whether neither target was refused.
    async fn restore_new_write(&mut self) -> Result<bool> {
        self.await_backup().await?;
        let slot = self.pick(&self.cluster.configured());
        let revision = until(async || self.load().put(slot, "probe", "").await, PATIENCE).await?;

        for target in [Target::Revision(revision), Target::At(self.clock.now())] {
            let point = self.await_target(target).await?;
            self.test_restore(&point, target).await?;
            if self.restored.last().is_some_and(|(_, restored)| restored.target != target) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Restores on the spare machine while the cluster continues, and keeps the state for the
    /// comparison.
    pub(super) async fn test_restore(&mut self, point: &Point, target: Target) -> Result<()> {
        let slot = self.scenario.scratch();
        let restored = self.restore_first(&[slot], point, target, false).await?;
        let member = self.cluster.member(slot);
        member.join_as(&member.initial_entry(), "new");
        member.start()?;
        let observed = self.observe_restored(slot, &restored).await?;
        self.restored.push((observed, restored));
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

    /// Restores the first of `slots`. A target whose refusal is excused is replaced by the latest
    /// state, which must not be refused.
    async fn restore_first(
        &mut self,
        slots: &[usize],
        point: &Point,
        mut target: Target,
        has_rival: bool,
    ) -> Result<Restored> {
        let mut timeline = None;
        let output = loop {
            let mut flags = Vec::from_iter(timeline.map(|name| format!("--timeline={name}")));
            match target {
                Target::Latest => {}
                Target::Revision(revision) => flags.push(format!("--revision={revision}")),
                Target::At(moment) => flags.push(format!("--at={}", self.wall_time(moment))),
            }
            let output = self.restore(slots[0], slots, flags).await?;
            if output.succeeded {
                break output;
            }

            let refusal = &output.transcript;
            if timeline.is_none() && self.may_be_ambiguous(target, has_rival, refusal) {
                self.excuse(Allowance::AmbiguousRestore);
                timeline = Some(point.timeline.as_str());
            } else if let Some(allowance) =
                coverage::excuse(&self.points, timeline, target, refusal)
            {
                self.nemesis.log(&format!("the restore of {target:?} was refused"));
                self.excuse(allowance);
                target = Target::Latest;
            } else {
                return Err(anyhow!("{}{refusal}", point.transcript).context(target.claim()));
            }
        };

        let revision: i64 = output.word_after("restored revision ")?.parse()?;
        let start = output.word_after("new revisions start after ")?.parse()?;
        self.nemesis.log(&format!("restored {target:?} as revision {revision}"));
        let refuted = match target {
            Target::Latest => (revision < point.revision).then_some(Claim::BackupStatus),
            Target::Revision(wanted) => (revision != wanted).then_some(target.claim()),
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

    /// Returns whether a refusal asks for a timeline, and the test has given it a reason to.
    fn may_be_ambiguous(&self, target: Target, has_rival: bool, refusal: &str) -> bool {
        let has_moved = self.may_have_moved() && refusal.contains("with other peer URLs");
        let has_fork = self.has_forked() && target != Target::Latest;
        refusal.contains("it is ambiguous") && (has_rival || has_moved || has_fork)
    }

    /// Returns whether the test has ever taken a peer URL out of the cluster.
    fn may_have_moved(&self) -> bool {
        [Cause::Removal, Cause::Recovery].into_iter().any(|it| self.cluster.ledger.has_happened(it))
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
        Ok(Observed { moment, ..observed.context(restored.target.claim())? })
    }

    /// Compares a restored state with the model and the completed history of its epoch.
    pub(super) fn compare_restore(
        &mut self,
        observed: &Observed,
        restored: &Restored,
        history: &History,
    ) -> Result<()> {
        let compared = self.model.check(observed).and(self.model.check_moment(observed, history));
        let claim = restored.target.claim();
        compared.with_context(|| restored.output.transcript.clone()).context(claim)?;
        self.tally.held(claim);
        Ok(())
    }

    /// Deletes the data of all members, restores the cluster, and continues with the restored
    /// state.
    pub(super) async fn restore_cluster(&mut self, starts_empty: bool) -> Result<()> {
        self.take_over(0).await?;
        let point = self.await_backup().await?;
        let (history, last) = self.close_epoch().await?;
        self.sample_backup().await?;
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
            self.may_conflict = false;
            self.has_resolved_fork = false;
        } else {
            // The timeline of the empty cluster, or of an earlier fork, is still there.
            self.may_conflict |= starts_empty || self.has_resolved_fork;
            // The restored state may be from before the cluster moved to its peer URLs.
            self.may_conflict |= self.may_have_moved()
                && restored.output.transcript.contains("does not continue the backup");
        }
        slots.iter().try_for_each(|&slot| self.cluster.member(slot).start())?;
        for &slot in &slots {
            let observed = self.observe_restored(slot, &restored).await?;
            self.compare_restore(&observed, &restored, &history)?;
        }
        let Restored { revision, start, .. } = restored;
        if start <= last {
            return Err(anyhow!("revisions after {start} were used before").context(Claim::Restore));
        }
        self.is_reversible = self.has_markers();
        // The restored state may be from a time at which nothing held the cluster version.
        self.may_be_newer = true;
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
