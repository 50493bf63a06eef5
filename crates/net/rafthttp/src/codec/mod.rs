//! Encodes and decodes the frames of the peer protocol, without I/O (`docs/internals/spec/http.md`,
//! section 4.3).
//!
//! Decoders take chunks as they arrive, and keep incomplete frames. Their memory use depends on the
//! bytes received, not on a length that the peer announces. Encoders do not copy large payloads.

mod input;
mod message;
mod msgappv2;
mod output;
#[cfg(test)]
mod tests;

use api::raftpb::{Message, MessageType};

pub use input::Input;
pub use message::{MessageDecoder, encode_message};
pub use msgappv2::{MsgAppV2Decoder, MsgAppV2Encoder};
pub use output::Output;

/// The largest message that a stream carries.
pub const MESSAGE_BYTES_MAX: u64 = 512 * 1024 * 1024;
/// The largest message that may precede the database on `/raft/snapshot`.
pub const SNAPSHOT_MESSAGE_BYTES_MAX: u64 = 64 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to parse type {0} in msgappv2 stream")]
    UnknownType(u8),
    #[error("rafthttp: error limit exceeded")]
    LimitExceeded,
    #[error("failed to unmarshal Raft message: {0}")]
    Malformed(#[from] prost::DecodeError),
}

/// Returns the message that keeps an idle stream alive. It has no sender, unlike Raft's heartbeats.
pub fn link_heartbeat() -> Message {
    Message { r#type: MessageType::MsgHeartbeat as i32, ..Message::default() }
}

pub fn is_link_heartbeat(message: &Message) -> bool {
    message.r#type == MessageType::MsgHeartbeat as i32 && message.from == 0 && message.to == 0
}
