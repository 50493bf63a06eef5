//! What a watcher asked for and was sent.

use bytes::Bytes;

use super::operation::{Event, Kv};

/// What one watcher asked for and was sent, until its stream ended.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// For messages: which watcher of which member.
    pub name: String,
    /// First key.
    pub key: Bytes,
    /// First key behind the range, as in a [`super::Step`].
    pub end: Bytes,
    /// From which revision on; 0: from the moment of its creation.
    pub start_revision: i64,
    /// Puts were not asked for.
    pub no_put: bool,
    /// Deletions were not asked for.
    pub no_delete: bool,
    /// The pairs before changes were asked for.
    pub prev_kv: bool,
    /// What came, in order.
    pub messages: Vec<Message>,
    /// The recorder waited until the watcher had to have everything up to this revision; 0: it did
    /// not.
    pub complete_to: i64,
}

/// One message of a watch stream.
#[derive(Clone, Debug)]
pub struct Message {
    /// When it came.
    pub at: u64,
    /// The revision in its header.
    pub revision: i64,
    /// What it is.
    pub kind: Kind,
    /// The events, of [`Kind::Events`] only.
    pub events: Vec<Watched>,
}

/// What a message is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The watcher exists now.
    Created,
    /// Events; with `more` the rest of the last revision comes in the next message.
    Events {
        /// Whether this is a fragment that others follow.
        more: bool,
    },
    /// Everything up to the revision in the header has come.
    Progress,
    /// The end; `compacted` is not 0 when the wanted revisions are gone.
    Canceled {
        /// The revision up to which history is gone.
        compacted: i64,
    },
}

/// An event with the pair before it, when that was asked for and known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The event.
    pub event: Event,
    /// What was there before.
    pub prev: Option<Kv>,
}
