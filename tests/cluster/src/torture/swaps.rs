//! Swaps: a member stops, and the other program starts on its data directory with no command in
//! between.

use std::{fs::File, path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    members::Change,
    run::{PATIENCE, PAUSE, Run},
};
use crate::{
    binary::Kind,
    chaos::fault::Fault,
    cluster::until,
    connection::Connection,
    corruption::is_backend,
    ledger::{Allowance, Cause, Claim, errors::Needs},
    requests::{put_op, put_request},
};

/// The polling interval for states that last only milliseconds.
pub(super) const FAST_POLL: Duration = Duration::from_millis(2);
/// What both programs log when they begin to install a snapshot from the leader.
const INSTALLING: &str = "applying snapshot";
/// The file in `member/snap` that becomes `db` at the end of a renewal.
const RENEWAL: &str = "tmp-export-db";
const MARKER: &str = "oxetcd.reversible";

/// Appends an entry of this size to the Raft log that changes nothing, and so needs no place in the
/// history.
pub(super) async fn pad(connection: &Connection, bytes: usize) -> Result<(), Status> {
    let never = put_op(put_request("padding", vec![b'.'; bytes]));
    let request = pb::TxnRequest { failure: vec![never], ..Default::default() };
    connection.kv.clone().txn(request).await.map(drop)
}

