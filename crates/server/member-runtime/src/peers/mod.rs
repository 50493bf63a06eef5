//! Connects the node thread to the peer transport, in both directions.
//!
//! The transport holds this member as its `Sink`, and the member holds the transport.
//! `Connections::stop` closes the connections and breaks that reference cycle.

pub mod client;

mod members;
mod send;
mod sink;
pub mod versions;

use api::raftpb::{Message, MessageType};
use parking_lot::Mutex;

pub use member_core::transfer::received::{self, received_path, remove_temporary};
pub use members::member_corrections;
pub(crate) use sink::MemberSink;

use crate::handle::Handle;

/// Held while a received database and its checksum are replaced or compared. Two leaders can send
/// different files for one index at the same time.
pub(crate) static RECEIVED_FILES: Mutex<()> = Mutex::new(());

/// Sends Raft messages. Each snapshot is transferred separately, so that it does not delay other
/// messages.
pub fn send(handle: &Handle, mut messages: Vec<Message>) {
    if messages.iter().any(|message| message.r#type == MessageType::MsgSnap as i32) {
        let (snapshots, others): (Vec<_>, Vec<_>) = std::mem::take(&mut messages)
            .into_iter()
            .partition(|message| message.r#type == MessageType::MsgSnap as i32);
        messages = others;
        for snapshot in snapshots {
            send::snapshot(handle, snapshot);
        }
    }
    handle.observers().v2_stats.sent(&messages, sink::size_of_message);
    handle.status.network.send(messages);
}
