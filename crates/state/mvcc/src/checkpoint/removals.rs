//! Notes of the rows that compactions have deleted since a checkpoint: one for each step.
//!
//! Without them a key whose delete was compacted away would live on in the checkpoint. The key of a note
//! is the revision of its compaction and its first removal (three numbers, big-endian). Its value has two
//! varints for each removal: by how much the main revision rises, and the sub revision.

use std::ops::ControlFlow;

use api::ids::Revision;
use backend::{Bucket, Error, Op, ReadTx};
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use super::seal;

/// The most removals in a note, of at most 14 bytes each. The engine would cut a longer value into
/// pieces, which an earlier release keeps when it drops the bucket.
const NOTED_MAX: usize = thresholds::CHECKPOINT_REMOVALS_MAX;

/// Notes ascending removals of the compaction at a revision.
pub(crate) fn note(compaction: i64, removed: &[Revision]) -> impl Iterator<Item = Op> {
    removed.chunks(NOTED_MAX).map(move |removed| {
        let (mut value, mut main) = (Vec::new(), 0);
        for revision in removed {
            encode_varint((revision.main - main) as u64, &mut value);
            encode_varint(revision.sub as u64, &mut value);
            main = revision.main;
        }
        let key = [compaction, removed[0].main, removed[0].sub].map(i64::to_be_bytes).concat();
        Op::Put { bucket: Bucket::Checkpoint, key: key.into(), value: value.into() }
    })
}

/// Deletes the seal, and the notes of compactions up to a revision. Damaged rows go too.
pub(crate) fn forget(tx: &dyn ReadTx, up_to: i64) -> Result<Vec<Op>, Error> {
    let delete =
        |key: &[u8]| Op::Delete { bucket: Bucket::Checkpoint, key: Bytes::copy_from_slice(key) };
    let (mut ops, mut from) = (Vec::new(), Vec::new());
    loop {
        let scanned = tx.scan(Bucket::Checkpoint, &from, &mut |key, _| {
            if key.first_chunk().is_none_or(|compaction| i64::from_be_bytes(*compaction) <= up_to) {
                ops.push(delete(key));
            }
            ControlFlow::Continue(())
        });
        match scanned {
            Err(Error::Damaged(damage)) if damage.key > from => {
                ops.push(delete(&damage.key));
                from = [&damage.key[..], &[0]].concat();
            }
            scanned => return scanned.map(|()| ops),
        }
    }
}

/// All removals that are noted, as a set that is asked for every key of the index.
pub(crate) struct Removals {
    sorted: Vec<Revision>,
    /// Sixteen bits or more for each, three of them set: most questions end here.
    filter: Vec<u64>,
}

impl Removals {
    pub(crate) fn read(tx: &dyn ReadTx) -> Result<Removals, Error> {
        let mut sorted = Vec::new();
        tx.scan(Bucket::Checkpoint, b"", &mut |key, mut value| {
            let mut main = 0_i64;
            while key != seal::KEY
                && let (Ok(rise), Ok(sub)) = (decode_varint(&mut value), decode_varint(&mut value))
            {
                main = main.wrapping_add(rise as i64);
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
        Ok(Removals { sorted, filter })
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

/// The place of a revision in a filter of so many words, a power of two.
fn bits_of(revision: Revision, words: usize) -> (usize, u64) {
    let hash = (revision.main as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ (revision.sub as u64).wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
    let bit = |from: u32| 1 << (hash >> from & 63);
    ((hash >> 22) as usize & (words - 1), bit(46) | bit(52) | bit(58))
}
