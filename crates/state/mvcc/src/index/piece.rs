//! Pieces of the index that can be walked without a lock. A piece shares its chunks with the index,
//! and writers copy a shared chunk before changing it.
//!
//! Invariants:
//! - A piece is a snapshot of the index between its bounds. Only its first and last chunk can be
//!   partial.
//! - A chunk is copied only if it is changed while pieces hold it, and then once for all of them.

use std::{ops::ControlFlow, sync::Arc};

use mutants::{Mutant, is_on};

use super::{Bounds, Chunk, Entry, Index, Position};

#[derive(Default)]
pub(crate) struct Piece {
    /// In ascending order, or in descending order for [`Piece::walk_back`].
    chunks: Vec<Arc<Chunk>>,
    /// The first slot in the lowest chunk.
    from: usize,
    /// The end slot in the highest chunk.
    to: usize,
    /// The part of the bounds that this piece does not cover.
    pub(crate) rest: Option<Bounds>,
}

impl Index {
    /// Returns the first entries within the bounds. It takes chunks until it has at least `max`
    /// entries.
    pub(crate) fn piece(&self, bounds: &Bounds, max: usize) -> Piece {
        let from = self.seek(&bounds.start);
        let to = self.seek_end(bounds);
        if from >= to {
            return Piece::default();
        }
        let mut piece = Piece { from: from.slot, ..Piece::default() };
        let mut entries = 0;
        let mut at = from;
        while at < to && (entries < max || entries == 0) {
            let chunk = &self.chunks[at.chunk];
            piece.to = if at.chunk == to.chunk { to.slot } else { chunk.len() };
            entries += piece.to - at.slot;
            piece.chunks.push(chunk.clone());
            at = Position { chunk: at.chunk + 1, slot: 0 };
        }
        if at < to {
            let start = self.chunks[at.chunk].entry(0).key().into();
            piece.rest = Some(Bounds { start, end: bounds.end.clone() });
        }
        piece
    }

    /// Works like [`Index::piece`], but returns the last entries.
    pub(crate) fn piece_back(&self, bounds: &Bounds, max: usize) -> Piece {
        let from = self.seek(&bounds.start);
        let to = self.seek_end(bounds);
        if from >= to {
            return Piece::default();
        }
        // Slot 0 of a chunk is the same position as the end of the previous chunk.
        let mut at = match to {
            Position { chunk, slot: 0 } => {
                Position { chunk: chunk - 1, slot: self.chunks[chunk - 1].len() }
            }
            _ => to,
        };
        let mut piece = Piece { to: at.slot, ..Piece::default() };
        let mut entries = 0;
        loop {
            let chunk = &self.chunks[at.chunk];
            piece.from = if at.chunk == from.chunk { from.slot } else { 0 };
            entries += at.slot - piece.from;
            piece.chunks.push(chunk.clone());
            if at.chunk == from.chunk {
                return piece;
            }
            if entries >= max {
                let end = chunk.entry(0).key().into();
                piece.rest = Some(Bounds { start: bounds.start.clone(), end: Some(end) });
                return piece;
            }
            at = Position { chunk: at.chunk - 1, slot: self.chunks[at.chunk - 1].len() };
        }
    }
}

impl Piece {
    /// Encodes an ascending piece in chunks of at most `keys_max` keys. Returns its number of
    /// versions and its highest main revision.
    pub(crate) fn encode(&self, keys_max: usize, out: &mut Vec<u8>) -> (u64, i64) {
        let mut versions = 0;
        let mut newest = 0;
        let mut encode = |chunk: &Chunk| {
            chunk.encode(out);
            versions += chunk.versions();
            newest = newest.max(chunk.newest());
        };
        for (number, chunk) in self.chunks.iter().enumerate() {
            let from = if number == 0 { self.from } else { 0 };
            let to = if number + 1 == self.chunks.len() { self.to } else { chunk.len() };
            if to - from == chunk.len() && chunk.len() <= keys_max {
                encode(chunk);
                continue;
            }
            let mut copy = Chunk::clone(chunk);
            for from in (from..to).step_by(keys_max) {
                let end = match is_on(Mutant::CheckpointOverflow) {
                    true => from.wrapping_add(keys_max),
                    false => from.saturating_add(keys_max),
                };
                encode(&copy.extract(from..to.min(end)));
            }
        }
        (versions, newest)
    }

    /// Visits the entries in ascending order. Returns the remaining bounds, or `None` if the
    /// visitor breaks.
    pub(crate) fn walk(self, mut visit: impl FnMut(&Entry) -> ControlFlow<()>) -> Option<Bounds> {
        let last = self.chunks.len().saturating_sub(1);
        for (number, chunk) in self.chunks.iter().enumerate() {
            let from = if number == 0 { self.from } else { 0 };
            let to = if number == last { self.to } else { chunk.len() };
            for slot in from..to {
                if visit(&chunk.entry(slot)).is_break() {
                    return None;
                }
            }
        }
        self.rest
    }

    /// Works like [`Piece::walk`], in descending order.
    pub(crate) fn walk_back(
        self,
        mut visit: impl FnMut(&Entry) -> ControlFlow<()>,
    ) -> Option<Bounds> {
        let lowest = self.chunks.len().saturating_sub(1);
        for (number, chunk) in self.chunks.iter().enumerate() {
            let from = if number == lowest { self.from } else { 0 };
            let to = if number == 0 { self.to } else { chunk.len() };
            for slot in (from..to).rev() {
                if visit(&chunk.entry(slot)).is_break() {
                    return None;
                }
            }
        }
        self.rest
    }
}