impl Run<'_> {
    /// Swaps single members or all at once, several times. The first swap meets the faults of its
    /// step.
    pub(super) async fn swap_at_random(&mut self) -> Result<()> {
        for _ in 0..4 {
            let mut slots = self.cluster.configured();
            if self.chance(0.7) {
                slots = vec![self.pick(&slots)];
            }
            let mut moment = None;
            if self.chance(0.25) {
                self.exchange(&slots).await?;
                self.idle(0..1000).await;
                moment = Some("soon after a start");
            }
            self.swap(&slots, moment).await?;
            self.idle(0..1500).await;
        }
        Ok(())
    }

    /// Swaps a member to etcd while it renews `db`, and tries again if the renewal has finished
    /// first.
    pub(super) async fn swap_in_renewal(&mut self) -> Result<()> {
        let mut slots = self.cluster.configured();
        let hits = self.tally.checks(Claim::Renewal);
        let slot = self.pick(&slots);
        slots.retain(|&other| other != slot);
        // The renewing member is the first to stop.
        slots.truncate(if self.chance(0.3) { slots.len() } else { 0 });
        slots.insert(0, slot);
        while self.tally.checks(Claim::Renewal) == hits {
            if self.cluster.member(slot).binary.kind == Kind::Etcd {
                self.swap(&[slot], None).await?;
            }
            let connection = self.cluster.connection(slot);
            let file = self.snap_file(slot, RENEWAL);
            let bytes = self.padding_bytes(slot);
            let ledger = self.cluster.ledger.clone();
            let write = async {
                loop {
                    if ledger.request(slot, Needs::Nothing, pad(&connection, bytes)).await.is_err()
                    {
                        sleep(PAUSE).await;
                    }
                }
            };
            let ends: &[bool] =
                if self.chance(0.7) { &[false, true] } else { &[false, true, false] };
            let watch = async {
                for &exists in ends {
                    while file.exists() != exists {
                        sleep(FAST_POLL).await;
                    }
                }
            };
            let seen =
                timeout(PATIENCE, async { tokio::select!(() = write => {}, () = watch => {}) });
            seen.await.with_context(|| format!("slot {slot} does not renew its etcd database"))?;
            self.idle(0..20).await;
            self.swap(&slots, Some("provoked by a renewal")).await?;
        }
        Ok(())
    }

    /// Lets a member fall behind the Raft log, and swaps it while it installs the leader's
    /// snapshot.
    pub(super) async fn swap_after_snapshot(&mut self) -> Result<()> {
        // etcd 3.5 keeps 5,000 entries for its followers, so oxetcd has to lead.
        self.take_over(0).await?;
        let slot = self.pick(&self.cluster.configured());
        self.crash(slot)?;
        if let Some(etcd) = self.scenario.etcd.as_ref().filter(|_| self.chance(0.3)) {
            self.cluster.member(slot).install(etcd);
        }
        let leader = self.cluster.wait_leader(PATIENCE).await?;
        let connection = self.cluster.connection(leader);
        for _ in 0..3 {
            for _ in 0..thresholds::LOG_TRIM_ENTRIES / 2 {
                self.ask(leader, async |_| pad(&connection, 0).await).await?;
            }
            // The Raft log is trimmed after a commit.
            self.commit_backend(leader).await?;
        }
        let connection = self.cluster.connection(slot);
        let member = self.cluster.member(slot);
        let from = member.log().len();
        member.start()?;
        let installs = async {
            while !member.log()[from..].contains(INSTALLING) {
                sleep(5 * FAST_POLL).await;
            }
        };
        let serves = until(async || Ok(connection.get("ready", false).await.map(drop)?), PATIENCE);
        let moment = tokio::select! {
            biased;
            () = installs => Some("while a snapshot from the leader was being installed"),
            _ = serves => None,
        };
        self.idle(0..200).await;
        self.swap(&[slot], moment).await
    }

    /// Adds a learner that runs oxetcd, swaps it, and returns to the size of the cluster.
    pub(super) async fn swap_joiner(&mut self) -> Result<()> {
        let slot = self.cluster.spare()[0];
        let through = self.pick(&self.cluster.configured());
        let addition = self.addition(slot);
        let from = self.cluster.member(slot).log().len();
        self.change(&addition, through).await?;
        self.start_learner(slot).await?;
        until(async || self.cluster.promote(slot, Duration::from_secs(10)).await, PATIENCE).await?;
        let moment = match self.cluster.member(slot).log()[from..].contains(INSTALLING) {
            true => "of a member that had just joined with a snapshot",
            false => "of a member that had just joined without a snapshot",
        };
        self.await_claims().await?;
        self.check_copy(slot, slot).await?;
        self.swap(&[slot], Some(moment)).await?;
        self.take_over(0).await?;
        self.restore_size().await
    }

    /// Adds a learner with a wrong peer URL, corrects that, promotes it, removes a member, and
    /// swaps all members. etcd judges the changes that it replays by its own rules.
    pub(super) async fn swap_after_changes(&mut self) -> Result<()> {
        self.take_over(0).await?;
        let slot = self.cluster.spare()[0];
        let through = self.pick(&self.cluster.configured());
        let wrong = self.scenario.scratch();
        let addition = self.addition(wrong);
        self.change(&addition, through).await?;
        let id = until(async || self.cluster.id_of(wrong).await, PATIENCE).await?;
        let peer_urls = vec![self.cluster.member(slot).peer_url().to_owned()];
        let update = pb::MemberUpdateRequest { id, peer_urls };
        self.ask(through, async |mut to| to.cluster.member_update(update.clone()).await).await?;
        self.await_claims().await?;
        self.check_copy(through, through).await?;
        self.start_learner(slot).await?;
        self.change(&Change::Promote(id), through).await?;
        self.check_copy(through, through).await?;
        self.await_claims().await?;
        self.check_copy(slot, through).await?;
        self.restore_size().await?;
        self.await_claims().await?;
        self.swap(&self.cluster.configured(), Some("after membership changes")).await
    }

    /// Corrupts a row of a backend, which makes renewals fail. `db` and the WAL still have the
    /// value, so the member must keep them, and a swap to etcd and back must repair it.
    pub(super) async fn swap_corrupt(&mut self) -> Result<()> {
        self.take_over(0).await?;
        self.await_claims().await?;
        let slot = self.pick(&self.cluster.configured());
        self.stop_and_corrupt(slot, false).await?;
        self.cluster.member(slot).once.push("--self-heal=false".to_owned());
        self.settle().await?;
        let intact = self.cluster.follower(slot)?;
        // With a short log, this is more than twice the WAL at which a renewal is due.
        let connection = self.cluster.connection(intact);
        let bytes = self.padding_bytes(slot);
        for _ in 0..50 {
            let write = || pad(&connection, bytes);
            let five = async |_| tokio::try_join!(write(), write(), write(), write(), write());
            self.ask(intact, five).await?;
        }
        self.idle(1000..2000).await;
        ensure!(
            !is_backend(&self.snap_file(slot, "db"))?,
            "slot {slot} has given up its intact db"
        );
        self.check_copy(slot, intact).await?;
        self.swap(&[slot], Some("of a member with a corrupt row")).await?;
        // oxetcd keeps its backend unless etcd's database has overtaken it.
        self.commit_backend(slot).await?;
        self.cluster.member(slot).end(&[Cause::Corruption]);
        self.swap(&[slot], None).await
    }

    /// Requests a hash, for which both programs commit their backend.
    async fn commit_backend(&self, slot: usize) -> Result<()> {
        self.ask(slot, async |mut to| to.maintenance.hash(pb::HashRequest {}).await.map(drop)).await
    }

    /// Fills the disk of a member, which must then withdraw its claim or exit, and swaps it once it
    /// has space and makes the claim again.
    pub(super) async fn swap_after_full_disk(&mut self) -> Result<()> {
        self.take_over(0).await?;
        let slot = self.pick(&self.cluster.configured());
        let full = self.cluster.member(slot).break_disk(true)?;
        let deadline = Instant::now() + PATIENCE;
        while self.cluster.member(slot).ensure_alive().is_ok()
            && (self.claims(slot).await.unwrap_or(true) || !full.has_struck())
        {
            ensure!(Instant::now() < deadline, "slot {slot} does not react to its full disk");
            sleep(PAUSE).await;
        }
        self.idle(0..2000).await;
        if self.chance(0.5) {
            self.crash(slot)?;
        }
        self.cluster.member(slot).heal_disk();
        self.settle().await?;
        self.await_claims().await?;
        self.check_copy(slot, slot).await?;
        self.swap(&[slot], Some("of a member whose disk had been full")).await
    }

    /// Finalizes the migration, and returns to etcd with an export.
    pub(super) async fn finalize(&mut self) -> Result<()> {
        self.take_over(0).await?;
        let slots = self.cluster.configured();
        let flags = self.cluster.client_flags(&slots);
        self.run_patiently("etcdctl finalize-migration", &flags).await?;
        slots.iter().try_for_each(|&slot| self.crash(slot))?;
        self.settle().await?;
        for slot in slots {
            let is_final =
                is_backend(&self.snap_file(slot, "db"))? && !self.snap_file(slot, MARKER).exists();
            ensure!(
                is_final,
                "slot {slot} has etcd's database or the marker after the finalization"
            );
        }
        self.export().await
    }

    /// Makes every member reversible by way of an export, unless all of them are.
    pub(super) async fn make_reversible(&mut self) -> Result<()> {
        if !self.is_reversible {
            self.settle().await?;
            self.take_over(0).await?;
            self.export().await?;
        }
        // A member gives up `db` while its disk is full.
        if self.nemesis.has_injected(Fault::FullDisk) {
            self.settle().await?;
            self.await_claims().await?;
        }
        Ok(())
    }

    /// Returns whether the data directory of every member is marked as reversible.
    pub(super) fn has_markers(&mut self) -> bool {
        self.cluster.configured().into_iter().all(|slot| self.snap_file(slot, MARKER).exists())
    }

    /// Returns the members that keep the cluster version from rising, because they run etcd or are
    /// marked as reversible.
    pub(super) fn version_holders(&mut self) -> Vec<usize> {
        let on_etcd = self.members_of(Kind::Etcd);
        let mut slots = self.cluster.configured();
        slots.retain(|&slot| on_etcd.contains(&slot) || self.snap_file(slot, MARKER).exists());
        slots
    }

    /// Swaps members, requires that all of them then take a write and have the same hash, and
    /// counts that.
    async fn swap(&mut self, slots: &[usize], moment: Option<&str>) -> Result<()> {
        let (swapped, was_renewing) = self.exchange(slots).await.context(Claim::Swap)?;
        self.settle().await.context(Claim::Swap)?;
        let deadline = Instant::now() + PATIENCE;
        while let Some(obstacle) = self.use_every_endpoint().await.context(Claim::Swap)? {
            if Instant::now() > deadline {
                return Err(obstacle.context(Claim::Swap));
            }
            self.settle().await.context(Claim::Swap)?;
            sleep(PAUSE).await;
        }
        let moments = [
            moment,
            was_renewing.then_some("while db was being renewed"),
            (slots.len() > 1).then_some("of all members at once"),
            (self.cluster.configured().len() == 1).then_some("of a cluster's only member"),
        ];
        for (at, kind) in swapped.into_iter().enumerate() {
            self.tally.held(Claim::Swap);
            let moments = moments.iter().skip(if at == 0 { 0 } else { 2 }).flatten();
            for name in moments.map(|it| format!("of these, {it}")).chain([kind]) {
                *self.tally.swaps.entry(name).or_default() += 1;
            }
        }
        if was_renewing {
            self.tally.held(Claim::Renewal);
        }
        // etcd 3.5 will find these in the WAL, and must not apply their writes.
        if let Some(&slot) = self.members_of(Kind::Oxetcd).first().filter(|_| self.chance(0.3)) {
            self.load().fail_transactions(slot).await?;
        }
        Ok(())
    }

    /// Stops members in one way, and starts the program that the first of them did not run.
    /// Describes each change of program, and returns whether the first member was renewing `db`.
    async fn exchange(&mut self, slots: &[usize]) -> Result<(Vec<String>, bool)> {
        let scenario = self.scenario;
        let (next, direction) = match self.cluster.member(slots[0]).binary.kind {
            Kind::Etcd => (&scenario.oxetcd, "etcd to oxetcd"),
            Kind::Oxetcd => (scenario.etcd.as_ref().context("there is no etcd")?, "oxetcd to etcd"),
        };
        let is_orderly = self.chance(0.25);
        let loses_power = !is_orderly && scenario.config.volatile && self.chance(0.6);
        let renewal = self.snap_file(slots[0], RENEWAL);
        let mut was_renewing = is_orderly && renewal.exists();
        let mut swapped = Vec::new();
        for &slot in slots {
            let member = self.cluster.member(slot);
            let stop = if is_orderly && member.is_running() {
                member.terminate().await?;
                "SIGTERM"
            } else {
                member.kill();
                if loses_power { "power loss" } else { "kill -9" }
            };
            let changes = member.binary.kind != next.kind;
            swapped.extend(changes.then(|| format!("{direction} after {stop}")));
        }
        was_renewing |= renewal.exists();
        self.ensure_no_crash()?;
        for &slot in slots {
            self.cluster.member(slot).heal_disk();
            if loses_power {
                self.cut_power(slot)?;
            }
            self.cluster.member(slot).install(next);
        }
        self.nemesis.log(&format!("{slots:?}: {}", swapped.join(", ")));
        slots.iter().try_for_each(|&slot| self.cluster.member(slot).start())?;
        self.may_conflict = true;
        Ok((swapped, was_renewing && next.kind == Kind::Etcd))
    }

    /// Discards what a stopped member has not synced. etcd does not sync a directory after it has
    /// created `db` or its first WAL segment, and relies on the file system's journal, so its
    /// directories are synced.
    fn cut_power(&mut self, slot: usize) -> Result<()> {
        let member = self.cluster.member(slot);
        if member.binary.kind == Kind::Etcd {
            let snap = member.data_dir().join("member/snap");
            let wal = member.wal_dir().unwrap_or_else(|| snap.with_file_name("wal"));
            for directory in snap.ancestors().take(4).chain([wal.as_path()]) {
                File::open(directory)?.sync_all()?;
            }
            self.excuse(Allowance::EtcdDirectoriesSynced);
        }
        self.cluster.member(slot).lose_power().map(drop)
    }

    /// Returns the size of an entry of which a hundred are twice as large as a member's `db`.
    fn padding_bytes(&mut self, slot: usize) -> usize {
        let bytes = self.snap_file(slot, "db").metadata().map_or(0, |db| db.len() / 50);
        bytes.clamp(1 << 10, 1 << 19) as usize
    }

    fn snap_file(&mut self, slot: usize, name: &str) -> PathBuf {
        self.cluster.member(slot).data_dir().join("member/snap").join(name)
    }
}
