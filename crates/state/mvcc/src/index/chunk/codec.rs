//! The stored form of a chunk, which is nearly that in memory. A change of it needs a new `FORMAT` in
//! `checkpoint/seal.rs`.
//!
//! Varints of the keys, the bytes of prefix and text, and the keys with older versions; the hints, the
//! table and the text as they are; of each key with older versions their count, and four varints each.

use prost::encoding::{decode_varint, encode_varint};

use super::{CHUNK_KEYS_MAX, Chunk, HINT_BYTES, LENGTH, OLDER, SPARE, TAIL, Table, pack, unpack};

impl Chunk {
    /// Appends the stored form.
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
                // Against the version before, with which it shares the high bits.
                for (number, last) in pack(*version).into_iter().zip(&mut last) {
                    encode_varint(number ^ std::mem::replace(last, number), out);
                }
            }
        }
    }

    /// Takes a chunk off the stored form. Lengths and places are checked; checksums vouch for the rest.
    pub(in crate::index) fn decode(input: &mut &[u8]) -> Option<Chunk> {
        let (keys, common) = (count(input)?, count(input)?);
        let (text_bytes, histories) = (count(input)?, count(input)?);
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
            let (mut versions, mut last) = (Vec::with_capacity(count), [0; 4]);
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
        is_within.then_some(Chunk { hints, rows, text, common, older })
    }
}

/// Takes a count of things that follow, each of a byte or more.
fn count(input: &mut &[u8]) -> Option<usize> {
    usize::try_from(decode_varint(input).ok()?).ok().filter(|count| *count <= input.len())
}
