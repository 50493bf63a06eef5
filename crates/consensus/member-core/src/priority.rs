//! `--leader-priority`: a leader transfers leadership to a healthy voter that has a higher
//! priority.
//!
//! Priorities do not affect elections. With raft-rs's `set_priority`, a voter would refuse a
//! candidate of lower priority whose log is as long as its own. A preferred member that can vote
//! but not campaign, for example because it is installing a snapshot, would then block the
//! election, and etcd's candidates send no priority at all.
//!
//! Instead, a follower puts an offer into each heartbeat response: its priority, or that it is
//! unfit to lead. The offer uses the field `reject_hint`, which etcd and raft-rs neither set nor
//! read in that message. Zero means "fit, with priority 0", so etcd counts as such a member.
//!
//! Leadership only moves to a strictly higher priority, so it cannot circle. If it keeps coming
//! back, the time for which the transferee must have been healthy doubles with each attempt.

use std::collections::BTreeMap;

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{Message, MessageType},
};
use raft_node::{PeerProgress, Positions, ReplicationState, Status};

/// A transferee must have been healthy and caught up for this many election timeouts.
const STABLE_TIMEOUTS: u64 = 5;
/// That time doubles at most this often.
const DOUBLINGS_MAX: u32 = 6;
/// Earlier attempts are forgotten after this many election timeouts, which is twice the longest
/// wait.
const FORGET_TIMEOUTS: u64 = STABLE_TIMEOUTS << (DOUBLINGS_MAX + 1);
/// The offer of a member that must not become the leader now. No priority is encoded as this value.
const UNFIT: u64 = 1 << 32;

fn encode(priority: i32) -> u64 {
    priority.cast_unsigned().into()
}

fn decode(offer: u64) -> Option<i32> {
    u32::try_from(offer).ok().map(u32::cast_signed)
}

/// A follower whose last offer had a higher priority than this member's.
#[derive(Debug)]
struct Candidate {
    priority: i32,
    heard_ms: u64,
    /// Since when it has been responsive and caught up.
    stable_since_ms: u64,
}

/// A member's priority state, both as a follower and as the leader.
#[derive(Debug)]
pub(crate) struct Priority {
    own: i32,
    election_ms: u64,
    is_fit: bool,
    /// A member is caught up if it has applied a recent commit index. The tuple holds that index,
    /// the one that replaces it next, and when the latter was sampled.
    committed: (RaftIndex, RaftIndex, u64),
    /// The term and the membership in which the candidates were observed.
    epoch: (Term, RaftIndex),
    candidates: BTreeMap<MemberId, Candidate>,
    /// The number of recent transfers to each member, and the time of the last one.
    attempts: BTreeMap<MemberId, (u32, u64)>,
}

impl Priority {
    pub(crate) fn new(election_ms: u64) -> Priority {
        Priority {
            own: 0,
            election_ms,
            is_fit: true,
            committed: Default::default(),
            epoch: Default::default(),
            candidates: BTreeMap::new(),
            attempts: BTreeMap::new(),
        }
    }

    pub(crate) fn set(&mut self, own: i32) {
        self.own = own;
    }

    /// Updates this member's offer. Called with every tick.
    pub(crate) fn assess(&mut self, is_healthy: bool, positions: &Positions, now_ms: u64) {
        let (_, next, sampled_ms) = self.committed;
        if now_ms.saturating_sub(sampled_ms) >= self.election_ms / 2 {
            self.committed = (next, positions.committed, now_ms);
        }
        self.is_fit = is_healthy && positions.applied >= self.committed.0;
    }

    /// Puts this member's offer into its heartbeat responses.
    pub(crate) fn offer(&self, messages: &mut [Message]) {
        let offer = if self.is_fit { encode(self.own) } else { UNFIT };
        if offer != 0 {
            let responses = messages.iter_mut().filter(|message| is_heartbeat_response(message));
            responses.for_each(|response| response.reject_hint = offer);
        }
    }

    /// Records the offer in a message that this leader has received, if there is one.
    pub(crate) fn receive(&mut self, message: &Message, now_ms: u64) {
        if !is_heartbeat_response(message) || message.term != self.epoch.0.0 {
            return;
        }
        let from = MemberId(message.from);
        let Some(priority) = decode(message.reject_hint).filter(|other| *other > self.own) else {
            self.candidates.remove(&from);
            return;
        };
        let known = self.candidates.get(&from).filter(|known| self.is_recent(known, now_ms));
        let stable_since_ms = known.map_or(now_ms, |known| known.stable_since_ms);
        self.candidates.insert(from, Candidate { priority, heard_ms: now_ms, stable_since_ms });
    }

    fn is_recent(&self, candidate: &Candidate, now_ms: u64) -> bool {
        now_ms.saturating_sub(candidate.heard_ms) <= self.election_ms / 2
    }

    /// Returns the member to which this leader must now transfer leadership, if any. Called with
    /// every tick of a leader.
    pub(crate) fn transferee(
        &mut self,
        status: &Status,
        peers: impl FnOnce() -> Vec<PeerProgress>,
        now_ms: u64,
    ) -> Option<MemberId> {
        // Raft does not let a member campaign before it has applied a membership change.
        let epoch = (status.term, status.members_at);
        if std::mem::replace(&mut self.epoch, epoch) != epoch || status.transferee.is_some() {
            self.candidates.clear();
        }
        if self.candidates.is_empty() {
            return None;
        }

        self.drop_lagging(&peers());
        let forget_ms = FORGET_TIMEOUTS * self.election_ms;
        self.attempts.retain(|_, (_, at_ms)| now_ms.saturating_sub(*at_ms) < forget_ms);

        let ready = self.candidates.iter().filter(|(id, it)| self.is_stable(**id, it, now_ms));
        let (&id, _) = ready.max_by_key(|(_, candidate)| candidate.priority)?;

        self.attempts.insert(id, (self.attempts_at(id) + 1, now_ms));
        self.candidates.clear();
        Some(id)
    }

