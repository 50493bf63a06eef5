//! The checks of `--strict-reconfig-check`, which reject a membership change that would cost the
//! quorum (`docs/internals/spec/raft-server.md`, section 7).
//!
//! They count the voters that have *started* (published a name) and those that are connected to
//! this member. A result is only valid for the membership that was checked, so the change must be
//! proposed with the applied index ([`raft_node::Input::ProposeConfChange`]). IDs, URLs and the
//! learner limit are validated when the change is applied.

use std::time::Duration;

use api::{error::Error, ids::MemberId};
use membership::{Member, Membership};
use raft_node::PeerProgress;

/// How long a connection must have lasted to count as healthy.
const HEALTH: Duration = Duration::from_secs(5);
/// The share of the leader's log that a learner must have to be promoted.
const READY_FRACTION: f64 = 0.9;

/// This member's connections at one moment.
pub struct Links<'a> {
    /// This member, which counts as connected.
    pub own: MemberId,
    /// Returns for how long another member has been connected, or `None` if it is disconnected.
    pub connected_for: &'a dyn Fn(MemberId) -> Option<Duration>,
}

impl Links<'_> {
    /// Counts the members that have been connected for at least `age`.
    fn connected<'m>(&self, members: impl Iterator<Item = &'m Member>, age: Duration) -> usize {
        let is_connected = |id| (self.connected_for)(id).is_some_and(|lasted| lasted >= age);
        members.filter(|member| member.id == self.own || is_connected(member.id)).count()
    }

    fn healthy(&self, membership: &Membership) -> usize {
        self.connected(membership.voters(), HEALTH)
    }

    /// Returns whether this member has been connected to a quorum of all members for at least
    /// `age`.
    pub fn has_had_quorum_for(&self, membership: &Membership, age: Duration) -> bool {
        self.connected(membership.members(), age) >= quorum(membership.members().count())
    }
}

pub fn may_add(membership: &Membership, new: &Member, links: &Links) -> Result<(), Error> {
    if !new.is_learner && !membership.is_ready_to_add_voter() {
        return Err(Error::NotEnoughStartedMembers);
    }
    let voters = membership.voters().count();
    // A single voter may always add a second one, or no cluster could grow.
    if voters != 1 && links.healthy(membership) < quorum(voters + 1) {
        return Err(Error::UnhealthyCluster);
    }
    Ok(())
}

/// Checks whether a learner may be added for the autopilot, which needs one most while a voter is
/// dead. The current quorum is enough, because a learner does not change it.
pub fn may_add_replacement(membership: &Membership, links: &Links) -> Result<(), Error> {
    match links.healthy(membership) >= quorum(membership.voters().count()) {
        true => Ok(()),
        false => Err(Error::UnhealthyCluster),
    }
}

pub fn may_remove(membership: &Membership, id: MemberId, links: &Links) -> Result<(), Error> {
    if membership.member(id).is_some_and(|member| member.is_learner) {
        return Ok(());
    }
    if !membership.is_ready_to_remove_voter(id) {
        return Err(Error::NotEnoughStartedMembers);
    }
    let voters = membership.voters().count();
    if id != links.own && (links.connected_for)(id).is_none() {
        // etcd always permits this. But the member may return and help to commit its own removal,
        // while another one stays down.
        let is_unknown = membership.member(id).is_none();
        let connected = links.connected(membership.voters(), Duration::ZERO);
        return match is_unknown || connected >= quorum(voters - 1) {
            true => Ok(()),
            false => Err(Error::UnhealthyCluster),
        };
    }
    let left = links.healthy(membership).saturating_sub(1);
    if left < 1 + voters.saturating_sub(1) / 2 {
        return Err(Error::UnhealthyCluster);
    }
    Ok(())
}

/// Checks whether a learner is in sync with the leader. `peers` is the replication progress, which
/// is empty unless this member is the leader.
pub fn learner_in_sync(peers: &[PeerProgress], own: MemberId, id: MemberId) -> Result<(), Error> {
    let matched = |id| peers.iter().find(|peer| peer.id == id).map(|peer| peer.matched.0);
    let leader = matched(own).ok_or(Error::NotLeader)?;
    let learner = matched(id).ok_or(Error::MemberNotFound)?;
    // 0 / 0 is NaN, which counts as ready, as in etcd.
    if (learner as f64 / leader as f64) < READY_FRACTION {
        return Err(Error::LearnerNotReady);
    }
    Ok(())
}

/// Checks whether enough voters have started to promote a learner.
pub fn may_promote(membership: &Membership) -> Result<(), Error> {
    match membership.is_ready_to_promote() {
        true => Ok(()),
        false => Err(Error::NotEnoughStartedMembers),
    }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests;
