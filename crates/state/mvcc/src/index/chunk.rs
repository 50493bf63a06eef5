//! A run of keys in their order, packed so that it is small and a search touches little memory.
//!
//! A key is kept in three parts: the prefix that all keys of the chunk have; its hint, the next eight
//! bytes as a number; and its tail. A search goes through the hints, and looks at tails only where
//! these are equal. The newest version of a key is a row of a [`Table`]; older ones, which most keys
//! do not have, are a vector of their own.
//!
//! Invariants:
//! - `hints` and `rows` are parallel. Hints ascend, though not strictly: they are padded with zeros.
//! - Each vector of `older` belongs to one row, ascends, and is not empty.

mod codec;

use std::{cmp::Ordering, mem, ops::Range};

use api::ids::Revision;

use super::{
    table::{COLUMNS, Row, Table, make_room, remove_runs},
    version::Version,
};

const MAIN: usize = 0;
/// Twice the sub revision, and one more for a delete.
const SUB: usize = 1;
const CREATE: usize = 2;
const VERSION: usize = 3;
const LEASE: usize = 4;
/// The place in `older`, counted from 1; 0 for none.
const OLDER: usize = 5;
/// The place of the tail in `text`.
const TAIL: usize = 6;
/// Bytes of the key after the prefix.
const LENGTH: usize = 7;
/// The widths that columns begin with: a first overwrite or delete widens none.
const WIDTHS: [u8; COLUMNS] = [1, 1, 1, 1, 0, 1, 2, 1];

/// Bytes of a key in its hint.
pub(super) const HINT_BYTES: usize = thresholds::INDEX_HINT_BYTES;
/// The most keys in a chunk: a place in `older` fits into a byte.
pub(super) const CHUNK_KEYS_MAX: usize = thresholds::INDEX_CHUNK_KEYS_MAX;
/// Chunks are filled to this when they are built or merged, to leave room for inserts.
pub(super) const CHUNK_KEYS_FILL: usize = thresholds::INDEX_CHUNK_KEYS_FILL;
/// Bytes of keys from which on a chunk is cut, however few they are: changes copy it while reads wait.
const CHUNK_BYTES_MAX: usize = thresholds::INDEX_CHUNK_BYTES_MAX;
/// A chunk that is cut or read gets this part as room for further keys.
const SPARE: usize = 10;
/// A search first compares every so many hints.
const STRIDE: usize = 16;

/// See the module. Never empty between operations of the index.
#[derive(Debug)]
pub(super) struct Chunk {
    hints: Vec<u64>,
    rows: Table,
    /// The prefix, then the tails in any order; up to a quarter of it are those of removed keys.
    text: Vec<u8>,
    /// Bytes of the prefix.
    common: usize,
    older: Vec<Vec<Version>>,
}

impl Clone for Chunk {
    fn clone(&self) -> Chunk {
        #[cfg(test)]
        COPIES.set(COPIES.get() + 1);
        let (hints, rows, text) = (self.hints.clone(), self.rows.clone(), self.text.clone());
        Chunk { hints, rows, text, common: self.common, older: self.older.clone() }
    }
}

#[cfg(test)]
thread_local! {
    /// How many chunks this thread has copied.
    pub(super) static COPIES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// A key in its chunk.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    chunk: &'a Chunk,
    slot: usize,
}

impl<'a> Entry<'a> {
    /// Puts the key together in `buffer`.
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

    /// Returns a copy of the key.
    pub(crate) fn key(&self) -> Vec<u8> {
        let mut key = Vec::new();
        self.key_in(&mut key);
        key
    }

    /// The newest version.
    #[inline]
    pub(super) fn head(&self) -> Version {
        unpack([self.get(MAIN), self.get(SUB), self.get(CREATE), self.get(VERSION)])
    }

    /// The revision of the oldest version.
    #[inline]
    pub(super) fn oldest(&self) -> Revision {
        let own = || Revision { main: self.main(), sub: (self.get(SUB) >> 1) as i64 };
        self.older().first().map_or_else(own, Version::revision)
    }

    /// The main revision of the newest version.
    #[inline]
    pub(super) fn main(&self) -> i64 {
        self.get(MAIN) as i64
    }

    #[inline]
    pub(super) fn is_deleted(&self) -> bool {
        self.get(SUB) & 1 == 1
    }

    /// The lease of the newest version. Older ones need none.
    pub(super) fn lease(&self) -> i64 {
        self.get(LEASE) as i64
    }

    #[inline]
    pub(super) fn has_older(&self) -> bool {
        self.get(OLDER) != 0
    }

    /// The versions before the newest, ascending.
    #[inline]
    pub(super) fn older(&self) -> &'a [Version] {
        (self.get(OLDER) as usize).checked_sub(1).map_or(&[], |at| &self.chunk.older[at])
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

