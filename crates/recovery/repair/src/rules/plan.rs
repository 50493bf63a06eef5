//! Plans a quorum recovery: selects the member whose data is kept, and determines what is lost.
//!
//! This survivor is the intact member that would win an election, voter or learner. It keeps its
//! entire Raft log: a follower learns of a commit after the client does, so its last entries may be
//! acknowledged although it does not know them to be committed.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use api::ids::{ClusterId, MemberId, RaftIndex};
use mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::reports::{Activity, Fault, MemberReport, Peer, Position};

/// The time within which a running member must pick up an [`Order`].
pub const ORDER_VALID: std::time::Duration = std::time::Duration::from_secs(30);

/// The operator's options.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanOptions {
    /// Overrides the choice of the survivor.
    pub from: Option<MemberId>,
    /// Recovers although enough members were found to make a quorum.
    pub force: bool,
    /// Raises the revision by this amount, and marks all earlier revisions as compacted.
    pub bump_revision: u32,
    /// Accepts a survivor with corrupt rows, which are dropped. `force` implies it.
    pub salvage: bool,
    /// The current time in Unix milliseconds. Of two recoveries of one cluster, the earlier one
    /// wins.
    pub now_ms: u64,
    /// A cluster that has fenced the survivor, and that the recovered cluster is to fence instead.
    pub overrule: Option<ClusterId>,
}

/// The instructions for recovering the cluster from the survivor's data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The cluster that has lost its quorum.
    pub cluster: ClusterId,
    /// The survivor's identity in the old cluster.
    pub survivor: Peer,
    /// The end of the survivor's Raft log. If it has advanced since, the cluster has had a leader
    /// and the order is invalid.
    pub last: Position,
    pub new_cluster: ClusterId,
    /// The survivor's ID in the new cluster.
    pub new_member: MemberId,
    /// See [`PlanOptions::bump_revision`].
    pub bump_revision: u32,
    /// The revision at which the new cluster starts. It takes precedence over `bump_revision`.
    #[serde(default)]
    pub start_revision: Option<i64>,
    /// Whether corrupt rows may be dropped, including any that the survivor has not found yet.
    #[serde(default)]
    pub drop_corrupt_rows: bool,
    /// See [`PlanOptions::now_ms`].
    #[serde(default)]
    pub decided_ms: u64,
    /// See [`PlanOptions::overrule`].
    #[serde(default)]
    pub overrule: Option<ClusterId>,
    /// The clusters of other recoveries that the survivor's data has never belonged to. They are
    /// fenced like the overruled one, because as earlier twins they would otherwise win.
    #[serde(default)]
    pub skipped: BTreeSet<ClusterId>,
    /// See [`PlanOptions::force`].
    #[serde(default)]
    pub force: bool,
    /// Members whose WALs were not read. Writes that they acknowledged without the survivor are
    /// lost.
    #[serde(default)]
    pub unheard: Vec<MemberId>,
    /// Members that were started without their data and have formed another cluster under the same
    /// ID.
    #[serde(default)]
    pub impostors: Vec<MemberId>,
}

impl Order {
    /// Returns the clusters, apart from the survivor's own, that the recovered one fences.
    pub(crate) fn overruled(&self) -> impl Iterator<Item = ClusterId> {
        self.overrule.iter().chain(&self.skipped).copied()
    }
}

/// A recovery and the data that it loses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub order: Order,
    /// Every committed entry up to this index is kept.
    pub certain: RaftIndex,
    /// The ID and last index of each member that has entries that the survivor lacks. Those entries
    /// are lost.
    pub ahead: Vec<(MemberId, RaftIndex)>,
    /// Whether the survivor has corrupt rows, which are lost.
    pub salvages: bool,
}

impl Plan {
    /// Returns whether every acknowledged write is known to be kept.
    pub fn loses_nothing(&self) -> bool {
        self.ahead.is_empty() && self.order.unheard.is_empty() && !self.salvages
    }

    fn assert_reports_losses(&self, found: &[MemberReport]) {
        let Order { last, impostors, .. } = &self.order;
        for one in found.iter().filter(|one| !impostors.contains(&one.member)) {
            let is_kept = one.last <= Some(*last) && one.commit <= last.index;
            assert!(
                is_kept || self.ahead.iter().any(|(id, _)| *id == one.member),
                "a plan names every member whose entries it loses"
            );
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the cluster has quorum")]
    HasQuorum,
    #[error(
        "{found} of {voters} voters have intact data, which is a quorum: start them and \
         restore the network between them to avoid data loss, or use --force to recover anyway"
    )]
    QuorumFound { found: usize, voters: usize },
    #[error("member {0} is already recovering the cluster: wait until it has finished")]
    InProgress(MemberId),
    #[error(
        "member {0} belongs to a running cluster that has the same ID but different data, because \
         its members were started empty, from a snapshot or on older data: use --force to recover \
         anyway, which stops that cluster and keeps its data directories"
    )]
    OtherHistory(MemberId),
    #[error(
        "member {0} has corrupt rows, and is the only candidate: use --drop-corrupt-rows to \
         recover all other data, or restore a backup"
    )]
    CorruptRows(MemberId),
    #[error(
        "no member with usable data was found: fix any problem reported above, specify more \
         data directories, or restore a backup (etcdutl restore, etcdutl snapshot restore)"
    )]
    NoSurvivor,
    #[error(
        "member {0} has only the beginning of its cluster's Raft log, and does not know the other \
         members yet: start those. If they are gone for good, restore a backup, or start this \
         member once with --force-new-cluster, which gives up all later writes"
    )]
    Replaying(MemberId),
    #[error("cannot recover from member {0}: it has corrupt data, was removed, or was not found")]
    Unfit(MemberId),
}

