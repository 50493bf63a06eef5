//! The interface of an engine: consistent reads, and one kind of write.

use std::{borrow::Cow, ops::ControlFlow};

use bytes::Bytes;
use mutants::{Mutant, is_on};

use crate::{Bucket, Damage, Error, KEY_BYTES_MAX, Op, Stored};

/// The size of bbolt's header for each key-value pair in a leaf page. The logical size includes it.
pub(crate) const ELEMENT_BYTES: u64 = 16;

/// A store of buckets. Readers never wait for writers, and see one commit as a whole.
pub trait Backend: Send + Sync {
    /// A view of the last commit. It pins freed space while it lives: keep it short.
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error>;

    /// Applies the changes in order as one transaction, and returns once it is on the disk.
    /// After an error nothing of it is visible.
    fn commit(&self, ops: &[Op]) -> Result<(), Error>;

    /// Drops everything and puts what `ops` yields in its place, as one change: a crash, a failure
    /// and every view see either the old content or the new. An error of `ops` comes back, and
    /// nothing has changed. Memory does not grow with the content.
    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error>;

    /// The damaged rows that reads have met since this was last asked: each row once.
    fn take_damage(&self) -> Vec<Damage> {
        Vec::new()
    }

    /// How large the store is.
    fn size(&self) -> Result<Size, Error>;

    /// Takes the next step of a defragmentation, or the first of a new one: about as much work as
    /// copying `bytes`. Reads and commits go on meanwhile. An error abandons it and leaves the content
    /// as it is; the steps after that free what was copied, up to [`Defragmented::Done`].
    fn defragment(&self, _bytes: usize) -> Result<Defragmented, Error> {
        Ok(Defragmented::Done)
    }

    /// Gives up the copy that is under way, if there is one. The next steps free it.
    fn abandon_defragmentation(&self) {}
}

/// The outcome of a step of a defragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defragmented {
    /// It copied so many bytes.
    Copied(usize),
    /// It made the copy the store. Commits waited for this step, and for no other.
    Swapped,
    /// Nothing: views still read the old file.
    Held,
    /// It closed the old file, or an abandoned copy.
    Released,
    /// It was the last one.
    Done,
}

/// Refuses a key that no backend takes.
pub(crate) fn check_key(op: &Op) -> Result<(), Error> {
    let bytes = op.key().len();
    if bytes == 0 || bytes > KEY_BYTES_MAX {
        return Err(Error::KeySize { bucket: op.bucket().name(), bytes });
    }
    Ok(())
}

/// The key at which a scan from a main revision begins: from 0, before any row.
pub(crate) fn start_of(main: i64) -> Vec<u8> {
    if main > 0 { main.to_be_bytes().to_vec() } else { Vec::new() }
}

/// The function that a scan calls with each key and its value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// The value that a view has answered, to be kept for longer.
pub fn to_bytes(value: Cow<'_, [u8]>) -> Bytes {
    match value {
        Cow::Borrowed(value) => Bytes::copy_from_slice(value),
        Cow::Owned(value) => value.into(),
    }
}

/// A consistent view of all buckets.
pub trait ReadTx {
    /// The value of a key: as it lies in the store, or decompressed, or put together from pieces.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error>;

    /// Works like [`ReadTx::get`], but may leave a value compressed.
    fn get_stored(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Stored<'_>>, Error> {
        Ok(self.get(bucket, key)?.map(Stored::Plain))
    }

    /// Returns the length of what [`ReadTx::get`] would return. It may not notice that the value is
    /// corrupt.
    fn length(&self, bucket: Bucket, key: &[u8]) -> Result<Option<usize>, Error> {
        Ok(self.get(bucket, key)?.map(|value| value.len()))
    }

    /// Visits keys and values in ascending order, starting at `from` (inclusive), until the visitor
    /// breaks.
    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error>;

    /// Visits a bucket of revisions from main revision `from` to its end, as a start does: nobody waits
    /// for anything else meanwhile, and the disk may be asked for many pieces at once.
    fn scan_revisions(
        &self,
        bucket: Bucket,
        from: i64,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.scan(bucket, &start_of(from), visit)
    }

    /// Counts the rows of [`Bucket::Revision`]. An engine knows that without reading them.
    fn count_revisions(&self) -> Result<u64, Error> {
        let mut rows = 0;
        self.scan(Bucket::Revision, b"", &mut |_, _| {
            rows += 1;
            ControlFlow::Continue(())
        })?;
        Ok(rows)
    }

    /// Says that the rows scanned so far are not read again soon: their memory may go. Allowed in a visit.
    fn forget(&self) {}

    /// Bytes that were given back since the view was opened, and that it keeps from being used again:
    /// the file grows by them. Who keeps a view for long asks now and then, and gives it up.
    fn pinned_bytes(&self) -> u64 {
        0
    }
}

/// The sizes of a backend, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The size of the file, including free pages.
    pub allocated: u64,
    /// The size of the pages in use.
    pub in_use: u64,
    /// The size of the keys, uncompressed values and element headers that bbolt would store.
    pub logical: u64,
    /// How much the file can still grow before it runs out of disk space or address space.
    pub room: u64,
}

impl Size {
    /// The largest ratio of the pages in use to [`Size::counted`].
    ///
    /// A key is stored twice, and each row can leave half of its pages empty, so a freshly written backend
    /// takes up to four times its logical size.
    pub const EXPANSION_MAX: u64 = 4;
    /// The two meta pages that every bbolt file has.
    const META_BYTES: u64 = 2 * crate::bbolt::PAGE_BYTES as u64;

    /// Returns the size that the quota limits and that `dbSize` reports. This is a lower bound of the size
    /// of etcd's file for the same rows. It is higher only if compactions have left the pages so empty that
    /// the quota would no longer bound the file; a defragmentation then lowers it.
    pub fn counted(&self) -> u64 {
        if is_on(Mutant::QuotaCountsPages) {
            return self.in_use;
        }
        self.logical.saturating_add(Size::META_BYTES).max(self.in_use.div_ceil(Size::EXPANSION_MAX))
    }
}
