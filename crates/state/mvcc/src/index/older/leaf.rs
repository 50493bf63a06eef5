//! The encoding of a few consecutive versions of one key, in two to six bytes each.
//!
//! The newest comes first, so that reads of recent revisions decode little and a compaction only
//! shortens the bytes. Each version is stored relative to the one that follows it in time, as these
//! varints:
//!
//! 1. The distance of its main revision. The first version has the main revision itself.
//! 2. Four times its sub revision, plus its kind.
//! 3. For [`OTHER_PUT`] only, the distance to its create revision, and its version number.

use prost::encoding::{decode_varint, encode_varint};

use crate::index::Version;

/// The put that the following version has overwritten.
const OVERWRITTEN: u64 = 0;
const TOMBSTONE: u64 = 1;
/// The put that created the key.
const CREATION: u64 = 2;
const OTHER_PUT: u64 = 3;

pub(super) const BYTES_MAX: usize = 128;
/// The most bytes that one version takes.
const VERSION_BYTES_MAX: usize = 35;

/// Space for a full leaf and one more version.
pub(super) type Buffer = [u8; BYTES_MAX + 2 * VERSION_BYTES_MAX];

/// Iterates over the versions of a leaf, newest first.
pub(super) struct Decoder<'a> {
    /// The bytes of the versions that have not been returned yet.
    pub(super) rest: &'a [u8],
    newer: Option<Version>,
}

pub(super) fn decode(leaf: &[u8]) -> Decoder<'_> {
    Decoder { rest: leaf, newer: None }
}

impl Iterator for Decoder<'_> {
    type Item = Version;

    #[inline]
    fn next(&mut self) -> Option<Version> {
        if self.rest.is_empty() {
            return None;
        }
        let mut number = || decode_varint(&mut self.rest).expect("a leaf has whole versions");

        let distance = number() as i64;
        let main = self.newer.map_or(distance, |newer| newer.main.wrapping_sub(distance));
        let sub_and_kind = number();
        let kind = sub_and_kind & 3;
        let (create, version) = match (kind, self.newer) {
            (OVERWRITTEN, Some(newer)) => overwritten_by(newer),
            (TOMBSTONE, _) => (0, 0),
            (CREATION, _) => (main, 1),
            _ => (main.wrapping_sub(number() as i64), number() as i64),
        };

        let sub = (sub_and_kind >> 2) as u32;
        self.newer = Some(Version { main, create, version, sub, deleted: kind == TOMBSTONE });
        self.newer
    }
}

/// Returns `leaf` with a newer version added, or `None` if that exceeds [`BYTES_MAX`].
pub(super) fn extended<'b>(
    leaf: &[u8],
    newest: Version,
    buffer: &'b mut Buffer,
) -> Option<&'b [u8]> {
    let mut unused = &mut buffer[..];
    let mut older = decode(leaf);
    encode(newest, None, &mut unused);
    if let Some(second) = older.next() {
        encode(second, Some(newest), &mut unused);
    }

    unused[..older.rest.len()].copy_from_slice(older.rest);
    let length = size_of::<Buffer>() - unused.len() + older.rest.len();
    (length <= BYTES_MAX).then(|| &buffer[..length])
}

/// The arithmetic wraps, because the numbers of an imported row can be anything.
fn encode(version: Version, newer: Option<Version>, out: &mut &mut [u8]) {
    let Version { main, create, sub, .. } = version;
    let kind = match (create, version.version) {
        _ if version.deleted => TOMBSTONE,
        numbers if Some(numbers) == newer.map(overwritten_by) => OVERWRITTEN,
        numbers if numbers == (main, 1) => CREATION,
        _ => OTHER_PUT,
    };

    encode_varint(newer.map_or(main, |newer| newer.main.wrapping_sub(main)) as u64, out);
    encode_varint(u64::from(sub) << 2 | kind, out);
    if kind == OTHER_PUT {
        encode_varint(main.wrapping_sub(create) as u64, out);
        encode_varint(version.version as u64, out);
    }
}

/// Returns the create revision and the version number of the put that `newer` has overwritten.
fn overwritten_by(newer: Version) -> (i64, i64) {
    (newer.create, newer.version.wrapping_sub(1))
}
