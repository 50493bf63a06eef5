//! The recorded watch streams.

use bytes::Bytes;

use super::operation::{Event, Kv};

/// One watcher's create request, and the messages that it received until its stream closed.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// Identifies the watcher and its member in reports.
    pub name: String,
    pub key: Bytes,
    /// The end of the range, as in a [`super::Step`].
    pub end: Bytes,
    /// 0 starts at the revision after the watcher's creation.
    pub start_revision: i64,
    pub no_put: bool,
    pub no_delete: bool,
    pub prev_kv: bool,
    pub messages: Vec<Message>,
    /// The recorder waited for all events up to this revision, so none may be missing. 0 if it did
    /// not wait.
    pub complete_to: i64,
}

#[derive(Clone, Debug)]
pub struct Message {
    /// The time of arrival.
    pub at: u64,
    /// The revision in its header.
    pub revision: i64,
    pub kind: Kind,
    /// Empty unless the kind is [`Kind::Events`].
    pub events: Vec<Watched>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Created,
    /// If `more` is set, this is a fragment, and its last revision may continue in the next
    /// message.
    Events {
        more: bool,
    },
    /// All events up to the revision in the header have been sent.
    Progress,
    /// If the requested revisions were compacted, `compacted` is the compacted revision, and
    /// otherwise 0.
    Canceled {
        compacted: i64,
    },
}

/// An event, with the previous key-value if that was requested and is available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    pub event: Event,
    pub prev: Option<Kv>,
}
