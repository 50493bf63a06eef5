//! Keeps a member from leading at a past point of the log at which it was the sole voter.
//!
//! A founder that has lost its data and joins under its old ID receives the log from its first
//! entry. While it applies the stretch in which it was alone, it needs no other vote, and would
//! elect itself and cause split brain. A member that has kept its log never lacks such a stretch,
//! because no entry of it could be committed without that member.
//!
//! A member is *replaying* while a leader has shown it later commits, and it has committed no entry
//! of that leader's term. The stretch always precedes that term, because it does not list the
//! leader. A sole voter does not campaign while it is replaying. It still votes.
//!
//! This must outlast a restart, so the hard states of a replaying member have [`ABSTENTION`] as
//! their vote. The mark is thus written together with the commit index that needs it. To etcd, it
//! is a vote for a member that never asks. It cannot go stale under etcd: a new term replaces it,
//! and a committed entry of its own term ends the replay.

use api::{ids::MemberId, raftpb};
use mutants::{Mutant, is_on};

use super::Node;
use crate::convert::{self, HardState};

/// The stored vote of a replaying member. It may replace any vote, because a member that restarts
/// with it votes for nobody in that term.
pub const ABSTENTION: MemberId = MemberId(u64::MAX);

impl Node {
    /// Returns whether this member's membership may be a past one.
    pub fn is_replaying(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        self.awaited_term > 0 && log.term(log.committed).is_ok_and(|term| term < self.awaited_term)
    }

    /// Notes the term and the commit index of an append that Raft has accepted.
    pub(super) fn follow_commit(&mut self, term: u64, commit: u64) {
        self.awaited_term = if self.raw.raft.raft_log.committed < commit { term } else { 0 };
    }

    pub(super) fn stored_state(&self, state: &HardState) -> raftpb::HardState {
        let abstains = self.is_replaying() && !is_on(Mutant::ReplayForgotten);
        let vote = if abstains { ABSTENTION.0 } else { state.vote };
        raftpb::HardState { vote, ..convert::hard_state_out(state) }
    }

    /// Counts a tick without a campaign. The member must still forget a silent leader, because its
    /// successor may need this member's vote.
    pub(super) fn tick_in_replay(&mut self) {
        let raft = &mut self.raw.raft;
        raft.election_elapsed += 1;
        if raft.election_elapsed >= self.config.election_tick {
            raft.leader_id = 0;
        }
    }
}

/// Returns the term whose entries a member that starts from this state awaits, or 0.
pub(super) fn awaited_term(state: &raftpb::HardState) -> u64 {
    if state.vote == ABSTENTION.0 { state.term } else { 0 }
}
