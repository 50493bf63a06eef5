//! Writes a bbolt file sequentially from sorted input, in bounded memory.
//!
//! The meta pages come first but point to the root, which is known last. So the input is read
//! twice: the first pass only counts, and the second writes. Both run the same code, whose
//! decisions depend only on the lengths of keys and values.
//!
//! ```text
//! page 0, 1   meta, with transactions 2 and 1
//! page 2 ..   bucket by bucket, in the order of names: leaves as they fill, a branch page after
//!             the last page below it
//! last        the root bucket: an entry per bucket, small buckets inline
//! ```

mod tree;

use std::io;

use crate::bbolt::{
    Error, Meta, NO_FREELIST,
    page::{BUCKET_BYTES, BUCKET_ELEMENT},
    writer::tree::{Finished, Out, Tree},
};

/// The page size of written files. The reader uses the size in the meta page.
pub const PAGE_BYTES: usize = thresholds::PAGE_BYTES;

const KEY_BYTES_MAX: usize = thresholds::ROW_KEY_BYTES_MAX;
const VALUE_BYTES_MAX: usize = (1 << 31) - 2;
/// The transaction ID of meta page 0. It is even, because page 0 is the newer one in bbolt's own
/// copies.
pub(crate) const TXID: u64 = 2;

/// Receives the bytes of the file in order.
pub type Sink<'s> = dyn FnMut(&[u8]) -> io::Result<()> + 's;

/// The layout of a file, which the first pass computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    root: u64,
    high_water: u64,
}

impl Plan {
    /// The exact size of the file.
    pub fn bytes(&self) -> u64 {
        self.high_water * PAGE_BYTES as u64
    }

    fn meta(&self, txid: u64) -> Meta {
        Meta {
            page_size: PAGE_BYTES as u32,
            root: self.root,
            sequence: 0,
            freelist: NO_FREELIST,
            high_water: self.high_water,
            txid,
        }
    }
}

/// One pass over the input. Buckets must be sorted by name, and their entries by key.
pub struct Writer<'s> {
    out: Out<'s>,
    /// The result of the first pass, or `None` during that pass.
    plan: Option<Plan>,
    root: Tree,
    bucket: Option<(Vec<u8>, Tree)>,
    /// The previous key in the current bucket, or empty.
    last: Vec<u8>,
}

impl<'s> Writer<'s> {
    /// Starts the first pass, which computes the plan. It uses only the lengths of values.
    pub fn measure() -> Writer<'static> {
        Writer::new(Out::new(None), None)
    }

    /// Starts the second pass, which takes the same input and writes the file to `sink`.
    pub fn stream(plan: &Plan, sink: &'s mut Sink<'s>) -> Result<Writer<'s>, Error> {
        sink(&plan.meta(TXID).encode_page(0))?;
        sink(&plan.meta(TXID - 1).encode_page(1))?;
        Ok(Writer::new(Out::new(Some(sink)), Some(*plan)))
    }

    fn new(out: Out<'s>, plan: Option<Plan>) -> Writer<'s> {
        let root = Tree::new(plan.is_some());
        Writer { out, plan, root, bucket: None, last: Vec::new() }
    }

    /// Starts a bucket, whose name must sort after the previous one.
    pub fn begin(&mut self, name: &[u8]) -> Result<(), Error> {
        let before = self.bucket.as_ref().map(|(name, _)| &name[..]);
        check_key(name, before)?;
        self.end_bucket()?;
        self.last.clear();
        self.bucket = Some((name.to_vec(), Tree::new(self.plan.is_some())));
        Ok(())
    }

    pub fn entry(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.add(key, value, value.len())
    }

    /// Adds an entry to the first pass, which needs only the length of its value.
    pub fn measure_entry(&mut self, key: &[u8], value_bytes: usize) -> Result<(), Error> {
        assert!(self.plan.is_none(), "only the first pass does without values");
        self.add(key, &[], value_bytes)
    }

    fn add(&mut self, key: &[u8], value: &[u8], value_bytes: usize) -> Result<(), Error> {
        let (_, tree) = self.bucket.as_mut().expect("a bucket was begun");
        check_key(key, Some(&self.last))?;
        if value_bytes > VALUE_BYTES_MAX {
            return Err(Error::ValueSize(value_bytes));
        }
        self.last.clear();
        self.last.extend_from_slice(key);
        tree.entry(key, (value, value_bytes), 0, &mut self.out)
    }

    /// Finishes the pass. The second pass fails if its layout differs from the plan.
    pub fn finish(mut self) -> Result<Plan, Error> {
        self.end_bucket()?;
        let root = std::mem::replace(&mut self.root, Tree::new(false)).finish(&mut self.out)?;
        let plan = Plan { root, high_water: self.out.next_page };
        match self.plan {
            Some(first) if first != plan => Err(Error::Changed),
            _ => Ok(plan),
        }
    }

    fn end_bucket(&mut self) -> Result<(), Error> {
        let Some((name, tree)) = self.bucket.take() else { return Ok(()) };
        let (root, image) = match tree.finish_bucket(&mut self.out)? {
            Finished::Page(root) => (root, Vec::new()),
            Finished::Inline(image) => (0, image),
        };
        let mut value = vec![0; BUCKET_BYTES];
        value[..8].copy_from_slice(&root.to_le_bytes());
        value.extend(image);
        self.root.entry(&name, (&value, value.len()), BUCKET_ELEMENT, &mut self.out)
    }
}

fn check_key(key: &[u8], before: Option<&[u8]>) -> Result<(), Error> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(Error::KeySize(key.len()));
    }
    if before.is_some_and(|before| before >= key) { Err(Error::Order) } else { Ok(()) }
}
