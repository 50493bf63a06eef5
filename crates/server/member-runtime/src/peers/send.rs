//! Sends the backend to a follower that is too far behind for the Raft log. `member_core::transfer`
//! decides what is sent, and this module paces it.

use std::io;

use api::{ids::MemberId, raftpb::Message};
use bytes::Bytes;
use member_core::transfer::Outgoing;
use rafthttp::SnapshotBody;

use crate::{
    common::{NodeEvent, Pacer},
    disk::{self, space},
    handle::Handle,
};

/// The error of an aborted transfer. The follower then gets a new snapshot.
const TOO_SLOW: &str = "the transfer was so slow that it prevented too much free space \
                        in the backend from being reused";

/// The rate in bytes per second at which the backend is scanned to plan the snapshot. Without a
/// limit, the scan would occupy a whole CPU.
const PLAN_RATE: f64 = (256 << 20) as f64;

/// Chunks that may wait for the connection.
const CHUNKS_MAX: usize = 16;

/// Starts sending a snapshot to the recipient of `message`. Raft is always notified of the outcome.
pub(super) fn snapshot(handle: &Handle, message: Message) {
    let to = MemberId(message.to);
    let tasks = handle.tasks().clone();
    let handle = handle.clone();
    tasks.spawn_blocking(move || {
        if let Err(error) = send(&handle, message) {
            tracing::warn!("remote-peer-id" = %to, %error, "failed to send database snapshot");
            handle.node_inbox.push_always(NodeEvent::SnapshotStatus { to, delivered: false });
        }
    });
}

/// Passes the transfer to the transport, and feeds it from this thread, which holds the read
/// transaction.
fn send(handle: &Handle, mut message: Message) -> io::Result<()> {
    let flush = || disk::flush(&handle.store);
    let outgoing = Outgoing::open(&*handle.store.backend, handle.cluster(), flush)?;
    let mut pacer = Pacer::at_rate(PLAN_RATE);
    let image = outgoing.image(&mut |bytes| pacer.pass(handle.progress().stopping(), bytes))?;
    message.snapshot = Some(outgoing.snapshot.clone());
    let Some(transport) = handle.status.network.transport() else {
        return Err(io::ErrorKind::NotConnected.into());
    };
    let (feed, chunks) = tokio::sync::mpsc::channel(CHUNKS_MAX);
    let body = SnapshotBody::new(tokio_stream::wrappers::ReceiverStream::new(chunks));
    transport.send_snapshot(message, image.bytes(), body);
    // If the receiver disconnects, the feed fails, and the transport reports that to Raft.
    let mut pacer = Pacer::over(image.bytes());
    let mut send = |chunk: Bytes| {
        pacer.pass(handle.progress().stopping(), chunk.len());
        if space::keeper::pins_too_much(&handle.store, outgoing.view()) {
            return Err(io::Error::other(TOO_SLOW));
        }
        feed.blocking_send(Ok(chunk)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    };
    if let Err(error) = image.write(&mut send) {
        tracing::warn!(%error, "aborted sending a database snapshot");
        // Otherwise the receiver could mistake the partial data for a complete snapshot.
        let _disconnected = feed.blocking_send(Err(io::Error::other(error.to_string())));
    }
    Ok(())
}
