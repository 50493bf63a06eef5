//! Procedures on single members while the load continues: corruption and its repair, export and
//! takeover.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use rand::seq::SliceRandom;

use super::run::{PATIENCE, PAUSE, Run};
use crate::{
    binary::Kind,
    cluster::until,
    corruption,
    ledger::{Allowance, Cause, Claim, errors::NO_PEER_REACHABLE},
};

impl Run<'_> {
    /// Corrupts a value in one member's WAL or backend, and has the member repaired. Returns
    /// whether its files had that value.
    pub(super) async fn corrupt(&mut self, in_wal: bool) -> Result<bool> {
        // A rebuild needs a peer that runs oxetcd, unless etcd is 3.6 or later.
        if self.members_of(Kind::Oxetcd).len() < 2 {
            self.take_over(0).await?;
        }
        let ours = self.members_of(Kind::Oxetcd);
        let slot = self.pick(&ours);
        let old = until(async || self.cluster.id_of(slot).await, PATIENCE).await?;
        let has_struck = self.stop_and_corrupt(slot, in_wal).await?;
        if has_struck {
            // A repair can take the member out of the cluster for a while.
            self.may_be_newer |= self.version_holders() == [slot];
            self.repair(slot, old, in_wal).await.context(Claim::Repair)?;
            self.tally.held(Claim::Repair);
        }
        self.cluster.member(slot).end(&[Cause::Corruption]);
        Ok(has_struck)
    }

    /// Stops a member, and flips a bit of a new value. Returns whether its files had that value.
    pub(super) async fn stop_and_corrupt(&mut self, slot: usize, in_wal: bool) -> Result<bool> {
        let marker = format!("<marker {}>", self.clock.now());
        let key = format!("marker/{}", self.clock.now());
        // The second write keeps the corrupt record from looking like a torn end of the WAL.
        for (key, value) in [(&key[..], &marker[..]), ("probe", "")] {
            until(async || self.load().put(slot, key, value).await.map(drop), PATIENCE).await?;
        }
        let member = self.cluster.member(slot);
        member.terminate().await?;
        let flip = corruption::flip_marker(member, &marker, in_wal)?;
        if !flip.has_struck() {
            let may_lack = in_wal && self.scenario.config.short_log;
            ensure!(may_lack, "the files of slot {slot} lack {marker} after an orderly stop");
            flip.allow_miss();
            self.excuse(Allowance::ValueNotInWal);
            return Ok(false);
        }
        self.nemesis.log(&format!("corrupted slot {slot}"));
        Ok(true)
    }

    async fn repair(&mut self, slot: usize, old: u64, in_wal: bool) -> Result<()> {
        let check = self.tool("etcdutl check", &[self.cluster.data_dir_flag(slot)]).await?;
        let is_found = !check.succeeded && check.transcript.contains("FAULT: ");
        ensure!(is_found, "the corruption was not found:\n{}", check.transcript);
        if self.scenario.config.self_heal && self.members_of(Kind::Etcd).is_empty() {
            self.cluster.member(slot).start()?;
            if self.chance(0.5) {
                self.idle(0..3000).await;
                self.crash(slot)?;
                self.cluster.member(slot).start()?;
            }
            let exit = self.await_voter(slot, old).await?;
            return exit.map_or(Ok(()), |log| Err(anyhow!("it exited instead of healing:\n{log}")));
        }
        if !in_wal && self.chance(0.5) {
            // It serves its intact rows for a while, and must not return the corrupt one.
            self.cluster.member(slot).start()?;
            self.cluster.wait_member(slot, Instant::now() + PATIENCE).await?;
            self.check_doctor().await?;
            self.cluster.member(slot).terminate().await?;
        }
        self.rebuild(slot, if in_wal { "etcdutl rebuild --replace" } else { "etcdutl rebuild" })
            .await
    }

    /// Runs `etcdutl rebuild` on a stopped member, starts it, and promotes it if it is a learner.
    pub(super) async fn rebuild(&mut self, slot: usize, words: &str) -> Result<()> {
        let mut flags = self.cluster.client_flags(&self.cluster.running());
        flags.push(self.cluster.data_dir_flag(slot));
        self.run_patiently(words, &flags).await?;
        self.crash(slot)?;
        self.cluster.member(slot).start()?;
        self.cluster.wait_member(slot, Instant::now() + PATIENCE).await?;
        until(async || self.cluster.promote(slot, Duration::from_secs(10)).await, PATIENCE).await
    }

    /// Waits until a member serves as a voter with another ID than `old`. Returns the end of its
    /// log if it exits first.
    pub(super) async fn await_voter(&mut self, slot: usize, old: u64) -> Result<Option<String>> {
        let began = Instant::now();
        let url = self.cluster.member(slot).peer_url().to_owned();
        loop {
            match self.cluster.member(slot).expected_exit()? {
                Some(log) if log.contains(NO_PEER_REACHABLE) => {
                    self.cluster.member(slot).start()?
                }
                Some(log) => return Ok(Some(log)),
                None => {}
            }
            // A member that waits to be replaced does not respond, but a busy one needs time.
            let limit = Duration::from_secs(3) + began.elapsed() / 20;
            let connection = self.cluster.connection(slot);
            let members = tokio::time::timeout(limit, connection.members()).await;
            if let Ok(Ok(members)) = &members
                && members
                    .iter()
                    .any(|it| it.peer_urls.contains(&url) && it.id != old && !it.is_learner)
            {
                return Ok(None);
            }
            ensure!(began.elapsed() < PATIENCE, "slot {slot} does not become a voter: {members:?}");
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Moves one more member to etcd, or all of them at once if none runs etcd. Then takes over all
    /// but one.
    pub(super) async fn export(&mut self) -> Result<()> {
        let etcd = self.scenario.etcd.clone().context("there is no etcd")?;
        if self.members_of(Kind::Oxetcd).is_empty() {
            self.take_over(0).await?;
        }
        let mut slots = self.members_of(Kind::Oxetcd);
        // The cluster version stays at that of etcd only while a member runs etcd.
        let all_stopped = self.members_of(Kind::Etcd).is_empty();
        slots.shuffle(&mut self.nemesis.rng);
        slots.truncate(if all_stopped { slots.len() } else { 1 });
        let words = format!(
            "etcdutl export --target-version=3.{} --all-stopped={all_stopped}",
            etcd.release().1
        );
        let is_abrupt = slots.len() == 1 && self.chance(0.7);
        // etcd 3.5 applies the writes of a failed transaction if it finds that in the WAL.
        self.load().fail_transactions(slots[0]).await?;
        // An export refuses such a transaction if its member stopped before it learned of the
        // commit. With authentication it refuses any transaction in that state, so the clients stop
        // first.
        let mut paused_at = None;
        if slots.len() > 1 {
            self.settle().await?;
            if self.scenario.config.auth {
                paused_at = Some(self.close_epoch().await?.1);
            }
        }
        for &slot in &slots {
            match is_abrupt {
                true => self.crash(slot)?,
                false => self.cluster.member(slot).terminate().await?,
            }
        }
        for &slot in &slots {
            let flags = [self.cluster.data_dir_flag(slot)];
            let mut output = self.tool(&words, &flags).await?;
            if is_abrupt && !output.succeeded && output.transcript.contains("stop it gracefully") {
                self.excuse(Allowance::ExportAfterCrash);
                self.settle().await?;
                self.cluster.member(slot).terminate().await?;
                output = self.tool(&words, &flags).await?;
            }
            output.success()?;
            self.crash(slot)?;
            self.cluster.member(slot).install(&etcd);
        }
        if let Some(revision) = paused_at {
            self.open_epoch(revision);
        }
        self.may_conflict = true;
        self.is_reversible |= all_stopped;
        self.settle().await?;
        self.idle(1000..4000).await;
        let kept = usize::from(self.chance(0.6));
        self.take_over(kept).await
    }

    /// Starts oxetcd on the data of the members that run etcd, one at a time, except for `kept` of
    /// them.
    pub(super) async fn take_over(&mut self, kept: usize) -> Result<()> {
        let mut slots = self.members_of(Kind::Etcd);
        slots.shuffle(&mut self.nemesis.rng);
        for slot in slots.into_iter().skip(kept) {
            self.nemesis.log(&format!("oxetcd takes over slot {slot}"));
            match self.chance(0.5) {
                true => self.cluster.member(slot).kill(),
                false => self.cluster.member(slot).terminate().await?,
            }
            self.cluster.member(slot).install(&self.scenario.oxetcd);
            self.settle().await?;
            self.tally.note("oxetcd took over a member from etcd");
        }
        Ok(())
    }
}
