//! The events that a [`Node`](crate::Node) accepts.

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{ConfChange, ConfState, Message},
};
use bytes::Bytes;

/// An event for the node. Requests are listed first, followed by acknowledgements of earlier
/// outputs.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// One heartbeat interval has passed.
    Tick,
    /// Proposes an entry. The proposal is queued while no leader is known. Success is not
    /// acknowledged here, but [`Output::Dropped`](crate::Output::Dropped) reports a proposal that
    /// was rejected. The data must differ from that of every other proposal.
    Propose {
        /// The proposer's ID for this proposal.
        ticket: u64,
        data: Bytes,
    },
    /// Proposes an entry that only the leader of `term` may propose, such as the expiry of a lease.
    /// It is never forwarded, and any other member reports it as [dropped](crate::Output::Dropped).
    ProposeAsLeader {
        ticket: u64,
        data: Bytes,
        /// The term in which the leader decided on it.
        term: Term,
    },
    /// Proposes a membership change. Changes are made one at a time (Raft thesis, section 4.1), so
    /// it is queued while no leader is known or, on the leader, while an earlier change is not
    /// applied yet. The leader discards it if the log has another change after `checked_at`. The
    /// proposer notices that when it applies the other change, and may then check and propose its
    /// own again.
    ProposeConfChange {
        /// The change. Its ID is the ticket.
        change: ConfChange,
        /// The index that the proposer had applied when it checked that the change is safe.
        checked_at: RaftIndex,
    },
    /// Proposes a membership change that this leader decided on. It is neither queued nor
    /// forwarded. It is [dropped](crate::Output::Dropped) if the term or the membership has
    /// changed, or if a change is pending.
    ChangeAsLeader {
        /// The change. Its ID is the ticket.
        change: ConfChange,
        term: Term,
        /// The `members_at` of the status on which the decision was based.
        members_at: RaftIndex,
    },
    /// Requests a read index for a linearizable read. The request is lost if there is no leader,
    /// and the caller then retries with a new ID.
    ReadIndex {
        /// An ID that is never reused anywhere in the cluster.
        id: u64,
    },
    /// A read index is overdue. A leader that has asked only a quorum to confirm it now asks all
    /// members. The next heartbeat does the same.
    HurryReads,
    /// A message has arrived from another member. A malformed one is rejected.
    Message(Message),
    Unreachable(MemberId),
    /// The connections to and from this member were lost, and its port refuses new ones. Its
    /// process has probably ended.
    Gone(MemberId),
    /// The transfer of the snapshot for a [`MsgSnap`](api::raftpb::MessageType::MsgSnap) has
    /// finished.
    SnapshotStatus {
        to: MemberId,
        delivered: bool,
    },
    /// Transfers leadership to this voter. [`Status`](crate::Status) shows the progress.
    TransferLeader(MemberId),
    /// Gives up leadership without a transferee, because the local disk is stalled. The term does
    /// not change, and the other members hold an election when they miss the heartbeats.
    StepDown,
    /// Acknowledges [`Output::Persist`](crate::Output::Persist): this ready and all earlier ones
    /// are durable.
    Persisted {
        ready: u64,
    },
    /// The state machine has accepted or rejected the next membership change. This must be sent
    /// once for each such entry, in order, and before the [`Input::Applied`] that covers the entry.
    ApplyConfChange {
        /// The change, with node ID 0 if it was rejected.
        change: ConfChange,
    },
    /// Acknowledges [`Output::Apply`](crate::Output::Apply): all entries up to this index are
    /// applied.
    Applied {
        index: RaftIndex,
    },
    /// The backend durably contains everything up to this index. Followers that are too far behind
    /// receive this snapshot instead of entries.
    SnapshotTaken {
        index: RaftIndex,
        term: Term,
        conf_state: ConfState,
    },
    /// Discards in-memory entries up to this index, except those after the snapshot and those that
    /// a follower will need after a snapshot transfer.
    Compact {
        index: RaftIndex,
        /// The entries after this one are kept even if the log is full.
        needed: Option<RaftIndex>,
    },
}
