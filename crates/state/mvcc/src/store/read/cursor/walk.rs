//! Chooses a cursor's next batch of keys, by walking one short piece of the index.

use std::ops::ControlFlow;

use api::kv::RawKeyValue;

use crate::{
    RangeQuery, SortOrder, Store,
    index::{Bounds, Entry},
    store::read::{Chosen, keys::KeyEncoder, visible, wanted},
};

/// The most keys that a walk visits.
pub(super) const WALK_KEYS: usize = 250;
/// It stops earlier once keys without values reach this size.
const WALK_BYTES: usize = 32 << 10;

/// The result of a walk.
pub(super) struct Walked {
    pub(super) chosen: Vec<Chosen>,
    /// The number of visited keys, including those that the query rejects.
    pub(super) visited: usize,
    /// The bounds of the next walk, if one is needed.
    pub(super) unwalked: Option<Bounds>,
    /// Whether the range has more keys than the limit allows.
    pub(super) exceeds_limit: bool,
}

/// Chooses at most `limit` of the first keys in `bounds` that `query` returns at revision `at`.
pub(super) fn walk(
    store: &Store,
    query: &RangeQuery,
    at: i64,
    bounds: Bounds,
    limit: usize,
) -> Walked {
    // Without filters, one key beyond the limit shows whether there are more.
    let keys = if query.has_filters() { WALK_KEYS } else { WALK_KEYS.min(limit.saturating_add(1)) };
    let mut walker = Walker {
        query,
        at,
        limit,
        chosen: Vec::with_capacity(keys),
        bytes: 0,
        visited: 0,
        encoder: KeyEncoder::new(true),
        stop: None,
    };
    let is_descending = query.order == SortOrder::Descend;
    let index = store.index.read();
    let piece = if is_descending {
        index.piece_back(&bounds, wanted(query, at), keys)
    } else {
        index.piece(&bounds, wanted(query, at), keys)
    };
    // No lock is held while keys are walked.
    drop(index);
    let visit = |entry: &Entry| walker.visit(entry);
    let after_piece = if is_descending { piece.walk_back(visit) } else { piece.walk(visit) };

    let exceeds_limit = matches!(walker.stop, Some(EarlyStop::AtLimit));
    let unwalked = match walker.stop {
        None => after_piece,
        Some(EarlyStop::AtLimit) => None,
        // The end is exclusive, and `key` followed by a zero is the first key after it.
        Some(EarlyStop::FullBefore(key)) if is_descending => {
            Some(Bounds { end: Some([&key[..], &[0]].concat().into()), ..bounds })
        }
        Some(EarlyStop::FullBefore(key)) => Some(Bounds { start: key.into(), ..bounds }),
    };
    Walked { chosen: walker.chosen, visited: walker.visited, unwalked, exceeds_limit }
}

/// The reason why a walk has ended before its piece.
enum EarlyStop {
    /// It has found a key beyond the limit, so the read is complete.
    AtLimit,
    /// It has reached [`WALK_BYTES`]. The next walk begins with this key.
    FullBefore(Vec<u8>),
}

struct Walker<'a> {
    query: &'a RangeQuery,
    at: i64,
    limit: usize,
    chosen: Vec<Chosen>,
    /// The size of the chosen keys, if the query is for keys only.
    bytes: usize,
    visited: usize,
    encoder: KeyEncoder,
    stop: Option<EarlyStop>,
}

impl Walker<'_> {
    fn visit(&mut self, entry: &Entry) -> ControlFlow<()> {
        self.visited += 1;
        let version = visible(entry, self.query, self.at);
        let Some(version) = version.filter(|it| self.query.admits(it.main, it.create)) else {
            return ControlFlow::Continue(());
        };
        debug_assert!(version.main <= self.at && !version.deleted, "a read sees only earlier puts");

        if self.chosen.len() == self.limit {
            self.stop = Some(EarlyStop::AtLimit);
            return ControlFlow::Break(());
        }
        if self.bytes >= WALK_BYTES {
            self.stop = Some(EarlyStop::FullBefore(entry.key()));
            return ControlFlow::Break(());
        }
        let raw = match self.query.keys_only {
            true => self.encoder.encode(entry, &version),
            false => RawKeyValue::default(),
        };
        self.bytes += raw.0.len();
        self.chosen.push(Chosen { version, raw });
        ControlFlow::Continue(())
    }
}