/// Returns the members that any report lists and none lists as removed. The most up-to-date report
/// supplies the details of each.
pub fn members(found: &[MemberReport]) -> Vec<Peer> {
    let mut oldest_first: Vec<&MemberReport> = found.iter().collect();
    oldest_first.sort_by_key(|one| (one.applied, one.member));
    let mut known: Vec<&Peer> = oldest_first.into_iter().flat_map(|one| &one.members).collect();
    // A promotion is never undone, and may be only in the WAL of a member with an older backend.
    known.sort_by_key(|peer| !peer.is_learner);
    let known: BTreeMap<MemberId, &Peer> = known.into_iter().map(|peer| (peer.id, peer)).collect();
    let stays = |peer: &&Peer| !found.iter().any(|one| one.removed.contains(&peer.id));
    known.into_values().filter(stays).cloned().collect()
}

/// Returns the members that have another history than the rest, under the same cluster ID.
///
/// Members that lose their data and are started with their original flags can form a quorum of
/// their own. A serving member has applied everything that its cluster has committed, so if it has
/// never seen the start of a member whose own data shows that start, the two have different
/// histories.
fn impostors(found: &[MemberReport]) -> Vec<MemberId> {
    let missed = |one: &MemberReport, id: MemberId| {
        let is_member = one.members.iter().any(|peer| peer.id == id);
        // A founder that started alone has not even seen the addition. So may a member that lags.
        let is_unknown = !is_member && !one.removed.contains(&id) && one.has_quorum();
        is_member && !one.client_urls.contains_key(&id) || is_unknown
    };
    // A report without any client URL says nothing about who has started.
    let reporting = || found.iter().filter(|one| !one.client_urls.is_empty());
    let started =
        found.iter().filter(|one| !one.has_quorum() && one.client_urls.contains_key(&one.member));
    let unseen: Vec<MemberId> = started
        .map(|one| one.member)
        .filter(|id| reporting().any(|one| one.has_quorum() && missed(one, *id)))
        .collect();
    let others = reporting().filter(|one| unseen.iter().any(|id| missed(one, *id)));
    others.map(|one| one.member).collect()
}

/// Plans from the reports of members of one cluster, in any order. Of equally good members, the one
/// with the lowest ID is chosen. `salt` is random, so that no two recoveries create the same
/// cluster ID, not even from copies of one data dir.
pub fn plan(found: &[MemberReport], options: PlanOptions, salt: u64) -> Result<Plan, Refusal> {
    let made = decide(found, options, salt);
    debug_assert!(
        BTreeSet::from_iter(found.iter().map(|one| one.member)).len() < found.len()
            || made == decide(&Vec::from_iter(found.iter().rev().cloned()), options, salt),
        "a plan does not depend on the order of the reports"
    );
    made.inspect(|plan| plan.assert_reports_losses(found))
}

fn decide(found: &[MemberReport], options: PlanOptions, salt: u64) -> Result<Plan, Refusal> {
    let mut found = found.to_vec();
    found.sort_by_key(|one| one.member);
    let impostors = impostors(&found);
    let has_keys = |one: &&MemberReport| impostors.contains(&one.member) && one.revision > 1;
    if let Some(other) = found.iter().find(has_keys).filter(|_| !options.force) {
        return Err(Refusal::OtherHistory(other.member));
    }
    found.retain(|one| !impostors.contains(&one.member));

    let members = members(&found);
    check_members_are_known(&found, &members)?;
    check_quorum_is_lost(&found, &members, options.force)?;
    let (survivor, own, last) = choose_survivor(&found, options)?;
    let salvages = survivor.fault.is_some();
    if salvages && !(options.salvage || options.force) {
        return Err(Refusal::CorruptRows(survivor.member));
    }

    let ahead = found.iter().filter(|one| one.last > Some(last) || one.commit > last.index);
    let ahead = ahead.map(|one| (one.member, one.last.map_or(one.commit, |last| last.index)));
    // Learners count: one may have been promoted by an entry that none of these has applied.
    let has_log = |id: &MemberId| found.iter().any(|one| one.member == *id && one.last.is_some());
    let unheard = members.iter().map(|peer| peer.id).filter(|id| !has_log(id));

    let token = format!("recovered-{}-{salt:x}", survivor.cluster);
    let new_member = membership::member_id(&own.urls, &token, None);
    let new_cluster = match is_on(Mutant::RecoveryKeepsId) {
        true => survivor.cluster,
        false => membership::cluster_id([new_member]),
    };
    let order = Order {
        cluster: survivor.cluster,
        survivor: own.clone(),
        last,
        new_cluster,
        new_member,
        bump_revision: options.bump_revision,
        start_revision: None,
        drop_corrupt_rows: options.salvage || options.force,
        decided_ms: options.now_ms,
        overrule: options.overrule,
        skipped: BTreeSet::new(),
        force: options.force,
        unheard: unheard.collect(),
        impostors,
    };
    Ok(Plan { order, certain: survivor.commit, ahead: ahead.collect(), salvages })
}

