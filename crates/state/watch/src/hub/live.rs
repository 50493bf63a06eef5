//! Delivers changes to synced watchers as they are applied.
//!
//! The changes of one batch are delivered together. A watcher gets one message per batch, not one
//! per transaction as in etcd, so a burst of small writes does not fill its queue.

use api::{event::Changes, ids::Revision};
use mutants::{Mutant, is_on};

use super::{Budget, WatchHub, large::listed};
use crate::{
    chunk::Chunk,
    delivery::Sink,
    history::{History, HistoryError},
    watcher::{Slot, State},
};

/// The most events plus matching watchers for which a batch counts as light.
const LIGHT_WORK_MAX: usize = 16;
/// The most bytes of events for which a batch counts as light.
const LIGHT_BYTES_MAX: usize = 64 << 10;
/// The most matches of events and watchers that are collected at once. There can be as many as
/// their product, so watchers with further matches select their events one watcher at a time.
const HITS_MAX: usize = if cfg!(test) { 8 } else { 1 << 19 };

impl WatchHub {
    /// Delivers applied changes, which must be in order. Revisions that the hub has seen are
    /// skipped. From a gap or an unlisted event on, the rest
    /// is left to be read from history.
    pub fn notify(&mut self, changes: &[Changes], history: &dyn History, sink: &mut dyn Sink) {
        let seen = changes.partition_point(|change| change.revision <= self.revision);
        let unseen = &changes[seen..];
        if self.behind || unseen.is_empty() {
            return;
        }
        let expected = self.revision + 1..;
        let next =
            listed(unseen).iter().zip(expected).take_while(|(change, at)| change.revision == *at);
        let next = next.count();
        self.behind = next < unseen.len();
        self.dispatch(&unseen[..next], history, sink);
    }

    /// Returns whether [`WatchHub::notify`] is cheap for these changes. It is if there are no
    /// watchers, or if a few small events match a few watchers and every previous value that they
    /// need is `in_memory`.
    pub fn is_light(&self, changes: &[Changes], in_memory: impl Fn(Revision) -> bool) -> bool {
        if !self.has_watchers() {
            return true;
        }
        let mut work = 0;
        let mut bytes = 0;
        changes.iter().flat_map(|change| change.events.iter()).all(|event| {
            work += 1 + self.synced.count(&event.key);
            bytes += event.kv.0.len();
            work <= LIGHT_WORK_MAX
                && bytes <= LIGHT_BYTES_MAX
                && event.prev.is_none_or(|prev| !self.wants_prev_kv(&event.key) || in_memory(prev))
        })
    }

    fn wants_prev_kv(&self, key: &[u8]) -> bool {
        let mut wants = false;
        self.synced.matching(key, |slot| wants |= self.watcher(slot).spec.prev_kv);
        wants
    }

    fn has_watchers(&self) -> bool {
        self.watchers.len() > self.free.len()
    }

    /// Reports that the store is at `revision`, and that `notify` will miss some changes because a
    /// queue was full or a snapshot was installed. The hub reads them from history, or reports them
    /// as compacted, so no watcher silently misses events.
    pub fn lagged(&mut self, revision: i64) {
        self.behind |= revision > self.revision;
        if is_on(Mutant::WatchBack) {
            self.behind = true;
            self.revision = (self.revision - 3).max(1);
        }
    }

    /// Advances the hub by one read from history.
    pub(super) fn advance(
        &mut self,
        history: &dyn History,
        sink: &mut dyn Sink,
    ) -> Result<(), HistoryError> {
        let current = history.revision();

        if !self.has_watchers() {
            self.revision = current;
        } else if current > self.revision {
            let from = self.revision + 1;
            let Budget { max_revisions, max_bytes, .. } = self.budget;
            let is_watched = |key: &[u8]| self.synced.covers(key);
            let with_prev = self.with_prev_kv > 0;
            let changes = history.events(from, max_revisions, max_bytes, &is_watched, with_prev)?;
            self.dispatch(listed(&changes), history, sink);
            if changes.is_empty() {
                self.revision = current;
            } else if let Some(unlisted) = changes.get(listed(&changes).len()) {
                self.dispatch_unlisted(unlisted, history, sink)?;
                self.revision = unlisted.revision;
            }
        }

        self.behind &= self.revision < current;
        Ok(())
    }

