//! Counts the watchers of a stream against the memory budget of its connection.

use std::{collections::HashMap, sync::Arc};

use api::{error::Error, range::KeyRange};
use member_runtime::calls::{Connection, Need, Reservation};
use watch::request::Action;

/// The memory of one watcher apart from its keys.
const WATCHER_BYTES: usize = 512;

/// The memory that the watchers of one stream have reserved.
pub(super) struct WatcherMemory {
    pub(super) connection: Arc<Connection>,
    /// The memory of the watcher that is being created.
    next: Option<Reservation>,
    of_watchers: HashMap<i64, Reservation>,
}

impl WatcherMemory {
    pub(super) fn new(connection: Arc<Connection>) -> WatcherMemory {
        WatcherMemory { connection, next: None, of_watchers: HashMap::new() }
    }

    pub(super) fn reserve(&mut self, range: &KeyRange) -> Result<(), Error> {
        let end = if let KeyRange::Span(_, end) = range { end.len() } else { 0 };
        let memory = self.next.insert(self.connection.hold(0));
        let bytes = WATCHER_BYTES + range.start().len() + end;
        memory.grow_to(bytes, Need::Lasting).map_err(|_| Error::TooManyRequests)
    }

    pub(super) fn follow(&mut self, action: &Action) {
        match action {
            Action::Create { watch_id, .. } => {
                self.of_watchers.extend(self.next.take().map(|memory| (*watch_id, memory)));
            }
            Action::Cancel { watch_id } => drop(self.of_watchers.remove(watch_id)),
            _ => {}
        }
    }
}
