//! Faults at random while clients use a cluster, then peace, then judgement.
//!
//! One loop makes all faults, so that it knows what is broken: at most one fault of processes and
//! one of the network at a time, changes of membership between. A member's data is wiped only after
//! a quorum answered that the member is removed; anything else would be the operator's fault, not
//! the cluster's.
//!
//! A member on its own gets the faults that need no other; a second one joins and goes again, and while
//! there are two they get all faults.

pub mod fault;
mod few;
mod membership;
pub(crate) mod nemesis;
pub mod plant;
pub mod summary;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};

use self::{nemesis::Nemesis, summary::Summary};
use crate::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT},
    judgement::Evidence,
    load::{self, Clock, Load},
};

/// A run of chaos.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Voters.
    pub members: usize,
    /// What they run, round.
    pub binaries: Vec<Binary>,
    /// How long faults are made.
    pub duration: Duration,
    /// Decides faults and requests.
    pub seed: u64,
    /// Namespaces, so that the network can fail too.
    pub wired: bool,
    /// A disk of its own for each member, so that disks can hang too.
    pub disks: bool,
    /// A disk in memory for each member, so that power losses cost what was not synced.
    pub power_loss: bool,
    /// Mutual TLS for peers and clients.
    pub tls: bool,
    /// What clients do.
    pub load: load::Plan,
    /// Further flags of members.
    pub flags: Vec<String>,
    /// Where logs, data and, after a violation, the history are kept.
    pub directory: Option<PathBuf>,
    /// Prints each fault as it is made.
    pub verbose: bool,
}

impl Plan {
    /// Returns the cluster of this plan, with one spare slot.
    pub(crate) fn options(&self) -> Options {
        Options {
            binaries: self.binaries.clone(),
            flags: self.flags.clone(),
            directory: self.directory.clone(),
            seed: self.seed,
            wired: self.wired,
            tls: self.tls,
            disks: self.disks,
            volatile: self.power_loss,
            ..Options::of(self.binaries[0].clone(), self.members).spare(1)
        }
    }
}

/// Runs a plan from start to judgement.
pub fn run(plan: &Plan) -> Result<Summary> {
    let of = plan.clone();
    let (mut summary, evidence) =
        Cluster::with(plan.options(), async move |cluster| storm(cluster, &of).await)?;
    summary.judgement = evidence.judge(plan.directory.as_deref())?;
    Ok(summary)
}

async fn storm(cluster: &mut Cluster, plan: &Plan) -> Result<(Summary, Evidence)> {
    let clock = Clock::start();
    let load_plan = load::Plan { seed: plan.seed, ..plan.load };
    let load = Load::start(cluster.servers(), load_plan, clock);
    let mut nemesis = Nemesis::new(plan, clock);
    nemesis.rage(cluster, &load).await?;
    nemesis.make_peace(cluster).await?;
    cluster.wait_ready(READY_LIMIT).await.context("after all faults ended")?;
    let evidence = Evidence::collect(cluster, load).await;
    let mut summary = nemesis.summary;
    summary.seed = plan.seed;
    summary.members = plan.binaries.iter().map(Binary::describe).collect();
    summary.voters = plan.members;
    summary.crashes.extend(cluster.crashes());
    if let Ok(wire) = cluster.network.wire() {
        summary.packets = Some(wire.counts());
    }
    Ok((summary, evidence))
}
