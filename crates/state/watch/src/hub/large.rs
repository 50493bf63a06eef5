//! Serves large revisions at a cost of their events plus their watchers.
//!
//! A stream's queue takes only some of its watchers' responses at a time. The hub therefore goes
//! over a large revision once, and notes for each watcher where its events are ([`Matches`]). When
//! a watcher's turn comes, the hub reads just those if they are few, and otherwise describes them
//! to the stream (see [`crate::large`]).

use std::sync::Arc;

use api::{
    event::{Changes, Event},
    ids::Revision,
};

use super::WatchHub;
use crate::{
    chunk::Chunk,
    delivery::{Delivery, Sink},
    group::Group,
    history::{History, HistoryError},
    large::Large,
    matches::{Matches, PAGE_BYTES},
    watcher::{Located, Slot, WatcherSpec},
};

/// Returns the changes before the first that does not list all its events.
pub(super) fn listed(changes: &[Changes]) -> &[Changes] {
    &changes[..changes.iter().take_while(|it| it.unlisted.is_none()).count()]
}

impl WatchHub {
    /// Describes a watcher's events of one revision. There must be at least one.
    pub(super) fn large(&mut self, slot: Slot, matches: Matches, header_revision: i64) -> Delivery {
        let watcher = self.watcher(slot);
        let watch_id = watcher.key.watch_id;
        let prev_kv = watcher.spec.prev_kv && matches.main > watcher.compacted;
        let spec = WatcherSpec { prev_kv, ..watcher.spec.clone() };
        let first = matches.starts().next().expect("watch hub: a delivery has an event");
        let events =
            Arc::new(Large { header_revision, first, count: matches.count, spec, matches });
        if self.sending.len() == self.sending.capacity() {
            self.sending.retain(|large| large.strong_count() > 0);
            self.sending.reserve(self.sending.len());
        }
        self.sending.push(Arc::downgrade(&events));
        Delivery::Large { watch_id, events }
    }

    /// Goes over a revision once, and returns the matches of the group's watchers by slot.
    fn scan(
        &self,
        changes: &Changes,
        group: &Group,
        history: &dyn History,
    ) -> Result<Vec<Option<Matches>>, HistoryError> {
        let main = changes.revision;
        let mut all = vec![None; self.watchers.len()];
        let mut visit = |event: &Event| {
            group.matching(&event.key, |slot| {
                let watcher = self.watcher(slot);
                if watcher.cursor <= main && watcher.spec.admits(event) {
                    let matches = all[slot.0 as usize].get_or_insert_with(|| Matches::new(main));
                    matches.add(event.revision.sub);
                }
            });
        };

        if changes.unlisted.is_none() {
            changes.events.iter().for_each(visit);
            return Ok(all);
        }

        let mut next = Revision { main, sub: 0 };
        while let events @ [.., last] = &history.events_of(next, PAGE_BYTES)?[..] {
            next.sub = last.revision.sub + 1;
            events.iter().for_each(&mut visit);
        }
        Ok(all)
    }

    /// Offers a revision with unlisted events to the synced watchers.
    pub(super) fn dispatch_unlisted(
        &mut self,
        changes: &Changes,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<(), HistoryError> {
        for (slot, matches) in (0..).map(Slot).zip(self.scan(changes, &self.synced, history)?) {
            let Some(matches) = matches else { continue };
            if !self.offer_matches(slot, &matches, history, sink) {
                self.unsync(slot, changes.revision);
                let located = Located { matches, is_read_whole: false };
                self.watcher_mut(slot).located = Some(Box::new(located));
            }
        }
        Ok(())
    }

    /// Prepares the first large revision of a read for all watchers that will reach it, unless that
    /// was done for `reader`, whose read it is.
    pub(super) fn locate(
        &mut self,
        read: &[Changes],
        reader: Slot,
        history: &dyn History,
    ) -> Result<(), HistoryError> {
        let events_max = self.budget.max_revisions;
        let large = read.iter().find(|it| it.unlisted.is_some() || it.events.len() > events_max);
        let Some(large) = large else { return Ok(()) };

        let needs_it = |slot: &Slot| self.watcher(*slot).needs_locating(large.revision);
        if !needs_it(&reader) {
            return Ok(());
        }

        // One pass over the revision serves all of them.
        let slots: Vec<Slot> = self.scheduler.waiting().filter(needs_it).collect();
        let mut group = Group::new();
        for slot in &slots {
            group.add(&self.watcher(*slot).spec.range, *slot);
        }

        let mut all = self.scan(large, &group, history)?;
        for slot in slots {
            let matches = all[slot.0 as usize].take().unwrap_or(Matches::new(large.revision));
            let is_read_whole = large.unlisted.is_none() && !self.are_few(&matches);
            self.watcher_mut(slot).located = Some(Box::new(Located { matches, is_read_whole }));
        }
        Ok(())
    }

    fn are_few(&self, matches: &Matches) -> bool {
        matches.width() <= self.budget.max_revisions.div_ceil(4)
    }

    /// Offers a watcher its events of one revision. Returns false if it has to wait.
    pub(super) fn offer_matches(
        &mut self,
        slot: Slot,
        matches: &Matches,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> bool {
        if self.scheduler.is_blocked(self.watcher(slot).key.stream) {
            return false;
        }
        let Some(events) = self.read_few(slot, matches, history) else {
            let delivery = self.large(slot, matches.clone(), matches.main);
            return self.offer_events(slot, delivery, sink);
        };
        let positions = Vec::from_iter(0..events.len() as u32);
        let changes = [Changes { revision: matches.main, events: events.into(), unlisted: None }];
        self.deliver(slot, &positions, matches.main, &mut Chunk::new(&changes, history), sink)
            .is_ok()
    }

    /// Reads a watcher's events if they are few, small and in memory. The stream reads all others
    /// itself, and reports any error to its client.
    fn read_few(&self, slot: Slot, matches: &Matches, history: &dyn History) -> Option<Vec<Event>> {
        if !self.are_few(matches) || history.first_uncached(&mut matches.starts()).is_some() {
            return None;
        }
        let mut events = Vec::new();
        let mut next = 0;
        let mut bytes = 0;
        while let Some(page) = matches.read(&mut next, &self.watcher(slot).spec, history).ok()? {
            bytes += page.iter().map(|event| event.kv.0.len()).sum::<usize>();
            if bytes > PAGE_BYTES {
                return None;
            }
            events.extend(page);
        }
        Some(events)
    }
}
