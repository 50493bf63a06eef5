//! Changes of membership under faults: tried until they are done or undone.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::{Rng, seq::IndexedRandom};

use super::nemesis::Nemesis;
use crate::cluster::Cluster;

/// How long one change is tried before the run fails.
const CHANGE_LIMIT: Duration = Duration::from_secs(300);
/// After so many tries the network is made whole.
const TRIES_UNDER_FAULTS: usize = 4;
/// How long a removed member may take to end by itself.
const REMOVED_LIMIT: Duration = Duration::from_secs(10);

impl Nemesis<'_> {
    /// A learner comes, becomes a voter, and another member goes.
    pub(super) async fn rotate(&mut self, cluster: &mut Cluster) -> Result<()> {
        let Some(&newcomer) = cluster.spare().first() else { return Ok(()) };
        let all = cluster.configured();
        let leaving = *all.choose(&mut self.rng).expect("a cluster has members");
        self.insist(cluster, Change::AddLearner(newcomer)).await?;
        cluster.member(newcomer).start()?;
        self.say(&format!("learner {newcomer} started"));
        self.insist(cluster, Change::Promote(newcomer)).await?;
        self.say(&format!("learner {newcomer} promoted"));
        self.leave(cluster, leaving).await
    }

    /// A member goes, and comes back with nothing.
    pub(super) async fn replace(&mut self, cluster: &mut Cluster) -> Result<()> {
        let all = cluster.configured();
        let slot = *all.choose(&mut self.rng).expect("a cluster has members");
        if self.rng.random() {
            cluster.member(slot).kill();
        }
        self.leave(cluster, slot).await?;
        self.insist(cluster, Change::Add(slot)).await?;
        cluster.member(slot).start()?;
        self.say(&format!("wiped member {slot} is back"));
        Ok(())
    }

    /// A member is removed, ends by itself, and its data is wiped.
    async fn leave(&mut self, cluster: &mut Cluster, slot: usize) -> Result<()> {
        self.insist(cluster, Change::Remove(slot)).await?;
        self.end_removed(cluster, slot).await;
        cluster.member(slot).replace()?;
        self.say(&format!("member {slot} is gone"));
        Ok(())
    }

    /// Waits for the end of a member whose removal was answered.
    pub(super) async fn end_removed(&mut self, cluster: &mut Cluster, slot: usize) {
        let member = cluster.member(slot);
        if member.is_running() {
            match member.wait_end(REMOVED_LIMIT).await {
                Ok(_) => self.summary.removed_ended += 1,
                // One that was cut off cannot know.
                Err(_) => self.summary.removed_stayed += 1,
            }
        }
        member.kill();
    }

    /// Tries a change until it is made, and fails after [`CHANGE_LIMIT`].
    pub(super) async fn insist(&mut self, cluster: &mut Cluster, change: Change) -> Result<()> {
        let (deadline, mut attempt) = (Instant::now() + CHANGE_LIMIT, 0);
        loop {
            if attempt == TRIES_UNDER_FAULTS {
                self.end_network(cluster)?;
                self.start_all_but(cluster, change)?;
            }
            let tried = tokio::time::timeout(Duration::from_secs(20), change.make(cluster)).await;
            let error = match tried {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => "no response".to_owned(),
            };
            ensure!(Instant::now() < deadline, "{change:?} fails for {CHANGE_LIMIT:?}: {error}");
            attempt += 1;
            self.summary.failed_changes += 1;
            self.say(&format!("{change:?}: {error}"));
            let crashes = cluster.crashes();
            if !crashes.is_empty() {
                self.summary.crashes.extend(crashes);
                self.start_all_but(cluster, change)?;
            }
            tokio::time::sleep(Duration::from_millis(700)).await;
        }
    }

    /// Starts every member that does not run, but for one that is to go and that no quorum needs.
    fn start_all_but(&mut self, cluster: &mut Cluster, change: Change) -> Result<()> {
        let all = cluster.configured();
        for &slot in &all {
            let spared = change == Change::Remove(slot) && all.len() > 2;
            let member = cluster.member(slot);
            if !member.is_running() && !member.is_paused() && !spared {
                member.start()?;
            }
        }
        Ok(())
    }
}

/// A change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    AddLearner(usize),
    Add(usize),
    Promote(usize),
    Remove(usize),
}

impl Change {
    /// Makes it once; fine when it was made already.
    async fn make(self, cluster: &mut Cluster) -> Result<()> {
        match self {
            Change::AddLearner(slot) => cluster.add(slot, true).await,
            Change::Add(slot) => cluster.add(slot, false).await,
            Change::Promote(slot) => cluster.promote(slot, Duration::from_secs(10)).await,
            Change::Remove(slot) => {
                let members = cluster.members().await?;
                let url = cluster.member(slot).peer_url().to_owned();
                if !members.iter().any(|member| member.peer_urls.contains(&url)) {
                    return Ok(());
                }
                cluster.remove(slot).await
            }
        }
    }
}
