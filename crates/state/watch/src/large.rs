//! The events of one revision that are too large to be held in memory for a watcher.
//!
//! A revision cannot be split over deliveries, and a deletion with its previous values can be as
//! large as the key space. The hub therefore delivers only a description, and the stream reads the
//! events from history while it sends them.

use std::{sync::Arc, vec::IntoIter};

use api::{event::Event, ids::Revision, mvccpb};

use crate::{
    chunk::{memory_of, replaced_by, wire_form},
    history::{History, HistoryError},
    matches::Matches,
    watcher::WatcherSpec,
};

/// Describes the events of one revision for one watcher. The hub keeps them from being compacted
/// for as long as this exists.
#[derive(Clone, Debug, PartialEq)]
pub struct Large {
    pub header_revision: i64,
    /// The position of the first event.
    pub first: Revision,
    /// The number of events that the watcher receives.
    pub count: usize,
    pub spec: WatcherSpec,
    pub(crate) matches: Matches,
}

/// Reads the events of a [`Large`] piece by piece.
#[derive(Debug)]
pub struct Pieces {
    large: Arc<Large>,
    batch: IntoIter<Event>,
    /// The sub revision after `batch`.
    next: i64,
    left: usize,
}

impl Pieces {
    pub fn new(large: &Arc<Large>) -> Pieces {
        Pieces {
            large: large.clone(),
            batch: IntoIter::default(),
            next: large.first.sub,
            left: large.count,
        }
    }

    pub fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Reads the next events without their previous values, unless some are left from before.
    pub fn fill(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        while self.left > 0 && self.batch.as_slice().is_empty() {
            let batch = self.large.matches.read(&mut self.next, &self.large.spec, history)?;
            let compact_revision = self.large.first.main + 1;
            self.batch = batch.ok_or(HistoryError::Compacted { compact_revision })?.into_iter();
        }
        Ok(())
    }

    /// Returns the revisions of some previous values that are needed next.
    pub fn next_values(&self) -> impl Iterator<Item = Revision> {
        self.batch
            .as_slice()
            .iter()
            .take_while(|_| self.large.spec.prev_kv)
            .filter_map(|it| it.prev)
    }

    /// Reads the next events until they take `bytes` of memory, or another one has to wait for the
    /// disk.
    pub fn read(
        &mut self,
        history: &dyn History,
        bytes: usize,
    ) -> Result<Vec<mvccpb::Event>, HistoryError> {
        let mut events = Vec::new();
        let mut taken = 0;
        while self.left > 0 && taken < bytes {
            self.fill(history)?;
            let spec = &self.large.spec;
            let next = self.batch.as_slice().first().filter(|_| spec.prev_kv && taken > 0);
            if next.is_some_and(|next| history.first_uncached(&mut next.prev.into_iter()).is_some())
            {
                break;
            }

            let event = self.batch.next().expect("the batch was filled");
            debug_assert_eq!(event.revision.main, self.large.first.main, "pieces share a revision");
            let prev_kv = match replaced_by(&event, history).filter(|_| spec.prev_kv) {
                Some(prev) => history.values(&[prev], 0)?.pop().flatten(),
                None => None,
            };
            let event = wire_form(&event, prev_kv);
            taken += memory_of(&event);
            events.push(event);
            self.left -= 1;
        }
        Ok(events)
    }
}
