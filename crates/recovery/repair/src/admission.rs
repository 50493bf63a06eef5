//! The steps by which a leader admits a member with `--auto-membership`
//! (`docs/reference/membership.md`).
//!
//! 1. The member that had the applicant's peer URLs, if any, is removed.
//! 2. The applicant is added as a learner.
//! 3. The learner asks for its promotion until it has caught up.
//!
//! The applicant draws its own ID, so no ID ever starts on an empty WAL twice. The membership alone
//! shows how far an applicant has come, so any leader can continue. A step must be proposed on the
//! condition that the membership has not changed since before the members were queried.

use api::ids::MemberId;
use member_core::autopilot;
use membership::{InitialCluster, Member};
use mutants::{Mutant, is_on};

use crate::{
    healing::{self, Decision, Request, Step, View},
    member_report::{MemberReport, Peer, State},
    resize::is_listed,
};

/// The path on the peer port that takes an applicant's [`Request`], with the ID that it has drawn.
pub const JOIN_PATH: &str = "/oxetcd/join";
/// Replaces [`JOIN_PATH`] for a process that was removed while it served.
pub const RETURN_PATH: &str = "/oxetcd/return";
/// The path on the peer port that takes a learner's [`Request`] for its promotion.
pub const PROMOTE_PATH: &str = "/oxetcd/promote";
/// A learner that has not responded for this long gives up its place to an applicant.
pub const SILENT_MS: u64 = 15_000;

/// Decides the next step for an applicant.
///
/// `wanted` is the list of the last `etcdutl resize`, and `found` is the report that the leader has
/// just received from the applicant's URLs. `silent` are the members that have not responded for
/// [`SILENT_MS`].
pub fn join(
    view: &View,
    request: &Request,
    wanted: Option<&InitialCluster>,
    found: Option<&MemberReport>,
    was_removed: bool,
    silent: &[MemberId],
) -> Step {
    let (members, id) = (view.members, MemberId(request.member));
    if let Some(refusal) = unwanted(wanted, &request.urls) {
        return refusal;
    }
    let former = members.members().find(|member| Peer::from(*member).is_at(&request.urls));
    let is_new = |own: &Member| own.id == id && own.is_learner && !own.is_started();
    if let Some(own) = former.filter(|own| is_new(own) || is_on(Mutant::EmptyKeepsId)) {
        let members = members.members().map(Peer::from).collect();
        return Step::Respond(Decision::Join { new_id: own.id.0, members });
    }
    if id.0 == 0 || members.is_removed(id) || members.member(id).is_some() {
        return Step::Respond(Decision::Gone);
    }
    if was_removed && (wanted.is_none() || former.is_some()) {
        return wait(
            "this member was removed from the cluster; to add it again, restart it or list it in \
             `etcdutl resize`",
        );
    }
    // The request may be a late one, or come from a process that is not at these URLs.
    let urls = request.urls.join(",");
    let Some(found) = found else {
        return wait(format!(
            "the leader cannot reach this member at {urls}; check DNS, the firewall and the names \
             in the peer certificates"
        ));
    };
    if found.state != State::Stopped || members.member(MemberId(found.member)).is_some() {
        return wait(format!("member {} is running at {urls}", MemberId(found.member)));
    }
    if found.empty.as_ref().is_some_and(|empty| empty.nonce != id.0) {
        return wait(format!("another process is running at {urls}"));
    }
    // The removal needs no place for a learner, and never lowers the failure tolerance.
    if let Some(former) = former {
        return match healing::can_do_without(view, former.id) {
            Ok(()) => Step::Propose(healing::removal(former.id)),
            Err(why) => wait(why),
        };
    }
    if !view.is_healthy(view.leader) {
        return wait(healing::CORRUPT_LEADER);
    }
    if members.learners().count() < members.learner_limit() {
        let peer_urls = request.urls.clone();
        let new = Member { id, peer_urls, is_learner: true, ..Member::default() };
        return Step::Propose(members.addition(&new));
    }
    let is_lost = |learner: &&Member| {
        silent.contains(&learner.id) && view.intact.iter().all(|(id, _)| *id != learner.id)
    };
    match (members.learners().find(is_lost), members.learners().next()) {
        (Some(lost), _) => Step::Propose(healing::removal(lost.id)),
        (None, Some(other)) => wait(format!(
            "the learner at {} must be promoted first, because --max-learners allows no other",
            other.peer_urls.join(",")
        )),
        (None, None) => wait("--max-learners allows no learner"),
    }
}

/// Decides the next step for a corrupt member. A learner that leaves no place for its replacement
/// would block all applicants, so it is removed, and then applies like them.
pub fn heal(view: &View, request: &Request) -> Step {
    let (members, id) = (view.members, MemberId(request.member));
    let is_in_the_way = members.learners().any(|learner| learner.id == id)
        && members.learners().count() >= members.learner_limit()
        && healing::replacement(members, id).is_none();
    if !is_in_the_way || view.is_running && !request.dry_run {
        return healing::next_step(view, request);
    }
    match healing::can_do_without(view, id) {
        Ok(()) => Step::Propose(healing::removal(id)),
        Err(why) => wait(why),
    }
}

/// Decides whether the learner `id` becomes a voter now.
pub fn promote(view: &View, id: MemberId, wanted: Option<&InitialCluster>) -> Step {
    let Some(learner) = view.members.member(id).filter(|member| member.is_learner) else {
        return Step::Respond(Decision::Gone);
    };
    if let Some(refusal) = unwanted(wanted, &learner.peer_urls) {
        return refusal;
    }
    if !view.is_healthy(id) {
        return wait("it has not caught up with the leader");
    }
    // A quorum of the present voters and the learner are a quorum afterwards.
    match healing::can_do_without(view, id) {
        Ok(()) => Step::Propose(autopilot::Step::Promote(id).change()),
        Err(why) => wait(why),
    }
}

/// Returns the response to a member at `urls`, if the last `etcdutl resize` has left it out.
pub fn unwanted(wanted: Option<&InitialCluster>, urls: &[String]) -> Option<Step> {
    wanted.filter(|list| !is_listed(list, urls) && !is_on(Mutant::SurplusReturns)).map(|_| {
        wait(
            "the last `etcdutl resize` did not list this member; stop the member, or run that \
             command with a list that has it",
        )
    })
}

fn wait(why: impl Into<String>) -> Step {
    Step::Respond(Decision::Wait(why.into()))
}
