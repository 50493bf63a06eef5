//! The hub, which holds all watchers of a member and the revision up to which changes were
//! delivered.
//!
//! ```text
//!            notify: the next revision            sync: any older revision
//!   apply ------------------------+          +------------------------- history
//!                                 v          v
//!                     synced (cursor = hub) / waiting (own cursor)
//!                                 \          /
//!                                  sink: a bounded queue per stream
//! ```
//!
//! A watcher is synced if it has been offered every event up to the hub's revision. It starts
//! waiting if it requests older history or its stream's queue is full, and is synced again once it
//! has caught up. The hub itself falls behind if changes are dropped on the way to it or a snapshot
//! is installed. It then reads history once for all synced watchers, so the cost of a lag does not
//! depend on their number.
//!
//! The hub is not thread-safe and never blocks. Its thread calls `notify` with each batch, and
//! `sync` between batches while there is more to do.

mod catch_up;
mod invariants;
mod lanes;
mod large;
mod live;
mod loads;
mod progress;
mod skip;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Weak,
};

use mutants::{Mutant, is_on};

pub use self::loads::Load;
use crate::{
    chunk::{Chunk, Sizes},
    delivery::{Delivery, Sink, StreamId, WatcherKey},
    group::Group,
    history::History,
    large::Large,
    scheduler::{Place, Scheduler},
    watcher::{Skip, Slot, State, Watcher, WatcherSpec},
};

/// The limits on the work of one call, and on the size of one delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The most waiting watchers to which one `sync` delivers events, and the most that it
    /// looks up in the key index.
    pub max_watchers: usize,
    /// The most revisions in one read from history, and in one delivery. A revision with more
    /// events than this is large (see `hub/large.rs`).
    pub max_revisions: usize,
    /// The most bytes of key-values in one read from history, and in one delivery. A larger
    /// transaction is not split.
    pub max_bytes: usize,
}

impl Budget {
    /// etcd's limits on watchers and revisions. etcd has no limit on bytes.
    pub const ETCD: Budget = Budget {
        max_watchers: 512,
        max_revisions: thresholds::WATCH_BATCH_REVISIONS,
        max_bytes: thresholds::WATCH_BATCH_BYTES,
    };
}

/// The work that remains after `sync`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncState {
    /// Whether more work can be done now, so that `sync` should be called again soon.
    pub more: bool,
    /// The number of watchers that have not caught up, including those of blocked streams.
    pub waiting: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stats {
    pub streams: usize,
    pub watchers: usize,
    /// The number of watchers that are not synced.
    pub slow_watchers: usize,
    pub blocked_streams: usize,
    /// The number of events that queues have accepted so far. Those that were not sent yet are
    /// pending.
    pub delivered_events: u64,
}

#[derive(Debug, Default)]
struct Stream {
    watchers: BTreeMap<i64, Slot>,
    /// The watchers that were removed because of a compaction, and that the client has not
    /// cancelled. As in etcd, their IDs stay in use, and the stream gets no progress notification
    /// until they are cancelled.
    dropped: BTreeSet<i64>,
}

#[derive(Debug)]
pub struct WatchHub {
    /// Synced watchers have been offered every event up to this revision.
    revision: i64,
    /// Whether the next revision must be read from history, because `notify` will not deliver it.
    behind: bool,
    budget: Budget,
    /// See `limit_deliveries()`.
    delivery_bytes_max: usize,
    watchers: Vec<Option<Watcher>>,
    free: Vec<Slot>,
    /// The number of watchers that want previous values.
    with_prev_kv: usize,
    streams: BTreeMap<StreamId, Stream>,
    synced: Group,
    /// From this revision on, every synced watcher has reached its start.
    all_started: i64,
    waiting: Group,
    scheduler: Scheduler,
    lanes: lanes::Lanes,
    /// The watchers with a planned skip, in order. Some may have been synced or removed since.
    skips: VecDeque<Slot>,
    loads: loads::Loads,
    /// See `unreadable()`.
    unreadable: Option<StreamId>,
    delivered_events: u64,
    /// The large revisions that streams may still be sending.
    sending: Vec<Weak<Large>>,
}

