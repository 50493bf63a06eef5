//! Administrative requests that arrive at the same time, through different members.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::{error::Error, etcdserverpb as pb};
use rand::{RngExt, seq::SliceRandom};
use tokio::task::JoinSet;
use tonic::Status;

use super::{
    members::Change,
    run::{PATIENCE, Run},
};
use crate::{
    connection::Connection,
    ledger::{Cause, Claim, errors::Needs},
};

/// The time limit of the requests. It outlasts that of a member, so no member is still working on
/// one afterwards.
const CALL_LIMIT: Duration = Duration::from_secs(60);
/// The time in milliseconds after which members count their connections as healthy, and accept
/// changes.
const HEALTHY_MS: std::ops::Range<u64> = 5200..5500;

type Outcome = (Change, Result<(), Status>);

impl Run<'_> {
    /// Sends membership changes at once that would destroy the quorum if all were accepted,
    /// together with a compaction, a defragmentation and a leadership transfer. Then restores the
    /// size of the cluster.
    pub(super) async fn change_concurrently(&mut self) -> Result<()> {
        self.take_over(0).await?;
        let slots = self.cluster.configured();
        let mut learner = None;
        if slots.len() == 1 || self.chance(0.4) {
            let slot = self.cluster.spare()[0];
            let through = self.pick(&slots);
            let addition = self.addition(slot);
            self.change(&addition, through).await?;
            learner = Some(self.start_learner(slot).await?);
        }
        let before = self.agreed_members().await?;
        self.idle(HEALTHY_MS).await;
        let leader = self.cluster.wait_leader(PATIENCE).await?;
        let mut voters = Vec::new();
        for &slot in &slots {
            let member = self.cluster.find(&before, slot).context("a voter is not listed")?;
            voters.push((slot, member.id));
        }
        voters.shuffle(&mut self.nemesis.rng);
        let requests = self.draw_requests(&voters, learner, leader)?;

        for slot in self.cluster.configured() {
            let removal = self.cluster.find(&before, slot).map(|it| Change::Remove(it.id));
            if requests.iter().any(|(change, _)| Some(change) == removal.as_ref()) {
                self.cluster.member(slot).begin(Cause::Removal);
            }
        }
        let outcomes = self.race(requests, leader, voters[0].1).await?;
        for (change, result) in &outcomes {
            let response = result.as_ref().map_or_else(Status::message, |()| "accepted");
            self.nemesis.log(&format!("{change:x?}: {response}"));
            self.tally.note(match result {
                Ok(()) => "a concurrent membership change was accepted",
                Err(_) => "a concurrent membership change was refused or got no response",
            });
        }
        let after = self.agreed_members().await?;
        check(&before, &outcomes, &after).context(Claim::Membership)?;

        for slot in self.cluster.configured() {
            if self.cluster.find(&after, slot).is_some() {
                self.cluster.member(slot).end(&[Cause::Removal]);
            }
        }
        self.restore_size().await?;
        self.tally.held(Claim::Membership);
        Ok(())
    }

    /// Draws the requests, each with the slot that receives it. `voters` are slots with their
    /// member IDs.
    fn draw_requests(
        &mut self,
        voters: &[(usize, u64)],
        learner: Option<u64>,
        leader: usize,
    ) -> Result<Vec<(Change, usize)>> {
        let scheme = if self.scenario.config.tls { "https" } else { "http" };
        // These members never start.
        let add = |is_learner| {
            anyhow::Ok(Change::Add {
                url: format!("{scheme}://{}", test_ports::reserve()?),
                is_learner,
            })
        };
        let mut changes = vec![add(true)?];
        let mut removals = voters.len();
        // A single voter accepts a second one that does not run, as in etcd, and thereby loses its
        // quorum. So two voters stay if voters are added.
        if voters.len() > 1 && self.chance(0.5) {
            changes.extend(voters.iter().map(|_| add(false)).collect::<Result<Vec<_>>>()?);
            removals = self.nemesis.rng.random_range(0..voters.len() - 1);
        }
        changes.extend(voters[..removals].iter().map(|(_, id)| Change::Remove(*id)));
        if let Some(id) = learner {
            changes.extend([Change::Promote(id), Change::Promote(id)]);
            changes.extend(self.chance(0.3).then_some(Change::Remove(id)));
        }
        changes.shuffle(&mut self.nemesis.rng);
        let slots: Vec<usize> = voters.iter().map(|(slot, _)| *slot).collect();
        let routing = self.nemesis.rng.random_range(0..3);
        let route = |change: Change| {
            let removed = voters.iter().find(|(_, id)| change == Change::Remove(*id));
            let through = match (routing, removed) {
                (0, _) => leader,
                // Each member removes itself, as shutdown hooks do.
                (1, Some((slot, _))) => *slot,
                _ => self.pick(&slots),
            };
            (change, through)
        };
        Ok(changes.into_iter().map(route).collect())
    }

    /// Sends the requests at the same moment, and returns when all have ended.
    async fn race(
        &mut self,
        requests: Vec<(Change, usize)>,
        leader: usize,
        transferee: u64,
    ) -> Result<Vec<Outcome>> {
        let mut connected = Vec::new();
        for (change, through) in requests {
            let connection = Connection::to(&self.cluster.server(through), CALL_LIMIT)?;
            // This connects in advance. If it fails, the request tries again.
            let _ = connection.status().await;
            connected.push((change, through, connection));
        }
        let mut maintenance = self.cluster.connection(leader).maintenance;
        let moves_leader = self.chance(0.4);
        let delay = Duration::from_millis(self.nemesis.rng.random_range(0..30));
        let ledger = self.cluster.ledger.clone();
        ledger.disturb(leader);
        let transfer = async move {
            tokio::time::sleep(delay).await;
            if moves_leader {
                // The leader or the transferee may have been removed by now.
                let request = pb::MoveLeaderRequest { target_id: transferee };
                let request = maintenance.move_leader(request);
                let _judged = ledger.request(leader, Needs::Membership, request).await;
            }
        };
        let slot = self.pick(&self.cluster.configured());
        let physical = self.chance(0.5);
        self.nemesis.defragment(self.cluster);
        let mut calls = JoinSet::new();
        for (change, through, connection) in connected {
            let ledger = self.cluster.ledger.clone();
            calls.spawn(async move {
                let result =
                    ledger.request(through, Needs::Membership, change.send(&connection)).await;
                (change, result)
            });
        }
        let compaction = self.load().compact(slot, physical);
        let (outcomes, (), compacted) = tokio::join!(calls.join_all(), transfer, compaction);
        compacted.map(|()| outcomes)
    }
}

