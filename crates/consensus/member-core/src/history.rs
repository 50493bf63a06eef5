//! Gives the watch hub access to the MVCC history: the events since a revision, and previous
//! values.

use api::{
    event::{Changes, Event},
    ids::Revision,
    kv::RawKeyValue,
    range::KeyRange,
};
use mvcc::{ReadError, Store};
use watch::history::{History, HistoryError};

#[derive(Clone, Copy)]
pub struct StoreHistory<'a> {
    store: &'a Store,
    fail: fn(&ReadError) -> !,
}

impl<'a> StoreHistory<'a> {
    /// `fail` stops the member if the backend cannot be read at all.
    pub fn new(store: &'a Store, fail: fn(&ReadError) -> !) -> StoreHistory<'a> {
        StoreHistory { store, fail }
    }

    fn error(&self, error: ReadError) -> HistoryError {
        match error {
            ReadError::Compacted => {
                HistoryError::Compacted { compact_revision: self.store.compact_revision() }
            }
            error => HistoryError::Failed(Box::new(error)),
        }
    }
}

impl History for StoreHistory<'_> {
    fn revision(&self) -> i64 {
        self.store.revision()
    }

    fn compact_revision(&self) -> i64 {
        self.store.compact_revision()
    }

    fn oldest_revision(&self) -> i64 {
        self.store.oldest_watchable()
    }

    fn events(
        &self,
        from: i64,
        max_revisions: usize,
        max_bytes: usize,
        is_watched: &dyn Fn(&[u8]) -> bool,
        with_prev: bool,
    ) -> Result<Vec<Changes>, HistoryError> {
        let events =
            self.store.watched_events(from, max_revisions, max_bytes, is_watched, with_prev);
        events.map_err(|error| self.error(error))
    }

    fn events_of(&self, from: Revision, max_bytes: usize) -> Result<Vec<Event>, HistoryError> {
        self.store.events_of(from, max_bytes).map_err(|error| self.error(error))
    }

    fn next_change(&self, range: &KeyRange, from: i64, keys_max: usize) -> Option<i64> {
        self.store.next_change(range, from, keys_max)
    }

    fn first_uncached(&self, revisions: &mut dyn Iterator<Item = Revision>) -> Option<Revision> {
        self.store.first_uncached(revisions)
    }

    fn values(
        &self,
        at: &[Revision],
        max_bytes: usize,
    ) -> Result<Vec<Option<RawKeyValue>>, HistoryError> {
        match self.store.values(at, max_bytes) {
            Ok(values) => Ok(values),
            Err(ReadError::Compacted | ReadError::Future) => Ok(vec![None]),
            Err(ReadError::Storage(error)) if error.is_corruption() => {
                Err(self.error(ReadError::Storage(error)))
            }
            Err(error) => (self.fail)(&error),
        }
    }
}
