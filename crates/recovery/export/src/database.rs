//! Writes etcd's database from a read transaction of the backend, with some cluster metadata
//! changed.

use std::{borrow::Cow, io, ops::ControlFlow, path::Path};

use backend::{
    Backend, Bucket, Op, ReadTx, Visit, VisitLengths,
    bbolt::{self, Checksum, Mark},
    mem::MemBackend,
    snapshot::{CHUNK_BYTES, DbSnapshot},
};
use vfs::{Fs, OpenMode, os::WriteBehind};

use crate::{
    UNFINISHED_DB,
    error::{Error, failed},
};

/// Receives the size of each chunk that was written, beginning with 0, and the size of the whole
/// file. An error cancels the write.
pub(crate) type Progress<'a> = dyn FnMut(u64, u64) -> io::Result<()> + 'a;

/// Writes and syncs [`UNFINISHED_DB`], and returns its size. After an error the file is removed.
pub(crate) fn write(
    fs: &dyn Fs,
    snap_dir: &Path,
    view: &dyn ReadTx,
    changes: &[Op],
    progress: &mut Progress<'_>,
) -> Result<u64, Error> {
    let path = snap_dir.join(UNFINISHED_DB);
    write_file(fs, &path, view, changes, None, progress).inspect_err(|_| drop(fs.remove(&path)))
}

/// Works like [`write()`], for the file that a reversible member keeps. `progress` also receives
/// zeros while the size is being computed, so that it can cancel that too.
pub(crate) fn write_marked(
    fs: &dyn Fs,
    snap_dir: &Path,
    view: &dyn ReadTx,
    changes: &[Op],
    mark: Mark,
    progress: &mut Progress<'_>,
) -> Result<u64, Error> {
    let path = snap_dir.join(UNFINISHED_DB);
    let mark = Some(mark);
    write_file(fs, &path, view, changes, mark, progress).inspect_err(|_| drop(fs.remove(&path)))
}

/// The buckets of `changes` are held in memory.
fn write_file(
    fs: &dyn Fs,
    path: &Path,
    view: &dyn ReadTx,
    changes: &[Op],
    mark: Option<Mark>,
    progress: &mut Progress<'_>,
) -> Result<u64, Error> {
    let mut buckets = Bucket::ALL.to_vec();
    buckets.retain(|bucket| changes.iter().any(|op| op.bucket() == *bucket));
    let mut rows = Vec::new();
    for &bucket in &buckets {
        view.scan(bucket, b"", &mut |key, value| {
            rows.push(Op::Put { bucket, key: key.to_vec().into(), value: value.to_vec().into() });
            ControlFlow::Continue(())
        })?;
    }
    let copy = MemBackend::new();
    copy.commit(&rows)?;
    copy.commit(changes)?;
    let changed = Changed { view, buckets, copy: copy.read()? };

    let mut read = 0;
    let snapshot = DbSnapshot::plan_with_progress(&changed, false, &mut |bytes| {
        read += bytes;
        if mark.is_some() && read >= CHUNK_BYTES {
            read = 0;
            progress(0, 0).map_err(bbolt::Error::from)?;
        }
        Ok(())
    })?;
    progress(0, snapshot.bytes()).map_err(failed("write", path))?;

    let file = fs.open(path, OpenMode::Truncate).map_err(failed("open", path))?;
    file.preallocate(snapshot.bytes()).map_err(failed("allocate disk space for", path))?;
    let mut written = 0;
    let mut behind = WriteBehind::paced(snapshot.bytes());
    let mut checksum = Checksum::default();
    snapshot.write(&mut |chunk| {
        if mark.is_some() {
            checksum.add(&chunk);
        }
        file.write_at(&chunk, written)?;
        written += chunk.len() as u64;
        file.write_behind(&mut behind, written)?;
        progress(chunk.len() as u64, snapshot.bytes())
    })?;

    if let Some(mark) = mark {
        file.write_at(&mark.encode(), Mark::OFFSET).map_err(failed("write", path))?;
        file.write_at(&checksum.encode(), Checksum::OFFSET).map_err(failed("write", path))?;
    }
    file.sync_all().map_err(failed("sync", path))?;
    Ok(written)
}

/// A read transaction that takes `buckets` from a modified copy.
struct Changed<'a> {
    view: &'a dyn ReadTx,
    buckets: Vec<Bucket>,
    copy: Box<dyn ReadTx + 'a>,
}

impl Changed<'_> {
    fn of(&self, bucket: Bucket) -> &dyn ReadTx {
        if self.buckets.contains(&bucket) { &*self.copy } else { self.view }
    }
}

impl ReadTx for Changed<'_> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, backend::Error> {
        self.of(bucket).get(bucket, key)
    }

    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<(), backend::Error> {
        self.of(bucket).scan(bucket, from, visit)
    }

    fn scan_lengths(
        &self,
        bucket: Bucket,
        visit: &mut VisitLengths<'_>,
    ) -> Result<(), backend::Error> {
        self.of(bucket).scan_lengths(bucket, visit)
    }

    fn forget(&self) {
        self.view.forget();
    }
}
