//! The leader's view of the members: how far each is behind, and since when it is silent or in sync.
//!
//! The view is made of looks at raft, a few a second. Times count only while this member leads and
//! looks: a leader that is new, stood still or saw its clock jump takes nobody for dead because of it.

use std::collections::BTreeMap;

use api::{
    ids::{MemberId, RaftIndex, Term},
    oxetcdpb::replication::State,
};
use membership::{Member, Membership};
use raft_node::{PeerProgress, ReplicationState, Status};

/// Time between two looks, and so the grain of all times in the view.
pub const LOOK_MS: u64 = 250;
/// A member is in sync while it has everything that was committed this long ago. A time serves every
/// rate of writes, which a number of entries would not.
const IN_SYNC_MS: u64 = 1_000;
/// Marks of past commits that are kept for members that lag; beyond it every other one goes.
const MARKS_MAX: usize = 512;

/// One member as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The member.
    pub member: Member,
    /// Its state in one word.
    pub state: State,
    /// The last entry known to be on its disk.
    pub matched: RaftIndex,
    /// Committed entries that it lacks.
    pub entries_behind: u64,
    /// For how long it has lacked the oldest of them.
    pub behind_ms: u64,
    /// Time since its last answer.
    pub silent_ms: u64,
    /// For how long it has been in sync, or has led, without a break.
    pub stable_ms: u64,
}

/// The last look at one member.
#[derive(Clone, Copy, Debug, Default)]
struct Trace {
    /// Its answers to heartbeats and its last entry: a change of either is a sign of life.
    signs: (u64, RaftIndex),
    silent_ms: u64,
    stable_ms: u64,
}

/// The memory of a leader between its looks.
#[derive(Debug, Default)]
pub struct Lookout {
    /// A member counts as silent after this long.
    silence_ms: u64,
    term: Term,
    looked_at_ms: u64,
    /// Time that was watched in this term.
    watched_ms: u64,
    /// Commit indexes that some member lacks, ascending, and the watched time when each was seen.
    marks: Vec<(RaftIndex, u64)>,
    traces: BTreeMap<MemberId, Trace>,
}

impl Lookout {
    /// Makes one for a cluster with this election timeout. A member that has not answered for twice
    /// as long is silent: it would have missed its leader by then.
    pub fn new(election_ms: u64) -> Lookout {
        Lookout { silence_ms: (2 * election_ms).max(IN_SYNC_MS), ..Lookout::default() }
    }

    /// Takes a look, and returns the members by ascending id. Returns none if this member does not
    /// lead. `members` must have been read after `status` and `peers`.
    pub fn look(
        &mut self,
        status: &Status,
        peers: &[PeerProgress],
        members: &Membership,
        now_ms: u64,
    ) -> Vec<Standing> {
        if status.term != self.term || peers.is_empty() {
            let (silence_ms, term) = (self.silence_ms, status.term);
            *self = Lookout { silence_ms, term, looked_at_ms: now_ms, ..Lookout::default() };
        }
        let passed_ms = now_ms.saturating_sub(self.looked_at_ms).min(2 * LOOK_MS);
        self.looked_at_ms = now_ms;
        self.watched_ms += passed_ms;
        self.mark(status.positions.committed, peers);
        self.traces.retain(|id, _| peers.iter().any(|peer| peer.id == *id));
        let known = peers.iter().filter_map(|peer| Some((peer, members.member(peer.id)?)));
        known.map(|(peer, member)| self.standing(status, peer, member, passed_ms)).collect()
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

    fn standing(
        &mut self,
        status: &Status,
        peer: &PeerProgress,
        member: &Member,
        passed_ms: u64,
    ) -> Standing {
        let (leads, signs) = (peer.id == status.id, (peer.heartbeats, peer.matched));
        let last = self.traces.get(&peer.id).copied();
        let unchanged = last.filter(|last| last.signs == signs && !leads);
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
        self.traces.insert(peer.id, Trace { signs, silent_ms, stable_ms });
        Standing {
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
