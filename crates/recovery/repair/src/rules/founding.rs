//! Decides, with `--auto-membership`, whether a member founds a cluster, joins one, serves or waits
//! (`docs/reference/membership.md`). A member is **listed** if `--initial-cluster` names it.
//!
//! 1. Only the least name founds, after all others have twice confirmed being empty, with its list.
//! 2. Equal nonces in both rounds prove an instant between them at which no listed member had data.
//! 3. Its IDs are random and all others join as new learners, so no two histories share an ID.
//! 4. Nobody serves until every listed member votes and has sealed its data to this one cluster.
//! 5. Sealed data is never abandoned, so a late or duplicate founder never gets to serve.
//!
//! A list may be outdated, and then leaves out members with data. Those keep calling the address of
//! each of their members, so a founder also listens, and waits if it has a [`Caller`].

use api::ids::{ClusterId, RaftIndex};
use mutants::{Mutant, is_on};

use crate::{
    reports::{Activity, Confirmation, Hold, MemberReport, Peer, Service, Stage},
    rules::{
        advice::{Advice, Remedy},
        fence::{Fence, may_be_leftover, outranks, yields_to},
        rivals::{self, are_related, colleagues, overlap, rivalry},
        survey::{Caller, Review, Seen},
    },
};

/// How long a member listens for callers. Members repeat a failed call after 100 ms.
pub const LISTEN_MS: u64 = 1_000;

/// The next action of an empty or removed member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start<'a> {
    /// It creates a cluster of one with random IDs, at [`Stage::Forming`].
    Found,
    /// It asks everybody again, and passes these nonces to the next decision.
    Confirm(Vec<u64>),
    /// It asks the leader of this member's cluster to add it, and begins at this stage.
    Join(&'a MemberReport, Stage),
    Wait(Advice),
}

/// Decides for the empty member at `urls`. `confirmed` comes from a [`Start::Confirm`] that was
/// decided before `others` were asked.
pub fn start_empty<'a>(
    own: &Confirmation,
    urls: &[String],
    others: &'a [Seen],
    confirmed: &[u64],
) -> Start<'a> {
    match join(urls, others) {
        Some(Start::Join(other, stage)) => {
            return uninvited(other, urls, others).map_or(Start::Join(other, stage), Start::Wait);
        }
        Some(start) => return start,
        None => {}
    }

    let mut nonces = Vec::new();
    let mut doubts = Vec::new();
    for seen in others {
        match confirmed_nonce(own, seen) {
            Ok(nonce) => nonces.push(nonce),
            Err(why) => doubts.push(format!("{} {why}", seen.peer.name)),
        }
    }
    let is_enough = is_on(Mutant::MajorityFounds) && doubts.len() <= nonces.len();
    if !doubts.is_empty() && !is_enough {
        return Start::Wait(format!(
            "a cluster is founded only if every listed member confirms that it is empty, but {}",
            doubts.join("; ")
        ).into());
    }

    match others.iter().map(|seen| &seen.peer.name).min().filter(|least| **least < own.name) {
        Some(founder) => Start::Wait(format!("{founder} has not founded the cluster yet").into()),
        None if nonces == confirmed => Start::Found,
        None => Start::Confirm(nonces),
    }
}

/// Why a listed member does not count as empty. It completes a sentence about that member.
#[derive(Debug, thiserror::Error)]
enum Unconfirmed {
    #[error("has data of cluster {0}, and is {1}")]
    HasData(ClusterId, Activity),
    #[error("has a different --initial-cluster")]
    OtherList,
    #[error("is starting, or lacks --auto-membership")]
    Undecided,
    #[error("cannot be reached, or does not run oxetcd")]
    Silent,
}

fn confirmed_nonce(own: &Confirmation, seen: &Seen) -> Result<u64, Unconfirmed> {
    match (seen.confirmation(), seen.with_data()) {
        (_, Some(other)) => Err(Unconfirmed::HasData(other.cluster, other.activity)),
        (Some(other), _) if other.list == own.list => Ok(other.nonce),
        (Some(_), _) => Err(Unconfirmed::OtherList),
        _ if seen.report.is_some() => Err(Unconfirmed::Undecided),
        _ => Err(Unconfirmed::Silent),
    }
}

