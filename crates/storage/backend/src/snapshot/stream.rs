//! Imports a bbolt file while it arrives, without storing it.
//!
//! The tree's root comes last, so a leaf does not yet show which bucket it is in. Nearly all leaves
//! are those of the `key` bucket, which [`crate::bbolt::Writer`] writes in order. Leaves that
//! continue a series of revisions are therefore imported at once, and all other pages are kept in
//! memory. At the end, the tree must confirm that exactly the imported leaves form that bucket.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, Read},
};

use super::import::{Revisions, import_buckets};
use crate::{
    Bucket, Error, Op,
    bbolt::{self, DEPTH_MAX, Db, Meta, Node, PAGE_BYTES, Reader, Root, Source},
};

/// The size of the header that precedes the record in a meta page.
const META_OFFSET: usize = 16;
const PAGE: u64 = PAGE_BYTES as u64;
/// The most bytes of pages that are kept in memory.
const KEPT_BYTES_MAX: u64 = 1 << 30;

/// The operations of [`super::import`] and [`super::import_v2`], in another order. They end after
/// the first error, which is [`bbolt::Error::Layout`] if the file must be imported in the usual
/// way.
pub struct Stream<R> {
    reader: R,
    kept: Kept,
    /// The pages that have been read.
    at: u64,
    /// The IDs of the imported leaves.
    imported: Vec<u64>,
    revisions: Revisions,
    ready: VecDeque<Op>,
    has_ended: bool,
}

/// The pages that were not imported, by their offsets.
#[derive(Default)]
struct Kept {
    pages: BTreeMap<u64, Vec<u8>>,
    bytes: u64,
    file_bytes: u64,
}

impl Kept {
    fn insert(&mut self, id: u64, bytes: Vec<u8>) -> Result<(), bbolt::Error> {
        self.bytes += bytes.len() as u64;
        self.pages.insert(id * PAGE, bytes);
        if self.bytes > KEPT_BYTES_MAX { Err(bbolt::Error::Layout) } else { Ok(()) }
    }
}

impl Source for Kept {
    fn len(&self) -> u64 {
        self.file_bytes
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let found = self.pages.range(..=offset).next_back();
        let (start, bytes) = found.ok_or(io::ErrorKind::UnexpectedEof)?;
        bytes.read_at(offset - start, buf)
    }
}

impl<R: Read> Stream<R> {
    /// `reader` is left at the end of the last page.
    pub fn new(reader: R) -> Stream<R> {
        Stream {
            reader,
            kept: Kept::default(),
            at: 0,
            imported: Vec::new(),
            revisions: Revisions::default(),
            ready: VecDeque::new(),
            has_ended: false,
        }
    }

    fn read(&mut self, pages: u64, into: &mut Vec<u8>) -> Result<(), bbolt::Error> {
        // The buffer grows with the data that arrives, and not with the length that is claimed.
        let read = self.reader.by_ref().take(pages * PAGE).read_to_end(into)?;
        self.at += pages;
        if read as u64 == pages * PAGE { Ok(()) } else { Err(bbolt::Error::Layout) }
    }

    fn begin(&mut self) -> Result<(), bbolt::Error> {
        let mut bytes = Vec::new();
        self.read(2, &mut bytes)?;
        let meta = bytes[META_OFFSET..].first_chunk().and_then(|record| Meta::decode(record).ok());
        let meta = meta.filter(|meta| u64::from(meta.page_size) == PAGE);
        let file_bytes = meta.and_then(|meta| meta.high_water.checked_mul(PAGE));
        self.kept.file_bytes = file_bytes.ok_or(bbolt::Error::Layout)?;
        self.kept.insert(0, bytes)
    }

    /// Reads the next page with its overflow pages.
    fn page(&mut self) -> Result<(), bbolt::Error> {
        let id = self.at;
        let mut bytes = Vec::with_capacity(PAGE_BYTES);
        self.read(1, &mut bytes)?;
        let overflow = Node::overflow_of(id, &bytes).ok_or(bbolt::Error::Layout)?;
        self.read(overflow, &mut bytes)?;
        let node = Node::decode(bytes).map_err(|_| bbolt::Error::Layout)?;

        let newest = self.revisions.newest;
        let Some(rows) = revision_rows(&node, &mut self.revisions) else {
            self.revisions.newest = newest;
            return self.kept.insert(id, node.into_bytes());
        };
        self.ready.extend(rows);
        self.imported.push(id);
        Ok(())
    }

    /// Checks the imported leaves against the tree, and imports everything else.
    fn end(&mut self) -> Result<(), Error> {
        let db = Db::open(std::mem::take(&mut self.kept)).map_err(|_| bbolt::Error::Layout)?;
        let mut buckets = Bucket::ALL.to_vec();
        buckets.retain(|bucket| bucket.is_of_etcd() || *bucket == Bucket::V2);
        let mut leaves = &self.imported[..];
        if let Some(key) = db.bucket(Bucket::Key.name().as_bytes())?
            && let Root::Page(root) = key.root
        {
            pass_leaves(&db, root, 0, &mut leaves).ok_or(bbolt::Error::Layout)?;
            buckets.retain(|bucket| *bucket != Bucket::Key);
        }
        if !leaves.is_empty() {
            return Err(bbolt::Error::Layout.into());
        }
        import_buckets(&db, buckets).try_for_each(|op| op.map(|op| self.ready.push_back(op)))
    }

