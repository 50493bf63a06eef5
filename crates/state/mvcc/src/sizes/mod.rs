//! Sizes by prefix, including history.
//!
//! They are not stored. Once they are requested, a *ledger* counts the existing versions in the
//! background, in revision order (`store/sizes.rs`). From its creation on, every write adds to it
//! and every compaction subtracts from it, so it stays exact without further scans. A new pattern
//! needs a new ledger, and the previous one serves the other patterns until that is complete.

mod table;

use std::collections::{BTreeMap, BTreeSet};

use api::{ids::Revision, prefix};
use bytes::Bytes;
use invariant::{Checked, ensure};

pub(crate) use table::Change;
use table::Table;
pub use table::{Listing, Size};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeStep {
    Advanced,
    /// The step did nothing, because some revisions to count are not in the backend yet.
    Blocked,
    Done,
}

/// The sizes of all versions that were counted so far.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// Distinguishes this ledger from its predecessors.
    pub(crate) number: u64,
    /// The main revision at its creation. Later versions are counted when they are written.
    pub(crate) through: i64,
    /// Of the earlier versions, those below this revision have been counted.
    pub(crate) cursor: Revision,
    groups: Table,
    literals: BTreeMap<Bytes, Size>,
    /// The lengths of `literals`.
    lengths: BTreeSet<usize>,
    wildcards: BTreeMap<Bytes, Table>,
}

impl Ledger {
    pub(crate) fn change(&mut self, key: &[u8], change: Change) {
        self.groups.change(prefix::group(key), change);
        for length in self.lengths.range(..=key.len()) {
            if let Some(size) = self.literals.get_mut(&key[..*length]) {
                size.change(change);
            }
        }
        for (pattern, table) in &mut self.wildcards {
            if let Some(prefix) = prefix::matched(pattern, key) {
                table.change(prefix, change);
            }
        }
    }

    fn has(&self, pattern: &[u8]) -> bool {
        self.literals.contains_key(pattern) || self.wildcards.contains_key(pattern)
    }
}

/// The sizes of a store. They are empty until [`Store::track_sizes`](crate::Store::track_sizes).
#[derive(Debug, Default)]
pub struct Sizes {
    complete: Option<Ledger>,
    pub(crate) counting: Option<Ledger>,
    /// The sizes from before the store was replaced, which are used until it has been counted
    /// again.
    outdated: Option<Ledger>,
    patterns: BTreeSet<Bytes>,
    table_bytes: usize,
    ledgers: u64,
}

impl Sizes {
    pub fn is_tracked(&self) -> bool {
        self.complete.is_some() || self.counting.is_some()
    }

    pub fn is_counting(&self) -> bool {
        self.counting.is_some()
    }

    /// Returns whether all versions have been counted for a pattern, or for [`Sizes::groups`].
    pub fn is_complete(&self, pattern: Option<&[u8]>) -> bool {
        self.complete.as_ref().is_some_and(|ledger| pattern.is_none_or(|it| ledger.has(it)))
    }

    /// Returns the size of a prefix that `pattern` matches. The prefixes that do not fit in the
    /// pattern's table have one size together.
    pub fn of(&self, pattern: &[u8], prefix: &[u8]) -> Size {
        let size = self.ledgers().find_map(|ledger| match ledger.wildcards.get(pattern) {
            Some(table) => Some(table.get(prefix)),
            None => ledger.literals.get(pattern).copied(),
        });
        size.unwrap_or_default()
    }

    /// Lists the largest prefixes that a pattern with a wildcard matches.
    pub fn matches(&self, pattern: &[u8], limit: usize) -> Listing {
        let table = self.ledgers().find_map(|ledger| ledger.wildcards.get(pattern));
        table.map(|table| table.largest(limit)).unwrap_or_default()
    }

    /// Lists the largest prefixes, as [`prefix::group`] assigns keys to them.
    pub fn groups(&self, limit: usize) -> Listing {
        self.ledgers().next().map(|ledger| ledger.groups.largest(limit)).unwrap_or_default()
    }

    fn ledgers(&self) -> impl Iterator<Item = &Ledger> {
        self.complete.iter().chain(&self.outdated).chain(&self.counting)
    }

    /// Sets the patterns, and starts a count if one of them is new.
    pub(crate) fn track(&mut self, patterns: BTreeSet<Bytes>, table_bytes: usize, revision: i64) {
        let is_covered = self.is_tracked() && patterns.is_subset(&self.patterns);
        for ledger in self.complete.iter_mut().chain(&mut self.counting) {
            ledger.literals.retain(|pattern, _| patterns.contains(pattern));
            ledger.wildcards.retain(|pattern, _| patterns.contains(pattern));
        }
        self.patterns = patterns;
        self.table_bytes = table_bytes;
        if !is_covered {
            self.recount(revision);
        }
    }

    /// Starts a new count at the current `revision`.
    pub(crate) fn recount(&mut self, revision: i64) {
        let previous = self.complete.as_ref();
        let (wildcards, literals): (Vec<_>, Vec<_>) =
            self.patterns.iter().cloned().partition(|pattern| prefix::has_wildcard(pattern));
        let table = |pattern: Bytes| {
            let previous = previous.and_then(|ledger| ledger.wildcards.get(&pattern));
            (pattern, Table::new(self.table_bytes, previous))
        };
        self.ledgers += 1;
        self.counting = Some(Ledger {
            number: self.ledgers,
            through: revision,
            cursor: Revision::default(),
            groups: Table::new(self.table_bytes, previous.map(|ledger| &ledger.groups)),
            lengths: literals.iter().map(Bytes::len).collect(),
            literals: literals.into_iter().map(|pattern| (pattern, Size::default())).collect(),
            wildcards: wildcards.into_iter().map(table).collect(),
        });
    }

    /// Counts again because the store was replaced.
    pub(crate) fn replaced(&mut self, revision: i64) {
        if self.is_tracked() {
            self.recount(revision);
            self.outdated = self.complete.take().or(self.outdated.take());
        }
    }

    /// Makes the ledger that was being counted the complete one.
    pub(crate) fn finish(&mut self) {
        self.complete = self.counting.take();
        self.outdated = None;
    }

    /// Returns whether no count is in progress, and a new one would list more prefixes
    /// individually.
    pub(crate) fn is_coarse(&self) -> bool {
        let is_coarse =
            |it: &Ledger| it.wildcards.values().chain([&it.groups]).any(Table::is_coarse);
        !self.is_counting() && self.complete.as_ref().is_some_and(is_coarse)
    }

    /// Adds a version that was just written, or removes one that was compacted.
    pub(crate) fn change(&mut self, key: &[u8], revision: Revision, change: Change) {
        let is_counted = |it: &&mut Ledger| revision.main > it.through || revision < it.cursor;
        for ledger in self.complete.iter_mut().chain(self.counting.iter_mut().filter(is_counted)) {
            ledger.change(key, change);
        }
    }

    /// Checks the sizes of a store that has `rows` versions.
    pub(crate) fn check_invariants(&self, rows: u64) -> Checked {
        let mut tables = self.ledgers().flat_map(|it| it.wildcards.values().chain([&it.groups]));
        tables.try_for_each(Table::check_invariants)?;

        let counted = self.complete.as_ref().map_or(rows, |ledger| ledger.groups.total.versions);
        ensure!(counted == rows, "the sizes count every row once", counted, rows);
        Ok(())
    }
}
