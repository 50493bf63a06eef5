//! Decides which of two clusters with a common origin continues.
//!
//! A cluster yields to one that was recovered from it. **Twins** are clusters that were recovered
//! from the same cluster independently; the one that was recovered first continues, because clients
//! may have been using it for a long time. Both sides decide from records that never change, so
//! they agree even if their clocks do not. Only a twin that has never served loses to a later
//! one, and it decides that before it starts Raft.
//!
//! A recovery that another cluster has done without may be a **leftover**, which nobody has used
//! since. It stops that cluster only while it has a quorum.

use std::collections::BTreeSet;

use api::ids::{ClusterId, MemberId};
use mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::{
    reports::{Activity, MemberReport, Peer, Recovery, Service},
    rules::plan::Order,
};

/// What a fenced member knows about the cluster that has replaced its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The ID of that cluster.
    pub by: ClusterId,
    /// The recoveries that led to it. Empty for etcd.
    #[serde(default)]
    pub recoveries: Vec<Recovery>,
    #[serde(default)]
    pub peer_urls: Vec<String>,
    /// The client URLs of its voters.
    #[serde(default)]
    pub client_urls: Vec<String>,
}

impl Fence {
    /// Describes the cluster of this member.
    pub fn of(winner: &MemberReport) -> Fence {
        let voters = winner.members.iter().filter(|peer| !peer.is_learner);
        let client_urls = voters.filter_map(|peer| winner.client_urls.get(&peer.id)).flatten();
        Fence {
            by: winner.cluster,
            recoveries: winner.recoveries.clone(),
            peer_urls: winner.members.iter().flat_map(|peer| peer.urls.clone()).collect(),
            client_urls: client_urls.cloned().collect(),
        }
    }
}

/// Returns the two different recoveries of one cluster at which these histories diverge.
pub(crate) fn fork<'a>(
    one: &'a [Recovery],
    other: &'a [Recovery],
) -> Option<(&'a Recovery, &'a Recovery)> {
    one.iter().find_map(|ours| {
        let theirs =
            other.iter().find(|theirs| theirs.from == ours.from && theirs.to != ours.to)?;
        Some((ours, theirs))
    })
}

/// Returns whether the members belong to clusters that were recovered from the same one
/// independently.
pub fn are_twins(one: &MemberReport, other: &MemberReport) -> bool {
    fork(&one.recoveries, &other.recoveries).is_some()
        && !one.supersedes(other.cluster)
        && !other.supersedes(one.cluster)
}

/// Returns whether `one` has overruled the cluster of `other`, or one that it was recovered from.
fn overrules_origin(one: &MemberReport, other: &MemberReport) -> bool {
    let is_foreign = |id: ClusterId| one.recoveries.iter().all(|ours| ours.to != id);
    other.recoveries.iter().any(|theirs| is_foreign(theirs.to) && one.supersedes(theirs.to))
}

/// Returns [`Order::skipped`]. `rivals` are the recoveries that led to the `overruled` cluster.
pub fn skipped(
    survivor: &MemberReport,
    overruled: Option<ClusterId>,
    rivals: &[&Recovery],
) -> BTreeSet<ClusterId> {
    let is_skipped = |cluster: &ClusterId| {
        Some(*cluster) != overruled
            && *cluster != survivor.cluster
            && !survivor.supersedes(*cluster)
    };
    let clusters = rivals.iter().flat_map(|rival| rival.overruled.iter().chain([&rival.to]));
    clusters.copied().filter(is_skipped).collect()
}

/// Returns whether `own` must stop because of the cluster that `other` belongs to.
pub fn yields_to(own: &MemberReport, other: &MemberReport) -> bool {
    // Members of one cluster can report different records, for example if one has a corrupt row. A
    // fenced member's cluster has lost already, and must not take another one with it.
    if own.cluster == other.cluster || other.activity == Activity::Fenced {
        return false;
    }

    let yields = loses_to(own, other);
    debug_assert!(!(yields && loses_to(other, own)), "of two clusters, at most one yields");
    yields
}

fn loses_to(own: &MemberReport, other: &MemberReport) -> bool {
    let overrules = |one: &MemberReport, other: &MemberReport| {
        overrules_origin(one, other) || one.supersedes(other.cluster)
    };
    // If each has overruled the other, the operator's latest decision counts.
    let latest =
        |one: &MemberReport| (one.recoveries.last().map(|last| last.decided_ms), one.cluster);
    match (overrules(other, own), overrules(own, other)) {
        (true, true) => latest(other) > latest(own),
        (true, false) => true,
        (false, true) => false,
        (false, false) => fork(&own.recoveries, &other.recoveries).is_some_and(|(ours, theirs)| {
            twin_rank(other, theirs) < twin_rank(own, ours) && !is_on(Mutant::TwinsIgnored)
        }),
    }
}

