//! The changes that a write produces in `mvcc`, and that watchers receive.

use std::sync::Arc;

use bytes::Bytes;

use crate::{ids::Revision, kv::RawKeyValue};

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The key was created or updated.
    Put,
    /// The key was deleted.
    Delete,
}

/// One change of one key. Cloning shares the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Put or delete.
    pub kind: EventKind,
    /// The changed key.
    pub key: Bytes,
    /// The key-value that watchers receive. For a deletion, it has only the key and `mod_revision`.
    pub kv: RawKeyValue,
    /// The revision of this change. Its main revision is that of its transaction.
    pub revision: Revision,
    /// The revision of the version that this change's transaction replaced or deleted. It is `None`
    /// if there was none, or if this change creates the key.
    pub prev: Option<Revision>,
}

/// All changes of one transaction, ordered by sub revision. There is at least one.
#[derive(Clone, Debug)]
pub struct Changes {
    /// The main revision of the transaction.
    pub revision: i64,
    /// The changes except for the `unlisted` ones. All receivers share them.
    pub events: Arc<[Event]>,
    /// The deletions that are too many to hold in memory. They are read from the store in pages.
    pub unlisted: Option<Box<Unlisted>>,
}

impl Changes {
    /// Returns the number of changes, whether they are listed or not.
    pub fn count(&self) -> usize {
        self.events.len() + self.unlisted.as_ref().map_or(0, |unlisted| unlisted.count)
    }
}

/// A summary of deletions.
#[derive(Clone, Debug, Default)]
pub struct Unlisted {
    /// The number of deletions.
    pub count: usize,
    /// The lowest deleted key.
    pub lowest: Vec<u8>,
    /// The highest deleted key.
    pub highest: Vec<u8>,
}

impl Unlisted {
    /// Adds the deletion of `key`.
    pub fn add(&mut self, key: &[u8]) {
        if self.count == 0 || *key < *self.lowest {
            key.clone_into(&mut self.lowest);
        }
        if *key > *self.highest {
            key.clone_into(&mut self.highest);
        }
        self.count += 1;
    }
}
