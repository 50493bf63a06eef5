//! Describes a large revision to the watchers that it matches (see [`crate::large`]).

use std::sync::Arc;

use api::{event::Changes, ids::Revision};

use super::WatchHub;
use crate::{
    delivery::{Delivery, Sink},
    group::Group,
    history::{History, HistoryError},
    large::{BATCH_BYTES, Large},
    watcher::{Slot, WatcherSpec},
};

/// Returns the changes before the first that does not list all its events.
pub(super) fn listed(changes: &[Changes]) -> &[Changes] {
    &changes[..changes.iter().take_while(|it| it.unlisted.is_none()).count()]
}

impl WatchHub {
    /// Describes a watcher's `count` events from `first` on.
    pub(super) fn large(
        &mut self,
        slot: Slot,
        first: Revision,
        count: usize,
        header_revision: i64,
    ) -> Delivery {
        let watcher = self.watcher(slot);
        let (watch_id, prev_kv) =
            (watcher.key.watch_id, watcher.spec.prev_kv && first.main > watcher.compacted);
        let spec = WatcherSpec { prev_kv, ..watcher.spec.clone() };
        let events = Arc::new(Large { header_revision, first, count, spec });
        if self.sending.len() == self.sending.capacity() {
            self.sending.retain(|large| large.strong_count() > 0);
        }
        self.sending.push(Arc::downgrade(&events));
        Delivery::Large { watch_id, events }
    }

    /// Goes over a revision once, and offers it to the watchers of `group`, or else to the synced ones.
    /// Returns those whose queue was full.
    pub(super) fn offer_unlisted(
        &mut self,
        main: i64,
        header_revision: i64,
        group: Option<&Group>,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<Vec<Slot>, HistoryError> {
        let (mut next, mut matches) = (Revision { main, sub: 0 }, vec![None; self.watchers.len()]);
        while let events @ [.., last] = &history.events_of(next, BATCH_BYTES)?[..] {
            next.sub = last.revision.sub + 1;
            for event in events {
                group.unwrap_or(&self.synced).matching(&event.key, |slot| {
                    let watcher = self.watcher(slot);
                    if watcher.cursor <= main && watcher.spec.admits(event) {
                        matches[slot.0 as usize].get_or_insert((event.revision, 0)).1 += 1;
                    }
                });
            }
        }
        let full = (0..).map(Slot).zip(matches).filter_map(|(slot, matched)| {
            let (first, count) = matched?;
            let delivery = self.large(slot, first, count, header_revision);
            (!self.offer_events(slot, delivery, sink)).then_some(slot)
        });
        Ok(full.collect())
    }
}
