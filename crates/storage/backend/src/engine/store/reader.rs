//! Reads a backend's file without opening the backend, as for a copy of a running member's file.
//!
//! It does not use LMDB, which would need to write, and would follow the pages of a torn copy
//! unchecked. It reads only the rows that a restore needs, and proves with their sum (`sum`) that
//! they are those of one commit. The `revision` bucket is derived, and `checkpoint` is empty.

mod trees;

use std::{
    borrow::Cow,
    collections::BTreeMap,
    ops::{Bound, ControlFlow},
    path::Path,
};

use bytes::Bytes;

use self::trees::{Tree, Trees, defect};
use super::{
    ACTIVE, SUFFIXES,
    format::{self, FORMAT_KEY},
    logical::{self, Record},
    long, names,
    pieces::{self, Head},
    sum,
};
use crate::{
    Backend, Bucket, Error, Op, ReadTx, Size, Visit,
    engine::{
        lz4,
        seal::{Encoding, PLAIN_KEYS, Seals, UnsealedUpTo},
    },
    snapshot,
};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A read-only [`Backend`] on a file of any name, which is neither changed nor locked. If another
/// process changes a page that was verified, reading it fails.
pub struct BackendFile {
    /// Whether the file has a sum. Without one, only its pages and checksums were verified.
    pub is_proven: bool,
    /// Whether one meta page is invalid, so that the last commit may be missing.
    pub has_lost_meta: bool,
    trees: Trees,
    seals: Seals,
    plain: UnsealedUpTo,
    key_values: Tree,
    pieces: Tree,
    /// The rows of the other buckets, which a member holds in memory too.
    rows: [Rows; Bucket::ALL.len()],
}

impl BackendFile {
    /// Verifies all rows. Fails with [`Error::CorruptPages`] or [`Error::MixedCommits`] if the file
    /// is torn or corrupt.
    pub fn open(path: &Path) -> Result<BackendFile, Error> {
        let trees = Trees::open(path)?;
        let databases = trees.rows(trees.main)?;
        let tree = |name: &str| match databases.get(name.as_bytes()) {
            Some(record) => Tree::of(record),
            None => Err(defect(format!("bucket {name} is missing"))),
        };
        let state = trees.rows(tree(names::STATE)?)?;
        let format = state.get(FORMAT_KEY).ok_or_else(|| defect("it has no format number"))?;
        format::check_number(format)?;

        let generation = usize::from(state.get(ACTIVE).is_some_and(|active| active == &[1]));
        let of_bucket = |bucket: Bucket, generation: usize| {
            let name = [bucket.name(), SUFFIXES[generation]].concat();
            let is_optional = !bucket.is_of_etcd() && !databases.contains_key(name.as_bytes());
            if is_optional { Ok(Tree::EMPTY) } else { tree(&name) }
        };
        let [long, pieces] = [long::NAMES, pieces::NAMES].map(|names| {
            databases.get(names[generation].as_bytes()).map_or(Ok(Tree::EMPTY), |it| Tree::of(it))
        });
        if of_bucket(Bucket::Meta, generation)?.rows == 0
            && of_bucket(Bucket::Meta, 1 - generation)?.rows > 0
        {
            return Err(defect("its active buckets are empty"));
        }

        let seals = Seals::new();
        let recorded = recorded_sum(&seals, &state, generation)?;
        let mut file = BackendFile {
            is_proven: recorded.is_some(),
            has_lost_meta: trees.has_lost_meta,
            trees,
            seals,
            plain: UnsealedUpTo(state.get(PLAIN_KEYS[generation]).cloned()),
            key_values: of_bucket(Bucket::Key, generation)?,
            pieces: pieces?,
            rows: Default::default(),
        };

        let mut sum = file.verify_long(long?)?;
        // The key-values come last, because the other pages are reused soonest.
        for bucket in Bucket::ALL.into_iter().rev().filter(|it| logical::is_counted(*it)) {
            sum = sum.wrapping_add(file.verify(bucket, of_bucket(bucket, generation)?)?);
        }
        if recorded.is_some_and(|recorded| recorded != sum) {
            return Err(Error::MixedCommits);
        }
        Ok(file)
    }

