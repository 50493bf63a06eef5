//! Records of the rows that compactions have deleted since a checkpoint.
//!
//! Without them, a key whose tombstone was compacted would reappear from the checkpoint. A record's
//! key is the compaction's revision and the record's first removal (three big-endian numbers). Its
//! value has two varints per removal: the increase of the main revision, and the sub revision.

use std::ops::ControlFlow;

use api::ids::Revision;
use backend::{
    Bucket, Error, Op, ReadTx,
    scrub::{self, Row},
};
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use super::{
    rules::removal_bytes_max,
    seal::{self, Seal},
};

/// The most removals in a record, of at most 14 bytes each. The backend would split a longer value
/// into pieces.
const RECORD_REMOVALS_MAX: usize = thresholds::CHECKPOINT_REMOVALS_MAX;
/// The most memory that a removal takes in [`Removals`].
const BYTES_PER_REMOVAL: u64 = 20;

/// Returns the operations that record the sorted removals of the compaction at revision
/// `compaction`.
pub(crate) fn record(compaction: i64, removed: &[Revision]) -> impl Iterator<Item = Op> {
    debug_assert!(removed.is_sorted(), "removals are recorded in revision order");
    removed.chunks(RECORD_REMOVALS_MAX).map(move |removed| {
        let mut value = Vec::new();
        let mut main = 0;
        for revision in removed {
            encode_varint((revision.main - main) as u64, &mut value);
            encode_varint(revision.sub as u64, &mut value);
            main = revision.main;
        }
        let key = [compaction, removed[0].main, removed[0].sub].map(i64::to_be_bytes).concat();
        Op::Put { bucket: Bucket::Checkpoint, key: key.into(), value: value.into() }
    })
}

/// Returns the operations that delete the seal, the records of compactions up to `up_to`, and any
/// corrupt rows.
pub(crate) fn forget(tx: &dyn ReadTx, up_to: i64) -> Result<Vec<Op>, Error> {
    let delete =
        |key: &[u8]| Op::Delete { bucket: Bucket::Checkpoint, key: Bytes::copy_from_slice(key) };
    let is_covered = |key: &[u8]| {
        key.first_chunk().is_none_or(|compaction| i64::from_be_bytes(*compaction) <= up_to)
    };

    let mut ops = Vec::new();
    scrub::scan(tx, Bucket::Checkpoint, &mut |row| match row {
        Row::Intact { key, .. } if is_covered(key) => ops.push(delete(key)),
        Row::Intact { .. } => {}
        Row::Corrupt(row) => ops.push(delete(&row.key)),
    })?;
    Ok(ops)
}

/// All recorded removals, as a set that is queried for every key of the index.
pub(crate) struct Removals {
    sorted: Vec<Revision>,
    /// A Bloom filter with at least 16 bits per removal, of which three are set. It rejects most
    /// queries.
    filter: Vec<u64>,
}

impl Removals {
    /// Returns their number, or `None` if they would take too much memory next to the checkpoint.
    pub(crate) fn count(tx: &dyn ReadTx, seal: Seal) -> Result<Option<usize>, Error> {
        let mut count = 0;
        tx.scan(Bucket::Checkpoint, b"", &mut |_, value| {
            // The last byte of a varint is the only one without the high bit.
            count += value.iter().filter(|byte| **byte < 0x80).count() / 2;
            ControlFlow::Continue(())
        })?;
        Ok((count as u64 * BYTES_PER_REMOVAL <= removal_bytes_max(seal.bytes)).then_some(count))
    }

    /// Returns `None` if [`Removals::count`] does.
    pub(crate) fn read(tx: &dyn ReadTx, seal: Seal) -> Result<Option<Removals>, Error> {
        let Some(count) = Removals::count(tx, seal)? else { return Ok(None) };
        let mut sorted = Vec::with_capacity(count);
        tx.scan(Bucket::Checkpoint, b"", &mut |key, mut value| {
            let mut main = 0_i64;
            while key != seal::KEY
                && let (Ok(increase), Ok(sub)) =
                    (decode_varint(&mut value), decode_varint(&mut value))
            {
                main = main.wrapping_add(increase as i64);
                sorted.push(Revision { main, sub: sub as i64 });
            }
            ControlFlow::Continue(())
        })?;
        sorted.sort_unstable();

        let mut filter = vec![0; (sorted.len() / 4).next_power_of_two()];
        for revision in &sorted {
            let (word, bits) = bits_of(*revision, filter.len());
            filter[word] |= bits;
        }
        Ok(Some(Removals { sorted, filter }))
    }

    pub(crate) fn len(&self) -> usize {
        self.sorted.len()
    }

    #[inline]
    pub(crate) fn has(&self, revision: Revision) -> bool {
        let (word, bits) = bits_of(revision, self.filter.len());
        self.filter[word] & bits == bits && self.sorted.binary_search(&revision).is_ok()
    }
}

/// Returns a revision's word and bits in a filter of `words` words, which must be a power of two.
fn bits_of(revision: Revision, words: usize) -> (usize, u64) {
    let hash = (revision.main as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ (revision.sub as u64).wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
    let bit = |from: u32| 1 << (hash >> from & 63);
    ((hash >> 22) as usize & (words - 1), bit(46) | bit(52) | bit(58))
}
