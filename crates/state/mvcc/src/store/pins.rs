//! Keeps revisions readable for a short time, even if a compaction is applied meanwhile.
//!
//! The reads in a write's response may run after the write has been applied. The write has taken effect
//! by then, so they must not fail because the next entry compacts their revision. Likewise, a long
//! response is read while it is sent, and cannot start again.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::Store;

/// The number of pins on each revision.
#[derive(Debug, Default)]
pub(super) struct Pins(Arc<Mutex<BTreeMap<i64, usize>>>);

impl Pins {
    /// Returns whether a compaction at `revision` would remove something that is pinned.
    pub(super) fn block(&self, revision: i64) -> bool {
        self.0.lock().first_key_value().is_some_and(|(pinned, _)| *pinned < revision)
    }
}

/// Postpones the removal of a revision and all later ones until it is dropped. Other readers see a
/// compaction immediately, as usual.
#[derive(Debug)]
pub struct Pin {
    pins: Pins,
    revision: i64,
    generation: u64,
}

impl Pin {
    /// Returns the oldest revision that it keeps.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the value for [`RangeQuery::pinned`](crate::RangeQuery::pinned).
    pub fn generation(&self) -> u64 {
        self.generation
    }
}

impl PartialEq for Pin {
    fn eq(&self, other: &Pin) -> bool {
        (self.revision, self.generation) == (other.revision, other.generation)
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.pins.0.lock();
        let count = pins.get_mut(&self.revision).expect("a pin is counted until it is dropped");
        *count -= 1;
        if *count == 0 {
            pins.remove(&self.revision);
        }
    }
}

impl Store {
    /// Pins a revision that is not compacted. Only the writer may call this, so that no compaction
    /// begins at the same time. A snapshot from the leader ignores pins.
    pub fn pin(&self, revision: i64) -> Pin {
        *self.pins.0.lock().entry(revision).or_default() += 1;
        Pin { pins: Pins(self.pins.0.clone()), revision, generation: self.generations.now() }
    }

    /// Returns the compact revision as the holder of `pin` sees it.
    pub fn compact_revision_with(&self, pin: Option<&Pin>) -> i64 {
        let compacted = self.compact_revision();
        let pin = pin.filter(|pin| pin.generation == self.generations.now());
        pin.map_or(compacted, |pin| pin.revision.min(compacted))
    }

    /// Pins a revision on any thread. Returns `None` if it is compacted, or if a snapshot was being
    /// installed, after which the caller may try again.
    pub fn try_pin(&self, revision: i64) -> Option<Pin> {
        let pin = self.pin(revision);
        // The generation of an installation spans two states, so reads must not trust it.
        let is_settled = !self.generations.changed_since(pin.generation);
        // A compaction publishes its revision before it checks for pins, so at least one sees the
        // other.
        (is_settled && revision >= self.compact_revision()).then_some(pin)
    }
}
