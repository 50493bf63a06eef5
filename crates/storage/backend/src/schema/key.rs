//! Bucket `key`: key-values by revision.
//!
//! A revision key has 17 bytes: the main revision (u64, big-endian), `_`, and the sub revision
//! (u64, big-endian). A tombstone's key ends with an extra `t`. Byte order is therefore revision
//! order.

use api::ids::Revision;
use bytes::Bytes;

use crate::{Bucket, Op};

pub const KEY_BYTES: usize = 17;
pub const TOMBSTONE_BYTES: usize = 18;
/// The highest main revision that is accepted from a file. It leaves a margin for further writes,
/// so that arithmetic on revisions cannot overflow.
pub const REVISION_MAX: i64 = i64::MAX - (1 << 40);
/// The highest sub revision that the key index can hold.
const SUB_MAX: i64 = u32::MAX as i64;

/// An encoded revision key that needs no allocation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RevisionKey {
    bytes: [u8; TOMBSTONE_BYTES],
    len: u8,
}

impl RevisionKey {
    #[inline]
    pub fn new(revision: Revision, tombstone: bool) -> RevisionKey {
        debug_assert!(revision.main >= 0 && revision.sub >= 0, "revisions are not negative");
        let mut bytes = [0; TOMBSTONE_BYTES];
        bytes[..8].copy_from_slice(&revision.main.to_be_bytes());
        bytes[8] = b'_';
        bytes[9..17].copy_from_slice(&revision.sub.to_be_bytes());
        bytes[17] = b't';
        let len = if tombstone { TOMBSTONE_BYTES } else { KEY_BYTES };
        RevisionKey { bytes, len: len as u8 }
    }

    pub fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self)
    }
}

impl std::ops::Deref for RevisionKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

/// Returns the revision of a key and whether it is a tombstone, or `None` if the bytes are not a
/// revision key or the revision is out of range.
#[inline]
pub fn decode(key: &[u8]) -> Option<(Revision, bool)> {
    let tombstone = match key.len() {
        KEY_BYTES => false,
        TOMBSTONE_BYTES if key[17] == b't' => true,
        _ => return None,
    };
    let main = i64::from_be_bytes(key[..8].try_into().expect("a slice of 8 bytes"));
    let sub = i64::from_be_bytes(key[9..17].try_into().expect("a slice of 8 bytes"));
    let in_range = (0..=REVISION_MAX).contains(&main) && (0..=SUB_MAX).contains(&sub);
    (key[8] == b'_' && in_range).then_some((Revision { main, sub }, tombstone))
}

/// Stores an encoded `mvccpb.KeyValue`. That of a tombstone has only the key.
pub fn put(revision: &Bytes, value: Bytes) -> Op {
    Op::Put { bucket: Bucket::Key, key: revision.clone(), value }
}

/// Deletes a revision from this bucket and from [`Bucket::Revision`].
pub fn delete(revision: Revision, tombstone: bool) -> [Op; 2] {
    let key = RevisionKey::new(revision, tombstone).to_bytes();
    [
        Op::Delete { bucket: Bucket::Key, key: key.clone() },
        Op::Delete { bucket: Bucket::Revision, key },
    ]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn keys_have_etcds_bytes() {
        let key = RevisionKey::new(Revision { main: 2, sub: 1 }, true);
        assert_eq!(&key[..], b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\x01t");
        let bad: [&[u8]; 4] =
            [b"", &key[..16], b"\0\0\0\0\0\0\0\x02-\0\0\0\0\0\0\0\x01", b"\xff0000000_00000000"];
        for bytes in bad {
            assert_eq!(decode(bytes), None);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn order_and_round_trip(
            a in (0..=REVISION_MAX, 0..=SUB_MAX, any::<bool>()),
            b in (0..=REVISION_MAX, 0..=SUB_MAX, any::<bool>()),
        ) {
            let key = |(main, sub, tomb)| RevisionKey::new(Revision { main, sub }, tomb);
            prop_assert_eq!(decode(&key(a)), Some((Revision { main: a.0, sub: a.1 }, a.2)));
            prop_assert_eq!(a.cmp(&b), key(a).to_bytes().cmp(&key(b).to_bytes()));
        }
    }
}
