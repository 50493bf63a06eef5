//! The framing of the message stream: an 8-byte big-endian length followed by a protobuf message.
//! The same frame precedes the database on `/raft/snapshot`.

use api::raftpb::Message;
use prost::Message as _;

use super::{Error, Input, MESSAGE_BYTES_MAX, Output};

pub fn encode_message(message: &Message, out: &mut Output) {
    let size = message.encoded_len();
    out.put_u64(size as u64);
    message.encode_raw(out.reserve(size));
}

#[derive(Debug)]
pub struct MessageDecoder {
    limit: u64,
    /// The size of the current frame, once its length prefix has been read.
    size: Option<usize>,
}

impl Default for MessageDecoder {
    fn default() -> MessageDecoder {
        MessageDecoder::with_limit(MESSAGE_BYTES_MAX)
    }
}

impl MessageDecoder {
    pub fn with_limit(limit: u64) -> MessageDecoder {
        MessageDecoder { limit, size: None }
    }

    /// Returns the next message, or `None` if more bytes are needed. After an error, the stream is
    /// unusable.
    pub fn decode(&mut self, input: &mut Input) -> Result<Option<Message>, Error> {
        let size = match self.size {
            Some(size) => size,
            None => {
                let Some(size) = input.take_u64() else { return Ok(None) };
                frame_size(size, self.limit)?
            }
        };
        self.size = Some(size);
        let Some(bytes) = input.take(size) else { return Ok(None) };
        self.size = None;
        Ok(Some(Message::decode(bytes)?))
    }
}

/// Checks a length prefix against the limit.
pub(super) fn frame_size(claimed: u64, limit: u64) -> Result<usize, Error> {
    if claimed > limit {
        return Err(Error::LimitExceeded);
    }
    usize::try_from(claimed).map_err(|_| Error::LimitExceeded)
}
