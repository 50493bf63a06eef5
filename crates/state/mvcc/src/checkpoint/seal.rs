//! The seal, which is the backend row that identifies the valid checkpoint file. Its value is five
//! varints: the format number and the fields of [`Seal`].

use backend::{Bucket, Op, ReadTx};
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use super::CheckpointError;

/// The seal's key. It is shorter than the revision with which the keys of removal records begin.
pub(super) const KEY: &[u8] = b"seal";
/// The format of the seal, the removal records and the file. A checkpoint of another format is
/// rewritten.
const FORMAT: u64 = 1;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Seal {
    /// Which of the two files is sealed.
    pub(crate) is_second: bool,
    /// The file has every version up to this main revision, and some later ones.
    pub(crate) revision: i64,
    pub(crate) bytes: u64,
    /// The checksum of its last block, which covers all blocks.
    pub(super) checksum: u32,
}

impl Seal {
    pub(crate) fn put(&self) -> Op {
        let Seal { is_second, revision, bytes, checksum } = *self;
        let mut value = Vec::new();
        for number in [FORMAT, is_second.into(), revision as u64, bytes, checksum.into()] {
            encode_varint(number, &mut value);
        }
        Op::Put { bucket: Bucket::Checkpoint, key: Bytes::from_static(KEY), value: value.into() }
    }

    pub(crate) fn read(tx: &dyn ReadTx) -> Result<Option<Seal>, CheckpointError> {
        let Some(value) = tx.get(Bucket::Checkpoint, KEY)? else { return Ok(None) };
        let mut rest = &value[..];
        let mut next = || decode_varint(&mut rest).map_err(|_| CheckpointError::Mismatch);
        if next()? != FORMAT {
            return Err(CheckpointError::Mismatch);
        }
        let is_second = next()? != 0;
        let revision = next()? as i64;
        Ok(Some(Seal { is_second, revision, bytes: next()?, checksum: next()? as u32 }))
    }
}