impl WatchHub {
    /// Creates an empty hub that expects to be notified of every change after `revision`.
    pub fn new(revision: i64, budget: Budget) -> WatchHub {
        assert!(budget.max_watchers > 0 && budget.max_revisions > 0, "watch hub: empty budget");
        WatchHub {
            revision,
            behind: false,
            budget,
            delivery_bytes_max: usize::MAX,
            watchers: Vec::new(),
            free: Vec::new(),
            with_prev_kv: 0,
            streams: BTreeMap::new(),
            synced: Group::new(),
            all_started: 0,
            waiting: Group::new(),
            scheduler: Scheduler::default(),
            lanes: lanes::Lanes::default(),
            skips: VecDeque::new(),
            loads: loads::Loads::default(),
            unreadable: None,
            delivered_events: 0,
            sending: Vec::new(),
        }
    }

    /// Limits the memory of one delivery. A revision whose events would take more is offered as
    /// [`Delivery::Large`].
    pub fn limit_deliveries(&mut self, bytes_max: usize) {
        self.delivery_bytes_max = bytes_max;
    }

    /// Returns the revision up to which synced watchers have been offered every event.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    pub fn open_stream(&mut self, stream: StreamId) {
        let before = self.streams.insert(stream, Stream::default());
        assert!(before.is_none(), "watch hub: a stream is opened twice");
    }

    /// Closes a stream and removes its watchers. Returns false if it is not open.
    pub fn close_stream(&mut self, stream: StreamId) -> bool {
        let Some(closed) = self.streams.remove(&stream) else { return false };
        for slot in closed.watchers.into_values() {
            self.release(slot);
        }
        self.scheduler.unblock(stream);
        true
    }

    /// Adds a watcher. Returns false if its stream is not open. The caller must have assigned the
    /// ID (`request::StreamState`) and queued the `created` response. `compacted` is the compact
    /// revision at the time of the request.
    pub fn create(&mut self, key: WatcherKey, spec: WatcherSpec, compacted: i64) -> bool {
        if !self.streams.contains_key(&key.stream) {
            return false;
        }
        let cursor = spec.start.first_revision();
        let watcher = Watcher {
            key,
            spec,
            state: State::Synced,
            cursor,
            compacted,
            quiet: true,
            skip: Skip::Possible,
            short_skips: 0,
            backlog_bytes: 0,
            values_loaded: None,
            located: None,
        };
        let slot = match self.free.pop() {
            Some(slot) => slot,
            None => {
                self.watchers.push(None);
                Slot(u32::try_from(self.watchers.len() - 1).expect("fewer than 2^32 watchers"))
            }
        };
        debug_assert!(self.watchers[slot.0 as usize].is_none(), "a free slot is empty");
        self.with_prev_kv += usize::from(watcher.spec.prev_kv);
        self.watchers[slot.0 as usize] = Some(watcher);
        let stream = self.streams.get_mut(&key.stream).expect("looked up above");
        let before = stream.watchers.insert(key.watch_id, slot);
        let fresh = before.is_none() && !stream.dropped.contains(&key.watch_id);
        assert!(fresh, "watch hub: a watch id is given out twice on a stream");

        if cursor > self.revision && cursor >= compacted {
            self.make_synced(slot);
        } else {
            self.make_waiting(slot, cursor);
            self.plan_skip(slot);
        }
        true
    }

    /// Removes a watcher, including one that was dropped after a compaction. Returns false if there
    /// is none. It gets no further deliveries, so a `canceled` response that is queued next comes
    /// last.
    pub fn cancel(&mut self, key: WatcherKey) -> bool {
        let Some(stream) = self.streams.get_mut(&key.stream) else { return false };
        match stream.watchers.remove(&key.watch_id) {
            Some(slot) => {
                self.release(slot);
                true
            }
            None => stream.dropped.remove(&key.watch_id),
        }
    }

    /// Resumes deliveries to a stream whose queue was full. Calling it for any other stream is
    /// harmless.
    pub fn resume_stream(&mut self, stream: StreamId) {
        if !self.loads.streams.contains(&stream) {
            self.scheduler.unblock(stream);
        }
    }

    /// Returns the streams that have rejected a delivery and have not been resumed.
    pub fn blocked_streams(&self) -> impl Iterator<Item = StreamId> {
        self.scheduler.blocked()
    }

    /// Whether `sync` has work that can be done now.
    pub fn needs_sync(&self) -> bool {
        self.behind
            || self.scheduler.is_ready()
            || !self.skips.is_empty()
            || self.loads.delayed.iter().any(|stream| self.scheduler.is_idle(*stream))
    }

    /// Returns the oldest revision that the undelivered events and their previous values need. It
    /// leaves out the watchers whose history is already gone.
    pub fn oldest_needed(&self, history: &dyn History) -> i64 {
        let waiting = self.scheduler.waiting().map(|slot| self.watcher(slot));
        let waiting = waiting
            .filter(|it| it.cursor >= it.compacted && !is_on(Mutant::SlowWatchersUnpinned))
            .map(|it| it.cursor);
        let sending = self.sending.iter().filter_map(Weak::upgrade).map(|large| large.first.main);
        let oldest = history.oldest_revision();
        let cursors = waiting.chain(sending).filter(|cursor| *cursor >= oldest);
        cursors.map(|cursor| cursor - 1).fold(self.revision, i64::min).max(oldest)
    }

    pub fn stats(&self) -> Stats {
        Stats {
            streams: self.streams.len(),
            watchers: self.watchers.len() - self.free.len(),
            slow_watchers: self.scheduler.len(),
            blocked_streams: self.scheduler.blocked().len(),
            delivered_events: self.delivered_events,
        }
    }

    /// Iterates over all watchers. Each comes with the last revision that was examined for it.
    pub fn watchers(&self) -> impl Iterator<Item = (WatcherKey, &WatcherSpec, i64)> {
        self.watchers.iter().flatten().map(|watcher| {
            let synced = if watcher.state == State::Synced { self.revision } else { 0 };
            (watcher.key, &watcher.spec, synced.max(watcher.cursor.saturating_sub(1)))
        })
    }

    fn watcher(&self, slot: Slot) -> &Watcher {
        self.watchers[slot.0 as usize].as_ref().expect("watch hub: a slot in use holds a watcher")
    }

    fn watcher_mut(&mut self, slot: Slot) -> &mut Watcher {
        self.watchers[slot.0 as usize].as_mut().expect("watch hub: a slot in use holds a watcher")
    }

    fn make_synced(&mut self, slot: Slot) {
        debug_assert!(self.watcher(slot).cursor > self.revision, "a synced watcher has caught up");
        self.synced.add(&self.watcher(slot).spec.range.clone(), slot);
        self.all_started = self.all_started.max(self.watcher(slot).reports_from());
        let watcher = self.watcher_mut(slot);
        watcher.state = State::Synced;
        watcher.skip = Skip::Possible;
        watcher.short_skips = 0;
        watcher.backlog_bytes = 0;
    }

    fn make_waiting(&mut self, slot: Slot, cursor: i64) {
        self.waiting.add(&self.watcher(slot).spec.range.clone(), slot);
        let ticket = self.scheduler.join(self.watcher(slot).key.stream, slot, cursor);
        let watcher = self.watcher_mut(slot);
        watcher.cursor = cursor;
        watcher.state = State::Waiting(ticket);
    }

    /// Advances a waiting watcher, and makes it synced if it has caught up.
    fn move_cursor(&mut self, slot: Slot, cursor: i64) {
        let watcher = self.watcher_mut(slot);
        let State::Waiting(ticket) = watcher.state else {
            panic!("watch hub: only a waiting watcher is moved")
        };
        debug_assert!(cursor >= watcher.cursor, "a cursor never goes back");

        let stream = watcher.key.stream;
        let place = Place { cursor: watcher.cursor, ticket };
        watcher.cursor = cursor;
        watcher.located.take_if(|located| located.matches.main < cursor);

        if cursor > self.revision {
            self.scheduler.leave(stream, place);
            self.waiting.remove(&self.watcher(slot).spec.range.clone(), slot);
            self.make_synced(slot);
        } else {
            self.scheduler.shift(stream, place, cursor);
        }
    }

    /// Makes a synced watcher wait. `cursor` is the first revision that it has not received.
    fn unsync(&mut self, slot: Slot, cursor: i64) {
        debug_assert_eq!(self.watcher(slot).state, State::Synced, "a watcher is queued once");
        self.synced.remove(&self.watcher(slot).spec.range.clone(), slot);
        self.make_waiting(slot, cursor);
    }

    /// Frees a watcher that has been removed from its stream.
    fn release(&mut self, slot: Slot) {
        let watcher = self.watchers[slot.0 as usize].take();
        let watcher = watcher.expect("watch hub: a slot in use holds a watcher");
        match watcher.state {
            State::Synced => self.synced.remove(&watcher.spec.range, slot),
            State::Waiting(ticket) => {
                self.waiting.remove(&watcher.spec.range, slot);
                self.scheduler.leave(watcher.key.stream, Place { cursor: watcher.cursor, ticket });
            }
        }
        self.with_prev_kv -= usize::from(watcher.spec.prev_kv);
        self.free.push(slot);
    }

    /// Offers one message. If the queue is full, blocks the stream and returns false.
    fn offer(&mut self, stream: StreamId, delivery: Delivery, sink: &mut dyn Sink) -> bool {
        let passes =
            matches!(delivery, Delivery::Progress { .. }) && self.loads.streams.contains(&stream);
        if self.scheduler.is_blocked(stream) && !passes {
            return false;
        }
        let taken = sink.offer(stream, delivery).is_ok();
        if !taken {
            self.scheduler.block(stream);
        }
        taken
    }

    fn offer_events(&mut self, slot: Slot, delivery: Delivery, sink: &mut dyn Sink) -> bool {
        let count = delivery.count();
        debug_assert!(count > 0, "a delivery has an event");
        let backlog_bytes = (self.watcher(slot).state != State::Synced).then(|| match delivery {
            Delivery::Large { .. } => self.budget.max_bytes,
            _ => delivery.size(),
        });

        let taken = self.offer(self.watcher(slot).key.stream, delivery, sink);
        if taken {
            self.watcher_mut(slot).quiet = false;
            self.delivered_events += count as u64;
            if let Some(bytes) = backlog_bytes {
                self.record_backlog(slot, bytes);
            }
        } else {
            // What was loaded may be evicted before the client reads on.
            self.watcher_mut(slot).values_loaded = None;
        }
        taken
    }

    /// Offers a watcher these events of the chunk, which are all that it has up to the revision
    /// `through`. If its queue fills up, the error is the first revision that was not accepted.
    fn deliver(
        &mut self,
        slot: Slot,
        mut positions: &[u32],
        through: i64,
        chunk: &mut Chunk<'_>,
        sink: &mut dyn Sink,
    ) -> Result<(), i64> {
        debug_assert!(positions.is_sorted_by(|a, b| a < b), "events are offered once, in order");
        let sizes =
            Sizes { replaced_bytes: self.budget.max_bytes, bytes_max: self.delivery_bytes_max };

        while let Some(first) = positions.first() {
            let Watcher { key, spec, .. } = self.watcher(slot);
            let revision = chunk.revision(*first);
            let WatcherKey { stream, watch_id } = *key;
            let fragment = spec.fragment;
            if self.scheduler.is_blocked(stream) {
                return Err(revision);
            }

            let ready = self.ready_events(slot, positions, chunk).ok_or(revision)?;
            let events = chunk.build(ready, self.watcher(slot), sizes);
            let count = match &events {
                Some(events) => events.len(),
                None => positions.partition_point(|at| chunk.revision(*at) == revision),
            };

            // A client may resume after the header's revision, so that precedes the next event.
            let header_revision =
                positions.get(count).map_or(through, |at| chunk.revision(*at) - 1);
            let delivery = match events {
                Some(events) => Delivery::Events { watch_id, header_revision, events, fragment },
                None => self.large(slot, chunk.matches(&positions[..count]), header_revision),
            };

            if !self.offer_events(slot, delivery, sink) {
                return Err(revision);
            }
            positions = &positions[count..];
        }
        Ok(())
    }
}
