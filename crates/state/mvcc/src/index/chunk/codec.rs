//! The stored form of a chunk, which is close to its form in memory. Changing it requires a new
//! `FORMAT` in `checkpoint/seal.rs`.
//!
//! It starts with four varints: the number of keys, the lengths of the prefix and the text, and the
//! number of keys with older versions. The hints, the table and the text follow verbatim. Last come
//! the older versions of each key, as a count and four varints per version.

use backend::schema::key::REVISION_MAX;
use prost::encoding::{decode_varint, encode_varint};

use super::{
    CHUNK_KEYS_MAX, Chunk, Entry, HINT_BYTES, LENGTH, OLDER, SPARE, TAIL, Table, pack, unpack,
};

impl Chunk {
    pub(in crate::index) fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.len(), self.common, self.text.len(), self.older.len()] {
            encode_varint(number as u64, out);
        }
        out.extend(self.hints.iter().flat_map(|hint| hint.to_le_bytes()));
        self.rows.encode(out);
        out.extend_from_slice(&self.text);
        for older in &self.older {
            encode_varint(older.len() as u64, out);
            let mut last = [0; 4];
            for version in older {
                // XOR with the previous version removes the high bits that they share.
                for (number, last) in pack(*version).into_iter().zip(&mut last) {
                    encode_varint(number ^ std::mem::replace(last, number), out);
                }
            }
        }
    }

    /// Decodes a chunk from the start of `input`. Returns `None` if it violates any invariant.
    pub(in crate::index) fn decode(input: &mut &[u8]) -> Option<Chunk> {
        let keys = count(input)?;
        let common = count(input)?;
        let text_bytes = count(input)?;
        let histories = count(input)?;
        if !(1..=CHUNK_KEYS_MAX).contains(&keys) || common > text_bytes || histories > keys {
            return None;
        }
        let spare = (keys / SPARE).min(CHUNK_KEYS_MAX - keys);
        let (stored, _) = input.split_off(..keys * HINT_BYTES)?.as_chunks();
        let mut hints = Vec::with_capacity(keys + spare);
        hints.extend(stored.iter().map(|hint| u64::from_le_bytes(*hint)));
        let rows = Table::decode(input, keys, spare)?;
        let mut text = Vec::with_capacity(text_bytes + text_bytes * spare / keys);
        text.extend_from_slice(input.split_off(..text_bytes)?);
        let mut older = Vec::with_capacity(histories);
        for _ in 0..histories {
            let count = count(input)?;
            let mut versions = Vec::with_capacity(count);
            let mut last = [0; 4];
            for _ in 0..count {
                for number in &mut last {
                    *number ^= decode_varint(input).ok()?;
                }
                versions.push(unpack(last));
            }
            older.push(versions);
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
    fn is_consistent(&self) -> bool {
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
            if !entry.has_older() {
                return true;
            }
            owned += 1;
            !std::mem::replace(&mut is_owned[entry.get(OLDER) as usize], true)
                && entry.older().first().is_some_and(|oldest| oldest.main >= 0)
                && entry.versions().is_sorted_by(|a, b| a.revision() < b.revision())
        };
        self.entries().all(is_valid) && owned == self.older.len()
    }
}

/// Decodes the number of items that follow. Each takes at least a byte, which bounds the number.
fn count(input: &mut &[u8]) -> Option<usize> {
    usize::try_from(decode_varint(input).ok()?).ok().filter(|count| *count <= input.len())
}
