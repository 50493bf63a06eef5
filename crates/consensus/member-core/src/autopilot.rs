//! Decides the next membership change that the autopilot makes on the leader
//! (docs/operate/automation.md).
//!
//! - Nothing changes unless a quorum of the voters has been in sync for [`STABLE_MS`] and is
//!   responding.
//! - A voter that has started is removed only if a learner is ready to replace it, and before that
//!   learner is promoted. With one of three voters dead, the other two then remain a quorum
//!   throughout. In the opposite order, a quorum of three would depend on the new member.
//! - For the same reason, no promotion enlarges the quorum while a voter is not responding.
//!
//! A step is proposed as [`raft_node::Input::ChangeAsLeader`], which drops it if the term or the
//! membership has changed since the status was sampled, or if another change is pending. It is
//! therefore safe to repeat a step after every sample.

use api::{
    ids::MemberId,
    oxetcdpb::{AutopilotSettings, replication::State},
    raftpb::{ConfChange, ConfChangeType},
};
use membership::Member;
use mutants::{Mutant, is_on};

use crate::replication::{ReplicationStatus, SAMPLE_MS};

/// A member is stable once it has been in sync for this long. etcd requires the same of a
/// connection.
pub const STABLE_MS: u64 = 5_000;
/// A member counts as responding if its last response is at most this old. It is two sampling
/// intervals, because one may contain no heartbeat.
const RESPONDING_MS: u64 = 2 * SAMPLE_MS;

/// The effective autopilot settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    pub enabled: bool,
    /// A voter that has not responded for this long may be replaced.
    pub dead_after_ms: u64,
    /// A member that never started is removed after this long without a response.
    pub start_within_ms: u64,
    /// Names of learners that are never promoted, separated by commas.
    pub permanent_learners: String,
}

impl Policy {
    /// Returns this policy with the run-time settings in `set` applied.
    pub fn overridden(&self, set: &AutopilotSettings) -> Policy {
        let permanent = set.permanent_learners.as_ref().unwrap_or(&self.permanent_learners);
        Policy {
            enabled: set.enabled.unwrap_or(self.enabled),
            dead_after_ms: set.dead_after_ms.unwrap_or(self.dead_after_ms),
            start_within_ms: set.start_within_ms.unwrap_or(self.start_within_ms),
            permanent_learners: permanent.clone(),
        }
    }

    pub fn to_proto(&self) -> AutopilotSettings {
        AutopilotSettings {
            enabled: Some(self.enabled),
            dead_after_ms: Some(self.dead_after_ms),
            start_within_ms: Some(self.start_within_ms),
            permanent_learners: Some(self.permanent_learners.clone()),
        }
    }

    pub fn is_permanent(&self, learner: &Member) -> bool {
        let mut names = self.permanent_learners.split(',');
        learner.is_started() && names.any(|name| name.trim() == learner.name)
    }
}

/// The reason why a learner is not ready to become a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// It is listed in [`Policy::permanent_learners`].
    #[error("it is a permanent learner")]
    Permanent,
    #[error("it has not started")]
    Unstarted,
    #[error("it is not responding to the leader")]
    Silent,
    #[error("it is still receiving a snapshot")]
    Snapshot,
    #[error("it is {0} entries behind")]
    Behind(u64),
    #[error("it has been in sync for less than {}s", STABLE_MS / 1000)]
    NotStableYet,
    #[error("too few voters have been in sync for {}s", STABLE_MS / 1000)]
    UnstableQuorum,
    /// Another voter would enlarge the quorum.
    #[error("voter {0} is not responding and must recover or be removed first")]
    SilentVoter(MemberId),
}

/// Returns the reason why `learner` cannot be promoted yet, if there is one.
pub fn obstacle(
    view: &[ReplicationStatus],
    learner: &ReplicationStatus,
    policy: &Policy,
) -> Option<Obstacle> {
    let quorum_grows = voters(view).count() % 2 == 1;
    let silent = voters(view).find(|voter| matches!(voter.state, State::Silent | State::Unstarted));
    own_obstacle(learner, policy)
        .or((!has_stable_quorum(view)).then_some(Obstacle::UnstableQuorum))
        .or(silent.filter(|_| quorum_grows).map(|voter| Obstacle::SilentVoter(voter.member.id)))
}