/// The twin with the least rank continues. `parting` is the recovery at which it left the other.
fn twin_rank(member: &MemberReport, parting: &Recovery) -> impl Ord {
    // If the unused recovery is a later one, the twin itself has been in use.
    let is_unused = member.unused_recovery() == Some(parting) && !is_on(Mutant::UnusedTwinWins);
    (is_unused, parting.decided_ms, parting.to)
}

/// Returns whether the cluster of `loser` has done without a recovery that it yields to: it was
/// recovered again, or has removed the survivor. An operator who has overruled it wants the winner.
pub fn may_be_leftover(winner: &MemberReport, loser: &MemberReport) -> bool {
    let is_dropped =
        |it: &Recovery| it.from == loser.cluster && loser.removed.contains(&it.survivor);
    // A removal is later than a recovery that was forced against its own cluster.
    let insists = |it: &Recovery| it.from != loser.cluster && it.overruled.contains(&loser.cluster);
    let is_overruled = overrules_origin(winner, loser) || winner.recoveries.iter().any(insists);
    (are_twins(winner, loser) || winner.recoveries.iter().any(is_dropped))
        && yields_to(loser, winner)
        && !is_overruled
        && !is_on(Mutant::LeftoverFences)
}

/// Returns whether a possible leftover has no leader, while the cluster that yields to it serves.
pub(crate) fn is_idle_beside(winner: &MemberReport, loser: &MemberReport) -> bool {
    !winner.shows_leader() && loser.service == Service::Serving && may_be_leftover(winner, loser)
}

/// Returns whether a third member prefers the cluster of `one` to that of `other`.
pub(crate) fn outranks(one: &MemberReport, other: &MemberReport) -> bool {
    yields_to(other, one) && !is_idle_beside(one, other) || is_idle_beside(other, one)
}

/// Returns the peer URLs that a running member polls for reports: those of current and former
/// members that are not connected. `roster` lists the members until the first snapshot has arrived.
pub fn absent(
    own: &MemberReport,
    roster: &[Peer],
    is_connected: impl Fn(MemberId) -> bool,
) -> Vec<String> {
    let known = if own.members.is_empty() { roster } else { &own.members };
    let (present, away): (Vec<&Peer>, Vec<&Peer>) =
        known.iter().partition(|peer| peer.id == own.member || is_connected(peer.id));
    let former = former_urls(&own.recoveries).filter(|_| !is_on(Mutant::FormerPeersForgotten));
    let urls = away.iter().flat_map(|peer| &peer.urls).chain(former);
    let is_present = |url: &&String| present.iter().any(|peer| peer.urls.contains(url));
    let mut urls: Vec<String> = urls.filter(|url| !is_present(url)).cloned().collect();
    urls.sort_unstable();
    urls.dedup();
    urls
}

/// Returns the peer URLs of the members that these recoveries have left behind.
pub fn former_urls(recoveries: &[Recovery]) -> impl Iterator<Item = &String> {
    recoveries.iter().flat_map(|recovery| &recovery.expected).flat_map(|one| &one.peer.urls)
}

/// Brings a fenced member's marker up to date: its cluster may have other members now, or have been
/// replaced.
pub fn refreshed(own: &MemberReport, mark: Fence, others: &[MemberReport]) -> Fence {
    let winners = || others.iter().filter(|other| yields_to(own, other));
    let best = winners().find(|one| winners().all(|other| !outranks(other, one)));
    best.map_or(mark, Fence::of)
}

/// Whether a running survivor may carry out its recovery order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// No member that responded is recovering the cluster.
    Granted,
    /// Another member has an order too, and will either withdraw or has not seen this one. The
    /// caller retries.
    Undecided,
    /// This member recovers the cluster, or has recovered it.
    LostTo(MemberId),
}

/// Decides a claim. The survivor must report [`Activity::Claiming`] before it collects `others`, so
/// that of two survivors that reach each other at least one sees the other.
pub fn claim(order: &Order, others: &[MemberReport]) -> Claim {
    let own = order.survivor.id;
    let is_rival = |other: &&MemberReport| other.cluster == order.cluster && other.member != own;
    let is_ahead = |other: &&MemberReport| match other.activity {
        Activity::Recovering => is_rival(other),
        Activity::Claiming => is_rival(other) && other.member < own,
        Activity::Fenced => false,
        _ => other.supersedes(order.cluster) && order.overrule != Some(other.cluster),
    };
    let is_contested = others.iter().filter(is_rival).any(|one| one.activity == Activity::Claiming);

    match others.iter().find(is_ahead) {
        Some(other) => Claim::LostTo(other.member),
        None if is_contested => Claim::Undecided,
        None => Claim::Granted,
    }
}
