//! Losses of quorum, and `etcdutl recover`.

use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use api::etcdserverpb as pb;
use rand::seq::SliceRandom;

use super::run::{PATIENCE, PAUSE, Run};
use crate::{
    cluster::{Output, until},
    ledger::{Allowance, Cause, Claim},
};

/// The revision bump that Kubernetes documents.
const BUMP: i64 = 1_000_000_000;

/// Returns the revision that a recovery reports, if the command has recovered a member.
fn recovered_at(output: &Output) -> Result<Option<i64>> {
    if !output.succeeded || !output.stdout.contains("Recovered: ") {
        return Ok(None);
    }
    Ok(Some(output.word_after(", at revision ")?.parse()?))
}

impl Run<'_> {
    /// Crashes all members, and recovers from all data directories. The command claims to lose no
    /// acknowledged write, so the load continues and its history must stay linearizable.
    pub(super) async fn recover(&mut self) -> Result<()> {
        let (slots, ids) = self.prepare_recovery().await?;
        let holders = self.version_holders();
        let elections = self.elections();
        // From here until the next election, every Raft log is a prefix of the leader's.
        self.settle().await?;
        slots.iter().try_for_each(|&slot| self.crash(slot))?;
        let ahead = if self.elections() == elections { Vec::new() } else { slots.clone() };

        let flags: Vec<_> = slots.iter().map(|&slot| self.cluster.data_dir_flag(slot)).collect();
        let output = self
            .tool("etcdutl recover --yes --force --bump-revision=0", &flags)
            .await?
            .success()?;
        if !output.stdout.contains("Lost: no acknowledged write") {
            return Err(anyhow!("{}", output.transcript).context(Claim::Recovery));
        }
        let name = output.word_after("Recovered: ")?;
        let survivor = slots.iter().copied().find(|&slot| self.cluster.member(slot).name() == name);
        let survivor = survivor.with_context(|| format!("{name} is not a member"))?;
        self.crash(survivor)?;
        self.cluster.member(survivor).start()?;
        self.may_be_newer |= !holders.contains(&survivor);
        self.rejoin_all(survivor, &slots, &ids, &ahead).await
    }

    /// Recovers from a follower that went down before the others.
    pub(super) async fn recover_behind(&mut self) -> Result<()> {
        let (slots, ids) = self.prepare_recovery().await?;
        let holders = self.version_holders();
        let leader = self.cluster.wait_leader(PATIENCE).await?;
        let survivor =
            slots.iter().copied().find(|&slot| slot != leader).expect("there are followers");
        let term = self.term_of_leader(leader).await;
        let before = self.revision(survivor).await?;
        self.crash(survivor)?;
        self.idle(0..3000).await;
        let (_, last) = self.close_epoch().await?;
        if term.is_none() || term != self.term_of_leader(leader).await {
            // After an election, the survivor may have entries that the model does not know.
            self.excuse(Allowance::SurvivorCaughtUp);
            self.settle().await?;
            self.cluster.wait_equal(PATIENCE).await?;
        }
        slots.iter().try_for_each(|&slot| self.crash(slot))?;
        let is_running = self.chance(0.5);
        if is_running {
            self.cluster.member(survivor).start()?;
            let look = async || {
                Ok(self.cluster.connection(survivor).get("probe", true).await.map(drop)?)
            };
            // A member that restarts without quorum may serve no client, but it does respond to the
            // tool.
            let _ = until(look, 10 * PAUSE).await;
        }
        let bump = if self.chance(0.5) { BUMP } else { 0 };
        let words = format!("etcdutl recover --yes --bump-revision={bump}");
        let flags = [self.cluster.data_dir_flag(survivor)];
        let deadline = Instant::now() + PATIENCE;
        let start = loop {
            let output = self.tool(&words, &flags).await?;
            if let Some(start) = recovered_at(&output)? {
                break start;
            }
            ensure!(is_running && !output.succeeded, "{}", output.transcript);
            self.await_survivor(&output.transcript, deadline).await?;
        };
        // The backup keeps the writes that the survivor lacks.
        self.may_conflict = true;
        self.may_be_newer |= !holders.contains(&survivor);

        if !is_running {
            self.crash(survivor)?;
            self.cluster.member(survivor).start()?;
        }
        self.nemesis.log(&format!("recovered revision {} of {last}", start - bump));
        self.adopt(survivor, before, start - bump, start).await?;
        self.rejoin_all(survivor, &slots, &ids, &slots).await?;
        self.open_epoch(start);
        Ok(())
    }

    /// Runs the recovery on two survivors with equal Raft logs at once, as a playbook would.
    pub(super) async fn recover_twice(&mut self) -> Result<()> {
        let (slots, ids) = self.prepare_recovery().await?;
        let holders = self.version_holders();
        let (_, last) = self.close_epoch().await?;
        self.await_last_expiry(&slots).await?;
        slots.iter().for_each(|&slot| self.cluster.member(slot).begin(Cause::DoubleRecovery));

        // Two running members of three are a quorum.
        let are_running = slots.len() > 3 && self.chance(0.8);
        let pair = [slots[0], slots[1]];
        slots[if are_running { 2 } else { 0 }..].iter().try_for_each(|&slot| self.crash(slot))?;
        let flags = pair.map(|slot| [self.cluster.data_dir_flag(slot)]);
        let words = "etcdutl recover --yes --bump-revision=0";
        let deadline = Instant::now() + PATIENCE;
        let (count, transcript) = loop {
            let (first, second) =
                tokio::join!(self.tool(words, &flags[0]), self.tool(words, &flags[1]));
            let first = first?;
            let second = second?;
            let count = recovered_at(&first)?.into_iter().chain(recovered_at(&second)?).count();
            let transcript = first.transcript + &second.transcript;
            if count > 0 {
                break (count, transcript);
            }
            ensure!(are_running, "no survivor recovers:\n{transcript}");
            self.await_survivor(&transcript, deadline).await?;
        };
        if !are_running {
            pair.iter().try_for_each(|&slot| self.cluster.member(slot).start())?;
        }
        // Only survivors that could not see each other may form two clusters, and only until they
        // meet.
        let survivor = match are_running && count > 1 {
            true => Err(anyhow!("two survivors that reach each other have both recovered")),
            false => self.sole_writer(pair).await,
        };
        let survivor = survivor.context(transcript).context(Claim::OneCluster)?;
        self.tally.held(Claim::OneCluster);
        self.may_conflict |= count > 1;
        self.may_be_newer |= !holders.contains(&survivor);
        self.adopt(survivor, last, last, last).await?;
        // The search for the sole writer has sent writes to both.
        self.rejoin_all(survivor, &slots, &ids, &pair).await?;
        self.open_epoch(last);
        Ok(())
    }

    /// Waits until no member has a lease. Without a load, nothing writes after that.
    async fn await_last_expiry(&self, slots: &[usize]) -> Result<()> {
        for &slot in slots {
            let look = async || {
                let mut connection = self.cluster.connection(slot);
                // The read waits until the member has applied all grants.
                connection.get("probe", false).await?;
                let response = connection.lease.lease_leases(pb::LeaseLeasesRequest {}).await?;
                let leases = response.into_inner().leases;
                ensure!(leases.is_empty(), "slot {slot} still has {leases:?}");
                Ok(())
            };
            until(look, PATIENCE).await?;
        }

        // This leaves time to sync the last revocation.
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }

    /// Returns the number of won elections in the server logs of the members.
    fn elections(&mut self) -> usize {
        let logs =
            self.cluster.configured().into_iter().map(|slot| self.cluster.member(slot).log());
        logs.map(|log| log.matches("became leader at term").count()).sum()
    }

    /// Waits until one of two members accepts writes, and the other has exited or joined its
    /// cluster.
    async fn sole_writer(&mut self, pair: [usize; 2]) -> Result<usize> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let mut writers = Vec::new();
            for slot in pair {
                // A lease is a write that leaves the key space unchanged.
                let mut lease = self.cluster.connection(slot).lease;
                if let Ok(granted) =
                    lease.lease_grant(pb::LeaseGrantRequest { ttl: 2, id: 0 }).await
                {
                    writers
                        .push((slot, granted.into_inner().header.unwrap_or_default().cluster_id));
                }
                self.cluster.member(slot).expected_exit()?;
            }
            match writers[..] {
                [(slot, _)] if self.cluster.running() == [slot] => return Ok(slot),
                [(slot, first), (_, second)] if first == second => return Ok(slot),
                _ => ensure!(
                    Instant::now() < deadline,
                    "these accept writes (slot, cluster): {writers:x?}"
                ),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes every member run oxetcd. Returns the members in random order, and the ID of each.
    async fn prepare_recovery(&mut self) -> Result<(Vec<usize>, Vec<u64>)> {
        self.take_over(0).await?;
        let mut slots = self.cluster.configured();
        let mut ids = Vec::new();
        slots.shuffle(&mut self.nemesis.rng);
        for &slot in &slots {
            ids.push(until(async || self.cluster.id_of(slot).await, PATIENCE).await?);
            self.cluster.member(slot).begin(Cause::Recovery);
        }
        Ok((slots, ids))
    }

    /// Returns the term of a member if it reports that it leads.
    pub(super) async fn term_of_leader(&self, slot: usize) -> Option<u64> {
        let status = self.cluster.connection(slot).status().await.ok()?;
        (status.leader == status.header?.member_id).then_some(status.raft_term)
    }

    async fn revision(&self, slot: usize) -> Result<i64> {
        let status = self.ask(slot, async |to| to.status().await).await?;
        Ok(status.header.unwrap_or_default().revision)
    }

    /// Checks that a survivor has the model's state at `revision`, which is no older than the
    /// revision that it had served `before`. The model then continues from that state.
    async fn adopt(
        &mut self,
        survivor: usize,
        before: i64,
        revision: i64,
        start: i64,
    ) -> Result<()> {
        let compare = async {
            ensure!(
                revision >= before,
                "the survivor had revision {before}, but recovered {revision}"
            );
            let observed = self.observe(survivor, revision, start).await?;
            self.model.check(&observed)
        };
        compare.await.context(Claim::Recovery)?;
        self.tally.held(Claim::Recovery);
        self.model.rewind(revision, start);
        Ok(())
    }

    /// Brings the other members back one at a time, as the manual and their error messages say.
    /// Only those in `ahead` may have writes that the survivor lacks.
    async fn rejoin_all(
        &mut self,
        survivor: usize,
        slots: &[usize],
        ids: &[u64],
        ahead: &[usize],
    ) -> Result<()> {
        self.cluster.wait_member(survivor, Instant::now() + PATIENCE).await?;
        let self_heal = self.scenario.config.self_heal;
        // One that is already running may be rejoining, which the others would have to wait for.
        let mut others: Vec<_> =
            slots.iter().zip(ids).filter(|(slot, _)| **slot != survivor).collect();
        others.sort_by_key(|(slot, _)| !self.cluster.running().contains(slot));
        for (&slot, &old) in others {
            if !self.cluster.member(slot).is_running() {
                if self_heal && self.chance(0.3) {
                    let initial_cluster = self.cluster.initial_cluster(slots);
                    self.cluster.member(slot).join_as(&initial_cluster, "existing");
                    self.cluster.member(slot).wipe()?;
                }
                self.cluster.member(slot).start()?;
            }
            let Some(log) = self.await_voter(slot, old).await? else {
                self.tally.note("a member rejoined automatically");
                continue;
            };
            let words = match log.contains("--discard-writes") {
                true if !ahead.contains(&slot) => {
                    let error = anyhow!("slot {slot} reports writes that it cannot have:\n{log}");
                    return Err(error.context(Claim::Recovery));
                }
                true => {
                    self.excuse(Allowance::DiscardedWrites);
                    "etcdutl rebuild --replace --discard-writes"
                }
                false => "etcdutl rebuild --replace",
            };
            let is_expected = log.contains("rebuild --replace")
                && (!self_heal || log.contains("--discard-writes"));
            ensure!(is_expected, "slot {slot} exited instead of rejoining:\n{log}");
            self.rebuild(slot, words).await?;
            self.tally.note(&format!("a member rejoined with {words}"));
        }

        for &slot in slots {
            self.cluster.member(slot).end(&[Cause::Recovery, Cause::DoubleRecovery]);
        }
        Ok(())
    }
}