/// Refuses a sole voter that is replaying, because a plan could not name the members that it loses.
fn check_members_are_known(found: &[MemberReport], members: &[Peer]) -> Result<(), Refusal> {
    let voters = || members.iter().filter(|peer| !peer.is_learner).map(|peer| peer.id);
    let is_alone = |one: &&MemberReport| !one.has_quorum() && voters().eq([one.member]);
    match found.iter().filter(is_alone).find(|one| one.is_replaying) {
        Some(one) => Err(Refusal::Replaying(one.member)),
        None => Ok(()),
    }
}

/// Refuses while the cluster serves, is being recovered, or only has to be started.
fn check_quorum_is_lost(
    found: &[MemberReport],
    members: &[Peer],
    force: bool,
) -> Result<(), Refusal> {
    let is_busy =
        |one: &&MemberReport| matches!(one.activity, Activity::Claiming | Activity::Recovering);
    if let Some(busy) = found.iter().find(is_busy) {
        return Err(Refusal::InProgress(busy.member));
    }
    if found.iter().any(|one| one.has_quorum()) {
        return Err(Refusal::HasQuorum);
    }

    let voters = || members.iter().filter(|peer| !peer.is_learner);
    let startable = || {
        found
            .iter()
            .filter(|one| matches!(one.fault, None | Some(Fault::Unopened | Fault::NoBackend)))
    };
    let present = voters().filter(|peer| startable().any(|one| one.member == peer.id)).count();
    if present > voters().count() / 2 && !force {
        return Err(Refusal::QuorumFound { found: present, voters: voters().count() });
    }
    Ok(())
}

/// Returns the survivor's report, its identity and its last entry. An intact member is preferred to
/// a more recent one, unless the operator accepts the loss of corrupt rows.
fn choose_survivor(
    found: &[MemberReport],
    options: PlanOptions,
) -> Result<(&MemberReport, &Peer, Position), Refusal> {
    found
        .iter()
        .filter(|one| matches!(one.fault, None | Some(Fault::Rows(_))))
        .filter(|one| options.from.is_none_or(|id| id == one.member))
        .filter_map(|one| Some((one, one.own()?, one.last?)))
        .min_by_key(|(one, _, last)| match options.salvage {
            true => (false, Reverse(*last), one.fault.is_some()),
            false => (one.fault.is_some(), Reverse(*last), false),
        })
        .ok_or(options.from.map_or(Refusal::NoSurvivor, Refusal::Unfit))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Outdated {
    #[error("the recovery was cancelled, because enough members have returned to form a quorum")]
    Quorum,
    #[error("the recovery was cancelled, because member {0} has returned with newer data")]
    Ahead(MemberId),
}

/// Checks an order against the latest reports of the other members, just before the survivor's data
/// is replaced. The order may have waited for a restart and for a copy of the backend.
pub fn recheck(order: &Order, others: &[MemberReport]) -> Result<(), Outdated> {
    let own = &order.survivor;
    let mut others = others.to_vec();
    others.retain(|one| {
        one.cluster == order.cluster
            && one.member != own.id
            && !order.impostors.contains(&one.member)
    });

    // A member with several peer URLs reports once for each.
    let is_present = |peer: &&Peer| {
        let is_intact = |one: &MemberReport| one.is_running() && one.fault.is_none();
        peer.id == own.id || others.iter().any(|one| one.member == peer.id && is_intact(one))
    };
    let mut voters = members(&others);
    voters.retain(|peer| !peer.is_learner);
    let mut returned = others.iter().filter(|one| order.unheard.contains(&one.member));
    let could_elect = returned.clone().any(|one| one.last.is_some())
        && voters.iter().filter(is_present).count() > voters.len() / 2;
    if others.iter().any(|one| one.has_quorum()) || could_elect && !order.force {
        return Err(Outdated::Quorum);
    }

    let ahead = returned.find(|one| one.last > Some(order.last));
    ahead.map_or(Ok(()), |one| Err(Outdated::Ahead(one.member)))
}
