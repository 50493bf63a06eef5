//! A sorted run of keys, packed so that it is small and a search touches little memory.
//!
//! A key is stored in three parts: the prefix that all keys of the chunk share, the *hint*, which
//! is the next eight bytes as a number, and the remaining *tail*. A search compares hints, and
//! reads tails only if those are equal. A key's newest version is a row of a [`Table`]. Its older
//! versions, which most keys do not have, are in an [`Older`].
//!
//! Invariants:
//! - `hints` and `rows` are parallel. Hints are sorted, and can be equal because they are padded
//!   with zeros.
//! - Each item of `older` belongs to one row, and is not empty.

mod codec;

use std::{cmp::Ordering, mem, ops::Range};

use api::ids::Revision;
use invariant::{Checked, ensure};

pub(crate) use self::codec::Encoder;
use super::{
    older::Older,
    table::{COLUMNS, Row, Table, remove_runs, reserve_gradually},
    version::Version,
};

const MAIN: usize = 0;
/// Twice the sub revision, plus one for a tombstone.
const SUB: usize = 1;
const CREATE: usize = 2;
const VERSION: usize = 3;
const LEASE: usize = 4;
/// The position in `older` plus one, or 0 for none.
const OLDER: usize = 5;
/// The offset of the tail in `text`.
const TAIL: usize = 6;
/// The length of the key after the prefix.
const LENGTH: usize = 7;
/// The initial column widths, which need not grow for the first overwrite or delete.
const WIDTHS: [u8; COLUMNS] = [1, 1, 1, 1, 0, 1, 2, 1];

pub(super) const HINT_BYTES: usize = thresholds::INDEX_HINT_BYTES;
/// The most keys in a chunk. A position in `older` must fit in a byte.
pub(super) const CHUNK_KEYS_MAX: usize = thresholds::INDEX_CHUNK_KEYS_MAX;
/// Chunks are filled to this size when they are built or merged, which leaves space for inserts.
pub(super) const CHUNK_KEYS_FILL: usize = thresholds::INDEX_CHUNK_KEYS_FILL;
/// A chunk with more key bytes is split however few keys it has, because a write may have to copy
/// it while readers wait.
const CHUNK_BYTES_MAX: usize = thresholds::INDEX_CHUNK_BYTES_MAX;
/// A chunk that is split or loaded gets `1 / SPARE` extra capacity.
const SPARE: usize = 10;
/// A search first compares only every `STRIDE`th hint.
const STRIDE: usize = 16;

/// A chunk is never empty between two operations of the index.
#[derive(Debug)]
pub(super) struct Chunk {
    hints: Vec<u64>,
    rows: Table,
    /// The prefix, followed by the tails in any order. Up to a quarter can belong to removed keys.
    text: Vec<u8>,
    /// The length of the prefix.
    common: usize,
    older: Vec<Older>,
}

impl Clone for Chunk {
    fn clone(&self) -> Chunk {
        #[cfg(test)]
        COPIES.set(COPIES.get() + 1);
        let hints = self.hints.clone();
        let rows = self.rows.clone();
        let text = self.text.clone();
        Chunk { hints, rows, text, common: self.common, older: self.older.clone() }
    }
}

#[cfg(test)]
thread_local! {
    /// How many chunks this thread has copied.
    pub(super) static COPIES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    chunk: &'a Chunk,
    slot: usize,
}

