//! Selects the versions for one round of a compaction, which are the oldest that it must remove.
//!
//! Rows are deleted in revision order, but the index has them in key order. Sorting all of them at
//! once would take several times the memory of the index. Each round therefore walks the keys that
//! have something to remove, and keeps a bounded number of their versions.

use std::ops::ControlFlow;

use api::ids::Revision;
use parking_lot::RwLock;

use crate::{
    index::{Bounds, Entry, Index, Wanted},
    store::PIECE_KEYS,
};

/// The versions of a round take 2 MiB, unless the store has very many keys.
const VERSIONS: usize = thresholds::COMPACTION_ROUND_VERSIONS;
/// A round may hold one version for this many keys that it walks. That keeps the cost of all walks
/// proportional to the versions, for a few percent of the memory of those keys.
const KEYS_PER_VERSION: usize = 8;
/// The most versions of any round, because one step sorts them.
const VERSIONS_MAX: usize = 1 << 20;
/// About the most keys and versions that one step visits.
const STEP_VISITS: usize = 1 << 16;

/// The end of a round that has all remaining versions.
pub(super) const LAST: Revision = Revision { main: i64::MAX, sub: 0 };

/// The revision of a removed version, in a compact form.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) struct Removed {
    main: i64,
    sub: u32,
    pub(in crate::store) deleted: bool,
}

impl Removed {
    pub(in crate::store) fn revision(&self) -> Revision {
        Revision { main: self.main, sub: self.sub.into() }
    }
}

pub(super) struct Selection {
    /// The revision of the compaction.
    main: i64,
    /// All versions below `end` that the keys walked so far must lose.
    versions: Vec<Removed>,
    pub(super) end: Revision,
    versions_max: usize,
    rest: Option<Bounds>,
}

impl Selection {
    /// Begins a round. A very small `batch_limit` makes it small too, so that tests and the
    /// simulator get several rounds from few versions.
    pub(super) fn new(index: &Index, main: i64, batch_limit: usize) -> Selection {
        let usual = batch_limit.saturating_pow(3).clamp(4, VERSIONS);
        let versions_max =
            (index.entries_of_stale_chunks() / KEYS_PER_VERSION).clamp(usual, VERSIONS_MAX);
        let removable = index.versions() as usize - index.keys;
        let versions = Vec::with_capacity(versions_max.min(removable));
        Selection { main, versions, end: LAST, versions_max, rest: Some(Bounds::all()) }
    }

    /// Walks the next keys. After the last, it returns the round's versions in ascending order.
    pub(super) fn step(&mut self, index: &RwLock<Index>) -> Option<Vec<Removed>> {
        let mut visits = 0;
        while let Some(bounds) = self.rest.take() {
            let piece = index.read().piece(&bounds, Wanted::Stale, PIECE_KEYS);
            let mut unvisited = None;
            self.rest = piece.walk(|entry| {
                if visits >= STEP_VISITS {
                    unvisited = Some(Bounds { start: entry.key().into(), end: None });
                    return ControlFlow::Break(());
                }
                visits += 1 + self.add(entry);
                ControlFlow::Continue(())
            });

            if unvisited.is_some() {
                self.rest = unvisited;
                return None;
            }
        }

        self.versions.sort_unstable();
        debug_assert!(
            self.versions.last().is_none_or(|last| last.revision() < self.end),
            "a round deletes only rows that it prunes from the index"
        );
        Some(std::mem::take(&mut self.versions))
    }

    /// Adds a key's versions, and returns their number.
    fn add(&mut self, entry: &Entry<'_>) -> usize {
        let Some(kept) = entry.kept_from(self.main) else { return 0 };
        let mut added = 0;
        for version in entry.versions() {
            if version.revision() >= kept.min(self.end) {
                break;
            }

            let deleted = version.deleted;
            self.versions.push(Removed { main: version.main, sub: version.sub, deleted });
            added += 1;
            if self.versions.len() == self.versions_max {
                self.postpone_newest();
            }
        }
        added
    }

    /// Leaves the newest third of the versions to a later round.
    fn postpone_newest(&mut self) {
        let kept = self.versions.len() * 2 / 3;
        let (_, first_postponed, _) = self.versions.select_nth_unstable(kept);
        self.end = first_postponed.revision();
        self.versions.truncate(kept);
    }
}
