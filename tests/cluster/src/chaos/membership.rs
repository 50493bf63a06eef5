//! Membership changes under faults, which are retried until they succeed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::{RngExt, seq::IndexedRandom};

use super::nemesis::Nemesis;
use crate::{
    binary::Kind,
    cluster::{Cluster, READY_LIMIT},
    ledger::{Allowance, Claim},
};

/// How long a change is retried before the run fails.
const CHANGE_LIMIT: Duration = Duration::from_secs(300);
/// How long one attempt may take.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(20);
/// The number of failed attempts after which the faults are healed.
const TRIES_UNDER_FAULTS: usize = 4;
/// How long the test waits for the exit of a member that may never learn of its removal.
const REMOVED_LIMIT: Duration = Duration::from_secs(10);

impl Nemesis<'_> {
    /// Adds a learner, promotes it, and removes another member.
    pub(super) async fn rotate(&mut self, cluster: &mut Cluster) -> Result<()> {
        let Some(&newcomer) = cluster.spare().first() else { return Ok(()) };
        let all = cluster.configured();
        let leaving = *all.choose(&mut self.rng).expect("a cluster has members");
        self.retry_change(cluster, Change::AddLearner(newcomer)).await?;
        cluster.member(newcomer).start()?;
        self.log(&format!("learner {newcomer} started"));
        self.retry_change(cluster, Change::Promote(newcomer)).await?;
        self.log(&format!("learner {newcomer} promoted"));
        self.leave(cluster, leaving).await
    }

    /// Removes a member, and adds it again without its data.
    pub(super) async fn replace(&mut self, cluster: &mut Cluster) -> Result<()> {
        let all = cluster.configured();
        let slot = *all.choose(&mut self.rng).expect("a cluster has members");
        if self.rng.random() {
            cluster.member(slot).kill();
        }
        self.leave(cluster, slot).await?;
        self.spread_removal(cluster).await?;
        self.retry_change(cluster, Change::Add(slot)).await?;
        cluster.member(slot).start()?;
        self.log(&format!("wiped member {slot} is back"));
        Ok(())
    }

    /// Waits until all members have applied a removal. As in etcd, a new member with the same peer
    /// URL would take the removed ID from the member list of one that has not.
    async fn spread_removal(&mut self, cluster: &mut Cluster) -> Result<()> {
        // Two members must both take part in the addition.
        if cluster.configured().len() <= 2 {
            return Ok(());
        }

        let had_fault = self.has_network_fault();
        self.settle(cluster).await?;
        if had_fault && !self.has_network_fault() {
            cluster.ledger.excuse(Allowance::HealedForChange);
        }
        Ok(())
    }

    /// Removes a member, waits for it to exit, and wipes its data.
    async fn leave(&mut self, cluster: &mut Cluster, slot: usize) -> Result<()> {
        self.retry_change(cluster, Change::Remove(slot)).await?;
        self.await_removed_exit(cluster, slot).await;
        cluster.member(slot).replace()?;
        self.log(&format!("member {slot} is gone"));
        Ok(())
    }

    /// Waits for a removed member to exit, and kills it if it does not.
    pub(super) async fn await_removed_exit(&mut self, cluster: &mut Cluster, slot: usize) {
        let member = cluster.member(slot);
        let may_stay = self.has_network_fault() || member.binary.kind == Kind::Etcd;
        let limit = if may_stay { REMOVED_LIMIT } else { READY_LIMIT };
        let stays = member.is_running() && member.wait_exit(limit).await.is_err();
        member.kill();

        if stays && may_stay {
            cluster.ledger.excuse(Allowance::RemovalUnnoticed);
        } else if stays {
            cluster.ledger.violate(Claim::Exits, format!("slot {slot} runs after its removal"));
        }
    }

    /// Retries a change until it succeeds, and fails after [`CHANGE_LIMIT`].
    pub(super) async fn retry_change(
        &mut self,
        cluster: &mut Cluster,
        change: Change,
    ) -> Result<()> {
        let deadline = Instant::now() + CHANGE_LIMIT;
        let mut attempt = 0;
        loop {
            if attempt == TRIES_UNDER_FAULTS {
                if self.has_network_fault() {
                    cluster.ledger.excuse(Allowance::HealedForChange);
                }
                self.heal_network(cluster)?;
                self.start_all_but(cluster, change)?;
            }
            let tried = tokio::time::timeout(ATTEMPT_LIMIT, change.make(cluster)).await;
            let error = match tried {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => {
                    cluster.ledger.judge_abandoned(change.slot(), ATTEMPT_LIMIT);
                    "no response".to_owned()
                }
            };
            ensure!(Instant::now() < deadline, "{change:?} fails for {CHANGE_LIMIT:?}: {error}");
            attempt += 1;
            self.log(&format!("{change:?}: {error}"));
            let crashes = cluster.crashes();
            if !crashes.is_empty() {
                self.summary.crashes.extend(crashes);
                self.start_all_but(cluster, change)?;
            }
            tokio::time::sleep(Duration::from_millis(700)).await;
        }
    }

    /// Starts every stopped member, except one that is being removed and is not needed for a
    /// quorum.
    fn start_all_but(&mut self, cluster: &mut Cluster, change: Change) -> Result<()> {
        let all = cluster.configured();
        for &slot in &all {
            let spared = change == Change::Remove(slot) && all.len() > 2;
            let member = cluster.member(slot);
            if !member.is_running() && !member.paused && !spared {
                member.start()?;
            }
        }
        Ok(())
    }
}

/// A membership change of the member in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    AddLearner(usize),
    Add(usize),
    Promote(usize),
    Remove(usize),
}

impl Change {
    fn slot(self) -> usize {
        let (Change::AddLearner(slot)
        | Change::Add(slot)
        | Change::Promote(slot)
        | Change::Remove(slot)) = self;
        slot
    }

    /// Attempts the change once. Succeeds if it has already been made.
    async fn make(self, cluster: &mut Cluster) -> Result<()> {
        match self {
            Change::AddLearner(slot) => cluster.add(slot, true).await,
            Change::Add(slot) => cluster.add(slot, false).await,
            Change::Promote(slot) => cluster.promote(slot, Duration::from_secs(10)).await,
            Change::Remove(slot) => {
                let members = cluster.members().await?;
                if cluster.find(&members, slot).is_none() {
                    return Ok(());
                }
                cluster.remove(slot).await
            }
        }
    }
}
