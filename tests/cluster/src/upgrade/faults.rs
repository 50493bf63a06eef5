//! A round with faults. After each replacement that leaves the cluster mixed, a leader of each
//! release is deposed in several ways, and sends a snapshot to a member of the other release. Drawn
//! faults and a power loss of all members follow.

use anyhow::{Context, Result, bail, ensure};
use rand::RngExt;

use super::{Run, STEP_PAUSE};
use crate::{
    binary::Binary,
    chaos::{
        fault::{self, Fault},
        nemesis::Nemesis,
    },
    cluster::{READY_LIMIT, until},
};

const LEADER_FAULTS: [Fault; 4] =
    [Fault::PauseLeader, Fault::IsolateLeader, Fault::KillLeader, Fault::PowerLossLeader];
/// How often a required situation is attempted. An unplanned election can prevent it.
const ATTEMPTS: usize = 5;

impl Run<'_> {
    /// Replaces all members by `to`, in the order of their slots.
    pub(super) async fn round_with(
        &mut self,
        nemesis: &mut Nemesis<'_>,
        to: &Binary,
    ) -> Result<()> {
        self.step("a member", 0, to, false).await?;
        for next in 1..self.plan.members {
            let replaced = nemesis.rng.random_range(0..next);
            for (leader, other) in [(replaced, next), (next, replaced)] {
                let path = self.cluster.member(leader).binary.path.display();
                nemesis.log(&format!("{leader} leads with {path}"));
                for fault in LEADER_FAULTS {
                    self.depose(nemesis, fault, leader, other).await.context(fault)?;
                }
                self.send_snapshot(leader, other).await?;
                nemesis.log(&format!("{leader} has sent a snapshot to {other}"));
            }
            let drawn = fault::draw(fault::PROCESS, self.plan.members, &mut nemesis.rng);
            for fault in [drawn, Fault::PowerLossAll] {
                let network = fault::draw(fault::NETWORK, self.plan.members, &mut nemesis.rng);
                nemesis.inject_network_fault(self.cluster, network).await?;
                tokio::time::sleep(STEP_PAUSE).await;
                nemesis.inject_process_fault(self.cluster, fault).await?;
                tokio::time::sleep(STEP_PAUSE).await;
                self.heal(nemesis).await?;
            }
            self.step("a member", next, to, false).await?;
        }
        Ok(())
    }

    /// Fails unless `fault` ends the leadership of `leader`, and `other` serves a write meanwhile.
    async fn depose(
        &mut self,
        nemesis: &mut Nemesis<'_>,
        fault: Fault,
        leader: usize,
        other: usize,
    ) -> Result<()> {
        for _ in 0..ATTEMPTS {
            self.cluster.make_leader(leader, READY_LIMIT).await?;
            let write = async || self.load.put(other, "probe", "before").await;
            until(write, READY_LIMIT).await?;
            let is_hit = if fault == Fault::IsolateLeader {
                let leads = self.cluster.leader().await == Some(leader);
                nemesis.log(&format!("{fault} {leader}"));
                let partition = self.cluster.network.wire()?.partition(&[leader]);
                if !leads {
                    partition.allow_miss();
                }
                leads
            } else {
                nemesis.inject_process_fault(self.cluster, fault).await?;
                !self.cluster.member(leader).is_running()
            };
            if is_hit {
                let is_replaced = async || {
                    let successor = self.cluster.wait_leader(READY_LIMIT).await?;
                    ensure!(successor != leader, "member {leader} still leads");
                    self.load.put(other, "probe", "after").await
                };
                until(is_replaced, READY_LIMIT).await?;
                return self.heal(nemesis).await;
            }
            self.heal(nemesis).await?;
        }
        bail!("the fault never hit member {leader} as the leader")
    }

    /// Cuts the power of `other` for so long that `leader` must send it a snapshot.
    async fn send_snapshot(&mut self, leader: usize, other: usize) -> Result<()> {
        for _ in 0..ATTEMPTS {
            self.cluster.make_leader(leader, READY_LIMIT).await?;
            self.cluster.member(other).lose_power()?;
            self.leave_behind().await?;
            self.cluster.make_leader(leader, READY_LIMIT).await?;
            let lines = [(leader, "sent database snapshot"), (other, "applied snapshot")]
                .map(|(slot, line)| (slot, line, self.cluster.member(slot).log().len()));
            self.cluster.start(other).await?;
            self.cluster.wait_equal_at(self.load.newest(), READY_LIMIT).await?;
            let is_logged = |(slot, line, start)| {
                self.cluster.member(slot).log().split_off(start).contains(line)
            };
            if lines.into_iter().all(is_logged) {
                return Ok(());
            }
        }
        bail!("member {leader} never sent a snapshot to member {other}")
    }

    /// Ends all faults, and waits until the members serve and have the same hash.
    async fn heal(&mut self, nemesis: &mut Nemesis<'_>) -> Result<()> {
        nemesis.collect_crashes(self.cluster);
        self.summary.faults.append(&mut nemesis.summary.crashes);
        self.cluster.network.wire()?.heal();
        nemesis.heal_network(self.cluster)?;
        nemesis.heal_processes(self.cluster)?;
        self.cluster.wait_ready(READY_LIMIT).await?;
        self.cluster.wait_equal_at(self.load.newest(), READY_LIMIT).await
    }
}
