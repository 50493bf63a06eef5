//! Tracks the replication status on the leader: how far each member is behind, and for how long it
//! has been in sync or not responding.
//!
//! Raft's progress is sampled a few times per second. Durations advance only while this member
//! leads and samples, so an election, a paused process or a clock jump never makes another member
//! appear dead.

use std::collections::BTreeMap;

use api::{
    ids::{MemberId, RaftIndex, Term},
    oxetcdpb::replication::State,
};
use membership::{Member, Membership};
use raft_node::{PeerProgress, ReplicationState, Status};

/// The sampling interval, which is the resolution of all durations in the replication status.
pub const SAMPLE_MS: u64 = 250;
/// A member is in sync while it has every entry that was committed this long ago. Unlike a number
/// of entries, a duration suits every write rate.
const IN_SYNC_MS: u64 = 1_000;
/// The number of past commit indexes that are kept for lagging members. At this limit, every second
/// one is dropped.
const MARKS_MAX: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationStatus {
    pub member: Member,
    pub state: State,
    /// The last entry known to be on its disk.
    pub matched: RaftIndex,
    pub entries_behind: u64,
    /// For how long it has lacked the oldest of them.
    pub behind_ms: u64,
    /// The time since its last response.
    pub silent_ms: u64,
    /// For how long it has been in sync, or the leader, without interruption.
    pub stable_ms: u64,
}

/// The previous sample of one member.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// Its heartbeat response count and its match index. A change of either shows that it is alive.
    progress: (u64, RaftIndex),
    silent_ms: u64,
    stable_ms: u64,
}

#[derive(Debug, Default)]
pub struct ReplicationTracker {
    /// A member that has not responded for this long counts as silent.
    silence_ms: u64,
    term: Term,
    sampled_at_ms: u64,
    /// The time that the samples of this term have covered.
    watched_ms: u64,
    /// The commit indexes that some member lacks, ascending, each with the `watched_ms` at which it
    /// was seen.
    marks: Vec<(RaftIndex, u64)>,
    samples: BTreeMap<MemberId, Sample>,
}

impl ReplicationTracker {
    /// A member counts as silent after two election timeouts without a response. By then it would
    /// have noticed the loss of its leader.
    pub fn new(election_ms: u64) -> ReplicationTracker {
        ReplicationTracker {
            silence_ms: (2 * election_ms).max(IN_SYNC_MS),
            ..ReplicationTracker::default()
        }
    }

    /// Takes a sample, and returns the members in ascending order of ID, or none if this member is
    /// not the leader. `members` must have been read after `status` and `peers`.
    pub fn sample(
        &mut self,
        status: &Status,
        peers: &[PeerProgress],
        members: &Membership,
        now_ms: u64,
    ) -> Vec<ReplicationStatus> {
        if status.term != self.term || peers.is_empty() {
            let silence_ms = self.silence_ms;
            let term = status.term;
            *self = ReplicationTracker {
                silence_ms,
                term,
                sampled_at_ms: now_ms,
                ..ReplicationTracker::default()
            };
        }

        // A longer gap is a pause or a clock jump of this member, and says nothing about others.
        let passed_ms = now_ms.saturating_sub(self.sampled_at_ms).min(2 * SAMPLE_MS);
        self.sampled_at_ms = now_ms;
        self.watched_ms += passed_ms;
        self.mark(status.positions.committed, peers);

        self.samples.retain(|id, _| peers.iter().any(|peer| peer.id == *id));
        let known = peers.iter().filter_map(|peer| Some((peer, members.member(peer.id)?)));
        known.map(|(peer, member)| self.member_status(status, peer, member, passed_ms)).collect()
    }

    fn mark(&mut self, committed: RaftIndex, peers: &[PeerProgress]) {
        if self.marks.len() >= MARKS_MAX {
            self.marks = self.marks.iter().copied().step_by(2).collect();
        }
        if self.marks.last().is_none_or(|(index, _)| *index < committed) {
            self.marks.push((committed, self.watched_ms));
        }
        self.marks.retain(|(index, _)| peers.iter().any(|peer| peer.matched < *index));
    }

    fn member_status(
        &mut self,
        status: &Status,
        peer: &PeerProgress,
        member: &Member,
        passed_ms: u64,
    ) -> ReplicationStatus {
        let leads = peer.id == status.id;
        let progress = (peer.heartbeats, peer.matched);
        let last = self.samples.get(&peer.id).copied();
        let unchanged = last.filter(|last| last.progress == progress && !leads);
        let silent_ms = unchanged.map_or(0, |last| last.silent_ms + passed_ms);

        let lacked = self.marks.iter().find(|(index, _)| peer.matched < *index);
        let behind_ms = lacked.map_or(0, |(_, seen_ms)| self.watched_ms - seen_ms);

        let state = if leads {
            State::Leader
        } else if !member.is_started() && peer.heartbeats == 0 && peer.matched == RaftIndex(0) {
            State::Unstarted
        } else if silent_ms >= self.silence_ms {
            if member.is_started() { State::Silent } else { State::Unstarted }
        } else if peer.state == ReplicationState::Snapshot {
            State::Snapshot
        } else if behind_ms > IN_SYNC_MS || peer.matched == RaftIndex(0) || !member.is_started() {
            State::Behind
        } else {
            State::InSync
        };

        let unbroken = last.filter(|_| matches!(state, State::Leader | State::InSync));
        let stable_ms = unbroken.map_or(0, |last| last.stable_ms + passed_ms);
        self.samples.insert(peer.id, Sample { progress, silent_ms, stable_ms });

        ReplicationStatus {
            member: member.clone(),
            state,
            matched: peer.matched,
            entries_behind: status.positions.committed.0.saturating_sub(peer.matched.0),
            behind_ms,
            silent_ms,
            stable_ms,
        }
    }
}