impl<'a> Entry<'a> {
    /// Reassembles the key in `buffer`.
    pub(crate) fn key_in<'b>(&self, buffer: &'b mut Vec<u8>) -> &'b [u8] {
        let bytes = self.chunk.common + self.get(LENGTH) as usize;
        buffer.clear();
        buffer.reserve(bytes + HINT_BYTES);
        buffer.extend_from_slice(self.chunk.prefix());
        buffer.extend_from_slice(&self.chunk.hints[self.slot].to_be_bytes());
        buffer.extend_from_slice(self.tail());
        buffer.truncate(bytes);
        buffer
    }

    pub(crate) fn key(&self) -> Vec<u8> {
        let mut key = Vec::new();
        self.key_in(&mut key);
        key
    }

    /// Returns the newest version.
    #[inline]
    pub(super) fn head(&self) -> Version {
        unpack([self.get(MAIN), self.get(SUB), self.get(CREATE), self.get(VERSION)])
    }

    #[inline]
    pub(crate) fn main(&self) -> i64 {
        self.get(MAIN) as i64
    }

    #[inline]
    pub(super) fn is_deleted(&self) -> bool {
        self.get(SUB) & 1 == 1
    }

    /// Returns the lease of the newest version. Those of older versions are not kept.
    pub(super) fn lease(&self) -> i64 {
        self.get(LEASE) as i64
    }

    #[inline]
    pub(super) fn has_older(&self) -> bool {
        self.get(OLDER) != 0
    }

    /// Returns the versions before the newest, if there are any.
    #[inline]
    pub(super) fn older(&self) -> Option<&'a Older> {
        (self.get(OLDER) as usize).checked_sub(1).map(|at| &self.chunk.older[at])
    }

    #[inline]
    fn get(&self, column: usize) -> u64 {
        self.chunk.rows.get(self.slot, column)
    }

    #[inline]
    fn tail(&self) -> &'a [u8] {
        let bytes = (self.get(LENGTH) as usize).saturating_sub(HINT_BYTES);
        &self.chunk.text[self.get(TAIL) as usize..][..bytes]
    }

    /// Compares this key with one that has the same hint. `rest` is that key without the prefix.
    fn compare(&self, rest: &[u8]) -> Ordering {
        let length = self.get(LENGTH) as usize;
        if length.min(rest.len()) <= HINT_BYTES {
            return length.cmp(&rest.len());
        }
        self.tail().cmp(&rest[HINT_BYTES..])
    }
}

/// Returns the first four columns of a version's row.
fn pack(version: Version) -> [u64; 4] {
    let sub = u64::from(version.sub) << 1 | u64::from(version.deleted);
    [version.main as u64, sub, version.create as u64, version.version as u64]
}

#[inline]
fn unpack([main, sub, create, version]: [u64; 4]) -> Version {
    let main = main as i64;
    let create = create as i64;
    let version = version as i64;
    Version { main, create, version, sub: (sub >> 1) as u32, deleted: sub & 1 == 1 }
}

fn with_head(mut row: Row, head: Version, lease: i64) -> Row {
    row[..LEASE].copy_from_slice(&pack(head));
    row[LEASE] = lease as u64;
    row
}

impl Chunk {
    pub(super) fn of(key: &[u8], head: Version, lease: i64) -> Chunk {
        let mut chunk = Chunk::between(key, key, 1, WIDTHS);
        chunk.insert(0, key, head, lease);
        chunk
    }

    /// Creates an empty chunk with capacity for `keys` keys, whose prefix is the common prefix of
    /// `one` and `other`.
    fn between(one: &[u8], other: &[u8], keys: usize, widths: [u8; COLUMNS]) -> Chunk {
        let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
        let hints = Vec::with_capacity(keys);
        let rows = Table::new(widths, keys);
        Chunk { hints, rows, text: one[..common].to_vec(), common, older: Vec::new() }
    }

    #[inline]
    pub(super) fn entry(&self, slot: usize) -> Entry<'_> {
        Entry { chunk: self, slot }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> + Clone {
        (0..self.len()).map(|slot| self.entry(slot))
    }

    pub(super) fn len(&self) -> usize {
        self.hints.len()
    }

    /// Estimates the total length of the keys, including the prefix of each.
    fn key_bytes(&self) -> usize {
        self.text.len() + self.common * self.len()
    }

    /// Whether the chunk must be split before another key is inserted.
    pub(super) fn is_full(&self) -> bool {
        self.len() == CHUNK_KEYS_MAX || self.len() > 1 && self.key_bytes() > CHUNK_BYTES_MAX
    }

    pub(super) fn can_join(&self, next: &Chunk) -> bool {
        self.len() + next.len() <= CHUNK_KEYS_FILL
            && self.key_bytes() + next.key_bytes() <= CHUNK_BYTES_MAX
    }

    pub(super) fn versions(&self) -> u64 {
        (self.len() + self.older.iter().map(Older::len).sum::<usize>()) as u64
    }

