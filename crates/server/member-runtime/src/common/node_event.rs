//! The events in the inbox of the node thread, which runs Raft.

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb,
};
use bytes::Bytes;
use raft_node::PeerProgress;
use tokio::sync::oneshot;

use super::Inbox;

pub(crate) enum NodeEvent {
    Propose {
        /// The request ID, which is also in the request's header.
        id: u64,
        /// The encoded `InternalRaftRequest`.
        data: Bytes,
        /// If set, the proposal is dropped unless this member is the leader of that term.
        as_leader_of: Option<Term>,
    },
    /// A membership change is proposed. Its proposer waits under the change's ID.
    ProposeConfChange {
        change: raftpb::ConfChange,
        /// The applied index at which it was checked.
        checked_at: RaftIndex,
    },
    /// This leader proposes a membership change of its own. See
    /// [`raft_node::Input::ChangeAsLeader`].
    ChangeAsLeader {
        /// The change. Its ID is the ticket.
        change: raftpb::ConfChange,
        /// The term in which the leader decided on it.
        term: Term,
        /// The `members_at` of the status on which the decision was based.
        members_at: RaftIndex,
    },
    TransferLeader {
        /// The transferee, which must be a voter.
        target: MemberId,
    },
    /// Raft messages have arrived from another member.
    Messages {
        messages: Vec<raftpb::Message>,
        /// Their size, as counted against the limit on waiting messages.
        bytes: usize,
    },
    /// A message could not be delivered to the given member.
    Unreachable(MemberId),
    /// See [`raft_node::Input::Gone`].
    Gone(MemberId),
    /// This member was removed, according to the given peer or to its own state machine.
    Removed(Option<MemberId>),
    /// A snapshot transfer has finished.
    SnapshotStatus { to: MemberId, delivered: bool },
    /// The election timer is to be advanced by this many ticks at startup.
    AdvanceTicks(usize),
    /// The apply thread has created a Raft snapshot, which is recorded once the backend has caught
    /// up with it.
    SnapshotCreated(Box<raftpb::Snapshot>),
    /// The set of Raft snapshots that may be recorded has changed.
    Recording(member_core::snapshots::Recording),
    /// A task asks for the current Raft state.
    Inspect(oneshot::Sender<Inspection>),
    /// A linearizable read needs a read index.
    ReadIndex { id: u64 },
    /// A read index is overdue. See [`raft_node::Input::HurryReads`].
    HurryReads,
    /// The next WAL segment has been prepared.
    Prepared(wal::Prepared),
    /// A Raft snapshot's file has been written, or old files have been purged.
    ChoreDone(member_core::wal_writer::Done),
    /// The WAL thread has persisted everything up to this ready.
    Persisted { ready: u64 },
    /// The apply thread has applied or rejected a membership change.
    ConfChange { change: raftpb::ConfChange },
    /// The apply thread has finished a batch.
    Applied {
        /// The last applied index.
        index: RaftIndex,
    },
    /// The storage thread has committed the backend, so earlier WAL segments may be purged.
    Flushed {
        /// The backend's consistent index.
        index: RaftIndex,
        /// The term of that entry.
        term: Term,
    },
    /// A rate limit or an election is due before the next tick, so the thread must set its timer.
    Paced,
    /// The thread is to finish its current batch and exit.
    Stop,
}

/// A member's Raft state at one moment.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The term, role, leader and log positions.
    pub status: raft_node::Status,
    /// The replication status of all members, including this one. It is empty unless this member
    /// leads.
    pub peers: Vec<PeerProgress>,
}

/// Asks the node thread for its Raft state. Returns `None` if the thread drops the request.
pub(crate) async fn inspect(node_inbox: &Inbox<NodeEvent>) -> Option<Inspection> {
    let (sender, receiver) = oneshot::channel();
    node_inbox.push_always(NodeEvent::Inspect(sender));
    receiver.await.ok()
}