    /// Moves the hub past compacted history. The synced watchers that needed it start waiting, and
    /// will be notified of the compaction.
    pub(super) fn skip_to(&mut self, compact_revision: i64) {
        let next = self.revision + 1;
        assert!(compact_revision > next, "watch hub: history after a compaction is refused");
        for index in 0..self.watchers.len() {
            let Some(watcher) = &self.watchers[index] else { continue };
            let cursor = watcher.cursor.max(next);
            if watcher.state == State::Synced && cursor < compact_revision {
                self.unsync(Slot(index as u32), cursor);
            }
        }
        self.revision = compact_revision - 1;
    }

    /// Delivers the changes that follow the hub's revision, in runs that fit in one delivery.
    fn dispatch(&mut self, changes: &[Changes], history: &dyn History, sink: &mut dyn Sink) {
        if !self.has_watchers() {
            self.revision = changes.last().map_or(self.revision, |last| last.revision);
            return;
        }
        let mut rest = changes;
        while !rest.is_empty() {
            let (run, after) = rest.split_at(self.run_length(rest));
            self.dispatch_run(run, history, sink);
            rest = after;
        }
    }

    /// Returns how many of these changes fit in one delivery.
    fn run_length(&self, changes: &[Changes]) -> usize {
        let mut bytes = 0;
        let fitting = changes.iter().take(self.budget.max_revisions).take_while(|change| {
            bytes += change.events.iter().map(|event| event.kv.0.len()).sum::<usize>();
            bytes <= self.budget.max_bytes
        });
        fitting.count().max(1)
    }

    /// Offers one run to every synced watcher that it matches.
    fn dispatch_run(&mut self, run: &[Changes], history: &dyn History, sink: &mut dyn Sink) {
        let last = run.last().expect("a run is not empty").revision;
        let mut chunk = Chunk::new(run, history);
        let (hits, has_more) = self.match_synced(&chunk);

        let mut positions = Vec::new();
        for hits in hits.chunk_by(|a, b| a.0 == b.0) {
            let slot = hits[0].0;
            if has_more.get(slot.0 as usize) != Some(&true) {
                positions.clear();
                positions.extend(hits.iter().map(|(_, position)| *position));
                self.deliver_or_unsync(slot, &positions, last, &mut chunk, sink);
            }
        }

        for (slot, _) in (0..).map(Slot).zip(has_more).filter(|(_, has_more)| *has_more) {
            let positions = chunk.select(self.watcher(slot));
            self.deliver_or_unsync(slot, &positions, last, &mut chunk, sink);
        }
        self.revision = last;
    }

    /// Returns the sorted pairs of a synced watcher and the position of one of its events. Also
    /// returns, by slot, which watchers have events that did not fit into [`HITS_MAX`] pairs.
    fn match_synced(&self, chunk: &Chunk<'_>) -> (Vec<(Slot, u32)>, Vec<bool>) {
        let mut hits = Vec::new();
        let mut has_more = Vec::new();
        for (position, event) in chunk.events.iter().enumerate() {
            self.synced.matching(&event.key, |slot| {
                let watcher = self.watcher(slot);
                let due = watcher.cursor <= event.revision.main || is_on(Mutant::FutureEvents);
                if !(due && watcher.spec.admits(event)) {
                    return;
                }

                if hits.len() < HITS_MAX {
                    hits.push((slot, position as u32));
                } else {
                    has_more.resize(self.watchers.len(), false);
                    has_more[slot.0 as usize] = true;
                }
            });
        }

        hits.sort_unstable();
        (hits, has_more)
    }

    /// Offers a synced watcher its events up to the revision `last`. It reads those that its
    /// stream does not accept from history later.
    fn deliver_or_unsync(
        &mut self,
        slot: Slot,
        positions: &[u32],
        last: i64,
        chunk: &mut Chunk<'_>,
        sink: &mut dyn Sink,
    ) {
        if let Err(first) = self.deliver(slot, positions, last, chunk, sink) {
            let lost = is_on(Mutant::EventsLostWhenFull);
            self.unsync(slot, if lost { last + 1 } else { first });
        }
    }
}
