//! The steps by which `etcdutl resize` removes the members that a list leaves out
//! (`docs/reference/membership.md`).
//!
//! Learners go first, then failed voters, then healthy ones. In that order, the healthy voters are
//! a quorum of every membership on the way if they are one of the first and of the last.

use api::ids::{ClusterId, MemberId};
use membership::{InitialCluster, Member};
use mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::{
    reports::{MemberReport, Peer},
    rules::{
        healing,
        leader::{View, is_listed},
        obstacle::Obstacle,
    },
};

/// The path on the peer port that takes a [`Request`].
pub const PATH: &str = "/oxetcd/resize";

/// Gives a member the list that it admits from now on, and makes a leader take one step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    pub cluster: ClusterId,
    /// The list, in the format of `--initial-cluster`.
    pub list: String,
    /// Only checks whether the next step is possible.
    pub dry_run: bool,
}

/// The leader's response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    Removed(Peer),
    /// The next step is possible, or another member leads now.
    Proceed,
    Wait(String),
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Remove(MemberId),
    /// The leader is not listed, and transfers leadership to this member.
    Transfer(MemberId),
    Wait(String),
    /// Every member is listed.
    Done,
}

/// Fails if the list has the name of an unlisted member, which means that it is meant to stay.
pub fn check_address(list: &InitialCluster, unlisted: &Peer) -> Result<(), Obstacle> {
    let listed = list.urls_of(&unlisted.name).filter(|_| !unlisted.name.is_empty());
    listed.map_or(Ok(()), |listed| {
        Err(Obstacle::OtherAddress { member: unlisted.clone(), listed: listed.to_vec() })
    })
}

/// Returns the unlisted members that may exist according to these reports. Only a report that a
/// quorum has confirmed is known to be complete, so without one, all of them count.
pub fn surplus(list: &InitialCluster, reports: &[MemberReport]) -> Vec<Peer> {
    let has_quorum = reports.iter().any(|one| one.has_quorum());
    let is_removed = |peer: &Peer| reports.iter().any(|one| one.removed.contains(&peer.id));
    let mut all: Vec<Peer> = reports
        .iter()
        .filter(|one| !has_quorum || one.has_quorum())
        .flat_map(|one| one.members.clone())
        .filter(|peer| !is_listed(list, &peer.urls) && !is_removed(peer))
        .filter(|peer| !healing::is_placeholder(&Member::from(peer)))
        .collect();
    all.sort_by_key(|peer| (peer.id, peer.name.is_empty()));
    all.dedup_by_key(|peer| peer.id);
    all
}

pub fn next_step(view: &View, list: &InitialCluster) -> Step {
    let (staying, surplus) = divide(view, list);
    if let Err(why) = surplus.iter().try_for_each(|it| check_address(list, &Peer::from(*it))) {
        return Step::Wait(why.to_string());
    }
    let Some(next) = surplus.iter().min_by_key(|it| (!it.is_learner, view.is_healthy(it.id)))
    else {
        return Step::Done;
    };

    let healthy: Vec<&Member> =
        staying.iter().copied().filter(|it| !it.is_learner && view.is_healthy(it.id)).collect();
    // Listed members that have yet to join count, so that a wrong list cannot leave a single copy.
    let size = list.iter().count().max(staying.len());
    if healthy.len() <= size / 2
        && surplus.iter().any(|member| !member.is_learner)
        && !is_on(Mutant::ResizeCostsQuorum)
    {
        let is_healthy = |urls: &[String]| healthy.iter().any(|it| Peer::from(*it).is_at(urls));
        let missing: Vec<&str> =
            list.iter().filter(|(_, urls)| !is_healthy(urls)).map(|(name, _)| name).collect();
        return Step::Wait(format!(
            "only {} of the {size} listed members are intact and up-to-date voters, which is not a \
             quorum; start or repair {} first",
            healthy.len(),
            missing.join(", ")
        ));
    }

    match healthy.first().filter(|_| surplus.iter().any(|member| member.id == view.leader)) {
        Some(transferee) => Step::Transfer(transferee.id),
        None => Step::Remove(next.id),
    }
}

/// Returns the listed members, and those that must be removed.
fn divide<'a>(view: &'a View, list: &InitialCluster) -> (Vec<&'a Member>, Vec<&'a Member>) {
    let members = &view.members;
    // Permanent learners stay without being listed.
    let others = members.members().filter(|member| !view.is_permanent(member));
    let (staying, mut surplus): (Vec<&Member>, Vec<&Member>) =
        others.partition(|member| is_listed(list, &member.peer_urls));

    // The replacement of a corrupt member has no address yet.
    surplus.retain(|member| {
        let mut replacements = staying.iter().filter_map(|it| healing::replacement(members, it.id));
        replacements.all(|(new, _)| new.id != member.id)
    });
    (staying, surplus)
}
