//! The autopilot's rules: the next change of members that a leader makes by itself (docs/operate/doctor.md).
//!
//! - Nothing changes unless a quorum of the voters has been in sync for [`STABLE_MS`] and answers now.
//! - A voter that has run is removed only for a learner that is ready, and before that is promoted: of
//!   three with one dead, the two that live stay a quorum throughout. The other order would need the
//!   newcomer for a quorum of three.
//! - For the same reason no promotion makes the quorum larger while a voter is silent.
//!
//! A step is proposed as [`raft_node::Input::ChangeAsLeader`], which drops it if the term or the members
//! have changed since the look, or another change is under way. So a step may be repeated at every look.

use std::fmt;

use api::{
    ids::MemberId,
    oxetcdpb::{AutopilotSettings, replication::State},
    raftpb::{ConfChange, ConfChangeType},
};
use membership::Member;
use mutants::{Mutant, is_on};

use crate::lookout::{LOOK_MS, Standing};

/// A member counts once it has been in sync for this long; etcd asks as much of a connection.
pub const STABLE_MS: u64 = 5_000;
/// A member answers now if it was heard this lately. One look may fall between two heartbeats.
const ANSWERS_MS: u64 = 2 * LOOK_MS;

/// The settings in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Whether the leader changes members by itself.
    pub enabled: bool,
    /// A voter that is silent for this long may be replaced.
    pub dead_after_ms: u64,
    /// A member that never started is removed after this long without a sign of life.
    pub start_within_ms: u64,
    /// Names of learners that are never promoted, separated by commas.
    pub permanent_learners: String,
}

impl Policy {
    /// Returns this policy with the settings that were made at run time in the place of its own.
    pub fn overridden(&self, set: &AutopilotSettings) -> Policy {
        let permanent = set.permanent_learners.as_ref().unwrap_or(&self.permanent_learners);
        Policy {
            enabled: set.enabled.unwrap_or(self.enabled),
            dead_after_ms: set.dead_after_ms.unwrap_or(self.dead_after_ms),
            start_within_ms: set.start_within_ms.unwrap_or(self.start_within_ms),
            permanent_learners: permanent.clone(),
        }
    }

    /// Returns the form that clients see.
    pub fn to_proto(&self) -> AutopilotSettings {
        AutopilotSettings {
            enabled: Some(self.enabled),
            dead_after_ms: Some(self.dead_after_ms),
            start_within_ms: Some(self.start_within_ms),
            permanent_learners: Some(self.permanent_learners.clone()),
        }
    }

    fn keeps(&self, learner: &Member) -> bool {
        let mut names = self.permanent_learners.split(',');
        learner.is_started() && names.any(|name| name.trim() == learner.name)
    }
}

/// The reason why a learner is not ready to become a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The policy names it.
    Permanent,
    /// It has not started.
    Unstarted,
    /// It does not answer.
    Silent,
    /// It is being sent the store.
    Snapshot,
    /// It lacks so many entries.
    Behind(u64),
    /// It has not been in sync for long enough.
    Unproven,
    /// Too few voters have.
    UnstableQuorum,
    /// This voter is silent, and one more would make the quorum larger.
    SilentVoter(MemberId),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stable = STABLE_MS / 1000;
        match self {
            Obstacle::Permanent => write!(f, "it is a permanent learner"),
            Obstacle::Unstarted => write!(f, "it has not started"),
            Obstacle::Silent => write!(f, "it is not responding to the leader"),
            Obstacle::Snapshot => write!(f, "it is still receiving a snapshot"),
            Obstacle::Behind(entries) => write!(f, "it is {entries} entries behind"),
            Obstacle::Unproven => write!(f, "it has been in sync for less than {stable}s"),
            Obstacle::UnstableQuorum => write!(f, "too few voters have been in sync for {stable}s"),
            Obstacle::SilentVoter(id) => {
                write!(f, "voter {id} is not responding and must recover or be removed first")
            }
        }
    }
}

/// Says why a learner of this view is not ready to become a voter, if it is not.
pub fn obstacle(view: &[Standing], learner: &Standing, policy: &Policy) -> Option<Obstacle> {
    let quorum_grows = voters(view).count() % 2 == 1;
    let silent = voters(view).find(|voter| matches!(voter.state, State::Silent | State::Unstarted));
    own_obstacle(learner, policy)
        .or((!has_stable_quorum(view)).then_some(Obstacle::UnstableQuorum))
        .or(silent.filter(|_| quorum_grows).map(|voter| Obstacle::SilentVoter(voter.member.id)))
}

