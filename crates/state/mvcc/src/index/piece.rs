//! Pieces of the index that can be walked without a lock. A piece shares its chunks with the index,
//! and writers copy a shared chunk before changing it.
//!
//! Invariants:
//! - A piece is a snapshot of the index between its bounds, without the chunks that have nothing
//!   [`Wanted`]. It can therefore be empty although the bounds are not exhausted.
//! - A chunk is copied only if it is changed while pieces hold it, and then once for all of them.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use mutants::{Mutant, is_on};

use super::{Bounds, CHUNKS_PER_LOCK, Chunk, Encoder, Entry, Index, Position, Summary};

/// The entries that a piece must have. It may have others too.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    All,
    /// The keys that exist at this main revision, or at any moment after it.
    LiveSince(i64),
    /// The keys with older versions or a tombstone.
    Stale,
    /// The keys that were put or deleted after this main revision, above which nothing may have
    /// been pruned. Such a key is stale, or was created since.
    ChangedAfter(i64),
}

impl Wanted {
    /// The keys that exist now.
    pub(crate) const LIVE: Wanted = Wanted::LiveSince(i64::MAX);

    fn may_be_in(self, chunk: Summary) -> bool {
        match self {
            Wanted::All => true,
            Wanted::LiveSince(main) => chunk.live > 0 || chunk.changed > main,
            Wanted::Stale => chunk.stale > 0,
            Wanted::ChangedAfter(main) => chunk.stale > 0 || chunk.changed > main,
        }
    }
}

#[derive(Default)]
pub(crate) struct Piece {
    /// Chunks and their slots, in ascending order, or in descending order for [`Piece::walk_back`].
    parts: Vec<(Arc<Chunk>, Range<usize>)>,
    /// The part of the bounds that this piece does not cover.
    pub(crate) rest: Option<Bounds>,
}

impl Index {
    /// Returns the first entries within the bounds. It takes chunks until it has at least `max`
    /// entries.
    pub(crate) fn piece(&self, bounds: &Bounds, wanted: Wanted, max: usize) -> Piece {
        let span = self.seek(&bounds.start)..self.seek_end(bounds);
        let mut chunks = chunks_of(&span);
        let parts = self.take_parts(&mut chunks, &span, wanted, max);

        let start = chunks.next().map(|next| self.chunks[next].entry(0).key().into());
        Piece { parts, rest: start.map(|start| Bounds { start, end: bounds.end.clone() }) }
    }

    /// Works like [`Index::piece`], but returns the last entries.
    pub(crate) fn piece_back(&self, bounds: &Bounds, wanted: Wanted, max: usize) -> Piece {
        let span = self.seek(&bounds.start)..self.seek_end(bounds);
        let mut chunks = chunks_of(&span).rev();
        let parts = self.take_parts(&mut chunks, &span, wanted, max);

        let end = chunks.next().map(|next| self.chunks[next + 1].entry(0).key().into());
        Piece { parts, rest: end.map(|end| Bounds { start: bounds.start.clone(), end: Some(end) }) }
    }

    /// Consumes at least one of `chunks`, and returns the parts of the wanted ones within `span`.
    fn take_parts(
        &self,
        chunks: &mut impl Iterator<Item = usize>,
        span: &Range<Position>,
        wanted: Wanted,
        max: usize,
    ) -> Vec<(Arc<Chunk>, Range<usize>)> {
        let mut parts = Vec::new();
        let mut entries = 0;
        for at in chunks.take(CHUNKS_PER_LOCK).filter(|at| wanted.may_be_in(self.info[*at])) {
            let slots = self.slots_of(at, span);
            entries += slots.len();
            parts.push((self.chunks[at].clone(), slots));
            if entries >= max {
                break;
            }
        }
        parts
    }

    /// Counts the entries that pieces of live keys would have, which include some deleted keys. A
    /// skipped chunk counts as one. Also returns the bounds that are still to be counted.
    pub(crate) fn entries(&self, bounds: &Bounds) -> (usize, Option<Bounds>) {
        let span = self.seek(&bounds.start)..self.seek_end(bounds);
        let mut chunks = chunks_of(&span);
        let examined = chunks.by_ref().take(CHUNKS_PER_LOCK);
        let cost = |at: usize| match Wanted::LIVE.may_be_in(self.info[at]) {
            true => self.slots_of(at, &span).len(),
            false => 1,
        };
        let entries = examined.map(cost).sum();

        let start = chunks.next().map(|next| self.chunks[next].entry(0).key().into());
        (entries, start.map(|start| Bounds { start, end: bounds.end.clone() }))
    }

    fn slots_of(&self, chunk: usize, span: &Range<Position>) -> Range<usize> {
        let from = if chunk == span.start.chunk { span.start.slot } else { 0 };
        let to = if chunk == span.end.chunk { span.end.slot } else { self.chunks[chunk].len() };
        from..to
    }
}

/// Returns the chunks that have entries within `span`.
fn chunks_of(span: &Range<Position>) -> Range<usize> {
    if span.is_empty() {
        return 0..0;
    }
    span.start.chunk..span.end.chunk + usize::from(span.end.slot > 0)
}

impl Piece {
    /// Prepares to encode an ascending piece in chunks of at most `keys_max` keys.
    pub(crate) fn encoder(&self, keys_max: usize) -> Encoder {
        let mut chunks = Vec::new();
        for (chunk, slots) in &self.parts {
            if slots.len() == chunk.len() && chunk.len() <= keys_max {
                chunks.push(chunk.clone());
                continue;
            }

            let mut copy = Chunk::clone(chunk);
            for from in slots.clone().step_by(keys_max) {
                let end = match is_on(Mutant::CheckpointOverflow) {
                    true => from.wrapping_add(keys_max),
                    false => from.saturating_add(keys_max),
                };
                chunks.push(Arc::new(copy.extract(from..slots.end.min(end))));
            }
        }
        Encoder::new(chunks)
    }

    /// Visits the entries in ascending order. Returns the remaining bounds, or `None` if the
    /// visitor breaks.
    pub(crate) fn walk(self, mut visit: impl FnMut(&Entry) -> ControlFlow<()>) -> Option<Bounds> {
        for (chunk, slots) in self.parts {
            for slot in slots {
                visit(&chunk.entry(slot)).continue_value()?;
            }
        }
        self.rest
    }

    /// Works like [`Piece::walk`], in descending order.
    pub(crate) fn walk_back(
        self,
        mut visit: impl FnMut(&Entry) -> ControlFlow<()>,
    ) -> Option<Bounds> {
        for (chunk, slots) in self.parts {
            for slot in slots.rev() {
                visit(&chunk.entry(slot)).continue_value()?;
            }
        }
        self.rest
    }
}