/// Returns why a member that has listened for [`LISTEN_MS`] must not found a cluster.
pub fn called_by(own: &Confirmation, callers: &[Caller]) -> Option<Advice> {
    let caller = callers.iter().find(|caller| !caller.is_in(&own.list))?;
    (!is_on(Mutant::CallersIgnored)).then(|| {
        let reason = format!(
            "cluster {} has a member at this address, and calls it from {}, which \
             --initial-cluster lacks",
            caller.cluster,
            caller.urls.join(",")
        );
        Advice::new(reason, Remedy::ListCallers)
    })
}

/// Decides for the member at `urls` that has [`Hold::Removed`]. It never founds a cluster.
pub fn start_removed<'a>(own: &MemberReport, urls: &[String], others: &'a [Seen]) -> Start<'a> {
    match join(urls, others) {
        Some(Start::Join(other, _)) if !are_related(own, other) => {
            Start::Wait(rivalry(own, &other.own().map(Peer::label).unwrap_or_default()))
        }
        Some(start) => start,
        None => Start::Wait(
            format!(
                "this member was removed from cluster {}, which no listed member runs now",
                own.cluster
            )
            .into(),
        ),
    }
}

/// Chooses the cluster to join, if any is running.
fn join<'a>(urls: &[String], others: &'a [Seen]) -> Option<Start<'a>> {
    let running = || others.iter().filter_map(Seen::running);
    let current = running().filter(|one| !running().any(|other| outranks(other, one)));
    let rank = |one: &MemberReport| (one.stage, one.service, invites(one, urls));
    let best = current.max_by_key(|one| (rank(one), one.applied))?;

    let is_rival = |other: &&MemberReport| {
        // This member's cluster may lack a leader while a stranger serves at a reused address.
        let is_home =
            other.stage == Stage::Formed && has_voter_at(other, urls) && !overlap(other, best);
        !are_related(best, other) && (is_home || rank(other) == rank(best))
    };
    if let Some(rival) = running().find(is_rival) {
        let reason = format!(
            "the listed members belong to two unrelated clusters, {} and {}",
            best.cluster.min(rival.cluster),
            best.cluster.max(rival.cluster)
        );
        return Some(Start::Wait(Advice::new(reason, Remedy::ChooseCluster(None))));
    }

    // Its former self may have been counted as sealed.
    let least = if has_voter_at(best, urls) { Stage::Sealed } else { Stage::Forming };
    Some(Start::Join(best, best.stage.max(least)))
}

/// Returns whether a cluster has this address in its membership or in one of its lists, or expects
/// it back after a recovery.
fn invites(other: &MemberReport, urls: &[String]) -> bool {
    other.members.iter().chain(&other.list).chain(&other.expected).any(|peer| peer.is_at(urls))
        || other.admits.iter().any(|url| urls.contains(url))
}

/// Returns why an empty member must not join the cluster of `other`. One that does not know its
/// address may be a stranger at a reused one, so no other listed member may have a better claim.
fn uninvited(other: &MemberReport, urls: &[String], others: &[Seen]) -> Option<Advice> {
    let may_be_home = |seen: &&Seen| match &seen.report {
        Some(it) => it.has_data() && it.stage != Stage::Forming && !are_related(it, other),
        None => !other.members.iter().any(|peer| peer.is_at(&seen.peer.urls)),
    };
    let home = others.iter().find(may_be_home).filter(|_| !invites(other, urls))?;
    let reason = format!(
        "cluster {} does not list this member, and {} may belong to another cluster",
        other.cluster, home.peer.name
    );
    Some(Advice::new(reason, Remedy::StartOrResize(home.peer.name.clone())))
}

fn has_voter_at(report: &MemberReport, urls: &[String]) -> bool {
    report.voters().any(|peer| peer.is_at(urls))
}