    /// Keeps only the candidates that vote and keep up. Proposals wait during a transfer, until the
    /// transferee has the whole log.
    fn drop_lagging(&mut self, peers: &[PeerProgress]) {
        let mark = self.committed.0;
        let keeps_up = |peer: &PeerProgress| {
            !peer.learner && peer.state != ReplicationState::Snapshot && peer.matched >= mark
        };
        self.candidates.retain(|id, _| peers.iter().any(|peer| peer.id == *id && keeps_up(peer)));
    }

    fn is_stable(&self, id: MemberId, candidate: &Candidate, now_ms: u64) -> bool {
        let doublings = self.attempts_at(id).min(DOUBLINGS_MAX);
        let wait_ms = (STABLE_TIMEOUTS * self.election_ms) << doublings;
        self.is_recent(candidate, now_ms)
            && candidate.heard_ms.saturating_sub(candidate.stable_since_ms) >= wait_ms
    }

    fn attempts_at(&self, id: MemberId) -> u32 {
        self.attempts.get(&id).map_or(0, |(count, _)| *count)
    }
}

fn is_heartbeat_response(message: &Message) -> bool {
    message.r#type == MessageType::MsgHeartbeatResp as i32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[derive(Clone, Copy)]
    struct Follower {
        priority: i32,
        is_healthy: bool,
        responds: bool,
        is_learner: bool,
        /// How many ticks its log, and its state machine, are behind the leader's.
        log_lag: u64,
        apply_lag: u64,
    }

    const fn fit(priority: i32) -> Follower {
        let is_healthy = true;
        let responds = true;
        let is_learner = false;
        Follower { priority, is_healthy, responds, is_learner, log_lag: 1, apply_lag: 1 }
    }

    /// Lets member 1 lead, with one commit per tick of 100 ms. No transfer succeeds. Returns the
    /// second and the target of each attempt.
    fn attempts(own: i32, seconds: u64, at: impl Fn(u64) -> [Follower; 2]) -> Vec<(u64, u64)> {
        let new = |own| Priority { own, ..Priority::new(1_000) };
        let mut leader = new(own);
        let mut others = at(0).map(|follower| new(follower.priority));
        let mut attempts = Vec::new();
        for tick in 0..seconds * 10 {
            let now_ms = tick * 100;
            let index = |lag| RaftIndex(1_000 + tick - lag);
            let positions =
                Positions { committed: index(0), applied: index(0), ..Default::default() };
            let mut peers = Vec::new();
            for ((from, other), follower) in (2..).zip(&mut others).zip(at(tick)) {
                let applied = index(follower.apply_lag);
                other.assess(follower.is_healthy, &Positions { applied, ..positions }, now_ms);
                let r#type = MessageType::MsgHeartbeatResp as i32;
                let mut response = [Message { r#type, from, term: 2, ..Message::default() }];
                other.offer(&mut response);
                if follower.responds {
                    leader.receive(&response[0], now_ms);
                }
                peers.push(fixtures::peer(from, follower.is_learner, index(follower.log_lag)));
            }
            let status = fixtures::leader(2, positions);
            leader.assess(true, &positions, now_ms);
            attempts
                .extend(leader.transferee(&status, || peers, now_ms).map(|to| (tick / 10, to.0)));
        }
        attempts
    }

    #[test]
    fn leadership_moves_only_to_a_higher_priority_and_prefers_the_highest() {
        assert_eq!(attempts(0, 6, |_| [fit(2), fit(1)]), [(5, 2)]);
        assert_eq!(attempts(-2, 6, |_| [fit(-1), fit(0)]), [(5, 3)]);
        assert_eq!(attempts(1, 60, |_| [fit(1), fit(-1)]), []);
    }

    #[test]
    fn a_default_member_sends_the_same_heartbeat_response_as_etcd() {
        let plain = Message { r#type: MessageType::MsgHeartbeatResp as i32, ..Message::default() };
        let mut sent = [plain.clone()];
        Priority::new(1_000).offer(&mut sent);
        assert_eq!(sent, [plain]);
    }

    #[test]
    fn a_member_with_a_recurring_fault_never_receives_leadership() {
        for faulty in [
            Follower { is_healthy: false, ..fit(1) },
            Follower { responds: false, ..fit(1) },
            Follower { is_learner: true, ..fit(1) },
            Follower { log_lag: 20, ..fit(1) },
            Follower { apply_lag: 20, ..fit(1) },
        ] {
            let at = |tick| [if tick % 40 < 10 { faulty } else { fit(1) }, fit(0)];
            assert_eq!(attempts(0, 60, at), []);
        }
    }

    #[test]
    fn the_wait_doubles_after_each_attempt_up_to_a_limit() {
        let seconds: Vec<_> =
            attempts(0, 1000, |_| [fit(1), fit(0)]).iter().map(|it| it.0).collect();
        assert_eq!(seconds, [5, 15, 35, 75, 155, 315, 635, 955]);
    }
}
