//! What a member does with what its transport learns.

use std::{io, pin::Pin};

use api::{
    ids::{MemberId, RaftIndex},
    raftpb::Message,
};
use bytes::Bytes;
use tokio::{runtime::Handle, task::JoinHandle};

/// Writes one incoming snapshot to its [`SnapshotReceiver`] and returns its size. Polling it blocks
/// on the disk.
pub type SnapshotWriter = Pin<Box<dyn Future<Output = io::Result<u64>> + Send>>;

/// The member behind a transport. Calls come from many threads and must never block. Only
/// [`Sink::message`] and [`Sink::messages`] may call the transport, which may hold a lock during the
/// others.
pub trait Sink: Send + Sync + 'static {
    /// A raft message for this member, checked for that. `false` when there was no room for it, so
    /// that it is dropped and counted; raft sends again what matters.
    fn message(&self, message: Message) -> bool;

    /// Messages that arrived together, in their order; how many found no room.
    fn messages(&self, messages: Vec<Message>) -> usize {
        messages.into_iter().filter_map(|message| (!self.message(message)).then_some(())).count()
    }

    /// A message to `id` was not delivered.
    fn unreachable(&self, id: MemberId);

    /// Sending the store to `id` came to its end.
    fn snapshot_status(&self, id: MemberId, ok: bool);

    /// Reports that `peer` has rejected this member as removed from the cluster. It may be repeated.
    fn removed(&self, peer: MemberId);

    /// Whether this member waits for others to found a cluster with it, and has never had a leader.
    fn is_founding(&self) -> bool {
        false
    }

    /// True when `id` was a member and was removed.
    fn is_removed(&self, id: MemberId) -> bool;

    /// Opens the destination of a database that `from` sends, at raft index `index`. Called on a
    /// thread that may block, as are the methods of what it returns.
    fn receive_snapshot(
        &self,
        from: MemberId,
        index: RaftIndex,
    ) -> io::Result<Box<dyn SnapshotReceiver>>;

    /// Runs `writer` on a thread that may block. A simulation has no threads, and runs it as a task.
    fn spawn_snapshot_writer(&self, writer: SnapshotWriter) -> JoinHandle<io::Result<u64>> {
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || runtime.block_on(writer))
    }
}

/// Advice for a member that was started as part of a new cluster while its peers already form one.
pub const JOIN_ADVICE: &str = "to join a running cluster, add this member to it with `etcdctl \
    member add`, remove its data directory, and start it with --initial-cluster-state=existing; \
    to create a new cluster, start all members with the same --initial-cluster and \
    --initial-cluster-token; after `etcdutl restore`, restore this member again with the \
    command that the first member's restore printed";

/// The advice for a member that belongs to another cluster than its peer.
pub(crate) fn advice_on_mismatch(sink: &dyn Sink) -> Option<&'static str> {
    sink.is_founding().then_some(JOIN_ADVICE)
}

/// The destination of one database. Dropped without [`SnapshotReceiver::finish`], nothing of it
/// stays.
pub trait SnapshotReceiver: Send {
    /// Appends bytes.
    fn write(&mut self, chunk: Bytes) -> io::Result<()>;

    /// All bytes have come: makes the file durable under its name.
    fn finish(self: Box<Self>) -> io::Result<()>;
}
