//! The interface of a storage engine: consistent reads and atomic commits.

use std::{
    borrow::Cow,
    io,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use api::ids::Revision;
use bytes::Bytes;
use invariant::Checked;
use mutants::{Mutant, is_on};

use crate::{
    Bucket, CorruptRow, Error, KEY_BYTES_MAX, Op, Provenance, Stored, ValueOrDigest,
    schema::key::RevisionKey,
};

/// The size of bbolt's header for each key-value pair in a leaf page. The logical size includes it.
pub(crate) const ELEMENT_BYTES: u64 = 16;

/// The bytes after which [`Backend::load`] stops.
pub const LOAD_BYTES: usize = 4 << 20;

/// The reason for which rows are read from the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A client has asked for them, and may do so again.
    Lookup,
    /// They are read once, and should not displace others from memory.
    Scan,
}

/// A set of buckets. Readers never wait for writers, and never see part of a commit.
pub trait Backend: Send + Sync {
    /// Opens a read transaction on the last commit. Keep it short, because freed pages cannot be
    /// reused while it is open.
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error>;

    /// Returns the first revision whose value would have to be read from the disk, without waiting
    /// for the disk. This is a hint, which can miss a value.
    fn first_uncached(&self, _revisions: &mut dyn Iterator<Item = Revision>) -> Option<Revision> {
        None
    }

    /// Reads the values of the first revisions into the page cache, many at a time. Returns their
    /// number, which is at least one if there is any.
    fn load(&self, revisions: &[Revision], _access: Access) -> usize {
        revisions.len()
    }

    /// Applies the operations in order as one transaction, and returns once it is durable. After an
    /// error, none of them is visible.
    fn commit(&self, ops: &[Op]) -> Result<(), Error>;

    /// Works like [`Backend::commit`], and stores any `provenance` in the same transaction. A
    /// backend that no member starts from need not keep it.
    fn commit_with(&self, ops: &[Op], _provenance: Option<Provenance>) -> Result<(), Error> {
        self.commit(ops)
    }

    /// Works like [`Backend::commit`], for changes that a start could not repeat from the WAL. They
    /// also survive if a start has to do without the last commit.
    fn commit_unlogged(&self, ops: &[Op]) -> Result<(), Error> {
        self.commit(ops)?;
        self.commit(&[])
    }

    /// Fails if a commit of these operations would meet a corrupt page, and records that.
    fn check_commit(&self, _ops: &[Op]) -> Result<(), Error> {
        Ok(())
    }

    /// Atomically replaces all contents with `ops`. Readers and a restart after a crash see either
    /// the old contents or the new. If `ops` yields an error, it is returned and nothing changes.
    /// Memory use is bounded.
    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error>;

    /// Returns the corrupt rows that reads have found since the last call. Each is reported once.
    fn take_corrupt_rows(&self) -> Vec<CorruptRow> {
        Vec::new()
    }

    /// Looks for the corruption of the engine's own structures that no scan would find, and records
    /// it. The calling thread must not have a read transaction open.
    fn check_structure(&self) -> Result<(), Error> {
        Ok(())
    }

    fn size(&self) -> Result<Size, Error>;

    /// Estimates the file that a defragmentation would write now. It reads a sample of the pages,
    /// so it may wait for the disk.
    fn estimate_copy(&self) -> Result<CopySize, Error> {
        self.size().map(CopySize::unchanged)
    }

    /// Runs the next step of a defragmentation, starting one if necessary. A step copies about
    /// `bytes`, while reads and commits continue. An error abandons the defragmentation and leaves
    /// the contents unchanged. The following steps then free the copy, up to
    /// [`Defragmented::Done`].
    fn defragment(&self, _bytes: usize) -> Result<Defragmented, Error> {
        Ok(Defragmented::Done)
    }

    /// Abandons the running defragmentation, if any. The next steps free its copy.
    fn abandon_defragmentation(&self) {}

    /// Closes the files and releases their lock, so that any file system can rename their
    /// directory. Later calls may fail. It does nothing while a read transaction is open.
    fn close(&self) {}

    /// Runs `rename`, which moves the backend's file to `to`, and follows it there. See
    /// [`crate::home`]. The calling thread must not have a read transaction open.
    fn relocate(&self, _to: &Path, rename: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        rename()
    }

    /// Returns the path of the backend's file, if somebody has moved, replaced or deleted that.
    fn lost_file(&self) -> Option<PathBuf> {
        None
    }

    /// Checks the engine's own records against all rows.
    fn check_invariants(&self) -> Checked {
        Ok(())
    }
}

/// The estimated size of a defragmentation's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopySize {
    pub bytes: u64,
    pub page_bytes: usize,
}

impl CopySize {
    /// Returns the size of a copy that leaves out only the free pages.
    pub fn unchanged(size: Size) -> CopySize {
        CopySize { bytes: size.in_use, page_bytes: size.page_bytes }
    }
}

/// The outcome of a step of a defragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defragmented {
    /// The step copied this many bytes.
    Copied(usize),
    /// The copy has replaced the old file. This is the only step that blocks commits.
    Swapped,
    /// The step did nothing, because read transactions still use the old file.
    Held,
    /// The step freed all or a part of the old file, or of an abandoned copy.
    Released,
    Done,
}

pub(crate) fn check_key(op: &Op) -> Result<(), Error> {
    let bytes = op.key().len();
    if bytes == 0 || bytes > KEY_BYTES_MAX {
        return Err(Error::KeySize { bucket: op.bucket().name(), bytes });
    }
    Ok(())
}

