//! The other members: the transport, what comes from it and what goes into it.
//!
//! The transport holds this member (its `Sink`) and the member holds the transport:
//! [`connections::Connections::stop`] ends both the connections and the circle.

pub mod connections;
mod members;
pub mod receive;
mod send;
mod sink;

use api::raftpb::{Message, MessageType};

pub use members::member_corrections;
pub use receive::{received_path, remove_temporary};
pub(crate) use sink::MemberSink;

use crate::handle::Handle;

/// Sends what raft has to say. A snapshot goes its own way, beside everything else.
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
    handle.observers().v2_stats().sent(&messages, sink::size_of_message);
    handle.network().send(messages);
}
