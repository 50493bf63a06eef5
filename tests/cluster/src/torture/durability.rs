//! Crashes that follow an acknowledgement immediately. What was acknowledged must still hold
//! afterwards.

use anyhow::{Context, Result, ensure};

use super::{
    members::Change,
    run::{PATIENCE, Run},
};
use crate::{
    binary::Kind,
    cluster::until,
    ledger::{Cause, Claim},
};

impl Run<'_> {
    /// Crashes members right after a put, and then reads the key from every member.
    pub(super) async fn crash_after_write(&mut self) -> Result<()> {
        let slots = self.cluster.configured();
        let through = self.pick(&slots);
        let key = format!("acknowledged/{}", self.clock.now());
        until(async || self.load().put(through, &key, "").await.map(drop), PATIENCE).await?;
        self.crash_from(through)?;
        self.settle().await.context(Claim::Durability)?;
        for slot in slots {
            let value = self.ask(slot, async |to| to.get(&key, false).await).await?;
            value.with_context(|| format!("slot {slot} lacks {key}")).context(Claim::Durability)?;
        }
        self.tally.held(Claim::Durability);
        Ok(())
    }

    /// Adds a learner, promotes it and removes a voter, with crashes right after the
    /// acknowledgements.
    pub(super) async fn crash_after_changes(&mut self) -> Result<()> {
        self.take_over(0).await?;
        let voters = self.cluster.configured();
        let newcomer = self.cluster.spare()[0];
        let addition = self.addition(newcomer);
        self.change_and_crash(&addition, &voters, None).await?;
        let id = self.start_learner(newcomer).await?;
        self.change_and_crash(&Change::Promote(id), &voters, None).await?;

        let mut voters = self.cluster.configured();
        let leaving = self.pick(&voters);
        voters.retain(|&slot| slot != leaving);
        let members = self.agreed_members().await?;
        let id = self.cluster.find(&members, leaving).context("a voter is not listed")?.id;
        self.cluster.member(leaving).begin(Cause::Removal);
        self.change_and_crash(&Change::Remove(id), &voters, Some(leaving)).await
    }

    /// Makes a change through one of `voters`, and crashes. The `removed` member never returns.
    async fn change_and_crash(
        &mut self,
        change: &Change,
        voters: &[usize],
        removed: Option<usize>,
    ) -> Result<()> {
        let through = self.pick(voters);
        self.change(change, through).await?;
        self.crash_from(through)?;
        removed.map_or(Ok(()), |slot| self.retire(slot))?;
        self.nemesis.log(&format!("crashed after {change:x?} through slot {through}"));
        let check = async {
            self.settle().await?;
            let members = self.agreed_members().await?;
            ensure!(change.shows_in(&members), "the members are {members:x?}");
            Ok(())
        };
        check.await.with_context(|| format!("after {change:x?}")).context(Claim::Durability)?;
        self.tally.held(Claim::Durability);
        Ok(())
    }

    /// Kills a member and usually all others. Disks that can lose power then lose it, except those
    /// of etcd.
    fn crash_from(&mut self, first: usize) -> Result<()> {
        self.cluster.member(first).kill();
        let victims = if self.chance(0.8) { self.cluster.configured() } else { vec![first] };
        victims.iter().for_each(|&slot| self.cluster.member(slot).kill());
        let ours = self.members_of(Kind::Oxetcd);
        for slot in victims.into_iter().filter(|slot| ours.contains(slot)) {
            if self.scenario.config.volatile {
                self.cluster.member(slot).lose_power()?;
            }
        }
        Ok(())
    }
}
