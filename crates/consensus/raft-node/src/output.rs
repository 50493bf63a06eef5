//! The actions that a [`Node`](crate::Node) requests from its caller.

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{ConfState, Entry, HardState, Message, Snapshot},
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Follower,
    /// The member asks whether it could win an election.
    PreCandidate,
    Candidate,
    Leader,
}

/// An action for the caller. Outputs must be executed in the order in which they are produced.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    Term(Term),
    SoftState {
        /// The leader, or 0 if it is unknown.
        leader: MemberId,
        role: Role,
    },
    /// The leader has confirmed that `index` covers everything committed before the read was
    /// requested. The read may be served once that index is applied.
    ReadReady {
        /// The ID of the [`Input::ReadIndex`](crate::Input::ReadIndex).
        id: u64,
        index: RaftIndex,
    },
    /// Apply these entries once each, in order. They are durable on a quorum, but must not reach
    /// the backend before [`Node::durable`](crate::Node::durable) covers them. Each membership
    /// change must be acknowledged with [`Input::ApplyConfChange`](crate::Input::ApplyConfChange).
    Apply {
        /// At least one entry. They follow the previous batch without a gap.
        entries: Vec<Entry>,
    },
    /// Replace the backend and the Raft log with a snapshot from the leader, whose data the
    /// transport has received. The [`Output::Persist`] that follows immediately must be written
    /// after the snapshot's record, and its acknowledgement covers both.
    /// [`Input::Applied`](crate::Input::Applied) for the snapshot's index comes after that.
    Restore {
        /// The snapshot as it was sent: its index, term and membership, and any data that it
        /// carried.
        snapshot: Snapshot,
    },
    /// Send these messages now. A leader sends entries while it is still persisting them (Raft
    /// thesis, section 10.2.1), whereas a follower's responses have already waited for its disk.
    ///
    /// A `MsgSnap` means only that the recipient needs a snapshot. The caller sends the backend as
    /// it is at that time, with its own index, term and membership. These are never older than the
    /// ones in the message, which may predate the recipient. The caller must always report the
    /// result with [`Input::SnapshotStatus`](crate::Input::SnapshotStatus), or the recipient is
    /// sent no further entries.
    Send(Vec<Message>),
    /// Persist a ready in the WAL. Its entries replace any existing ones from the same index on.
    Persist {
        /// The number to acknowledge with [`Input::Persisted`](crate::Input::Persisted). The
        /// numbers ascend, and one acknowledgement covers all earlier ones.
        ready: u64,
        /// The term, vote and commit index, if one of them has changed.
        hard_state: Option<HardState>,
        entries: Vec<Entry>,
        /// Whether the ready must be synced before it is acknowledged. If not, it only advances the
        /// commit index, and it needs no acknowledgement.
        must_sync: bool,
    },
    /// The set of members after an [`Input::ApplyConfChange`](crate::Input::ApplyConfChange).
    ConfState {
        index: RaftIndex,
        /// The members, in ascending order of ID.
        conf_state: ConfState,
    },
    /// A proposal was dropped and will not be committed.
    Dropped {
        /// The proposer's ID for this proposal.
        ticket: u64,
    },
    /// A proposal has waited too long for a leader. No copy of it can be committed, so its client
    /// may repeat it.
    Expired {
        ticket: u64,
    },
    /// No result is to be expected for a proposal, and this member cannot tell whether it takes
    /// effect.
    Unknown {
        ticket: u64,
    },
    Refused {
        /// The sender that the message names.
        from: MemberId,
        refusal: Refusal,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("message is for another member")]
    WrongMember,
    /// The sender's ID is 0 or this member's own.
    #[error("message has an invalid sender ID")]
    WrongSender,
    #[error("message type is unknown or local")]
    WrongType,
    #[error("message has no term")]
    NoTerm,
    #[error("message has missing or unordered entries")]
    WrongEntries,
    #[error("message acknowledges entries beyond the log")]
    BeyondLog,
    /// This member acknowledged entries that are missing from its WAL, so the WAL was lost. The
    /// member must stop, because it may also have lost its vote and could overturn committed
    /// entries.
    #[error("entries that this member acknowledged are missing from its WAL")]
    LogLost,
    /// The snapshot has no index, term or membership.
    #[error("message has an incomplete snapshot")]
    WrongSnapshot,
}
