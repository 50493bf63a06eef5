//! The settings of a Raft node, and the persisted state that it starts from.

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{ConfState, Entry, HardState},
};

/// The settings of a Raft node. One tick is one heartbeat interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This member's ID, which must not be 0.
    pub id: MemberId,
    /// Ticks without a leader before a member campaigns. If that election fails, each further wait
    /// is drawn from `election_tick..=2 * election_tick - 1`.
    pub election_tick: usize,
    pub heartbeat_tick: usize,
    pub tick_ms: u64,
    /// Enables PreVote (Raft thesis, section 9.6).
    pub pre_vote: bool,
    /// Makes a leader step down if no quorum responds for an election timeout. A member that has
    /// recently heard from a leader then ignores candidates.
    pub check_quorum: bool,
    /// The size limit for the entries of one append or forwarded proposal. One entry always fits.
    pub max_size_per_msg: u64,
    /// The maximum number of unacknowledged appends to one follower. It is eight times etcd's,
    /// because a follower with a slow disk serves its clients from entries that it has not
    /// acknowledged yet.
    pub max_inflight: usize,
    /// The maximum number of proposals that are queued while there is no leader. Further ones are
    /// dropped.
    pub max_waiting_proposals: usize,
    /// The size limit of those proposals. One always fits.
    pub max_waiting_bytes: usize,
    /// Proposals that have waited longer for a leader [expire](crate::Output::Expired).
    pub waiting_timeout_ms: u64,
    /// The maximum number of reads that are queued until a new leader's first commit. Further ones
    /// are dropped, and their callers retry.
    pub max_deferred_reads: usize,
    /// The size limit of the entries that are retained for lagging followers. A follower that needs
    /// older entries receives a snapshot.
    pub max_log_bytes: u64,
    /// The limit that applies even while entries are retained for a follower that receives or
    /// installs a snapshot. Beyond it, that follower needs another snapshot.
    pub max_held_log_bytes: u64,
    /// While more bytes than this wait for the WAL, entries are applied only after it has synced
    /// them.
    pub max_ahead_bytes: u64,
    /// The total rate, in bytes per second, at which followers that are far behind receive
    /// committed entries. It rises under load (see `pace`). 0 means no limit.
    pub catch_up_rate: u64,
    pub seed: u64,
}

/// The limits of a [`Config`] that depend on the member's memory, and so can change while it runs.
#[derive(Clone, Copy, Debug)]
pub struct ByteLimits {
    /// Replaces [`Config::max_waiting_bytes`].
    pub waiting: usize,
    /// Replaces [`Config::max_log_bytes`].
    pub log: u64,
    /// Replaces [`Config::max_held_log_bytes`].
    pub held_log: u64,
    /// Replaces [`Config::max_ahead_bytes`].
    pub ahead: u64,
}

impl Config {
    /// Returns the defaults, which assume etcd's heartbeat of 100 ms and an election timeout of
    /// 1000 ms.
    pub fn new(id: MemberId, seed: u64) -> Config {
        Config {
            id,
            election_tick: 10,
            heartbeat_tick: 1,
            tick_ms: 100,
            pre_vote: true,
            check_quorum: true,
            max_size_per_msg: thresholds::APPEND_MESSAGE_BYTES as u64,
            max_inflight: 4096,
            max_waiting_proposals: 5000,
            max_waiting_bytes: 64 << 20,
            waiting_timeout_ms: 7000,
            max_deferred_reads: 4096,
            max_log_bytes: 256 << 20,
            max_held_log_bytes: 1 << 30,
            max_ahead_bytes: 32 << 20,
            catch_up_rate: 64 << 20,
            seed,
        }
    }

    pub(crate) fn election_ms(&self) -> u64 {
        self.election_tick as u64 * self.tick_ms
    }
}

/// The saved state that a member starts from.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovered {
    /// The index and term before the first entry, and the members **as of `applied`**. That
    /// position is a Raft snapshot or any applied entry, or 0 if the log has its first entry. The
    /// members of a new cluster are empty here, because they come from its first entries.
    pub snapshot: (RaftIndex, Term, ConfState),
    pub hard_state: HardState,
    /// All saved entries after that position, without gaps.
    pub entries: Vec<Entry>,
    /// The last entry in the backend. The committed entries after it are applied again.
    pub applied: RaftIndex,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("invalid raft setting: {0}")]
    Config(String),
    #[error("raft log has a gap: expected index {expected}, found {found}")]
    Gap { expected: RaftIndex, found: RaftIndex },
    #[error("committed index {commit} is beyond the last entry {last} of the raft log")]
    CommitBeyondLog { commit: RaftIndex, last: RaftIndex },
    #[error(
        "applied index {applied} of the backend is beyond the last entry {last} of the raft log"
    )]
    AppliedBeyondLog { applied: RaftIndex, last: RaftIndex },
    #[error("applied index {applied} of the backend is before the start {start} of the raft log")]
    AppliedBeforeLog { applied: RaftIndex, start: RaftIndex },
    #[error("invalid set of raft members: {0}")]
    ConfState(&'static str),
}