    /// Compares with a key that has the same hint, given without the prefix.
    fn compare(&self, rest: &[u8]) -> Ordering {
        let length = self.get(LENGTH) as usize;
        if length.min(rest.len()) <= HINT_BYTES {
            return length.cmp(&rest.len());
        }
        self.tail().cmp(&rest[HINT_BYTES..])
    }
}

/// The first four columns of a version.
fn pack(version: Version) -> [u64; 4] {
    let sub = u64::from(version.sub) << 1 | u64::from(version.deleted);
    [version.main as u64, sub, version.create as u64, version.version as u64]
}

#[inline]
fn unpack([main, sub, create, version]: [u64; 4]) -> Version {
    let (main, create, version) = (main as i64, create as i64, version as i64);
    Version { main, create, version, sub: (sub >> 1) as u32, deleted: sub & 1 == 1 }
}

fn with_head(mut row: Row, head: Version, lease: i64) -> Row {
    row[..LEASE].copy_from_slice(&pack(head));
    row[LEASE] = lease as u64;
    row
}

impl Chunk {
    /// Makes a chunk of one key.
    pub(super) fn of(key: &[u8], head: Version, lease: i64) -> Chunk {
        let mut chunk = Chunk::between(key, key, 1, WIDTHS);
        chunk.insert(0, key, head, lease);
        chunk
    }

    /// Makes an empty chunk for so many keys that begin with what these two have in common.
    fn between(one: &[u8], other: &[u8], keys: usize, widths: [u8; COLUMNS]) -> Chunk {
        let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
        let (hints, rows) = (Vec::with_capacity(keys), Table::new(widths, keys));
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

    /// About the bytes of its keys, each with its prefix.
    fn key_bytes(&self) -> usize {
        self.text.len() + self.common * self.len()
    }

    /// Whether it must be cut before it gets another key.
    pub(super) fn is_full(&self) -> bool {
        self.len() == CHUNK_KEYS_MAX || self.len() > 1 && self.key_bytes() > CHUNK_BYTES_MAX
    }

    /// Whether both are small enough to become one.
    pub(super) fn can_join(&self, next: &Chunk) -> bool {
        self.len() + next.len() <= CHUNK_KEYS_FILL
            && self.key_bytes() + next.key_bytes() <= CHUNK_BYTES_MAX
    }

    /// Counts the versions of all keys.
    pub(super) fn versions(&self) -> u64 {
        (self.len() + self.older.iter().map(Vec::len).sum::<usize>()) as u64
    }

    /// The highest main revision in it.
    pub(super) fn newest(&self) -> i64 {
        self.entries().map(|entry| entry.main()).max().unwrap_or(0)
    }

    pub(super) fn may_have_leases(&self) -> bool {
        self.rows.largest(LEASE) > 0
    }

    fn prefix(&self) -> &[u8] {
        &self.text[..self.common]
    }

    /// Cuts the prefix off a key that has it.
    #[inline]
    fn rest_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        if self.common == 0 { Some(key) } else { key.strip_prefix(self.prefix()) }
    }