/// Returns the first key of a scan from revision `main`. For 0, the key sorts before every row.
pub(crate) fn start_of(main: i64) -> Vec<u8> {
    if main > 0 { main.to_be_bytes().to_vec() } else { Vec::new() }
}

pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;
pub type VisitLengths<'a> = dyn FnMut(&[u8], usize) -> ControlFlow<()> + 'a;
pub type VisitWithDigests<'a> = dyn FnMut(&[u8], ValueOrDigest<'_>) -> ControlFlow<()> + 'a;
/// The result of [`ReadTx::values`]. A revision without a put has `None`.
pub type StoredValues<'t> = Box<dyn Iterator<Item = Result<Option<Stored<'t>>, Error>> + 't>;

/// Converts a value from a read transaction to one that can outlive it.
pub fn to_bytes(value: Cow<'_, [u8]>) -> Bytes {
    match value {
        Cow::Borrowed(value) => Bytes::copy_from_slice(value),
        Cow::Owned(value) => value.into(),
    }
}

/// A consistent view of all buckets.
pub trait ReadTx {
    /// Returns the value of a key, decompressed and reassembled if necessary.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error>;

    /// Returns the values that were put at some revisions, in the same order. This is cheaper than
    /// a [`ReadTx::get`] for each, most of all for a few dozen at a time.
    fn values<'t>(&'t self, revisions: &'t [Revision]) -> StoredValues<'t> {
        let get = |revision: &Revision| self.get(Bucket::Key, &RevisionKey::new(*revision, false));
        Box::new(revisions.iter().map(move |revision| Ok(get(revision)?.map(Stored::Plain))))
    }

    /// Visits keys and values in ascending order, starting at `from` (inclusive), until the visitor
    /// breaks.
    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error>;

    /// Works like [`ReadTx::scan`] for a visitor that wants only a few rows, and does not read
    /// ahead.
    fn scan_few(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        self.scan(bucket, from, visit)
    }

    /// Scans a whole bucket for the lengths of its values. It verifies each row, but need not
    /// decompress it.
    fn scan_lengths(&self, bucket: Bucket, visit: &mut VisitLengths<'_>) -> Result<(), Error> {
        self.scan(bucket, b"", &mut |key, value| visit(key, value.len()))
    }

    /// Scans [`Bucket::Key`], but does not read the values whose digests are known.
    fn scan_with_digests(
        &self,
        from: &[u8],
        visit: &mut VisitWithDigests<'_>,
    ) -> Result<(), Error> {
        self.scan(Bucket::Key, from, &mut |key, value| visit(key, ValueOrDigest::Value(value)))
    }

    /// Visits a bucket of revisions from main revision `from` to its end. It is meant for startup,
    /// and reads no other bucket from the disk, unless the two differ in their number of rows.
    fn scan_revisions(
        &self,
        bucket: Bucket,
        from: i64,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.scan(bucket, &start_of(from), visit)
    }

    /// Fails if the engine has lost a row of one bucket of revisions that the other has. It
    /// compares them from `from` to the existing key `last`, or to their ends.
    fn compare_revisions(&self, _from: &[u8], _last: Option<&[u8]>) -> Result<(), Error> {
        Ok(())
    }

    /// Counts the rows of [`Bucket::Revision`]. LMDB does so without reading them.
    fn count_revisions(&self) -> Result<u64, Error> {
        let mut rows = 0;
        self.scan(Bucket::Revision, b"", &mut |_, _| {
            rows += 1;
            ControlFlow::Continue(())
        })?;
        Ok(rows)
    }

    /// Returns the last provenance that was stored, unless it is corrupt. It may be stale, which
    /// [`Provenance::read`] checks.
    fn stored_provenance(&self) -> Option<Provenance> {
        None
    }

    /// Hints that the rows scanned so far will not be read again soon, so their memory can be
    /// released. A visitor may call this.
    fn forget(&self) {}

    /// Returns the bytes that were freed since this transaction began. They cannot be reused while
    /// it is open, so the file grows instead. A long-running reader should poll this and reopen.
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
    pub free: u64,
    /// The size of a page, or 0 if the backend has none.
    pub page_bytes: usize,
    /// Whether a defragmentation would change that size, given the disk space for it.
    pub needs_other_pages: bool,
    /// Whether corrupt pages of former contents block [`Backend::replace`] until a defragmentation.
    pub has_corrupt_spare: bool,
}

impl Size {
    /// The largest ratio of the pages in use to [`Size::counted`].
    ///
    /// A key is stored twice, and each row can leave half of its pages empty, so a freshly written
    /// backend takes up to four times its logical size.
    pub const EXPANSION_MAX: u64 = 4;
    /// The two meta pages that every bbolt file has.
    const META_BYTES: u64 = 2 * crate::bbolt::PAGE_BYTES as u64;

    /// Returns the size that the quota limits and that `dbSize` reports. This is a lower bound of
    /// the size of etcd's file for the same rows. It is higher only if compactions have left the
    /// pages so empty that the quota would no longer bound the file; a defragmentation then lowers
    /// it.
    pub fn counted(&self) -> u64 {
        if is_on(Mutant::QuotaCountsPages) {
            return self.in_use;
        }
        self.logical.saturating_add(Size::META_BYTES).max(self.in_use.div_ceil(Size::EXPANSION_MAX))
    }
}
