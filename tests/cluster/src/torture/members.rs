//! Membership changes through a chosen member, and the return to a cluster of the configured size.

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use tonic::Status;

use super::run::{PATIENCE, Run};
use crate::{
    cluster::until,
    connection::Connection,
    ledger::{Cause, Claim},
};

/// A request to change the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Add { url: String, is_learner: bool },
    Promote(u64),
    Remove(u64),
}

impl Change {
    /// Sends the request once.
    pub(super) async fn send(&self, connection: &Connection) -> Result<(), Status> {
        let mut cluster = connection.cluster.clone();
        match self.clone() {
            Change::Add { url, is_learner } => {
                let request = pb::MemberAddRequest { peer_urls: vec![url], is_learner };
                cluster.member_add(request).await.map(drop)
            }
            Change::Promote(id) => {
                cluster.member_promote(pb::MemberPromoteRequest { id }).await.map(drop)
            }
            Change::Remove(id) => {
                cluster.member_remove(pb::MemberRemoveRequest { id }).await.map(drop)
            }
        }
    }

    /// Returns whether a member list shows the effect of the request.
    pub(super) fn shows_in(&self, members: &[pb::Member]) -> bool {
        match self {
            Change::Add { url, .. } => members.iter().any(|it| it.peer_urls.contains(url)),
            Change::Promote(id) => members.iter().any(|it| it.id == *id && !it.is_learner),
            Change::Remove(id) => members.iter().all(|it| it.id != *id),
        }
    }
}

/// Returns the parts of a member list that only membership changes affect.
fn outline(members: &[pb::Member]) -> Vec<(u64, &[String], bool)> {
    let mut all: Vec<_> =
        members.iter().map(|it| (it.id, &it.peer_urls[..], it.is_learner)).collect();
    all.sort_unstable();
    all
}

impl Run<'_> {
    /// Repeats a request through one member until it has taken effect. Returns as soon as it is
    /// acknowledged.
    pub(super) async fn change(&self, change: &Change, through: usize) -> Result<()> {
        let attempt = async || {
            let connection = self.cluster.connection(through);
            let sent = self.cluster.judged(through, change.send(&connection)).await;
            let Err(status) = sent else { return Ok(()) };
            ensure!(change.shows_in(&connection.members().await?), "{status}");
            Ok(())
        };
        let changed = until(attempt, PATIENCE).await;
        changed.with_context(|| format!("{change:x?} keeps failing through slot {through}"))
    }

    /// Returns the member list once every running voter reports the same one.
    ///
    /// Each of them first commits a change without effect. It follows all changes that this member
    /// has proposed, so a request that has timed out cannot take effect afterwards.
    pub(super) async fn agreed_members(&mut self) -> Result<Vec<pb::Member>> {
        let look = async || {
            let agreed = self.cluster.members().await.context("no member has a quorum")?;
            for slot in self.cluster.running() {
                let Some(member) = self.cluster.find(&agreed, slot).filter(|it| !it.is_learner)
                else {
                    continue;
                };
                let mut connection = self.cluster.connection(slot);
                let id = member.id;
                let peer_urls = member.peer_urls.clone();
                let update = pb::MemberUpdateRequest { id, peer_urls };
                let updated =
                    self.cluster.judged(slot, connection.cluster.member_update(update)).await;
                updated.with_context(|| format!("slot {slot} commits no change"))?;
                let own = connection.members().await?;
                let own = outline(&own);
                let other = outline(&agreed);
                ensure!(own == other, "slot {slot} lists {own:x?}, but another member {other:x?}");
            }
            Ok(agreed)
        };
        until(look, PATIENCE).await.context(Claim::Membership)
    }

    /// Returns the request that adds a learner in a slot.
    pub(super) fn addition(&mut self, slot: usize) -> Change {
        Change::Add { url: self.cluster.member(slot).peer_url().to_owned(), is_learner: true }
    }

    /// Starts the learner that was added in a slot, and returns its ID.
    pub(super) async fn start_learner(&mut self, slot: usize) -> Result<u64> {
        let members = self.agreed_members().await?;
        let learner = self.cluster.find(&members, slot);
        let id = learner.context("an added learner is not listed").context(Claim::Membership)?.id;
        self.cluster.configure(slot, &members);
        self.settle().await?;
        Ok(id)
    }

    /// Stops a removed member and deletes its data.
    pub(super) fn retire(&mut self, slot: usize) -> Result<()> {
        self.cluster.member(slot).kill();
        self.cluster.member(slot).replace()
    }

    /// Changes the membership, one request at a time, until the configured number of voters run and
    /// no other member is listed. A promotion must work through any voter.
    pub(super) async fn restore_size(&mut self) -> Result<()> {
        loop {
            let members = self.agreed_members().await?;
            let mut voters = Vec::new();
            let mut learner = None;
            let mut unstarted: Vec<u64> = members.iter().map(|member| member.id).collect();
            for slot in self.cluster.configured() {
                let Some(member) = self.cluster.find(&members, slot) else {
                    self.retire(slot)?;
                    continue;
                };
                unstarted.retain(|id| *id != member.id);
                match member.is_learner {
                    true => learner = Some(member.id),
                    false => voters.push((slot, member.id)),
                }
            }
            let slots: Vec<usize> = voters.iter().map(|(slot, _)| *slot).collect();
            let through = self.pick(&slots);
            let size = self.scenario.config.members;
            if let Some(&id) = unstarted.first() {
                self.change(&Change::Remove(id), through).await?;
            } else if let Some(id) = learner {
                self.change(&Change::Promote(id), through).await?;
            } else if voters.len() < size {
                let slot = self.cluster.spare()[0];
                let addition = self.addition(slot);
                self.change(&addition, through).await?;
                self.start_learner(slot).await?;
            } else if voters.len() > size {
                let (leaving, id) = voters
                    .iter()
                    .find(|(slot, _)| *slot != through)
                    .expect("two voters are running");
                self.cluster.member(*leaving).begin(Cause::Removal);
                self.change(&Change::Remove(*id), through).await?;
            } else {
                return Ok(());
            }
        }
    }
}
