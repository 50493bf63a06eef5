//! Decides, with `--auto-membership`, which of two unrelated clusters continues when they meet
//! (`docs/reference/membership.md`).
//!
//! 1. A cluster that has not served yet waits for any rival that serves, or is about to.
//! 2. A cluster that has served stops only for one that serves too, that names the member's
//!    address, and that has more voters, or as many and a higher ID.
//! 3. A cluster that the member does not list must name the addresses of all voters.
//!
//! The loser always asks the winner for its report: it either lists the winner, or is called by it.
//! It keeps its data.

use api::ids::ClusterId;
use mutants::{Mutant, is_on};

use crate::{
    reports::{Hold, MemberReport, Peer, Service},
    rules::{
        advice::{Advice, Remedy},
        survey::{Review, Seen},
    },
};

/// Returns whether two members belong to one cluster, or to clusters that recoveries connect.
pub(crate) fn are_related(one: &MemberReport, other: &MemberReport) -> bool {
    let lineage = |of: &MemberReport| -> Vec<ClusterId> {
        of.recoveries.iter().map(|recovery| recovery.from).chain([of.cluster]).collect()
    };
    lineage(one).iter().any(|id| lineage(other).contains(id))
        || one.supersedes(other.cluster)
        || other.supersedes(one.cluster)
}

fn has(peers: &[Peer], member: &MemberReport) -> bool {
    member.own().is_some_and(|member| peers.iter().any(|peer| peer.is_at(&member.urls)))
}

/// Returns whether a member of the cluster of `other` has run at the address of `own`. One that was
/// added with a mistyped address has never started, and so has no name.
fn claims(other: &MemberReport, own: &MemberReport) -> bool {
    own.own().is_some_and(|own| has_started_at(other, own))
}

fn has_started_at(other: &MemberReport, at: &Peer) -> bool {
    other.members.iter().any(|peer| !peer.name.is_empty() && peer.is_at(&at.urls))
}

/// Returns whether the whole cluster of `own` runs at addresses of the cluster of `other`.
/// Otherwise it may be an independent one that has reused the address of a dead member.
fn claims_all(other: &MemberReport, own: &MemberReport) -> bool {
    claims(other, own) && own.voters().all(|voter| has_started_at(other, voter))
}

/// Returns whether clients may take the clusters of `own` and of `other` for one. Otherwise the
/// list is outdated, and another cluster has reused the address of a former member.
///
/// They overlap if either has a member at the other's address, if `other` lists `own`, or if the
/// list of `other` is the beginning of that of `own`.
pub(crate) fn overlap(own: &MemberReport, other: &MemberReport) -> bool {
    // A member keeps its shorter list while the installation grows.
    let has_grown = !other.list.is_empty() && own.list.starts_with(&other.list);
    has(&own.members, other) || claims(other, own) || has(&other.list, own) || has_grown
}

/// Returns the running members of the cluster of `own` that have sent a report.
pub(crate) fn colleagues<'a>(
    own: &'a MemberReport,
    others: &'a [Seen],
) -> impl Iterator<Item = &'a MemberReport> {
    others.iter().filter_map(Seen::running).filter(move |it| it.cluster == own.cluster)
}

fn rank(report: &MemberReport) -> (usize, ClusterId) {
    (report.voters().count(), report.cluster)
}

/// Returns whether `own` must stop although its cluster has served.
fn is_displaced(own: &MemberReport, others: &[Seen], by: &MemberReport) -> bool {
    if is_on(Mutant::QuorumYields) {
        return by.service == Service::Serving && overlap(own, by);
    }
    let is_named = claims(by, own) || has(&by.list, own) && has(&own.list, by);
    // A member that has just started may not know all voters yet.
    let own_rank = colleagues(own, others).map(rank).fold(rank(own), Ord::max);
    by.service == Service::Serving && is_named && rank(by) > own_rank
}

/// Returns what a running member does about its rivals, if it has any that matter.
pub(crate) fn judge(own: &MemberReport, others: &[Seen], callers: &[Seen]) -> Option<Review> {
    // Only a member with `--auto-membership` sets `has_served`.
    let has_served = |it: &MemberReport| it.has_served || it.service == Service::Serving;
    let is_established = has_served(own) || colleagues(own, others).any(has_served);
    let callers =
        callers.iter().filter(|seen| seen.running().is_some_and(|it| claims_all(it, own)));

    let mut waits = None;
    for seen in others.iter().chain(callers).filter(|_| !is_on(Mutant::RivalsIgnored)) {
        let Some(other) = seen.running().filter(|it| !are_related(own, it)) else { continue };
        let is_rival = match is_established {
            true => is_displaced(own, others, other),
            false => other.service != Service::None && overlap(own, other),
        };
        if !is_rival {
            continue;
        }

        let name = &seen.peer.name;
        if is_established || (other.service, rank(other)) > (own.service, rank(own)) {
            let is_no_smaller = other.voters().count() >= own.voters().count();
            assert!(
                !has_served(own)
                    || other.service == Service::Serving && is_no_smaller
                    || is_on(Mutant::QuorumYields),
                "a cluster that has served stops only for a serving rival that is no smaller"
            );
            return Some(Review::Leave(Hold::Rival(name.clone())));
        }
        // Both are about to serve. The rival may have asked too early to see this member.
        waits = Some(Review::Wait(format!("{name} is about to serve an unrelated cluster")));
    }
    waits
}

pub(crate) fn rivalry(own: &MemberReport, rival: &str) -> Advice {
    let reason = format!(
        "this member has data of cluster {}, but {rival} belongs to an unrelated cluster",
        own.cluster
    );
    Advice::new(reason, Remedy::ChooseCluster(Some(rival.to_owned())))
}

/// Returns why a member with [`Hold::Rival`] must still wait. A rival that is down may return.
///
/// `others` are the listed members. They include a rival that is a caller until the operator
/// restarts the member, because no list could release the member from it.
pub fn held_by(own: &MemberReport, rival: &str, others: &[Seen]) -> Option<Advice> {
    let seen = others.iter().find(|seen| seen.peer.name == rival)?;
    let prevails = colleagues(own, others).any(|it| it.service == Service::Serving);
    let is_over = |other: &MemberReport| {
        are_related(own, other) || prevails && !is_displaced(own, others, other)
    };
    let is_empty = seen.report.as_ref().and_then(|it| it.empty.as_ref()).is_some_and(|empty| {
        empty.list.iter().any(|peer| peer.name == empty.name && peer.is_at(&seen.peer.urls))
    });
    let is_free = is_empty || seen.with_data().is_some_and(is_over);
    (!is_free).then(|| rivalry(own, rival))
}
