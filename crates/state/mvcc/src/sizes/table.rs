//! The sizes of a family of prefixes, in bounded memory.
//!
//! Invariant: if a prefix has a row, that row contains all of its counted versions. Prefixes that
//! do not fit are summed up in `others`, so no row may be added until `others` is empty again.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;
use invariant::{Checked, ensure};

/// The memory of a row, in addition to its prefix.
const ROW_BYTES: usize = 80;
/// Longer prefixes are cut, so that a few of them cannot fill a table.
const PREFIX_BYTES_MAX: usize = 256;
/// The most prefixes in `others` that are candidates for a row.
const CANDIDATES_MAX: usize = 512;

fn shortened(prefix: &[u8]) -> &[u8] {
    &prefix[..prefix.len().min(PREFIX_BYTES_MAX)]
}

/// The size of all versions under a prefix that have not been compacted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Their logical size, as the backend quota counts it.
    pub bytes: u64,
    /// Their number, including deletions.
    pub versions: u64,
}

/// A version of this many bytes that is added or removed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Add(u64),
    Remove(u64),
}

impl Size {
    /// Applies a change. It saturates because the size of a corrupt row is unknown.
    pub(super) fn change(&mut self, change: Change) {
        *self = match change {
            Change::Add(bytes) => Size { bytes: self.bytes + bytes, versions: self.versions + 1 },
            Change::Remove(bytes) => Size {
                bytes: self.bytes.saturating_sub(bytes),
                versions: self.versions.saturating_sub(1),
            },
        };
    }
}

/// The largest prefixes of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The prefixes, largest first.
    pub rows: Vec<(Bytes, Size)>,
    /// The sum of the prefixes that are known individually but were not listed.
    pub unlisted: Size,
    /// The sum of the prefixes that did not fit in memory.
    pub others: Size,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    rows: BTreeMap<Bytes, Size>,
    others: Size,
    /// Lower bounds of the largest prefixes in `others`, kept with the Misra-Gries algorithm.
    candidates: BTreeMap<Bytes, u64>,
    pub(super) total: Size,
    memory: usize,
    memory_max: usize,
}

impl Table {
    /// Creates an empty table. If it succeeds another, it starts with rows for the prefixes that
    /// were largest there, in up to half of its memory.
    pub(super) fn new(memory_max: usize, previous: Option<&Table>) -> Table {
        let mut table = Table { memory_max, ..Table::default() };
        let Some(previous) = previous.filter(|it| it.others.versions > 0) else { return table };
        let rows = previous.rows.iter().map(|(prefix, size)| (prefix, &size.bytes));
        let mut known: Vec<_> = rows.chain(&previous.candidates).collect();
        known.sort_unstable_by_key(|(prefix, bytes)| (Reverse(**bytes), *prefix));
        for (prefix, _) in known {
            if table.memory + ROW_BYTES + prefix.len() > memory_max / 2 {
                continue;
            }
            table.memory += ROW_BYTES + prefix.len();
            table.rows.insert(prefix.clone(), Size::default());
        }
        table
    }

    pub(super) fn change(&mut self, prefix: &[u8], change: Change) {
        let prefix = shortened(prefix);
        self.total.change(change);
        let memory = ROW_BYTES + prefix.len();
        if let Some(size) = self.rows.get_mut(prefix) {
            size.change(change);
            if size.versions == 0 {
                self.rows.remove(prefix);
                self.memory -= memory;
            }
        } else if let Change::Add(bytes) = change
            && self.others.versions == 0
            && self.memory + memory <= self.memory_max
        {
            self.rows.insert(Bytes::copy_from_slice(prefix), Size { bytes, versions: 1 });
            self.memory += memory;
        } else {
            self.others.change(change);
            self.change_candidate(prefix, change);
        }
    }

    fn change_candidate(&mut self, prefix: &[u8], change: Change) {
        match (self.candidates.get_mut(prefix), change) {
            _ if self.others.versions == 0 => self.candidates.clear(),
            (Some(known), Change::Add(bytes)) => *known += bytes,
            (Some(known), Change::Remove(bytes)) => *known = known.saturating_sub(bytes),
            (None, Change::Add(bytes)) => {
                self.candidates.insert(Bytes::copy_from_slice(prefix), bytes);
            }
            (None, Change::Remove(_)) => {}
        }
        if self.candidates.len() > CANDIDATES_MAX {
            let mut sizes: Vec<u64> = self.candidates.values().copied().collect();
            let median = *sizes.select_nth_unstable(CANDIDATES_MAX / 2).1;
            self.candidates.retain(|_, bytes| {
                *bytes = bytes.saturating_sub(median);
                *bytes > 0
            });
        }
    }

    /// Returns the size of a prefix. For a prefix without a row, that is the sum of all such
    /// prefixes.
    pub(super) fn get(&self, prefix: &[u8]) -> Size {
        self.rows.get(shortened(prefix)).copied().unwrap_or(self.others)
    }

    /// Returns whether a new count would give a row to a prefix that deserves one: there is memory
    /// for it again, or it holds a noticeable share of all bytes.
    pub(super) fn is_coarse(&self) -> bool {
        let is_large = |bytes: &u64| *bytes > self.total.bytes / 200;
        self.candidates.values().any(is_large)
            || !self.candidates.is_empty() && self.memory < self.memory_max / 4
    }

    pub(super) fn largest(&self, limit: usize) -> Listing {
        let mut rows: Vec<_> = self.rows.iter().filter(|(_, size)| size.versions > 0).collect();
        let order = |(prefix, size): &(&Bytes, &Size), (other, its): &(&Bytes, &Size)| {
            its.bytes.cmp(&size.bytes).then_with(|| prefix.cmp(other))
        };
        let mut unlisted = Size::default();
        if rows.len() > limit {
            rows.select_nth_unstable_by(limit, order);
            for (_, size) in rows.drain(limit..) {
                unlisted.bytes += size.bytes;
                unlisted.versions += size.versions;
            }
        }
        rows.sort_unstable_by(order);
        let rows = rows.into_iter().map(|(prefix, size)| (prefix.clone(), *size)).collect();
        Listing { rows, unlisted, others: self.others }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        let parts = || self.rows.values().chain([&self.others]);
        let bytes = parts().map(|size| size.bytes).sum();
        let sum = Size { bytes, versions: parts().map(|size| size.versions).sum() };
        ensure!(self.total == sum, "the sizes of prefixes add up", self.total, sum);

        let memory: usize = self.rows.keys().map(|prefix| ROW_BYTES + prefix.len()).sum();
        let is_bounded = self.memory == memory && memory <= self.memory_max;
        ensure!(is_bounded, "a table of sizes counts and limits its memory", self.memory, memory);
        Ok(())
    }
}
