//! The plan of a recovery: the member that goes on, and what that loses.
//!
//! The survivor is the sound member that would win an election, with or without a vote. It keeps its whole
//! log: a follower learns of a commit after the client does, so its last entries may be acknowledged
//! although it does not know them to be committed.

use std::{cmp::Reverse, collections::BTreeMap};

use api::ids::MemberId;
use mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::standing::{Fault, Peer, Position, Standing, State};

/// The time in which a running member must have taken an [`Order`].
pub const ORDER_VALID: std::time::Duration = std::time::Duration::from_secs(30);

/// The choices of the operator.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wishes {
    /// The survivor, instead of the best one.
    pub from: Option<u64>,
    /// Recovers although enough members were found to make a quorum.
    pub force: bool,
    /// Raises the revision by so much, and marks all before it as compacted.
    pub bump_revision: u32,
}

/// The work on the survivor's data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The cluster that has lost its quorum.
    pub cluster: u64,
    /// The survivor, as it was.
    pub survivor: Peer,
    /// The end of its log. A log that has moved since has had a leader, and voids the order.
    pub last: Position,
    /// The id of the cluster that it founds.
    pub new_cluster: u64,
    /// Its id there.
    pub new_member: u64,
    /// See [`Wishes::bump_revision`].
    pub bump_revision: u32,
}

/// A recovery, and what it costs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The work.
    pub order: Order,
    /// Every committed entry up to this one is kept, whatever else is lost.
    pub certain: u64,
    /// Members that have entries which the survivor lacks, each with the last of them. These are lost.
    pub ahead: Vec<(u64, u64)>,
    /// Members whose logs nobody has read. Writes that they acknowledged without the survivor are lost.
    pub unheard: Vec<u64>,
}

impl Plan {
    /// Tells whether every acknowledged write is known to be kept.
    pub fn loses_nothing(&self) -> bool {
        self.ahead.is_empty() && self.unheard.is_empty()
    }
}

/// The reason why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The cluster works.
    #[error("the cluster has quorum")]
    HasQuorum,
    /// The cluster would work, and lose nothing.
    #[error(
        "{found} of {voters} voters have intact data, which is a quorum: start them and \
         restore the network between them to avoid data loss, or use --force to recover anyway"
    )]
    QuorumFound {
        /// The sound voters.
        found: usize,
        /// All voters.
        voters: usize,
    },
    /// All that were found are damaged or removed.
    #[error(
        "no member with usable data was found: fix any problem reported above, specify more \
         data directories, or restore a backup (etcdutl restore, etcdutl snapshot restore)"
    )]
    NoSurvivor,
    /// The operator's choice is none.
    #[error("cannot recover from member {0}: it has corrupt data, was removed, or was not found")]
    Unfit(MemberId),
}

/// Returns every member that any of these knows and none knows to be removed, as the latest knows it.
pub fn members(found: &[Standing]) -> Vec<Peer> {
    let mut oldest_first: Vec<&Standing> = found.iter().collect();
    oldest_first.sort_by_key(|one| one.applied);
    let known = oldest_first.into_iter().flat_map(|one| &one.members);
    let known: BTreeMap<u64, &Peer> = known.map(|peer| (peer.id, peer)).collect();
    let stays = |peer: &&Peer| !found.iter().any(|one| one.removed.contains(&peer.id));
    known.into_values().filter(stays).cloned().collect()
}

/// Plans from the standings of members of one cluster. Of equals the first is chosen. `salt` is random:
/// two recoveries never make one id, not even from copies of one data dir.
pub fn plan(found: &[Standing], wishes: Wishes, salt: u64) -> Result<Plan, Refusal> {
    if found.iter().any(|one| one.state == State::Serving) {
        return Err(Refusal::HasQuorum);
    }
    let members = members(found);
    let sound = || found.iter().filter(|one| one.fault.is_none());
    let voters = || members.iter().filter(|peer| !peer.is_learner);
    let startable = || found.iter().filter(|one| matches!(one.fault, None | Some(Fault::Unopened)));
    let present = voters().filter(|peer| startable().any(|one| one.member == peer.id)).count();
    if present > voters().count() / 2 && !wishes.force {
        return Err(Refusal::QuorumFound { found: present, voters: voters().count() });
    }
    let (survivor, own, last) = sound()
        .filter(|one| wishes.from.is_none_or(|id| id == one.member))
        .filter_map(|one| Some((one, one.own()?, one.last?)))
        .min_by_key(|(.., last)| Reverse(*last))
        .ok_or(wishes.from.map_or(Refusal::NoSurvivor, |id| Refusal::Unfit(MemberId(id))))?;

    let ahead = found.iter().filter(|one| one.last > Some(last) || one.commit > last.index);
    let ahead = ahead.map(|one| (one.member, one.last.map_or(one.commit, |last| last.index)));
    // Learners count: one may have been promoted by an entry that none of these has applied.
    let is_heard = |id: &u64| found.iter().any(|one| one.member == *id && one.last.is_some());
    let unheard = members.iter().map(|peer| peer.id).filter(|id| !is_heard(id));

    let token = format!("recovered-{:x}-{salt:x}", survivor.cluster);
    let new_member = membership::member_id(&own.urls, &token, None);
    let new_cluster = match is_on(Mutant::RecoveryKeepsId) {
        true => survivor.cluster,
        false => membership::cluster_id([new_member]).0,
    };
    let order = Order {
        cluster: survivor.cluster,
        survivor: own.clone(),
        last,
        new_cluster,
        new_member: new_member.0,
        bump_revision: wishes.bump_revision,
    };
    Ok(Plan { order, certain: survivor.commit, ahead: ahead.collect(), unheard: unheard.collect() })
}
