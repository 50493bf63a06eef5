//! How a leader admits a member (`docs/reference/membership.md`, `docs/reference/recovery.md`).
//!
//! Every admission retires the member that has the applicant's peer URLs, if there is one, adds a
//! learner, and promotes it once it has caught up. A [`Route`] only chooses the learner's ID and
//! the order of these changes, and [`decide`] guards each kind of change in the same way for all.
//! The membership alone shows how far an applicant has come, so any leader can continue.

use api::{
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use member_core::autopilot;
use membership::Member;
use mutants::{Mutant, is_on};

use crate::{
    reports::Peer,
    rules::{
        founding::may_vote,
        healing::{self, Decision, Request, Step},
        leader::{Next, View, check_wanted},
        obstacle::Obstacle,
        rejoin,
    },
};

/// The path on the peer port that takes an applicant's [`Request`], with the ID that it has drawn.
pub const JOIN_PATH: &str = "/oxetcd/join";
/// Replaces [`JOIN_PATH`] for a process that was removed while it served.
pub const RETURN_PATH: &str = "/oxetcd/return";
/// The path on the peer port that takes a learner's [`Request`] for its promotion.
pub const PROMOTE_PATH: &str = "/oxetcd/promote";

/// What a [`Request`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The replacement of a corrupt member, or the promotion of any replacement member.
    Heal,
    /// A place in a recovered cluster, for one of its former members.
    Rejoin,
    /// A place under an ID that the applicant has drawn, so that no ID starts empty twice.
    Join,
    /// The same for a process that was removed while it served.
    Return,
    /// The promotion of a learner that has joined.
    Promote,
}

/// Decides the leader's next step for a request.
pub fn decide(view: &View, route: Route, request: &Request) -> Step {
    let next = match route {
        Route::Heal => healing::next(view, request),
        Route::Rejoin => rejoin::next(view, &request.urls),
        Route::Join => join(view, request, false),
        Route::Return => join(view, request, true),
        Route::Promote => promote(view, request.member),
    };

    let step = next.and_then(|next| guard(view, next));
    if let Ok(Step::Propose(change)) = &step {
        assert!(
            keeps_quorum(view, change) || is_on(Mutant::HealingCostsQuorum),
            "a member is removed only while intact voters form a quorum without it"
        );
    }

    fn keeps_quorum(view: &View, change: &ConfChange) -> bool {
        let staying = view.healthy_voters().filter(|voter| voter.id.0 != change.node_id);
        change.r#type() != ConfChangeType::ConfChangeRemoveNode
            || 2 * staying.count() > view.members.voters().count()
    }
    step.unwrap_or_else(|why| Step::Respond(Decision::Wait(why.to_string())))
}

/// Returns the step for `next`, or why it must wait.
fn guard(view: &View, next: Next) -> Result<Step, Obstacle> {
    Ok(match next {
        Next::Retire(id) => {
            view.can_do_without(id)?;
            Step::Propose(healing::removal(id))
        }
        Next::Add(new) => {
            view.check_leader()?;
            check_place(view)?;
            Step::Propose(view.members.addition(&new))
        }
        Next::Move(moved) => Step::Propose(update(&moved)),
        Next::Start(id) => {
            let members = view.members.members().map(Peer::from).collect();
            Step::Respond(Decision::Join { new_id: id, members })
        }
        Next::Promote(id) => {
            check_promotion(view, id)?;
            Step::Propose(autopilot::Step::Promote(id).change())
        }
        Next::Gone => Step::Respond(Decision::Gone),
    })
}

fn update(member: &Member) -> ConfChange {
    ConfChange {
        r#type: ConfChangeType::ConfChangeUpdateNode as i32,
        node_id: member.id.0,
        context: membership::member_to_json(member).into(),
        id: 0,
    }
}

fn check_place(view: &View) -> Result<(), Obstacle> {
    match view.members.learners().next() {
        _ if view.free_places() > 0 => Ok(()),
        Some(other) => Err(Obstacle::OtherLearner(other.peer_urls.clone())),
        None => Err(Obstacle::NoLearnerAllowed),
    }
}

/// The leader may be corrupt, because it can only heal once the learner votes.
fn check_promotion(view: &View, id: MemberId) -> Result<(), Obstacle> {
    let stages = view.health(view.leader).zip(view.health(id));
    let keeps_data = stages.is_some_and(|(own, learner)| may_vote(own.stage, learner.stage));
    if !keeps_data || !view.is_healthy(id) {
        return Err(Obstacle::Behind);
    }

    let voters = view.members.voters().count() + 1;
    let healthy = view.healthy_voters().count() + 1;
    match healthy > voters / 2 {
        true => Ok(()),
        false => Err(Obstacle::PromotionCostsQuorum { healthy, voters }),
    }
}

fn join(view: &View, request: &Request, was_removed: bool) -> Result<Next, Obstacle> {
    let members = &view.members;
    let id = request.member;

    // A stored list may be outdated, so it does not decide about a removed process.
    let has_list = view.wanted.is_some() && !(was_removed && view.is_wanted_stored);
    if has_list {
        check_wanted(view, &request.urls)?;
    }

    // An applicant repeats its request, so it may have been added already.
    let holder = members.members().find(|member| Peer::from(*member).is_at(&request.urls));
    let is_new = |own: &Member| own.id == id && own.is_learner && !own.is_started();
    if let Some(own) = holder.filter(|own| is_new(own) || is_on(Mutant::EmptyKeepsId)) {
        return Ok(Next::Start(own.id));
    }
    if id == MemberId(0) || members.is_removed(id) || members.member(id).is_some() {
        return Ok(Next::Gone);
    }

    if was_removed && (!has_list || holder.is_some()) {
        return Err(Obstacle::Removed);
    }
    check_applicant(view, request)?;

    // The holder goes first, which needs no place for a learner and never lowers the failure
    // tolerance.
    let lost = || view.lost_learner().filter(|_| view.free_places() == 0);
    Ok(match holder.map(|it| it.id).or_else(lost) {
        Some(old) => Next::Retire(old),
        None => Next::add_learner(id, request.urls.clone()),
    })
}

/// Fails if the request is a late one, or comes from a process that is not at its URLs.
fn check_applicant(view: &View, request: &Request) -> Result<(), Obstacle> {
    let urls = request.urls.clone();
    let Some(found) = &view.applicant else {
        return Err(Obstacle::Unreachable(urls));
    };
    if found.is_running() || view.members.member(found.member).is_some() {
        return Err(Obstacle::OtherMember { id: found.member, urls });
    }
    if found.empty.as_ref().is_some_and(|empty| MemberId(empty.nonce) != request.member) {
        return Err(Obstacle::OtherProcess(urls));
    }
    Ok(())
}

fn promote(view: &View, id: MemberId) -> Result<Next, Obstacle> {
    match view.members.member(id).filter(|member| member.is_learner) {
        Some(learner) => check_wanted(view, &learner.peer_urls).map(|()| Next::Promote(id)),
        None => Ok(Next::Gone),
    }
}
