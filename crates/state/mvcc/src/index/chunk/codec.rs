//! The stored form of a chunk, which is close to its form in memory. Changing it requires a new
//! `FORMAT` in `checkpoint/seal.rs`.
//!
//! It starts with four varints: the number of keys, the lengths of the prefix and the text, and the
//! number of keys with older versions. The hints, the table and the text follow verbatim. Last come
//! the older versions of each key, as a count and four varints per version. A chunk can have
//! millions of those, so it is written in steps and read from a stream.

use std::{collections::VecDeque, mem, sync::Arc};

use api::ids::Revision;
use backend::schema::key::REVISION_MAX;
use bytes::Buf;
use prost::encoding::{decode_varint, encode_varint};

use super::{
    CHUNK_KEYS_MAX, Chunk, Entry, HINT_BYTES, LENGTH, OLDER, Older, SPARE, TAIL, Table, Version,
    pack, unpack,
};

/// Encodes chunks as they were when it was created.
#[derive(Default)]
pub(crate) struct Encoder {
    /// The chunks that are not complete yet.
    chunks: VecDeque<Arc<Chunk>>,
    /// Where the first of them was interrupted: a position in `older`, and the last version that
    /// was written of it.
    interrupted: Option<(usize, Version)>,
}

impl Encoder {
    pub(in crate::index) fn new(chunks: Vec<Arc<Chunk>>) -> Encoder {
        Encoder { chunks: chunks.into(), interrupted: None }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the highest main revision in the remaining chunks.
    pub(crate) fn newest(&self) -> i64 {
        self.chunks.iter().map(|chunk| chunk.newest()).max().unwrap_or(0)
    }

    /// Appends to `out` until it is done, or until an older version takes `out` to `bytes_max`.
    /// Returns the number of versions that it has written.
    pub(crate) fn write(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> u64 {
        let mut versions = 0;
        while let Some(chunk) = self.chunks.front() {
            let (first, mut last) = self.interrupted.take().unzip();
            if first.is_none() {
                chunk.encode_keys(out);
                versions += chunk.len() as u64;
            }

            for (position, older) in chunk.older.iter().enumerate().skip(first.unwrap_or(0)) {
                if last.is_none() {
                    encode_varint(older.len() as u64, out);
                }
                let after = |it: Version| Revision { main: it.main, sub: i64::from(it.sub) + 1 };
                for version in older.since(last.map(after).unwrap_or_default()) {
                    encode_version(version, last.replace(version), out);
                    versions += 1;
                    if out.len() >= bytes_max {
                        self.interrupted = Some((position, version));
                        return versions;
                    }
                }
                last = None;
            }
            self.chunks.pop_front();
        }
        versions
    }
}

/// XOR with the previous version removes the high bits that they share.
fn encode_version(version: Version, previous: Option<Version>, out: &mut Vec<u8>) {
    debug_assert!(previous.is_none_or(|it| it.revision() < version.revision()), "versions ascend");
    for (number, previous) in pack(version).into_iter().zip(previous.map_or([0; 4], pack)) {
        encode_varint(number ^ previous, out);
    }
}

/// Decodes the older versions of one key. Returns `None` unless they ascend.
fn decode_older(input: &mut impl Buf) -> Option<Older> {
    let mut older = Older::default();
    let mut numbers = [0; 4];
    let mut last = Revision { main: 0, sub: -1 };
    for _ in 0..count(input)? {
        for number in &mut numbers {
            *number ^= decode_varint(input).ok()?;
        }

        let version = unpack(numbers);
        if version.revision() <= mem::replace(&mut last, version.revision()) {
            return None;
        }
        older.push(version);
    }
    Some(older)
}

impl Chunk {
    /// Encodes all but the older versions.
    fn encode_keys(&self, out: &mut Vec<u8>) {
        debug_assert!((1..=CHUNK_KEYS_MAX).contains(&self.len()), "the chunk can be decoded");
        for number in [self.len(), self.common, self.text.len(), self.older.len()] {
            encode_varint(number as u64, out);
        }
        out.extend(self.hints.iter().flat_map(|hint| hint.to_le_bytes()));
        self.rows.encode(out);
        out.extend_from_slice(&self.text);
    }

    /// Decodes a chunk from the start of `input`. Returns `None` if it violates any invariant.
    pub(in crate::index) fn decode(input: &mut impl Buf) -> Option<Chunk> {
        let keys = count(input)?;
        let common = count(input)?;
        let text_bytes = count(input)?;
        let histories = count(input)?;
        if !(1..=CHUNK_KEYS_MAX).contains(&keys) || common > text_bytes || histories > keys {
            return None;
        }

        let spare = (keys / SPARE).min(CHUNK_KEYS_MAX - keys);
        let mut hints = Vec::with_capacity(keys + spare);
        for _ in 0..keys {
            hints.push(input.try_get_u64_le().ok()?);
        }
        let rows = Table::decode(input, keys, spare)?;
        let mut text = Vec::with_capacity(text_bytes + text_bytes * spare / keys);
        text.resize(text_bytes, 0);
        input.try_copy_to_slice(&mut text).ok()?;
        let mut older = Vec::with_capacity(histories);
        for _ in 0..histories {
            older.push(decode_older(input)?);
        }

        let is_within = (0..keys).all(|slot| {
            let tail_bytes = rows.get(slot, LENGTH).saturating_sub(HINT_BYTES as u64);
            rows.get(slot, TAIL).saturating_add(tail_bytes) <= text_bytes as u64
                && rows.get(slot, OLDER) <= histories as u64
        });
        let chunk = Chunk { hints, rows, text, common, older };
        (is_within && chunk.is_consistent()).then_some(chunk)
    }

    /// Returns whether keys and versions ascend, and each list of older versions belongs to one
    /// key.
    pub(super) fn is_consistent(&self) -> bool {
        let mut is_owned = [false; CHUNK_KEYS_MAX + 1];
        let mut owned = 0;
        let order = |slot| (self.entry(slot).tail(), self.entry(slot).get(LENGTH));
        let is_valid = |entry: Entry<'_>| {
            let slot = entry.slot;
            let length = entry.get(LENGTH);
            let hint = self.hints[slot];
            let is_padded = length >= HINT_BYTES as u64 || hint << (8 * length) == 0;
            let follows = slot == 0
                || self.hints[slot - 1] < hint
                || self.hints[slot - 1] == hint && order(slot - 1) < order(slot);
            if !is_padded || !follows || !(0..=REVISION_MAX).contains(&entry.main()) {
                return false;
            }

            let Some(older) = entry.older() else { return true };
            let newest = older.last_before(Revision { main: i64::MAX, sub: i64::MAX });
            owned += 1;
            !mem::replace(&mut is_owned[entry.get(OLDER) as usize], true)
                && newest.is_some_and(|it| it.revision() < entry.head().revision())
        };
        self.entries().all(is_valid) && owned == self.older.len()
    }
}

/// Decodes the number of items that follow. Each takes at least a byte, which bounds the number.
fn count(input: &mut impl Buf) -> Option<usize> {
    usize::try_from(decode_varint(input).ok()?).ok().filter(|count| *count <= input.remaining())
}
