//! The interface through which a transport delivers messages, snapshots and failures to its member.

use std::{io, pin::Pin};

use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::Message,
};
use bytes::Bytes;
use tokio::{runtime::Handle, task::JoinHandle};

/// Writes one incoming snapshot to its [`SnapshotReceiver`] and returns its size. Polling it blocks
/// on the disk.
pub type SnapshotWriter = Pin<Box<dyn Future<Output = io::Result<u64>> + Send>>;

/// The member that owns a transport. Methods are called from many threads and must never block.
/// Only [`Sink::message`] and [`Sink::messages`] may call the transport, which may hold a lock
/// during the others.
pub trait Sink: Send + Sync + 'static {
    /// Delivers a validated Raft message. Returns `false` if the member's queue is full. The
    /// message is then dropped and counted, and Raft retransmits if necessary.
    fn message(&self, message: Message) -> bool;

    /// Delivers a batch in order, and returns the number of messages that were dropped.
    fn messages(&self, messages: Vec<Message>) -> usize {
        messages.into_iter().filter_map(|message| (!self.message(message)).then_some(())).count()
    }

    /// Reports that a message to `id` was not delivered.
    fn unreachable(&self, id: MemberId);

    /// Reports that the streams from and to `id` have ended and that its port refuses connections,
    /// as happens when its process is gone. Each kind of stream reports this once, after its last
    /// message.
    fn gone(&self, _id: MemberId) {}

    /// Reports that sending a snapshot to `id` has succeeded or failed.
    fn snapshot_status(&self, id: MemberId, ok: bool);

    /// Reports that `peer` has rejected this member as removed from the cluster. It may be
    /// repeated.
    fn removed(&self, peer: MemberId);

    /// Whether this member waits for others to found a cluster with it, and has never had a leader.
    fn is_founding(&self) -> bool {
        false
    }

    /// Returns whether `id` has been removed from the cluster.
    fn is_removed(&self, id: MemberId) -> bool;

    /// Opens the destination for a snapshot at Raft index `index`. This and the receiver's methods
    /// are called on a thread that may block.
    fn receive_snapshot(
        &self,
        from: MemberId,
        index: RaftIndex,
    ) -> io::Result<Box<dyn SnapshotReceiver>>;

    /// Returns the backup timeline that an outgoing snapshot names.
    fn backup_timeline(&self) -> Option<String> {
        None
    }

    /// Reports that the snapshot at `index` is complete, before its message is delivered.
    /// `backup_timeline` is empty if its sender has named none.
    fn snapshot_saved(&self, _index: RaftIndex, _backup_timeline: &str) {}

    /// Runs `writer` on a thread that may block. A simulation has no threads, and runs it as a
    /// task.
    fn spawn_snapshot_writer(&self, writer: SnapshotWriter) -> JoinHandle<io::Result<u64>> {
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || runtime.block_on(writer))
    }
}

/// Advice for a member that was started as part of a new cluster while its peers already form one.
pub const JOIN_ADVICE: &str = "to join a running cluster, add this member to it with `etcdctl \
    member add`, move its data directory aside, and start it with \
    --initial-cluster-state=existing; to create a new cluster, start all members with the same \
    --initial-cluster and --initial-cluster-token; after a restore, all members need the source \
    and the --start-revision of the first one, so restore the others again with what its restore \
    printed";

/// Advice for members whose cluster IDs are siblings.
const RESTORE_ADVICE: &str = "these two members were restored from different data or with \
    different revision flags, or only one was restored with oxetcd's etcdutl; keep every data \
    directory; to finish the restore, stop all members, and restore each from the same file with \
    the same tool and flags; if a quorum already serves the data that you want, run `etcdctl \
    doctor` with all endpoints, which shows how the other member joins it";

/// Returns the advice to log with a cluster ID mismatch, if any applies. `theirs` is the peer's
/// header.
pub(crate) fn advice_on_mismatch(
    sink: &dyn Sink,
    own: ClusterId,
    theirs: &str,
) -> Option<&'static str> {
    match u64::from_str_radix(theirs, 16) {
        Ok(theirs) if own.is_sibling_of(ClusterId(theirs)) => Some(RESTORE_ADVICE),
        _ => sink.is_founding().then_some(JOIN_ADVICE),
    }
}

/// The destination of one snapshot. Dropping it without [`SnapshotReceiver::finish`] discards the
/// data.
pub trait SnapshotReceiver: Send {
    fn write(&mut self, chunk: Bytes) -> io::Result<()>;

    /// Makes the complete file durable under its final name.
    fn finish(self: Box<Self>) -> io::Result<()>;
}
