//! Tracks the senders of the writes that this member has proposed and not applied yet.
//!
//! A write takes effect when it is applied, whether or not its call still waits. Its sender is
//! therefore registered before the proposal and looked up by the apply thread, so that a client
//! cannot hide a write by cancelling its call.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use api::{event::Changes, method::Method};
use parking_lot::Mutex;

/// The most writes that are tracked. A write that Raft has dropped is evicted when it becomes the
/// oldest.
const WRITES_MAX: usize = 65_536;

/// The requests that can change keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Put,
    DeleteRange,
    Txn,
    Revocation,
    /// A revocation that the leader has proposed because the lease expired.
    Expiry,
}

impl WriteKind {
    /// Returns the method by which the audit log's filters select it.
    pub(super) fn method(self) -> Method {
        match self {
            WriteKind::Put => Method::Put,
            WriteKind::DeleteRange => Method::DeleteRange,
            WriteKind::Txn => Method::Txn,
            WriteKind::Revocation | WriteKind::Expiry => Method::LeaseRevoke,
        }
    }

    /// Returns the method in the audit log and in the history of a key.
    pub(crate) fn name(self) -> &'static str {
        match self {
            WriteKind::Put => "KV/Put",
            WriteKind::DeleteRange => "KV/DeleteRange",
            WriteKind::Txn => "KV/Txn",
            WriteKind::Revocation => "Lease/LeaseRevoke",
            WriteKind::Expiry => "Lease/Expire",
        }
    }
}

/// A write and its sender.
pub(crate) struct Write {
    pub(crate) client: Arc<str>,
    /// The certificate or address of the client's connection.
    pub(crate) origin: Arc<str>,
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) kind: WriteKind,
    /// The lease that it revokes.
    pub(crate) lease: Option<i64>,
    /// Whether an audited call waits for it, and will report its changes.
    pub(crate) is_awaited: bool,
}

/// The writes by request ID, with the changes of those that are applied and still awaited.
#[derive(Default)]
pub(crate) struct Writes(Mutex<BTreeMap<u64, (Write, Option<Changes>)>>);

impl Writes {
    /// Registers a write that is about to be proposed.
    pub(crate) fn proposed(&self, id: u64, write: Write) {
        let mut writes = self.0.lock();
        if writes.len() == WRITES_MAX {
            writes.pop_first();
        }
        writes.insert(id, (write, None));
    }

    /// Notes the result of a request, and passes its write to `attribute` if it has changed keys.
    /// Returns the write if no call will report those changes.
    pub(crate) fn applied(
        &self,
        id: u64,
        changes: Option<&Changes>,
        attribute: impl FnOnce(&Write, &Changes),
    ) -> Option<Write> {
        let mut writes = self.0.lock();
        let ((write, _), changes) = writes.remove(&id).zip(changes)?;
        attribute(&write, changes);
        if !write.is_awaited {
            return Some(write);
        }
        writes.insert(id, (write, Some(changes.clone())));
        None
    }

    /// Notes that the call of a write has stopped waiting. Returns the write if it has already
    /// changed keys.
    pub(crate) fn release(&self, id: u64) -> Option<(Write, Changes)> {
        let mut writes = self.0.lock();
        let (write, changes) = writes.remove(&id)?;
        let Some(changes) = changes else {
            writes.insert(id, (Write { is_awaited: false, ..write }, None));
            return None;
        };
        Some((write, changes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changes_of_an_abandoned_write_are_reported_once_in_either_order() {
        let writes = Writes::default();
        let changes = Changes { revision: 2, events: [].into(), unlisted: None };
        for id in [1, 2, 3] {
            let write = Write {
                client: "user:a".into(),
                origin: "addr:local".into(),
                remote: None,
                kind: WriteKind::Put,
                lease: None,
                is_awaited: true,
            };
            writes.proposed(id, write);
        }
        let mut attributed = 0;
        let mut apply = |id, changes| writes.applied(id, changes, |_, _| attributed += 1).is_some();
        assert!(writes.release(1).is_none() && apply(1, Some(&changes)));
        assert!(!apply(2, Some(&changes)) && writes.release(2).is_some());
        assert!(!apply(3, None) && writes.release(3).is_none());
        assert!(!apply(4, Some(&changes)));
        assert!(attributed == 2 && writes.0.lock().is_empty());
    }
}
