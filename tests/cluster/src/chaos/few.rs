//! Membership changes in a cluster of one or two members. A learner joins the single member and is
//! promoted, one of the two is removed, and the cycle repeats. Other faults continue between these
//! steps.
//!
//! The second member must join as a learner. As a voter that has not started, it would cost the
//! first one its quorum.
//!
//! Two voters need both for a quorum, so one is removed only while both run and the network is
//! healthy. It is wiped only after the other has committed a write alone. If the other lost power
//! before that, it might not know that the removal was committed, and could never find out.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use api::etcdserverpb as pb;
use rand::{RngExt, seq::IndexedRandom};

use super::{fault::Fault, membership::Change, nemesis::Nemesis};
use crate::cluster::{Cluster, READY_LIMIT};

impl Nemesis<'_> {
    /// Takes the next step of the cycle, or transfers the leadership.
    pub(super) async fn operate_few(&mut self, cluster: &mut Cluster) -> Result<()> {
        let two = cluster.configured().len() > 1;
        if !two && self.rng.random_bool(0.7) {
            // This keeps the cluster at one member for about half of the time.
            return Ok(());
        }
        if two && self.rng.random_bool(0.3) {
            return self.move_leader(cluster).await;
        }
        self.prepare_change(cluster)?;
        self.settle(cluster).await?;
        let changed = match self.learner(cluster).await? {
            _ if !two => self.grow(cluster).await,
            Some(learner) if self.rng.random_bool(0.7) => self.promote(cluster, learner).await,
            learner => self.shrink(cluster, learner).await,
        };
        self.heal_processes(cluster)?;
        changed
    }

    /// Adds a learner to a single member, usually promotes it, and removes one of the two.
    pub(crate) async fn grow_and_shrink(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.grow(cluster).await?;
        if self.rng.random_bool(0.7) {
            self.promote_last(cluster).await?;
        }
        let learner = self.learner(cluster).await?;
        self.shrink(cluster, learner).await
    }

    /// Waits until all members serve, and heals the active faults if they do not do so soon.
    pub(super) async fn settle(&mut self, cluster: &mut Cluster) -> Result<()> {
        let mut last = cluster.wait_ready(Duration::from_secs(3)).await;
        for _ in 0..10 {
            if last.is_ok() {
                break;
            }
            self.heal_network(cluster)?;
            self.collect_crashes(cluster);
            self.heal_processes(cluster)?;
            last = cluster.wait_ready(READY_LIMIT / 2).await;
        }
        last.context("before a change of members")
    }

    /// Returns the slot of the learner in the linearizable member list.
    async fn learner(&mut self, cluster: &mut Cluster) -> Result<Option<usize>> {
        let members = self.member_list(cluster).await?;
        if members.iter().all(|member| !member.is_learner) {
            return Ok(None);
        }
        let is_learner =
            |slot: &usize| cluster.find(&members, *slot).is_some_and(|it| it.is_learner);
        let slot = cluster.configured().into_iter().find(is_learner);
        slot.context("a learner is in no slot").map(Some)
    }

    /// Returns the member list. If that fails, heals the network and tries again.
    async fn member_list(&mut self, cluster: &mut Cluster) -> Result<Vec<pb::Member>> {
        if let Ok(members) = cluster.members().await {
            return Ok(members);
        }
        self.heal_network(cluster)?;
        self.settle(cluster).await?;
        cluster.members().await.context("ask for the members")
    }

    /// Promotes the learner, if there is one, because a learner serves neither hashes nor watches.
    pub(super) async fn promote_last(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.settle(cluster).await?;
        match self.learner(cluster).await? {
            Some(learner) => self.promote(cluster, learner).await,
            None => Ok(()),
        }
    }

    async fn grow(&mut self, cluster: &mut Cluster) -> Result<()> {
        let Some(&newcomer) = cluster.spare().first() else { return Ok(()) };
        self.count(Fault::Grow, &format!("[{newcomer}]"));
        self.retry_change(cluster, Change::AddLearner(newcomer)).await?;
        cluster.member(newcomer).start()
    }

    async fn promote(&mut self, cluster: &mut Cluster, learner: usize) -> Result<()> {
        self.count(Fault::Promote, &format!("[{learner}]"));
        self.retry_change(cluster, Change::Promote(learner)).await
    }

    /// Removes the learner, or else a random one of the two voters.
    async fn shrink(&mut self, cluster: &mut Cluster, learner: Option<usize>) -> Result<()> {
        self.heal_network(cluster)?;
        let all = cluster.configured();
        let leaving = learner.unwrap_or(*all.choose(&mut self.rng).expect("there are two members"));
        let Some(&staying) = all.iter().find(|&&slot| slot != leaving) else { return Ok(()) };
        self.settle(cluster).await?;
        self.count(Fault::Shrink, &format!("[{leaving}]"));
        self.retry_change(cluster, Change::Remove(leaving)).await?;
        self.await_removed_exit(cluster, leaving).await;
        self.write_alone(cluster, staying).await.context("the other of two was removed")?;
        cluster.member(leaving).replace()
    }

    /// Commits a lease grant through a member. That is a write that changes no key.
    async fn write_alone(&mut self, cluster: &mut Cluster, slot: usize) -> Result<()> {
        let deadline = Instant::now() + READY_LIMIT;
        loop {
            let mut lease = cluster.connection(slot).lease;
            let granted = lease.lease_grant(pb::LeaseGrantRequest { ttl: 5, id: 0 }).await;
            let Err(status) = granted else { return Ok(()) };
            cluster.member(slot).ensure_alive()?;
            if Instant::now() > deadline {
                bail!("member {slot} does not serve on its own: {status}");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
