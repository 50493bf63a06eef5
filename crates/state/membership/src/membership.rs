//! The cluster's members and version, and the backend operations that store them.

mod autopilot;
pub(super) mod change;
mod history;
pub(super) mod initial;
pub(super) mod load;
mod quotas;
pub(super) mod v2store;

use std::collections::{BTreeMap, BTreeSet};

use api::{
    ids::{ClusterId, MemberId},
    oxetcdpb::{AutopilotSettings, Quota},
    raftpb::ConfState,
    release::{Capability, Release},
};
use backend::{Op, schema};

use crate::{Change, Member, Version, json};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Downgrade {
    pub enabled: bool,
    /// Empty if no downgrade is in progress.
    pub target_version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttributesOutcome {
    Updated,
    /// The member has been removed, so nothing changed.
    Removed,
    /// The member never existed, so nothing changed.
    Unknown,
}

#[derive(Clone, Debug, Default)]
pub struct Membership {
    pub cluster_id: ClusterId,
    pub max_learners: usize,
    members: BTreeMap<MemberId, Member>,
    removed: BTreeSet<MemberId>,
    version: Option<Version>,
    downgrade: Downgrade,
    autopilot: AutopilotSettings,
    quotas: std::sync::Arc<[Quota]>,
}

impl Membership {
    pub fn new(cluster_id: ClusterId, max_learners: usize) -> Membership {
        Membership { cluster_id, max_learners, ..Membership::default() }
    }

    /// Creates a cluster from the initial configuration or from a peer's member list.
    pub fn from_members(
        cluster_id: ClusterId,
        max_learners: usize,
        members: impl IntoIterator<Item = Member>,
    ) -> Membership {
        let members = members.into_iter().map(|member| (member.id, member)).collect();
        Membership { members, ..Membership::new(cluster_id, max_learners) }
    }

    /// Returns all members, ordered by ID.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| !member.is_learner)
    }

    pub fn learners(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| member.is_learner)
    }

    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Whether `id` is the cluster's only member. It is false for a removed member.
    pub fn is_only(&self, id: MemberId) -> bool {
        self.members.len() == 1 && self.members.contains_key(&id)
    }

    /// Returns the member with this name. If several have it, returns the one with the lowest ID.
    pub fn member_by_name(&self, name: &str) -> Option<&Member> {
        self.members().find(|member| member.name == name)
    }

    pub fn is_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id)
    }

    /// Returns the IDs of removed members in ascending order.
    pub fn removed(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.removed.iter().copied()
    }

    /// Returns the cluster version, or `None` until it has been decided.
    pub fn cluster_version(&self) -> Option<Version> {
        self.version
    }

    /// Returns the release of etcd that the cluster version stands for.
    pub fn release(&self) -> Release {
        self.version.map_or(Release::Undecided, Release::of)
    }

    pub fn conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters().map(|member| member.id.0).collect(),
            learners: self.learners().map(|member| member.id.0).collect(),
            ..ConfState::default()
        }
    }

    pub fn downgrade(&self) -> &Downgrade {
        &self.downgrade
    }

    /// Whether the started members would still be a quorum after adding a voter. A cluster of one
    /// started member may always grow, because that is how a cluster is restored.
    pub fn is_ready_to_add_voter(&self) -> bool {
        let (voters, started) = self.count_voters(None);
        (started == 1 && voters == 1) || started >= quorum(voters + 1)
    }

    /// Whether the started voters would still be a quorum after removing `id`.
    pub fn is_ready_to_remove_voter(&self, id: MemberId) -> bool {
        let (voters, started) = self.count_voters(Some(id));
        started >= quorum(voters)
    }

    /// Whether the started voters would be a quorum after promoting a learner, which counts as
    /// started.
    pub fn is_ready_to_promote(&self) -> bool {
        let (voters, started) = self.count_voters(None);
        started + 1 >= quorum(voters + 1)
    }

    fn count_voters(&self, without: Option<MemberId>) -> (usize, usize) {
        let counted = || self.voters().filter(|member| Some(member.id) != without);
        (counted().count(), counted().filter(|member| member.is_started()).count())
    }

    /// Applies a change that [`Membership::validate`] has accepted.
    pub fn apply(&mut self, change: &Change, ops: &mut Vec<Op>) {
        match change {
            Change::Add(member) => {
                self.members.insert(member.id, member.clone());
                self.store(member.id, ops);
            }
            Change::Promote(id) => {
                let member = self.members.get_mut(id).expect("a promoted member was validated");
                member.is_learner = false;
                self.store(*id, ops);
            }
            Change::Remove(id) => self.remove(*id, ops),
            Change::Update { id, peer_urls } => {
                let member = self.members.get_mut(id).expect("an updated member was validated");
                member.peer_urls.clone_from(peer_urls);
                self.store(*id, ops);
            }
        }
        ops.push(self.conf_state_op());
    }

    fn remove(&mut self, id: MemberId, ops: &mut Vec<Op>) {
        self.members.remove(&id);
        self.removed.insert(id);
        ops.push(schema::members::delete(id));
        ops.push(schema::members_removed::put(id));
    }

    /// Sets the name and client URLs that a member has published.
    pub fn set_attributes(
        &mut self,
        id: MemberId,
        name: &str,
        client_urls: &[String],
        ops: &mut Vec<Op>,
    ) -> AttributesOutcome {
        let Some(member) = self.members.get_mut(&id) else {
            let removed = self.removed.contains(&id);
            return if removed { AttributesOutcome::Removed } else { AttributesOutcome::Unknown };
        };
        member.name = name.to_owned();
        member.client_urls = client_urls.to_vec();
        self.store(id, ops);
        AttributesOutcome::Updated
    }

    /// Sets the cluster version, and the matching storage version in the same transaction.
    pub fn set_version(&mut self, version: Version, ops: &mut Vec<Op>) {
        self.version = Some(version);
        ops.push(schema::cluster::put_version(&version.to_string()));
        if version.has(Capability::StorageVersion) {
            ops.push(schema::meta::put_storage_version(&version.minor_only().to_string()));
        } else if version.has(Capability::ImpliedStorageVersion) {
            ops.push(schema::meta::delete_storage_version());
        }
    }

    pub fn set_downgrade(&mut self, downgrade: Downgrade, ops: &mut Vec<Op>) {
        ops.push(schema::cluster::put_downgrade(json::downgrade_to_json(&downgrade).into()));
        self.downgrade = downgrade;
    }

    /// Adds the operations that write the whole membership to an empty backend.
    pub fn store_all(&self, ops: &mut Vec<Op>) {
        for id in self.members.keys() {
            self.store(*id, ops);
        }
        ops.extend(self.removed.iter().map(|id| schema::members_removed::put(*id)));
        ops.push(self.conf_state_op());
        if let Some(version) = self.version {
            ops.push(schema::cluster::put_version(&version.to_string()));
        }
    }

    fn store(&self, id: MemberId, ops: &mut Vec<Op>) {
        let json = json::member_to_json(&self.members[&id]);
        ops.push(schema::members::put(id, json.into()));
    }

    fn conf_state_op(&self) -> Op {
        let voters: Vec<MemberId> = self.voters().map(|member| member.id).collect();
        let learners: Vec<MemberId> = self.learners().map(|member| member.id).collect();
        schema::meta::put_conf_state(json::conf_state(&voters, &learners).into())
    }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests;
