//! Keeps the hub from waiting for the disk, which would delay every watcher.
//!
//! The hub's owner loads what is needed on another thread. Meanwhile, a lane that needs events
//! stays where it is, so that its watchers stay together. A stream that needs previous values is
//! blocked as if its queue were full. A watcher is then served at least one revision, whether or
//! not it is still in memory.

use std::collections::{BTreeMap, BTreeSet};

use api::ids::Revision;
use invariant::{Checked, ensure};

use super::{
    WatchHub,
    lanes::{LANES, Lane},
};
use crate::{
    chunk::Chunk,
    delivery::{Sink, StreamId},
    history::History,
    watcher::{Slot, State},
};

/// The most previous values in one load.
const VALUES_MAX: usize = 250;
/// The previous values that the hub reads after a load, even if they have been evicted again.
const UNCHECKED_MAX: usize = 4;
/// The most rows of one revision that are looked for in memory. This is etcd's default limit on the
/// operations of a transaction.
const PROBED_ROWS_MAX: usize = 128;

/// Something that must be read from the disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Load {
    /// One budget of events from this revision on.
    Events(i64),
    Values(Vec<Revision>),
}

/// A [`Load::Events`] whose lane has not read the events yet.
#[derive(Clone, Copy, Debug)]
struct LaneLoad {
    from: i64,
    is_finished: bool,
}

#[derive(Debug, Default)]
pub(super) struct Loads {
    /// The loads that the owner has not taken yet.
    new: Vec<Load>,
    lanes: [Option<LaneLoad>; LANES],
    /// The unfinished loads of previous values, with the streams that wait for each.
    waiting: BTreeMap<Load, Vec<StreamId>>,
    /// The streams that wait for any of them.
    pub(super) streams: BTreeSet<StreamId>,
    /// The streams whose watchers were synced until they needed a load, and have not all caught up
    /// again.
    pub(super) delayed: BTreeSet<StreamId>,
    /// Those of them that have requested a progress notification meanwhile.
    pub(super) owed_progress: BTreeSet<StreamId>,
}

impl Loads {
    /// Returns whether a lane is waiting for the disk.
    pub(super) fn delays(&self, lane: Lane) -> bool {
        self.lanes[lane as usize].is_some_and(|load| !load.is_finished)
    }

    /// Returns the revision from which events have been loaded for a lane, once.
    pub(super) fn take_finished(&mut self, lane: Lane) -> Option<i64> {
        self.lanes[lane as usize].take_if(|load| load.is_finished).map(|load| load.from)
    }

    pub(super) fn check_invariants(&self) -> Checked {
        let mut waiting = Vec::from_iter(self.waiting.values().flatten());
        waiting.sort_unstable();
        ensure!(self.streams.iter().eq(waiting), "a stream waits for one known load", self);
        ensure!(self.owed_progress.is_subset(&self.delayed), "only a delay owes progress", self);
        Ok(())
    }
}

impl WatchHub {
    pub fn has_loads(&self) -> bool {
        !self.loads.new.is_empty()
    }

    /// Takes the loads to start. Each must be reported to [`WatchHub::loaded`], even if it fails.
    pub fn take_loads(&mut self) -> Vec<Load> {
        std::mem::take(&mut self.loads.new)
    }

    pub fn loaded(&mut self, load: &Load) {
        for started in self.loads.lanes.iter_mut().flatten() {
            started.is_finished |= *load == Load::Events(started.from);
        }
        self.scheduler.is_stalled = false;

        for stream in self.loads.waiting.remove(load).unwrap_or_default() {
            self.loads.streams.remove(&stream);
            self.scheduler.unblock(stream);
        }
    }

    /// Returns whether the events from revision `from` on are not in memory. If so, it has them
    /// loaded, unless the lane has another load.
    pub(super) fn waits_for_events(
        &mut self,
        lane: Lane,
        from: i64,
        history: &dyn History,
    ) -> bool {
        if self.loads.lanes.iter().flatten().any(|load| load.from == from) {
            return true;
        }

        // The kernel may keep the first row of a transaction and evict the others. The fewer
        // revisions fill a read, the more rows of each are therefore probed.
        let reach = self.reach(lane);
        let rows = (self.budget.max_revisions / reach).clamp(1, PROBED_ROWS_MAX) as i64;
        let next = (from.max(1)..=history.revision()).take(reach);
        let mut next = next.flat_map(|main| (0..rows).map(move |sub| Revision { main, sub }));
        let waits = history.first_uncached(&mut next).is_some();

        let load = &mut self.loads.lanes[lane as usize];
        if waits && load.is_none() {
            *load = Some(LaneLoad { from, is_finished: false });
            self.loads.new.push(Load::Events(from));
        }
        waits
    }

    /// Returns a watcher's events before the first revision that needs a previous value from the
    /// disk. They are empty if the stream must read that revision itself, and `None` if the stream
    /// is now blocked.
    pub(super) fn ready_events<'p>(
        &mut self,
        slot: Slot,
        positions: &'p [u32],
        chunk: &Chunk<'_>,
    ) -> Option<&'p [u32]> {
        let watcher = self.watcher(slot);
        if !watcher.spec.prev_kv {
            return Some(positions);
        }

        let loaded =
            positions.partition_point(|at| Some(chunk.revision(*at)) <= watcher.values_loaded);
        let unread =
            positions[loaded.min(UNCHECKED_MAX)..].iter().filter(|at| !chunk.has_replaced(**at));
        let mut events = unread.map(|position| chunk.events[*position as usize]);
        let values = events.clone().filter_map(|event| event.prev);
        let uncached = chunk.history.first_uncached(&mut values.clone());
        let Some(event) = uncached.and_then(|_| events.find(|event| event.prev == uncached)) else {
            return Some(positions);
        };

        // A watcher waits only once for a revision, so that evictions cannot starve it.
        let ready = positions.partition_point(|at| chunk.revision(*at) < event.revision.main);
        if ready > 0 || loaded > 0 {
            return Some(&positions[..ready]);
        }

        self.wait_for(slot, Load::Values(values.take(VALUES_MAX).collect()));
        self.watcher_mut(slot).values_loaded = Some(event.revision.main);
        None
    }

    fn wait_for(&mut self, slot: Slot, load: Load) {
        let stream = self.watcher(slot).key.stream;
        debug_assert!(!self.scheduler.is_blocked(stream), "a blocked stream starts no load");
        if self.watcher(slot).state == State::Synced {
            self.loads.delayed.insert(stream);
        }
        self.scheduler.block(stream);
        self.loads.streams.insert(stream);
        if !self.loads.waiting.contains_key(&load) {
            self.loads.new.push(load.clone());
        }
        self.loads.waiting.entry(load).or_default().push(stream);
    }

    /// Responds to the progress requests of the streams that have caught up after a load.
    pub(super) fn send_owed_progress(&mut self, history: &dyn History, sink: &mut dyn Sink) {
        let caught_up = self.loads.delayed.extract_if(.., |stream| self.scheduler.is_idle(*stream));
        for stream in Vec::from_iter(caught_up) {
            if self.loads.owed_progress.remove(&stream) {
                self.progress(stream, history, sink);
            }
        }
    }
}