    /// The slot of a key, or that where it belongs.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = self.rest_of(key) else {
            return Err(if key < self.prefix() { 0 } else { self.len() });
        };
        let hint = hint(rest);
        // Unlike those of a binary search, these misses of the cache do not wait for each other.
        let runs = self.hints.chunks_exact(STRIDE).filter(|run| run[STRIDE - 1] < hint).count();
        let run = self.hints[runs * STRIDE..].iter().take(STRIDE);
        let mut low = runs * STRIDE + run.filter(|other| **other < hint).count();
        // One at most, as a rule: no search.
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

    /// Whether the first key is at or before `key`.
    pub(super) fn begins_by(&self, key: &[u8]) -> bool {
        let Some(rest) = self.rest_of(key) else { return self.prefix() < key };
        self.hints[0].cmp(&hint(rest)).then_with(|| self.entry(0).compare(rest)).is_le()
    }

    /// Adds a key at the slot where it belongs.
    pub(super) fn insert(&mut self, slot: usize, key: &[u8], head: Version, lease: i64) {
        if self.rest_of(key).is_none() {
            let mut wider = Chunk::between(self.prefix(), key, self.len() + 1, self.rows.widths());
            wider.take(0..self.len(), self);
            *self = wider;
        }
        let mut row = with_head([0; COLUMNS], head, lease);
        let rest = &key[self.common..];
        (row[TAIL], row[LENGTH]) = (self.text.len() as u64, rest.len() as u64);
        if let Some(tail) = rest.get(HINT_BYTES..) {
            make_room(&mut self.text, tail.len());
            self.text.extend_from_slice(tail);
        }
        make_room(&mut self.hints, 1);
        self.hints.insert(slot, hint(rest));
        self.rows.insert(slot, &row);
    }

    /// Adds a version on top of those of a key.
    pub(super) fn push(&mut self, slot: usize, head: Version, lease: i64) {
        let (mut row, before) = (self.rows.row(slot), self.entry(slot).head());
        debug_assert!(head.revision() > before.revision(), "versions of a key ascend");
        if row[OLDER] == 0 {
            self.older.push(vec![before]);
            row[OLDER] = self.older.len() as u64;
        } else {
            self.older[row[OLDER] as usize - 1].push(before);
        }
        self.rows.set(slot, &with_head(row, head, lease));
    }

    /// Appends keys of another chunk, which loses their older versions.
    fn take(&mut self, slots: Range<usize>, from: &mut Chunk) {
        let rest = |slot| from.common + from.entry(slot).get(LENGTH) as usize - self.common;
        let tails: usize = slots.clone().map(|slot| rest(slot).saturating_sub(HINT_BYTES)).sum();
        self.text.reserve_exact(tails + tails / SPARE);
        self.rows.extend(&from.rows, slots.clone());
        let mut key = Vec::new();
        for slot in slots {
            let (entry, at) = (from.entry(slot), self.len());
            self.rows.set_one(at, TAIL, self.text.len() as u64);
            if self.common == from.common {
                self.hints.push(from.hints[slot]);
                self.text.extend_from_slice(entry.tail());
            } else {
                let rest = &entry.key_in(&mut key)[self.common..];
                self.hints.push(hint(rest));
                self.text.extend_from_slice(&rest[HINT_BYTES.min(rest.len())..]);
                self.rows.set_one(at, LENGTH, rest.len() as u64);
            }
            if entry.has_older() {
                self.adopt_older(at, &mut from.older);
            }
        }
    }

    /// Takes the older versions of a key, if any are left, from where its row still points.
    fn adopt_older(&mut self, slot: usize, from: &mut [Vec<Version>]) {
        let older = mem::take(&mut from[self.rows.get(slot, OLDER) as usize - 1]);
        if older.is_empty() {
            return self.rows.set_one(slot, OLDER, 0);
        }
        self.older.push(older);
        self.rows.set_one(slot, OLDER, self.older.len() as u64);
    }

    /// Makes a chunk of some keys, which must not be read here afterwards.
    pub(super) fn extract(&mut self, slots: Range<usize>) -> Chunk {
        let (first, last) = (self.entry(slots.start).key(), self.entry(slots.end - 1).key());
        let mut part =
            Chunk::between(&first, &last, slots.len() + slots.len() / SPARE, self.rows.widths());
        part.take(slots, self);
        part
    }

    /// Cuts off the upper half, as a chunk of its own.
    pub(super) fn split(&mut self) -> Chunk {
        let upper = self.extract(self.len() / 2..self.len());
        *self = self.extract(0..self.len() / 2);
        upper
    }

    /// Takes the keys of the chunk that follows.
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

    /// Drops as many of the oldest versions of each key as `count` says, and keys that have none left.
    pub(super) fn prune(&mut self, mut count: impl FnMut(&Entry<'_>) -> usize) {
        let (mut gone, mut emptied) = (Vec::new(), false);
        for slot in 0..self.len() {
            let entry = self.entry(slot);
            let count = count(&entry);
            if count == 0 {
                continue;
            }
            if count > entry.older().len() {
                gone.push(slot);
                emptied |= entry.has_older();
                continue;
            }
            let at = entry.get(OLDER) as usize - 1;
            let older = &mut self.older[at];
            older.drain(..count);
            emptied |= older.is_empty();
            if older.capacity() > 4 * older.len() {
                older.shrink_to_fit();
            }
        }
        if !gone.is_empty() {
            self.rows.remove(&gone);
            remove_runs(&mut self.hints, &gone, 1);
            let tails: usize = self.entries().map(|entry| entry.tail().len()).sum();
            if self.len() > 0 && self.common + tails < self.text.len() / 4 * 3 {
                *self = self.extract(0..self.len());
            }
        }
        if emptied {
            let mut before = mem::take(&mut self.older);
            for slot in 0..self.len() {
                if self.entry(slot).has_older() {
                    self.adopt_older(slot, &mut before);
                }
            }
        }
    }
}

/// The first eight bytes as a number that is ordered as they are.
pub(super) fn hint(key: &[u8]) -> u64 {
    if let Some(bytes) = key.first_chunk() {
        return u64::from_be_bytes(*bytes);
    }
    let mut bytes = [0; 8];
    bytes[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(bytes)
}