/// Fails unless the member list has every acknowledged change, and none that the quorum check has
/// refused.
fn check(before: &[pb::Member], outcomes: &[Outcome], after: &[pb::Member]) -> Result<()> {
    let is_removable = |id| outcomes.iter().any(|(change, _)| *change == Change::Remove(id));
    let refusals = [Error::UnhealthyCluster, Error::NotEnoughStartedMembers].map(Error::message);
    for (change, result) in outcomes {
        match (change, result) {
            (Change::Promote(id), Ok(()))
                if is_removable(*id) && Change::Remove(*id).shows_in(after) => {}
            (_, Ok(())) => {
                ensure!(change.shows_in(after), "{change:x?} was acknowledged, but: {after:x?}");
            }
            // The same promotion is requested twice.
            (Change::Promote(_), Err(_)) => {}
            (_, Err(status)) => ensure!(
                !(refusals.contains(&status.message()) && change.shows_in(after)),
                "{change:x?} was refused with {status}, but: {after:x?}"
            ),
        }
    }
    let is_lost = |it: &&pb::Member| !is_removable(it.id) && Change::Remove(it.id).shows_in(after);
    let lost: Vec<_> = before.iter().filter(is_lost).collect();
    ensure!(lost.is_empty(), "these members are gone without a request: {lost:x?}");
    ensure!(after.iter().any(|member| !member.is_learner), "no voter is left: {after:x?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(ids: &[u64]) -> Vec<pb::Member> {
        ids.iter().map(|&id| pb::Member { id, ..Default::default() }).collect()
    }

    #[test]
    fn the_member_list_must_match_the_responses() {
        let fits = |result: Result<(), &str>, after: &[u64]| {
            let outcome = (Change::Remove(3), result.map_err(Status::unavailable));
            check(&voters(&[1, 2, 3]), &[outcome], &voters(after)).is_ok()
        };
        let refused = Error::UnhealthyCluster.message();
        let unknown = Error::Timeout.message();
        assert!(fits(Ok(()), &[1, 2]) && !fits(Ok(()), &[1, 2, 3]));
        assert!(fits(Err(refused), &[1, 2, 3]) && !fits(Err(refused), &[1, 2]));
        assert!(fits(Err(unknown), &[1, 2, 3]) && fits(Err(unknown), &[1, 2]));
        assert!(!fits(Ok(()), &[1]), "a member that no request has removed");
    }
}
