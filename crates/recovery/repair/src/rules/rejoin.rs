//! The steps by which former members rejoin a recovered cluster.
//!
//! A fenced or empty member is identified by its peer URLs. The leader adds it as a learner, under
//! the ID that the recovery has reserved for it. From then on it is a replacement member like that
//! of a corrupt member, and [`healing`] promotes it. The membership alone shows how far a member
//! is, so any leader can continue.

use api::ids::{ClusterId, MemberId};
use membership::{Member, Membership};
use mutants::{Mutant, is_on};

use crate::{
    reports::{Activity, Expected, MemberReport, Peer, Recovery, expected},
    rules::{
        healing,
        leader::{Next, View, check_wanted},
        obstacle::Obstacle,
    },
};

/// Lists the members that may rejoin after `survivor` recovers a cluster with these members. That
/// includes members that the cluster was still expecting after an earlier recovery.
pub(crate) fn reserve(
    members: &Membership,
    survivor: &Peer,
    earlier: &[Recovery],
) -> Vec<Expected> {
    let current =
        members.members().filter(|member| !healing::is_placeholder(member)).map(|member| {
            let is_learner =
                member.is_learner && healing::awaited_vote(members, member.id).is_none();
            Peer { is_learner, ..Peer::from(member) }
        });

    let mut all: Vec<Expected> = Vec::new();
    for peer in current.chain(expected(earlier, members)) {
        let is_listed = all.iter().any(|one| one.peer.is_at(&peer.urls));
        let is_unused = |id: &MemberId| !members.is_removed(*id) && members.member(*id).is_none();
        if let Some(id) = healing::replacement_ids(peer.id, !peer.is_learner).find(is_unused)
            && !(is_listed || peer.id == survivor.id || peer.is_at(&survivor.urls))
        {
            all.push(Expected { peer, replacement: id });
        }
    }
    all
}

/// Chooses the next change for the fenced or empty member at `urls`.
pub(crate) fn next(view: &View, urls: &[String]) -> Result<Next, Obstacle> {
    check_wanted(view, urls)?;

    let members = &view.members;
    let pending: Vec<&Expected> =
        view.recoveries.last().iter().flat_map(|last| last.pending(members)).collect();
    let Some(own) = pending.iter().find(|one| one.peer.is_at(urls)) else { return Ok(Next::Gone) };

    let id = own.replacement;
    match members.member(id) {
        // It has acknowledged entries under this ID, and must not begin again with an empty WAL.
        Some(new) if new.is_started() => return Ok(Next::Gone),
        Some(_) => return Ok(Next::Start(id)),
        None => {}
    }

    if let Some(other) = pending.iter().find(|one| members.member(one.replacement).is_some()) {
        let name = other.peer.label();
        let id = other.replacement;
        return Err(Obstacle::OtherRejoins { name, id });
    }
    let awaits_voter = pending.iter().any(|one| !one.peer.is_learner);
    if own.peer.is_learner && view.free_places() == 1 && awaits_voter {
        return Err(Obstacle::VotersFirst);
    }

    let is_learner = !is_on(Mutant::RejoinsAsVoter);
    Ok(Next::Add(Member { id, peer_urls: own.peer.urls.clone(), is_learner, ..Member::default() }))
}

/// The action of a member that starts with `--self-heal` and no data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EmptyStart {
    /// It starts as it would without `--self-heal`, which includes refusing a member that has lost
    /// its data.
    Ordinary,
    /// It asks this recovered cluster to add it.
    Rejoin(ClusterId),
    /// It waits, because its cluster exists and has no quorum, and may be about to be recovered.
    Wait,
    /// It exits, because its flags would create a cluster that this one has replaced.
    Refuse(ClusterId),
}

/// Decides for the empty member at `urls` from the reports of its peers. `founds` is the cluster
/// that its flags would create, if any. `has_waited` is set if an earlier decision was
/// [`EmptyStart::Wait`] or [`EmptyStart::Rejoin`]: a cluster that was seen once still exists when
/// its members are unreachable.
pub fn empty_start(
    urls: &[String],
    founds: Option<ClusterId>,
    has_waited: bool,
    others: &[MemberReport],
) -> EmptyStart {
    let running = || others.iter().filter(|other| other.is_running());
    let expects = |other: &&MemberReport| other.expected.iter().any(|peer| peer.is_at(urls));
    if let Some(other) = running().find(expects) {
        return EmptyStart::Rejoin(other.cluster);
    }
    // The cluster of these flags may have been restored before it was recovered.
    let replaces = |other: &MemberReport, id| {
        other.supersedes(id) || other.recoveries.iter().any(|it| it.from.is_sibling_of(id))
    };
    if let Some(other) = running().find(|other| founds.is_some_and(|id| replaces(other, id))) {
        return EmptyStart::Refuse(other.cluster);
    }

    let knows_cluster =
        |other: &MemberReport| other.has_data() || other.activity == Activity::Empty;
    let exists = match running().next() {
        Some(_) => running().any(|other| has_run_at(other, urls)),
        None => has_waited || founds.is_some() && others.iter().any(knows_cluster),
    };
    match exists && running().all(|other| !other.has_quorum()) {
        true => EmptyStart::Wait,
        false => EmptyStart::Ordinary,
    }
}

/// Returns whether a member at these URLs has started in the cluster of `other`.
fn has_run_at(other: &MemberReport, urls: &[String]) -> bool {
    other.members.iter().any(|peer| peer.is_at(urls) && other.client_urls.contains_key(&peer.id))
}