/// Decides for the running member `name`, before it serves and periodically. `roster` lists the
/// members as of its admission. At [`Stage::Formed`], `others` may omit the connected members if
/// the member has served, or if nobody else is left. `callers` are unlisted, and of other clusters.
pub fn review(
    own: &MemberReport,
    name: &str,
    roster: &[Peer],
    others: &[Seen],
    callers: &[Seen],
) -> Review {
    let furthest = colleagues(own, others).map(|other| other.stage).max();
    if let Some(stage) = furthest.filter(|it| *it > own.stage) {
        return Review::Advance(stage);
    }

    // A sole voter takes part in its own removal, so this one is outdated, and may have other
    // writes.
    let is_alone = own.stage == Stage::Formed && own.voters().map(|it| it.id).eq([own.member]);
    if !is_alone && colleagues(own, others).any(|other| other.removed.contains(&own.member)) {
        return Review::Leave(removal(own.stage));
    }

    // After scaling, neither cluster may have the other's addresses in its membership.
    if let Some(winner) = others.iter().filter_map(Seen::running).find(|it| fences(it, own)) {
        return Review::Fence(Fence::of(winner));
    }

    if is_stranded(own, name, roster, others) && !is_on(Mutant::StrandedStays) {
        return Review::Leave(Hold::Abandoned);
    }

    rivals::judge(own, others, callers).unwrap_or_else(|| review_stage(own, name, others))
}

fn fences(other: &MemberReport, own: &MemberReport) -> bool {
    match may_be_leftover(other, own) {
        true => other.shows_leader(),
        false => other.service != Service::None && yields_to(own, other),
    }
}

/// Advances a new cluster by one stage, unless it has to wait for a member.
fn review_stage(own: &MemberReport, name: &str, others: &[Seen]) -> Review {
    let listed = others.iter().map(|seen| &seen.peer);
    let mut awaited: Vec<String> =
        listed.filter(|peer| !has_voter_at(own, &peer.urls)).map(Peer::label).collect();
    if own.own().is_none_or(|own| own.is_learner) {
        awaited.push(name.to_owned());
    }

    let next = match own.stage {
        Stage::Formed => return Review::Serve,
        Stage::Forming => Stage::Sealed,
        Stage::Sealed => {
            let is_sealed =
                |id| colleagues(own, others).any(|it| it.member == id && it.stage == Stage::Sealed);
            let voters = own.members.iter().filter(|it| !it.is_learner && it.id != own.member);
            awaited.extend(voters.filter(|voter| !is_sealed(voter.id)).map(Peer::label));
            Stage::Formed
        }
    };

    match awaited.is_empty() || is_on(Mutant::ServesUnformed) {
        true => Review::Advance(next),
        false => Review::Wait(format!("the new cluster is waiting for {}", awaited.join(", "))),
    }
}

/// Returns whether a leader may promote a learner, given their stages. The cluster may have formed
/// from a list without the learner, and no write must depend on data that can still be abandoned.
pub fn may_vote(leader: Stage, learner: Stage) -> bool {
    leader == Stage::Forming || learner != Stage::Forming
}

/// Returns what becomes of the data of a member that is removed at this stage.
pub fn removal(stage: Stage) -> Hold {
    if stage == Stage::Forming { Hold::Abandoned } else { Hold::Removed }
}

/// Returns whether the member holds no write of a client, and its cluster cannot continue.
fn is_stranded(own: &MemberReport, name: &str, roster: &[Peer], others: &[Seen]) -> bool {
    let is_lost = |voter: &&Peer| {
        others.iter().filter(|seen| seen.peer.is_at(&voter.urls)).any(|seen| {
            seen.confirmation().is_some()
                || seen.with_data().is_some_and(|it| it.member != voter.id)
        })
    };
    let members = if own.own().is_some() { &own.members } else { roster };
    let voters = || members.iter().filter(|peer| !peer.is_learner);
    let lost = voters().filter(is_lost).count();
    let lacks_quorum = lost > 0 && 2 * lost >= voters().count();
    if own.stage != Stage::Forming {
        return lacks_quorum && own.last.is_some_and(|last| last.index == RaftIndex(0));
    }

    let founder = others.iter().map(|seen| seen.peer.name.as_str()).fold(name, Ord::min);
    lacks_quorum
        || others.iter().any(|seen| {
            let foreign = seen.with_data().filter(|other| other.cluster != own.cluster);
            foreign.is_some_and(|other| other.stage != Stage::Forming || seen.peer.name == founder)
        })
}