    /// Verifies the rows of a bucket, keeps them unless they are key-values, and returns their sum.
    fn verify(&mut self, bucket: Bucket, tree: Tree) -> Result<u64, Error> {
        let mut sum = 0_u64;
        let mut rows = Rows::new();
        self.trees.scan(tree, &[], &mut |key, row| {
            let value = self.value(bucket, key, row)?;
            sum = sum.wrapping_add(sum::term(&self.seals, bucket, key, row));
            if bucket != Bucket::Key {
                rows.insert(key.to_vec(), value.into_owned());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        self.rows[bucket as usize].append(&mut rows);
        Ok(sum)
    }

    /// Works like [`BackendFile::verify`] for the rows with long keys.
    fn verify_long(&mut self, tree: Tree) -> Result<u64, Error> {
        let mut sum = 0_u64;
        for (lmdb_key, row) in self.trees.rows(tree)? {
            let bucket = lmdb_key.first().and_then(|number| Bucket::ALL.get(usize::from(*number)));
            let (Some(&bucket), Some((key, sealed))) = (bucket, long::split(&row)) else {
                return Err(defect("a row with a long key is invalid"));
            };
            let value = self.value(bucket, key, sealed)?.into_owned();
            sum = sum.wrapping_add(sum::term(&self.seals, bucket, key, sealed));
            if logical::is_counted(bucket) {
                self.rows[bucket as usize].insert(key.to_vec(), value);
            }
        }
        Ok(sum)
    }

    /// Verifies a row and returns its value, decompressed and reassembled if necessary.
    fn value<'v>(&self, bucket: Bucket, key: &[u8], row: &'v [u8]) -> Result<Cow<'v, [u8]>, Error> {
        if self.plain.has(bucket, key) {
            return Ok(Cow::Borrowed(row));
        }
        let value = match self.seals.open_encoded(bucket, key, row) {
            Some((value, Encoding::Plain)) => return Ok(Cow::Borrowed(value)),
            Some((value, Encoding::Compressed)) => lz4::decompress(value),
            None => match Head::open(&self.seals, bucket, key, row) {
                Some(head) => head.unpack(&self.seals, bucket, key, self.assemble(bucket, key)?),
                None => None,
            },
        };
        let corrupt = || defect(format!("a row of bucket {} fails its checksum", bucket.name()));
        value.map(Cow::Owned).ok_or_else(corrupt)
    }

    fn assemble(&self, bucket: Bucket, key: &[u8]) -> Result<Vec<u8>, Error> {
        let [first, last] = [0, u32::MAX].map(|number| pieces::lmdb_key(bucket, key, number));
        let mut value = Vec::new();
        self.trees.scan(self.pieces, &first, &mut |found, piece| {
            if *found > *last {
                return Ok(ControlFlow::Break(()));
            }
            if !pieces::is_foreign(found, &first) {
                value.extend_from_slice(piece);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(value)
    }
}

/// Returns the sum among the engine's own records, unless the last commit has recorded none.
fn recorded_sum(seals: &Seals, state: &Rows, generation: usize) -> Result<Option<u64>, Error> {
    let key = logical::KEYS[generation];
    let Some(row) = state.get(key) else { return Ok(None) };
    let record = seals.open(Bucket::Key, key, row);
    let record = record.ok_or_else(|| defect("the sum of its rows fails its checksum"))?;
    Ok(Record::decode(record).and_then(|record| record.totals.sum))
}

impl Backend for BackendFile {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        Ok(Box::new(self))
    }

    fn commit(&self, _: &[Op]) -> Result<(), Error> {
        Err(Error::Engine("the file is opened read-only".into()))
    }

    fn replace(&self, _: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        self.commit(&[])
    }

    fn size(&self) -> Result<Size, Error> {
        let bytes = self.trees.bytes;
        Ok(Size { allocated: bytes, in_use: bytes, logical: bytes, ..Size::default() })
    }
}

impl ReadTx for &BackendFile {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        let mut found = None;
        self.scan(bucket, key, &mut |first, value| {
            found = (first == key).then(|| value.to_vec().into());
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        if !bucket.is_append_only() {
            let range = (Bound::Included(from), Bound::Unbounded);
            let mut rows = self.rows[bucket as usize].range::<[u8], _>(range);
            let _may_end_early = rows.try_for_each(|(key, value)| visit(key, value));
            return Ok(());
        }

        self.trees.scan(self.key_values, from, &mut |key, row| {
            let value = self.value(Bucket::Key, key, row)?;
            Ok(match bucket {
                Bucket::Key => visit(key, &value),
                _ => visit(key, &snapshot::revision_record(key, &Bytes::from(value.into_owned()))?),
            })
        })
    }

    fn count_revisions(&self) -> Result<u64, Error> {
        Ok(self.key_values.rows)
    }
}

#[cfg(test)]
mod tests;
