//! Collects the keys that a range read may return, from the index alone.

use std::ops::ControlFlow;

use api::kv::RawKeyValue;

use super::{Chosen, PIECE_KEYS, Store, bytes_of, keys::KeyEncoder, visible, wanted};
use crate::{
    Meter, RangeQuery, SortOrder, SortTarget,
    index::{Bounds, Entry},
    meter::Stop,
};

pub(super) struct Candidates<'a> {
    query: &'a RangeQuery,
    /// The main revision of the read.
    at: i64,
    /// The number of chosen keys at which a walk stops.
    enough: usize,
    /// Whether the index has all that the read returns of a key.
    is_from_index: bool,
    pub(super) chosen: Vec<Chosen>,
    /// The keys that exist at the revision, including those that the filters reject.
    pub(super) existing: i64,
    /// The visits that no meter has counted yet.
    pub(super) visited: usize,
    encoder: KeyEncoder,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(query: &'a RangeQuery, at: i64, enough: usize) -> Candidates<'a> {
        Candidates {
            query,
            at,
            enough,
            is_from_index: query.keys_only && query.target != SortTarget::Value,
            chosen: Vec::new(),
            existing: 0,
            visited: 0,
            encoder: KeyEncoder::new(query.limit <= 0 || query.is_cut_by_key()),
        }
    }

    /// Walks one piece of the index. Returns the bounds that remain, unless it has enough keys.
    pub(super) fn walk(
        &mut self,
        store: &Store,
        bounds: &Bounds,
        meter: &mut Meter,
    ) -> Result<Option<Bounds>, Stop> {
        let back = self.query.target == SortTarget::Key && self.query.order == SortOrder::Descend;
        let wanted = wanted(self.query, self.at);
        let keys = PIECE_KEYS.min(self.enough);
        let piece = match back {
            true => store.index.read().piece_back(bounds, wanted, keys),
            false => store.index.read().piece(bounds, wanted, keys),
        };

        // No lock is held while keys are walked.
        let before = self.chosen.len();
        let visit = |entry: &Entry| self.visit(entry);
        let rest = if back { piece.walk_back(visit) } else { piece.walk(visit) };

        meter.add(std::mem::take(&mut self.visited), bytes_of(&self.chosen[before..]))?;
        Ok(rest)
    }

    #[inline]
    pub(super) fn visit(&mut self, entry: &Entry) -> ControlFlow<()> {
        self.visited += 1;
        let Some(version) = visible(entry, self.query, self.at) else {
            return ControlFlow::Continue(());
        };

        debug_assert!(version.main <= self.at && !version.deleted, "a read sees only earlier puts");
        self.existing += 1;
        if self.query.admits(version.main, version.create) {
            let raw = match self.is_from_index {
                true => self.encoder.encode(entry, &version),
                false => RawKeyValue::default(),
            };
            self.chosen.push(Chosen { version, raw });
        }

        match self.chosen.len() < self.enough {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }
}
