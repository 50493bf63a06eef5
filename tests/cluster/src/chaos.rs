//! The chaos test: injects random faults while clients use a cluster, then heals it and checks the
//! recorded history.
//!
//! A single loop injects all faults, so it knows what is broken. At most one process fault and one
//! network fault are active at a time, with membership changes in between. A member's data is wiped
//! only after a quorum has confirmed its removal, because wiping it earlier would be an operator
//! error.
//!
//! A single-member cluster gets only the faults that need no peer. A second member repeatedly joins
//! and leaves, and all faults apply while there are two.

pub mod fault;
mod few;
mod membership;
pub(crate) mod nemesis;
pub mod plant;
mod strikes;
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

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The number of voters.
    pub members: usize,
    /// The executables, which are assigned to the slots round-robin.
    pub binaries: Vec<Binary>,
    /// How long faults are injected at least. They continue until those of each enabled class have
    /// struck.
    pub duration: Duration,
    /// Determines the faults and requests.
    pub seed: u64,
    /// Puts each member in a network namespace, which enables network faults.
    pub wired: bool,
    /// Gives each member its own disk, which enables disk stalls.
    pub disks: bool,
    /// Gives each member an in-memory disk that drops unsynced data on a power loss.
    pub power_loss: bool,
    /// Enables mutual TLS for peers and clients.
    pub tls: bool,
    pub load: load::Plan,
    pub flags: Vec<String>,
    /// The directory for logs, data and, after a violation, the history.
    pub directory: Option<PathBuf>,
    /// Prints each fault when it is injected.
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

/// Runs the chaos test and checks its history.
pub fn run(plan: &Plan) -> Result<Summary> {
    let (mut summary, evidence) =
        Cluster::with(plan.options(), async |cluster| run_on(cluster, plan).await)?;
    summary.judgement = evidence.judge(plan.directory.as_deref())?;
    Ok(summary)
}

async fn run_on(cluster: &mut Cluster, plan: &Plan) -> Result<(Summary, Evidence)> {
    let clock = Clock::start();
    let load_plan = load::Plan { seed: plan.seed, ..plan.load };
    let load = Load::start(cluster.servers(), load_plan, clock);
    let mut nemesis = Nemesis::new(plan, clock);
    nemesis.inject_faults(cluster, &load).await?;
    nemesis.heal_all(cluster).await?;
    cluster.wait_ready(READY_LIMIT).await.context("after all faults ended")?;
    let evidence = Evidence::collect(cluster, load).await;
    let mut summary = nemesis.summary;
    summary.seed = plan.seed;
    summary.members = plan.binaries.iter().map(Binary::describe).collect();
    summary.voters = plan.members;
    summary.crashes.extend(cluster.crashes());
    summary.crashes.extend(cluster.ledger.ensure_clean().err().map(|it| format!("{it:#}")));
    summary.excuses = cluster.ledger.counts().excuses;
    if let Ok(wire) = cluster.network.wire() {
        summary.packets = Some(wire.counts());
    }
    Ok((summary, evidence))
}
