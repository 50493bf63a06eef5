//! Keeps revisions readable for the responses and watchers that have begun before their compaction.
//!
//! A compaction takes effect for new requests at once, but removes nothing while an older revision
//! is pinned. Pins are overridden when the member needs the space, and by a snapshot from the
//! leader.
//!
//! Invariant: `oldest` rises before anything is removed, so a read that checks it afterwards was
//! complete.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::SeqCst},
    },
};

use mutants::{Mutant, is_on};
use parking_lot::Mutex;

use super::Store;
use crate::ReadError;

#[derive(Debug)]
pub(super) struct Pins {
    /// The number of pins on each revision.
    counts: Mutex<BTreeMap<i64, usize>>,
    /// The oldest revision that watchers need.
    watched: AtomicI64,
    /// Compactions up to this revision ignore pins.
    overridden: AtomicI64,
    /// The revision of the last compaction that has begun.
    pub(super) oldest: AtomicI64,
}

impl Pins {
    pub(super) fn new(oldest: i64) -> Pins {
        let watched = i64::MAX.into();
        let overridden = (-1).into();
        Pins { counts: Mutex::default(), watched, overridden, oldest: oldest.into() }
    }

    /// Returns whether a compaction at `revision` has to wait.
    pub(super) fn block(&self, revision: i64) -> bool {
        let counts = self.counts.lock();
        let oldest = self.oldest.load(SeqCst);
        let pinned = counts.range(oldest..).next().map_or(i64::MAX, |(at, _)| *at);
        let pinned = if is_on(Mutant::PinsIgnored) { i64::MAX } else { pinned };
        pinned.min(self.watched.load(SeqCst).max(oldest)) < revision
            && revision > self.overridden.load(SeqCst)
    }
}

/// Postpones the removal of a revision and all later ones until it is dropped.
#[derive(Debug)]
pub struct Pin {
    pins: Arc<Pins>,
    pub revision: i64,
}

impl PartialEq for Pin {
    fn eq(&self, other: &Pin) -> bool {
        self.revision == other.revision
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut counts = self.pins.counts.lock();
        let count = counts.get_mut(&self.revision).expect("a pin is counted until it is dropped");
        *count -= 1;
        if *count == 0 {
            counts.remove(&self.revision);
        }
    }
}

impl Store {
    /// Pins a revision, or the current one for 0 or less. Fails if it is compacted.
    pub fn pin(&self, requested: i64) -> Result<Pin, ReadError> {
        loop {
            let revision = self.revision().min(if requested > 0 { requested } else { i64::MAX });
            *self.pins.counts.lock().entry(revision).or_default() += 1;
            let pin = Pin { pins: self.pins.clone(), revision };
            // A compaction publishes its revision before it checks for pins, so one sees the other.
            match self.check_readable(revision) {
                Err(_) if revision != requested => {}
                checked => return checked.map(|()| pin),
            }
        }
    }

    /// Keeps `revision` and all later ones for watchers, until the next call. Any later compaction
    /// waits for that call too, because a new watcher may start at any revision that is not
    /// compacted.
    pub fn pin_for_watchers(&self, revision: i64) {
        self.pins.watched.store(revision.min(self.compact_revision()), SeqCst);
    }

    /// Returns the oldest revision that existing watchers can read.
    pub fn oldest_watchable(&self) -> i64 {
        let watched = self.pins.watched.load(SeqCst).min(self.compact_revision());
        watched.max(self.oldest_retained())
    }

    /// Returns the oldest revision that pins still protect.
    pub fn oldest_retained(&self) -> i64 {
        self.pins.oldest.load(SeqCst)
    }

    /// Lets the compactions up to `revision` proceed. The readers of older revisions then fail.
    pub fn override_pins(&self, revision: i64) {
        self.pins.overridden.fetch_max(revision, SeqCst);
    }

    /// Fails if a compaction has begun to remove `revision`.
    pub(super) fn check_retained(&self, revision: i64) -> Result<(), ReadError> {
        if revision < self.oldest_retained() { Err(ReadError::Compacted) } else { Ok(()) }
    }
}