fn own_obstacle(learner: &ReplicationStatus, policy: &Policy) -> Option<Obstacle> {
    match learner.state {
        _ if policy.is_permanent(&learner.member) => Some(Obstacle::Permanent),
        _ if is_on(Mutant::PromotedUnready) => None,
        State::Unstarted => Some(Obstacle::Unstarted),
        State::Silent => Some(Obstacle::Silent),
        State::Snapshot => Some(Obstacle::Snapshot),
        State::Behind => Some(Obstacle::Behind(learner.entries_behind)),
        _ if learner.stable_ms < STABLE_MS => Some(Obstacle::NotStableYet),
        _ => (learner.silent_ms > RESPONDING_MS).then_some(Obstacle::Silent),
    }
}

fn voters(view: &[ReplicationStatus]) -> impl Iterator<Item = &ReplicationStatus> {
    view.iter().filter(|status| !status.member.is_learner)
}

/// Returns the voter that has been silent for the longest time, if it counts as dead.
fn longest_dead<'a>(
    view: &'a [ReplicationStatus],
    policy: &Policy,
) -> Option<&'a ReplicationStatus> {
    let dead_after_ms = if is_on(Mutant::ReplacedInRestart) { 0 } else { policy.dead_after_ms };
    voters(view)
        .filter(|voter| voter.state == State::Silent && voter.silent_ms >= dead_after_ms)
        .max_by_key(|voter| voter.silent_ms)
}

fn has_stable_quorum(view: &[ReplicationStatus]) -> bool {
    let is_stable = |voter: &&ReplicationStatus| {
        voter.stable_ms >= STABLE_MS && voter.silent_ms <= RESPONDING_MS
    };
    voters(view).filter(is_stable).count() > voters(view).count() / 2
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Promote(MemberId),
    /// Removes a dead voter that a learner is ready to replace.
    RemoveDead(MemberId),
    RemoveUnstarted(MemberId),
}

impl Step {
    pub fn member(self) -> MemberId {
        let (Step::Promote(id) | Step::RemoveDead(id) | Step::RemoveUnstarted(id)) = self;
        id
    }

    /// Returns the same change that an operator's request would make, without an ID.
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

/// The leader's state between steps. A new leader starts without any, because it considers no
/// member dead yet.
#[derive(Debug, Default)]
pub struct Autopilot {
    /// The dead voter that was last chosen for removal, and the learner that replaces it.
    exchange: Option<(MemberId, MemberId)>,
}

impl Autopilot {
    pub fn step(&mut self, view: &[ReplicationStatus], policy: &Policy) -> Option<Step> {
        if !policy.enabled || !has_stable_quorum(view) {
            return None;
        }

        let absent = view
            .iter()
            .find(|new| new.state == State::Unstarted && new.silent_ms >= policy.start_within_ms);
        if let Some(absent) = absent {
            return Some(Step::RemoveUnstarted(absent.member.id));
        }

        // Both other steps need a learner that is ready.
        let mut learners = view.iter().filter(|status| status.member.is_learner);
        let replacement = learners.find(|learner| own_obstacle(learner, policy).is_none())?;
        let may_promote = obstacle(view, replacement, policy).is_none();
        let has_vacancy = self.exchange.is_some_and(|(dead, learner)| {
            learner == replacement.member.id && view.iter().all(|other| other.member.id != dead)
        });

        // One learner replaces one voter, unless another dead voter prevents its promotion.
        if let Some(dead) = longest_dead(view, policy).filter(|_| !(has_vacancy && may_promote)) {
            self.exchange = Some((dead.member.id, replacement.member.id));
            return Some(Step::RemoveDead(dead.member.id));
        }
        may_promote.then_some(Step::Promote(replacement.member.id))
    }
}

#[cfg(test)]
mod tests;
