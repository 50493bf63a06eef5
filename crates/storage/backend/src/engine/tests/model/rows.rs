//! Draws changes whose sizes lie around the engine's thresholds.

use api::{ids::Revision, kv::KeyValue};
use bytes::Bytes;
use prost::Message;
use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};
use thresholds::{Kind, WHOLE_BYTES_MAX, around};

use super::Rows;
use crate::{
    Bucket, KEY_BYTES_MAX, Op,
    schema::{
        key::{self, RevisionKey},
        revision::{self, Record},
    },
};

const VALUE_BYTES_MAX: usize = 128 << 10;
/// The suffixes of generated names. Some look like the number of a piece.
const SUFFIXES: [&[u8]; 7] =
    [b"", b"1", b"10", b"\0", b"\0\0\0\0", b"\0\0\0\x01", b"\xff\xff\xff\xff"];

pub(super) struct Generator {
    random: SmallRng,
    /// Random bytes between two runs of one byte, so that slices compress to any degree.
    text: Bytes,
    /// The buckets and the lengths of the stems of names. They are few, so that names recur.
    stems: Vec<(Bucket, usize)>,
    revision: i64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Generator {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut text = vec![7; 4 * VALUE_BYTES_MAX];
        random.fill_bytes(&mut text[VALUE_BYTES_MAX..3 * VALUE_BYTES_MAX]);
        let mut generator = Generator { random, text: text.into(), stems: Vec::new(), revision: 1 };
        let named: Vec<Bucket> =
            Bucket::ALL.into_iter().filter(|it| !it.is_append_only()).collect();
        // Consecutive seeds use all buckets.
        for bucket in named.into_iter().cycle().skip(seed as usize % 11 * 3).take(3) {
            let short = 1 + generator.below(12);
            let long = generator.around(Kind::NameBytes, KEY_BYTES_MAX);
            generator.stems.extend([(bucket, short), (bucket, long.min(KEY_BYTES_MAX - 4))]);
        }
        generator
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.random.random_range(0..bound)
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn around(&mut self, kind: Kind, max: usize) -> usize {
        around(kind, max, |bound| self.below(bound))
    }

    fn value_bytes(&mut self) -> usize {
        match self.below(4) {
            0 => self.below(30),
            1 => self.below(3 * WHOLE_BYTES_MAX),
            _ => self.around(Kind::ValueBytes, VALUE_BYTES_MAX),
        }
    }

    /// Returns bytes of which `percent` cannot be compressed.
    fn bytes(&mut self, length: usize, percent: usize) -> Bytes {
        let from = match percent {
            100 => VALUE_BYTES_MAX + self.below(VALUE_BYTES_MAX),
            _ => 3 * VALUE_BYTES_MAX - length * percent / 100,
        };
        self.text.slice(from..from + length)
    }

    /// Puts and deletes rows whose names are prefixes of each other.
    pub(super) fn named_rows(&mut self) -> Vec<Op> {
        let at = self.below(self.stems.len());
        let (bucket, stem) = self.stems[at];
        let count = 1 + self.below(6);
        let op = |_| {
            let key = [&vec![b'n'; stem][..], self.pick(&SUFFIXES)].concat().into();
            if self.below(4) == 0 {
                return Op::Delete { bucket, key };
            }
            let length = self.value_bytes();
            let percent = self.pick(&[0, 40, 100]);
            Op::Put { bucket, key, value: self.bytes(length, percent) }
        };
        (0..count).map(op).collect()
    }

    /// Appends revisions of one shape as `mvcc` writes them. Some are deletes.
    pub(super) fn revisions(&mut self) -> Vec<Op> {
        let kind = self.pick(&[Kind::KeyBytes, Kind::KeyBytes, Kind::ValueBytes]);
        let key_bytes = self.around(kind, WHOLE_BYTES_MAX + 1);
        let value_bytes = self.value_bytes().saturating_sub(key_bytes);
        let percent = self.pick(&[0, 40, 75, 100]);
        let total = self.pick(&[0, 20_000, 300_000]);
        let mut ops = Vec::new();
        for _ in 0..(total / (key_bytes + value_bytes)).clamp(1, 300) {
            self.revision += 1;
            let main = self.revision;
            let is_delete = self.below(10) == 0;
            let stored = RevisionKey::new(Revision { main, sub: 0 }, is_delete).to_bytes();
            let mut kv = KeyValue { key: self.bytes(key_bytes, 100), ..KeyValue::default() };
            if !is_delete {
                let value = self.bytes(value_bytes, percent);
                kv =
                    KeyValue { create_revision: main, mod_revision: main, version: 1, value, ..kv };
            }
            let KeyValue { create_revision, version, lease, .. } = kv;
            ops.push(key::put(&stored, kv.encode_to_vec().into()));
            ops.push(revision::put(
                &stored,
                &Record { key: &kv.key, create_revision, version, lease },
            ));
        }
        ops
    }

    /// Deletes a share of the revisions.
    pub(super) fn compaction(&mut self, rows: &Rows) -> Vec<Op> {
        let percent = self.pick(&[10, 70, 95, 100]);
        let gone = rows[Bucket::Key as usize].keys().filter(|_| self.below(100) < percent);
        let gone = gone.map(|stored| key::decode(stored).unwrap());
        gone.flat_map(|(revision, is_delete)| key::delete(revision, is_delete)).collect()
    }
}
