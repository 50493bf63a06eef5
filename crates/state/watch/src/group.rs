//! Finds the watchers of a key. Single keys are in a hash map, and ranges in an interval map.

use std::collections::{BTreeSet, HashMap};

use api::range::KeyRange;
use bytes::Bytes;
use invariant::{Checked, ensure};

use crate::{interval_map::IntervalMap, watcher::Slot};

/// The watchers that changes are matched against.
#[derive(Debug)]
pub(crate) struct Group {
    /// Only the structural check iterates over this, and its order has no effect there.
    exact: HashMap<Bytes, BTreeSet<Slot>>,
    ranges: IntervalMap<BTreeSet<Slot>>,
}

impl Group {
    pub(crate) fn new() -> Group {
        Group { exact: HashMap::new(), ranges: IntervalMap::new() }
    }

    pub(crate) fn add(&mut self, range: &KeyRange, slot: Slot) {
        let slots = match range {
            KeyRange::Single(key) => self.exact.entry(key.clone()).or_default(),
            _ => self.ranges.entry(range, BTreeSet::new),
        };
        assert!(slots.insert(slot), "watch group: a watcher is put twice");
    }

    pub(crate) fn remove(&mut self, range: &KeyRange, slot: Slot) {
        let slots = match range {
            KeyRange::Single(key) => self.exact.get_mut(key),
            _ => self.ranges.get_mut(range),
        };
        let slots = slots.expect("watch group: a watcher is in its group");
        assert!(slots.remove(&slot), "watch group: a watcher is in its group");
        if slots.is_empty() {
            match range {
                KeyRange::Single(key) => drop(self.exact.remove(key)),
                _ => drop(self.ranges.remove(range)),
            }
        }
    }

    /// Whether `key` has a watcher.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.exact.contains_key(key) || self.ranges.covers(key)
    }

    /// Counts the watchers of `key` without visiting each.
    pub(crate) fn count(&self, key: &[u8]) -> usize {
        let mut count = self.exact.get(key).map_or(0, BTreeSet::len);
        self.ranges.stab(key, &mut |slots: &BTreeSet<Slot>| count += slots.len());
        count
    }

    /// Visits every watcher of `key` once.
    pub(crate) fn matching(&self, key: &[u8], mut visit: impl FnMut(Slot)) {
        if let Some(slots) = self.exact.get(key) {
            slots.iter().copied().for_each(&mut visit);
        }
        self.ranges.stab(key, &mut |slots: &BTreeSet<Slot>| {
            slots.iter().copied().for_each(&mut visit);
        });
    }

    /// Checks that the group has exactly these watchers, each under its range.
    pub(crate) fn check_invariants(&self, watchers: &[(&KeyRange, Slot)]) -> Checked {
        let mut sets = self.ranges.check_invariants()?;
        sets.extend(self.exact.values());
        ensure!(sets.iter().all(|slots| !slots.is_empty()), "a watched range has a watcher");

        for (range, slot) in watchers {
            let slots = match range {
                KeyRange::Single(key) => self.exact.get(key),
                _ => self.ranges.get(range),
            };
            ensure!(slots.is_some_and(|it| it.contains(slot)), "a watcher is in its group", slot);
        }

        let count: usize = sets.iter().map(|slots| slots.len()).sum();
        ensure!(count == watchers.len(), "a group has no other watchers", count, watchers);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matching(group: &Group, key: &[u8]) -> Vec<u32> {
        let mut slots = Vec::new();
        group.matching(key, |slot| slots.push(slot.0));
        assert_eq!(group.count(key), slots.len());
        slots.sort_unstable();
        slots
    }

    #[test]
    fn a_key_finds_its_watchers_and_those_of_ranges_around_it() {
        let range = |key: &'static str, end: &'static str| KeyRange::new(key.into(), end.into());
        let all =
            [range("a", ""), range("a", ""), range("a", "b"), range("a", "b"), range("", "\0")];
        let mut group = Group::new();
        for (slot, range) in all.iter().enumerate() {
            group.add(range, Slot(slot as u32));
        }
        assert_eq!(matching(&group, b"a"), [0, 1, 2, 3, 4]);
        assert_eq!(matching(&group, b"aa"), [2, 3, 4]);
        assert_eq!(matching(&group, b"b"), [4]);
        group.remove(&all[0], Slot(0));
        group.remove(&all[3], Slot(3));
        assert_eq!(matching(&group, b"a"), [1, 2, 4]);
        for slot in [1, 2, 4] {
            group.remove(&all[slot], Slot(slot as u32));
        }
        assert!(group.exact.is_empty() && group.ranges.is_empty());
    }
}