    /// Returns the highest main revision in the chunk.
    pub(super) fn newest(&self) -> i64 {
        self.entries().map(|entry| entry.main()).max().unwrap_or(0)
    }

    pub(super) fn may_have_leases(&self) -> bool {
        self.rows.largest(LEASE) > 0
    }

    fn prefix(&self) -> &[u8] {
        &self.text[..self.common]
    }

    /// Strips the prefix from a key, or returns `None` if the key does not have it.
    #[inline]
    fn rest_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        if self.common == 0 { Some(key) } else { key.strip_prefix(self.prefix()) }
    }

    /// Returns the slot of a key, or as an error the slot at which to insert it.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = self.rest_of(key) else {
            return Err(if key < self.prefix() { 0 } else { self.len() });
        };
        let hint = hint(rest);
        // Unlike in a binary search, these cache misses can overlap.
        let (runs, _) = self.hints.as_chunks::<STRIDE>();
        let runs = runs.iter().filter(|run| run[STRIDE - 1] < hint).count();
        let run = self.hints[runs * STRIDE..].iter().take(STRIDE);
        let mut low = runs * STRIDE + run.filter(|other| **other < hint).count();
        // There is usually at most one equal hint.
        let mut high = low + self.hints[low..].iter().take_while(|other| **other == hint).count();
        while low < high {
            let middle = low.midpoint(high);
            match self.entry(middle).compare(rest) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    pub(super) fn starts_at_or_before(&self, key: &[u8]) -> bool {
        let Some(rest) = self.rest_of(key) else { return self.prefix() < key };
        self.hints[0].cmp(&hint(rest)).then_with(|| self.entry(0).compare(rest)).is_le()
    }

    /// Inserts a key at the slot that [`Chunk::find`] returned.
    pub(super) fn insert(&mut self, slot: usize, key: &[u8], head: Version, lease: i64) {
        debug_assert!(self.len() < CHUNK_KEYS_MAX, "a full chunk is split before an insert");
        if self.rest_of(key).is_none() {
            let mut wider = Chunk::between(self.prefix(), key, self.len() + 1, self.rows.widths());
            wider.take(0..self.len(), self);
            *self = wider;
        }
        let mut row = with_head([0; COLUMNS], head, lease);
        let rest = &key[self.common..];
        row[TAIL] = self.text.len() as u64;
        row[LENGTH] = rest.len() as u64;
        if let Some(tail) = rest.get(HINT_BYTES..) {
            reserve_gradually(&mut self.text, tail.len());
            self.text.extend_from_slice(tail);
        }
        reserve_gradually(&mut self.hints, 1);
        self.hints.insert(slot, hint(rest));
        self.rows.insert(slot, &row);
        debug_assert_eq!(self.rows.len(), self.len(), "each key has a row");
    }

    pub(super) fn push(&mut self, slot: usize, head: Version, lease: i64) {
        let mut row = self.rows.row(slot);
        let before = self.entry(slot).head();
        debug_assert!(head.revision() > before.revision(), "versions of a key ascend");
        if row[OLDER] == 0 {
            reserve_gradually(&mut self.older, 1);
            self.older.push(Older::of(before));
            row[OLDER] = self.older.len() as u64;
        } else {
            self.older[row[OLDER] as usize - 1].push(before);
        }
        self.rows.set(slot, &with_head(row, head, lease));
    }

    /// Appends keys from another chunk, and moves their older versions out of it.
    fn take(&mut self, slots: Range<usize>, from: &mut Chunk) {
        let rest = |slot| from.common + from.entry(slot).get(LENGTH) as usize - self.common;
        let tails: usize = slots.clone().map(|slot| rest(slot).saturating_sub(HINT_BYTES)).sum();
        self.text.reserve_exact(tails + tails / SPARE);
        self.rows.extend(&from.rows, slots.clone());

        let mut key = Vec::new();
        for slot in slots {
            let entry = from.entry(slot);
            let at = self.len();
            self.rows.set_one(at, TAIL, self.text.len() as u64);
            if self.common == from.common {
                self.hints.push(from.hints[slot]);
                self.text.extend_from_slice(entry.tail());
            } else {
                // Another prefix moves the border between the hint and the tail.
                let rest = &entry.key_in(&mut key)[self.common..];
                self.hints.push(hint(rest));
                self.text.extend_from_slice(&rest[HINT_BYTES.min(rest.len())..]);
                self.rows.set_one(at, LENGTH, rest.len() as u64);
            }

            if let Some(position) = (entry.get(OLDER) as usize).checked_sub(1) {
                reserve_gradually(&mut self.older, 1);
                self.older.push(mem::take(&mut from.older[position]));
                self.rows.set_one(at, OLDER, self.older.len() as u64);
            }
        }
    }

    /// Moves some keys into a new chunk. They must not be read from this one afterwards.
    pub(super) fn extract(&mut self, slots: Range<usize>) -> Chunk {
        let first = self.entry(slots.start).key();
        let last = self.entry(slots.end - 1).key();
        let mut part =
            Chunk::between(&first, &last, slots.len() + slots.len() / SPARE, self.rows.widths());
        part.take(slots, self);
        part
    }

    /// Splits off the upper half.
    pub(super) fn split(&mut self) -> Chunk {
        let upper = self.extract(self.len() / 2..self.len());
        *self = self.extract(0..self.len() / 2);
        upper
    }

    pub(super) fn append(&mut self, mut next: Chunk) {
        let mut both = Chunk::between(
            self.prefix(),
            next.prefix(),
            self.len() + next.len(),
            self.rows.widths(),
        );
        both.take(0..self.len(), self);
        both.take(0..next.len(), &mut next);
        *self = both;
    }

    /// Drops each key's versions below `kept_from(entry)`, and the keys that have none left.
    /// Returns the number of dropped versions.
    pub(super) fn prune(&mut self, kept_from: impl Fn(&Entry<'_>) -> Option<Revision>) -> usize {
        let mut dropped_older = 0;
        let mut dropped_keys = Vec::new();
        for slot in 0..self.len() {
            let entry = self.entry(slot);
            let Some(kept) = kept_from(&entry) else { continue };
            if entry.head().revision() < kept {
                dropped_keys.push(slot);
            }
            if let Some(position) = (entry.get(OLDER) as usize).checked_sub(1) {
                let older = &mut self.older[position];
                let before = older.len();
                older.remove_before(kept);
                dropped_older += before - older.len();
            }
        }

        if dropped_older > 0 {
            self.remove_empty_older();
        }
        if !dropped_keys.is_empty() {
            self.remove_keys(&dropped_keys);
        }
        dropped_older + dropped_keys.len()
    }

    fn remove_empty_older(&mut self) {
        // This maps each value of the column to its new one.
        let mut renumbered = [0; CHUNK_KEYS_MAX + 1];
        let kept = self.older.iter().enumerate().filter(|(_, older)| older.len() > 0);
        for (new, (old, _)) in kept.enumerate() {
            renumbered[old + 1] = new as u8 + 1;
        }
        for slot in 0..self.len() {
            self.rows.set_one(slot, OLDER, renumbered[self.rows.get(slot, OLDER) as usize].into());
        }

        self.older.retain(|older| older.len() > 0);
        if self.older.capacity() > 4 * self.older.len() {
            self.older.shrink_to_fit();
        }
    }

    /// Removes keys that have no older versions. `slots` is in ascending order.
    fn remove_keys(&mut self, slots: &[usize]) {
        self.rows.remove(slots);
        remove_runs(&mut self.hints, slots, 1);

        let tails: usize = self.entries().map(|entry| entry.tail().len()).sum();
        if self.len() > 0 && self.common + tails < self.text.len() / 4 * 3 {
            *self = self.extract(0..self.len());
        }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(
            (1..=CHUNK_KEYS_MAX).contains(&self.len()),
            "a chunk's size is bounded",
            self.len()
        );
        ensure!(self.rows.len() == self.len(), "each key has a row");
        self.older.iter().try_for_each(Older::check_invariants)?;
        ensure!(self.is_consistent(), "keys and versions ascend within a chunk");
        Ok(())
    }
}

/// Returns the first eight bytes as a number that sorts as the bytes do.
pub(super) fn hint(key: &[u8]) -> u64 {
    if let Some(bytes) = key.first_chunk() {
        return u64::from_be_bytes(*bytes);
    }
    let mut bytes = [0; 8];
    bytes[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(bytes)
}
