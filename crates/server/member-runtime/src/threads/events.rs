//! The events in the inboxes of a member's threads.

use std::sync::Arc;

use api::{
    event::Changes,
    ids::{MemberId, RaftIndex, Term},
    raftpb,
};
use bytes::Bytes;
use raft_node::PeerProgress;
use tokio::sync::oneshot;
use watch::{
    delivery::{StreamId, WatcherKey},
    watcher::WatcherSpec,
};

use super::outlet::Outlet;

/// An event for the node thread.
pub(crate) enum NodeEvent {
    /// A client's change.
    Propose {
        /// The request id, as in the payload's header.
        id: u64,
        /// The encoded `InternalRaftRequest`.
        data: Bytes,
        /// Only this member may propose it, as the leader of this term.
        as_leader_of: Option<Term>,
    },
    /// A change of members; its id is the one that its proposer waits under.
    ProposeConfChange {
        /// The change.
        change: raftpb::ConfChange,
    },
    /// A change of members that this leader has decided on; see [`raft_node::Input::ChangeAsLeader`].
    ChangeAsLeader {
        /// The change; its id is the ticket.
        change: raftpb::ConfChange,
        /// The term in which it was decided.
        term: Term,
        /// `members_at` of the status on which it was decided.
        members_at: RaftIndex,
    },
    /// Leadership is to go to this voter.
    TransferLeader {
        /// The new leader.
        target: MemberId,
    },
    /// Messages of another member, and about how many bytes they hold.
    Messages {
        /// In the order they came.
        messages: Vec<raftpb::Message>,
        /// Their size, as counted against the limit on waiting messages.
        bytes: usize,
    },
    /// A message to this member was not delivered.
    Unreachable(MemberId),
    /// Sending the store to a member has ended.
    SnapshotStatus {
        /// The member.
        to: MemberId,
        /// Whether it has it.
        delivered: bool,
    },
    /// Ticks that need not be waited for at the start.
    AdvanceTicks(usize),
    /// The apply thread has cut a snapshot: to be recorded once the store has it.
    Cut(Box<raftpb::Snapshot>),
    /// Somebody wants to know how consensus stands.
    Inspect(oneshot::Sender<Inspection>),
    /// A linearizable read wants an index.
    ReadIndex {
        /// Unique to this attempt.
        id: u64,
    },
    /// The next segment of the log is ready to be written to.
    Prepared(wal::Prepared),
    /// The wal thread has synced everything up to this ready.
    Persisted {
        /// The number of the ready.
        ready: u64,
    },
    /// The apply thread met a configuration change.
    ConfChange {
        /// The change, or one of node 0 if it was refused.
        change: raftpb::ConfChange,
    },
    /// The apply thread has applied up to here.
    Applied {
        /// The last applied index.
        index: RaftIndex,
    },
    /// The store has durably committed up to here: the log before it may go.
    Flushed {
        /// The store's consistent index.
        index: RaftIndex,
        /// The term of that entry.
        term: Term,
    },
    /// Finish what was taken and end the thread.
    Stop,
}

/// A member's consensus at one moment.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// Term, role, leader, positions.
    pub status: raft_node::Status,
    /// All members as this leader sees them, itself among them; empty when it does not lead.
    pub peers: Vec<PeerProgress>,
}

/// A command in the inbox of the watch thread.
pub enum WatchCommand {
    /// Apply changed this.
    Changed(Vec<Changes>),
    /// Changes were too many to hand over: read them from history.
    Lagged,
    /// A client opened a stream.
    Open(StreamId, Arc<Outlet>),
    /// A stream ended.
    Close(StreamId),
    /// Add a watcher.
    Create(WatcherKey, Box<WatcherSpec>),
    /// Remove a watcher; the answer says that no more of it will come.
    Cancel(WatcherKey, oneshot::Sender<()>),
    /// A client asks how far its stream is; answered when it has been told, or not.
    Progress(StreamId, oneshot::Sender<()>),
    /// A stream that was full has room again.
    Room(StreamId),
    /// End the thread.
    Stop,
}