fn own_obstacle(learner: &Standing, policy: &Policy) -> Option<Obstacle> {
    match learner.state {
        _ if policy.keeps(&learner.member) => Some(Obstacle::Permanent),
        _ if is_on(Mutant::PromotedUnready) => None,
        State::Unstarted => Some(Obstacle::Unstarted),
        State::Silent => Some(Obstacle::Silent),
        State::Snapshot => Some(Obstacle::Snapshot),
        State::Behind => Some(Obstacle::Behind(learner.entries_behind)),
        _ if learner.stable_ms < STABLE_MS => Some(Obstacle::Unproven),
        _ => (learner.silent_ms > ANSWERS_MS).then_some(Obstacle::Silent),
    }
}

fn voters(view: &[Standing]) -> impl Iterator<Item = &Standing> {
    view.iter().filter(|standing| !standing.member.is_learner)
}

fn has_stable_quorum(view: &[Standing]) -> bool {
    let counts = |voter: &&Standing| voter.stable_ms >= STABLE_MS && voter.silent_ms <= ANSWERS_MS;
    voters(view).filter(counts).count() > voters(view).count() / 2
}

/// One change of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Makes a learner a voter.
    Promote(MemberId),
    /// Removes a dead voter, whose place a learner is ready to take.
    RemoveDead(MemberId),
    /// Removes a member that was added and never started.
    RemoveUnstarted(MemberId),
}

impl Step {
    /// Returns the member that is changed.
    pub fn member(self) -> MemberId {
        let (Step::Promote(id) | Step::RemoveDead(id) | Step::RemoveUnstarted(id)) = self;
        id
    }

    /// Returns the change as an operator's request would make it, without an id.
    pub fn change(self) -> ConfChange {
        let (kind, context) = match self {
            Step::Promote(id) => {
                let context = membership::change_context(&Member { id, ..Member::default() }, true);
                (ConfChangeType::ConfChangeAddNode, context)
            }
            _ => (ConfChangeType::ConfChangeRemoveNode, Vec::new()),
        };
        ConfChange { id: 0, r#type: kind as i32, node_id: self.member().0, context: context.into() }
    }
}

/// The memory of a leader between its steps. A new leader needs none: to it nobody is dead yet.
#[derive(Debug, Default)]
pub struct Autopilot {
    /// The dead voter that was last to be removed, and the learner that is to take its place.
    exchange: Option<(MemberId, MemberId)>,
}

impl Autopilot {
    /// Returns the change that is due in this view, if any.
    pub fn step(&mut self, view: &[Standing], policy: &Policy) -> Option<Step> {
        if !policy.enabled || !has_stable_quorum(view) {
            return None;
        }
        let absent = view
            .iter()
            .find(|new| new.state == State::Unstarted && new.silent_ms >= policy.start_within_ms);
        if let Some(absent) = absent {
            return Some(Step::RemoveUnstarted(absent.member.id));
        }
        let mut learners = view.iter().filter(|standing| standing.member.is_learner);
        let heir = learners.find(|learner| own_obstacle(learner, policy).is_none())?;
        let may_promote = obstacle(view, heir, policy).is_none();
        let has_place = self.exchange.is_some_and(|(dead, learner)| {
            learner == heir.member.id && view.iter().all(|other| other.member.id != dead)
        });
        let dead_after_ms = if is_on(Mutant::ReplacedInRestart) { 0 } else { policy.dead_after_ms };
        let dead = voters(view)
            .filter(|voter| voter.state == State::Silent && voter.silent_ms >= dead_after_ms)
            .max_by_key(|voter| voter.silent_ms);
        // One learner replaces one voter, unless it cannot be promoted beside the next that is dead.
        if let Some(dead) = dead.filter(|_| !(has_place && may_promote)) {
            self.exchange = Some((dead.member.id, heir.member.id));
            return Some(Step::RemoveDead(dead.member.id));
        }
        may_promote.then_some(Step::Promote(heir.member.id))
    }
}

#[cfg(test)]
mod tests;