    fn step(&mut self) -> Result<(), Error> {
        if self.at == 0 {
            return Ok(self.begin()?);
        }
        if self.at * PAGE < self.kept.file_bytes {
            return Ok(self.page()?);
        }
        self.has_ended = true;
        self.end()
    }
}

/// Returns the rows of a leaf, if all of them continue `revisions`.
fn revision_rows(node: &Node, revisions: &mut Revisions) -> Option<Vec<Op>> {
    if !node.is_leaf || node.count == 0 || (0..node.count).any(|index| node.is_bucket(index)) {
        return None;
    }

    let mut rows = Vec::with_capacity(2 * node.count);
    for index in 0..node.count {
        rows.extend(revisions.rows(node.key(index), node.value(index)).ok()?);
    }
    Some(rows)
}

/// Removes the leaves below page `id` from the start of `leaves`. Returns `None` if they are
/// others.
fn pass_leaves(db: &Db<Kept>, id: u64, depth: usize, leaves: &mut &[u64]) -> Option<()> {
    if let Some(rest) = leaves.strip_prefix(&[id]) {
        *leaves = rest;
        return Some(());
    }
    let node = Node::read(&mut Reader::new(&db.source, &db.meta), id, Node::default()).ok()?;
    if node.is_leaf || node.count == 0 || depth == DEPTH_MAX {
        return None;
    }
    (0..node.count).try_for_each(|index| pass_leaves(db, node.child(index), depth + 1, leaves))
}

impl<R: Read> Iterator for Stream<R> {
    type Item = Result<Op, Error>;

    fn next(&mut self) -> Option<Result<Op, Error>> {
        while self.ready.is_empty() && !self.has_ended {
            if let Err(error) = self.step() {
                self.has_ended = true;
                self.ready.clear();
                return Some(Err(error));
            }
        }
        self.ready.pop_front().map(Ok)
    }
}

#[cfg(test)]
mod tests {
    use api::{ids::Revision, kv::KeyValue};
    use bytes::Bytes;
    use prost::Message;

    use super::*;
    use crate::{
        Backend, hash_all,
        mem::MemBackend,
        schema::key::RevisionKey,
        snapshot::{self, DbSnapshot, tests::to_vec},
    };

    fn rows(bucket: Bucket, count: i64, value_bytes: usize) -> impl Iterator<Item = Op> {
        (2..2 + count).map(move |main| {
            let key = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
            let value = vec![7; value_bytes * (main as usize % 3)].into();
            let kv = KeyValue { key: "k".into(), value, ..KeyValue::default() };
            Op::Put { bucket, key, value: kv.encode_to_vec().into() }
        })
    }

    fn file(ops: impl Iterator<Item = Op>) -> Vec<u8> {
        let backend = MemBackend::new();
        backend.commit(&Vec::from_iter(ops)).unwrap();
        to_vec(&DbSnapshot::plan_with_v2(&*backend.read().unwrap()).unwrap())
    }

    /// Returns a hash, and the number of rows that only our backend has.
    fn imported(ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(u32, usize), Error> {
        let backend = MemBackend::new();
        let ops = ops.collect::<Result<Vec<_>, _>>()?;
        backend.commit(&ops)?;
        let hash = hash_all(&*backend.read()?)?;
        Ok((hash, ops.iter().filter(|op| !op.bucket().is_of_etcd()).count()))
    }

    #[test]
    fn a_stream_yields_the_rows_of_an_import() {
        for (count, value_bytes) in [(0, 0), (2, 10), (30, 30), (40, 9000), (9000, 100)] {
            let other = |bucket| {
                let key = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes());
                (0..500).map(move |it| Op::Put { bucket, key: key(it), value: key(it) })
            };
            let others = [Bucket::AuthUsers, Bucket::Lease, Bucket::V2].into_iter().flat_map(other);
            let file = file(rows(Bucket::Key, count, value_bytes).chain(others));
            let db = Db::open(&file[..]).unwrap();
            let mut usual = snapshot::import(&db).chain(snapshot::import_v2(&db).unwrap().unwrap());
            let streamed = imported(&mut Stream::new(&file[..])).unwrap();
            assert_eq!(streamed, imported(&mut usual).unwrap(), "{count}");
        }
    }

    #[test]
    fn a_file_whose_tree_contradicts_the_imported_leaves_is_left_to_the_usual_import() {
        let mut files = Vec::from_iter([0, 100].map(|count| {
            file(rows(Bucket::AuthRoles, 50, 100).chain(rows(Bucket::Key, count, 100)))
        }));
        files.push(file(rows(Bucket::Key, 100, 100))[..3 * PAGE_BYTES].to_vec());
        for file in files {
            let result = imported(&mut Stream::new(&file[..]));
            assert!(matches!(result, Err(Error::Bbolt(bbolt::Error::Layout))), "{result:?}");
        }
    }
}
