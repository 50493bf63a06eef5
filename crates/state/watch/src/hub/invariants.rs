//! The structural check of the hub. The table of watchers determines what every other part holds.

use std::collections::BTreeSet;

use invariant::{Checked, ensure};

use super::WatchHub;
use crate::{
    scheduler::Place,
    watcher::{Skip, Slot, State, Watcher},
};

impl WatchHub {
    pub fn check_invariants(&self) -> Checked {
        let mut free = self.free.clone();
        free.sort_unstable();
        let empty = (0..).map(Slot).zip(&self.watchers).filter(|(_, watcher)| watcher.is_none());
        ensure!(
            empty.map(|(slot, _)| slot).eq(free),
            "exactly the empty slots are free",
            self.free
        );

        let with_prev_kv = self.occupied().filter(|(_, watcher)| watcher.spec.prev_kv).count();
        ensure!(self.with_prev_kv == with_prev_kv, "watchers with prev_kv are counted");

        self.check_streams()?;
        self.check_states()?;
        self.check_waits()
    }

    fn occupied(&self) -> impl Iterator<Item = (Slot, &Watcher)> {
        (0..).map(Slot).zip(&self.watchers).filter_map(|(slot, it)| Some((slot, it.as_ref()?)))
    }

    fn check_streams(&self) -> Checked {
        for (slot, Watcher { key, .. }) in self.occupied() {
            let stream = self.streams.get(&key.stream);
            let stream = stream.filter(|stream| !stream.dropped.contains(&key.watch_id));
            let listed = stream.and_then(|stream| stream.watchers.get(&key.watch_id));
            ensure!(listed == Some(&slot), "a watcher is active in its stream", key);
        }

        let listed: usize = self.streams.values().map(|stream| stream.watchers.len()).sum();
        ensure!(listed == self.stats().watchers, "a stream has no other watchers", self.streams);
        Ok(())
    }

    fn check_states(&self) -> Checked {
        let mut synced = Vec::new();
        let mut waiting = Vec::new();
        let mut queued = Vec::new();
        for (slot, watcher) in self.occupied() {
            let State::Waiting(ticket) = watcher.state else {
                synced.push((&watcher.spec.range, slot));
                continue;
            };
            waiting.push((&watcher.spec.range, slot));
            queued.push((watcher.key.stream, Place { cursor: watcher.cursor, ticket }, slot));
        }

        self.synced.check_invariants(&synced)?;
        self.waiting.check_invariants(&waiting)?;
        self.scheduler.check_invariants(&queued)
    }

    /// Checks that whatever waits has something that will wake it.
    fn check_waits(&self) -> Checked {
        let skips = BTreeSet::from_iter(&self.skips);
        for (slot, watcher) in self.occupied().filter(|(_, it)| it.skip == Skip::Planned) {
            let is_due = watcher.state != State::Synced && skips.contains(&slot);
            ensure!(is_due, "a planned skip is queued for a waiting watcher", watcher.key);
        }

        for stream in self.scheduler.blocked() {
            ensure!(self.streams.contains_key(&stream), "a blocked stream is open", stream);
        }
        for stream in self.loads.streams.iter().filter(|it| self.streams.contains_key(it)) {
            ensure!(self.scheduler.is_blocked(*stream), "a load blocks its stream", stream);
        }
        self.loads.check_invariants()
    }
}
