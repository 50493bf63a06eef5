//! Finds the versions that a compaction's hash must read, in the chunks of the index that have
//! changed since the [`Spans`] were computed.
//!
//! For each changed key, it compares the version at the revision of the spans with that at `at`.
//! In the example of `pass.rs`, those revisions are 7 and 11:
//!
//! ```text
//! key   history                 at 7   at 11   superseded   newest
//! a     put 2                   not visited, like b and d
//! c     put 4, put 8, put 11    4      11      4            11
//! e     put 6, delete 9         6      none    6
//! f     put 7, put 10           7      10      7            10
//! ```
//!
//! A key that has changed only after `at` has the same version at both, and adds nothing. Without
//! spans, every key counts as changed, and `newest` gets the version of each that exists at `at`.
//!
//! If no key exists at `at` or is deleted in it, etcd instead hashes the versions that the previous
//! compaction has kept. That is known only at the end of the walk, so they are collected in `left`
//! until a key rules the case out.

use std::ops::ControlFlow;

use parking_lot::RwLock;

use super::spans::Spans;
use crate::{
    index::{Bounds, Entry, Index, Wanted},
    runs::Runs,
    store::PIECE_KEYS,
};

#[derive(Default)]
pub(in crate::store) struct Survey {
    /// The revisions of the compaction and of the previous one.
    pub(super) at: i64,
    pub(super) previous: i64,
    pub(super) spans: Spans,
    /// The rows of `spans` that were overwritten or deleted up to `at`, and their number.
    pub(super) superseded: Runs,
    superseded_rows: u64,
    /// The rows after `spans` that are the newest version of their key at `at`.
    pub(super) newest: Runs,
    /// Whether a visited key exists at `at`, or is deleted in it.
    has_met_key: bool,
    /// The versions that the previous compaction has kept, until such a key is met.
    pub(super) left: Runs,
    rest: Option<Bounds>,
}

impl Survey {
    /// No compaction after `spans` may have removed anything from the index.
    pub(super) fn new(at: i64, previous: i64, spans: Spans) -> Survey {
        debug_assert!(spans.at <= previous, "spans are those of an earlier compaction");
        Survey { at, previous, spans, rest: Some(Bounds::all()), ..Survey::default() }
    }

    /// Walks the next piece of the index, and returns whether it was the last.
    pub(in crate::store) fn step(&mut self, index: &RwLock<Index>) -> bool {
        let Some(bounds) = self.rest.take() else { return true };
        let piece = index.read().piece(&bounds, Wanted::ChangedAfter(self.spans.at), PIECE_KEYS);
        self.rest = piece.walk(|entry| {
            if entry.main() > self.spans.at {
                self.visit(entry);
            }
            ControlFlow::Continue(())
        });
        self.rest.is_none()
    }

    /// Whether any key exists at `at`, or is deleted in it. If not, etcd hashes `left`.
    pub(super) fn has_keys(&self) -> bool {
        self.has_met_key || self.spans.rows > self.superseded_rows
    }

    fn visit(&mut self, entry: &Entry<'_>) {
        let before = entry.at(self.spans.at);
        let now = entry.at(self.at);
        if before != now {
            if let Some(version) = before {
                self.superseded.push(version.revision());
                self.superseded_rows += 1;
            }
            if let Some(version) = now {
                self.newest.push(version.revision());
            }
        }

        self.has_met_key = self.has_met_key || now.is_some() || entry.is_deleted_in(self.at);
        if !self.has_met_key
            && let Some(version) = entry.at(self.previous)
        {
            self.left.push(version.revision());
        }
    }
}
