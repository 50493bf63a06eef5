//! Converts between the backend and a bbolt file, which is the format of snapshots.
//!
//! Invariants:
//! - A snapshot has etcd's ten buckets. [`Bucket::Revision`] is derived from the `key` bucket, so
//!   it is omitted and rebuilt on import. [`Bucket::V2`] is included only on request, because etcd
//!   transfers its v2 store separately.
//! - A snapshot's size is known before its first byte is written, and memory use is bounded.
//! - An imported file is untrusted. Every entry of the `key` bucket is validated, and the first
//!   invalid one fails the import.

mod file_store;
mod import;
mod stream;
#[cfg(test)]
pub(crate) mod tests;

use std::{io, ops::ControlFlow};

use crate::bbolt::{Plan, Source, Writer};
use bytes::{Bytes, BytesMut};

use crate::{Backend, Bucket, Error, Op, ReadTx, mem::MemBackend};

pub use file_store::FileStore;
pub use import::{Import, import, import_v2, key_value, record, revision_record};
pub use stream::Stream;

/// The size of every chunk except the last, as in etcd's `Maintenance.Snapshot`.
pub const CHUNK_BYTES: usize = thresholds::SNAPSHOT_CHUNK_BYTES;

/// The bytes that planning reads between two calls of `pause`.
const PIECE_BYTES: usize = thresholds::SNAPSHOT_PLAN_BYTES;

/// A scan unmaps the pages that it has read after this many bytes.
const FORGET_BYTES: usize = 64 << 20;

/// Receives the bucket, the key and the value of a row.
pub type Observe<'a> = dyn FnMut(Bucket, &[u8], &[u8]) -> Result<(), Error> + 'a;

/// The contents of a read transaction as a bbolt file (etcd's `member/snap/db`).
pub struct DbSnapshot<'t> {
    tx: &'t dyn ReadTx,
    with_v2: bool,
    plan: Plan,
}

impl<'t> DbSnapshot<'t> {
    /// Computes the file's layout from the keys and the lengths of the values.
    pub fn plan(tx: &'t dyn ReadTx) -> Result<DbSnapshot<'t>, Error> {
        DbSnapshot::plan_in_pieces(tx, &mut |_| {})
    }

    /// Works like [`DbSnapshot::plan`], but includes [`Bucket::V2`].
    pub fn plan_with_v2(tx: &'t dyn ReadTx) -> Result<DbSnapshot<'t>, Error> {
        DbSnapshot::plan_with_progress(tx, true, &mut |_| Ok(()))
    }

    /// Works like [`DbSnapshot::plan`], but periodically calls `pause` with the bytes read since
    /// the last call.
    pub fn plan_in_pieces(
        tx: &'t dyn ReadTx,
        pause: &mut dyn FnMut(usize),
    ) -> Result<DbSnapshot<'t>, Error> {
        let mut piece = 0;
        DbSnapshot::plan_with_progress(tx, false, &mut |bytes| {
            piece += bytes;
            if piece >= PIECE_BYTES {
                pause(std::mem::take(&mut piece));
            }
            Ok(())
        })
    }

    /// Computes the layout, and passes the size of each row to `progress`, which may cancel it.
    pub fn plan_with_progress(
        tx: &'t dyn ReadTx,
        with_v2: bool,
        progress: &mut dyn FnMut(usize) -> Result<(), Error>,
    ) -> Result<DbSnapshot<'t>, Error> {
        let plan = Pass::run(Writer::measure(), tx, with_v2, |pass, bucket| {
            tx.scan_lengths(bucket, &mut |key, value_bytes| {
                let bytes = key.len() + value_bytes;
                pass.row(bytes, |writer| {
                    writer.measure_entry(key, value_bytes)?;
                    progress(bytes)
                })
            })
        })?;
        Ok(DbSnapshot { tx, with_v2, plan })
    }

    /// Computes the layout, and passes each row to `observe`.
    pub fn plan_observed(
        tx: &'t dyn ReadTx,
        with_v2: bool,
        observe: &mut Observe<'_>,
    ) -> Result<DbSnapshot<'t>, Error> {
        Ok(DbSnapshot { tx, with_v2, plan: feed(Writer::measure(), tx, with_v2, observe)? })
    }

    /// The exact size of the file.
    pub fn bytes(&self) -> u64 {
        self.plan.bytes()
    }

    /// Passes the file to `sink` in chunks of [`CHUNK_BYTES`]. An error from the sink is returned
    /// as [`Error::Bbolt`].
    pub fn write(&self, sink: &mut dyn FnMut(Bytes) -> io::Result<()>) -> Result<(), Error> {
        let mut chunks = Chunks { open: BytesMut::new(), sink };
        let mut pieces = |piece: &[u8]| chunks.add(piece);
        let writer = Writer::stream(&self.plan, &mut pieces)?;
        feed(writer, self.tx, self.with_v2, &mut |_, _, _| Ok(()))?;
        chunks.end().map_err(crate::bbolt::Error::from)?;
        Ok(())
    }
}

/// Passes every row to the writer and to `observe`.
fn feed(
    writer: Writer<'_>,
    tx: &dyn ReadTx,
    with_v2: bool,
    observe: &mut Observe<'_>,
) -> Result<Plan, Error> {
    Pass::run(writer, tx, with_v2, |pass, bucket| {
        tx.scan(bucket, b"", &mut |key, value| {
            pass.row(key.len() + value.len(), |writer| {
                writer.entry(key, value)?;
                observe(bucket, key, value)
            })
        })
    })
}

/// One pass of a writer over the buckets of a snapshot.
struct Pass<'t, 's> {
    writer: Writer<'s>,
    tx: &'t dyn ReadTx,
    /// The bytes that were read since pages were last unmapped.
    seen: usize,
    /// The error that has ended the scan of a bucket.
    failure: Option<Error>,
}

impl<'t, 's> Pass<'t, 's> {
    /// `scan` calls [`Pass::row`] for each row of a bucket.
    fn run(
        writer: Writer<'s>,
        tx: &'t dyn ReadTx,
        with_v2: bool,
        mut scan: impl FnMut(&mut Self, Bucket) -> Result<(), Error>,
    ) -> Result<Plan, Error> {
        let mut buckets = Bucket::ALL;
        buckets.sort_by_key(|bucket| bucket.name());
        let wanted = |bucket: &Bucket| bucket.is_of_etcd() || with_v2 && *bucket == Bucket::V2;

        let mut pass = Pass { writer, tx, seen: 0, failure: None };
        for bucket in buckets.into_iter().filter(wanted) {
            pass.writer.begin(bucket.name().as_bytes())?;
            scan(&mut pass, bucket)?;
            pass.failure.take().map_or(Ok(()), Err)?;
        }

        tx.forget();
        Ok(pass.writer.finish()?)
    }

    fn row(
        &mut self,
        bytes: usize,
        add: impl FnOnce(&mut Writer<'s>) -> Result<(), Error>,
    ) -> ControlFlow<()> {
        if let Err(error) = add(&mut self.writer) {
            self.failure = Some(error);
            return ControlFlow::Break(());
        }
        self.seen += bytes;
        if self.seen >= FORGET_BYTES {
            self.seen = 0;
            self.tx.forget();
        }
        ControlFlow::Continue(())
    }
}

/// Regroups writes of any length into chunks of [`CHUNK_BYTES`].
struct Chunks<'s> {
    open: BytesMut,
    sink: &'s mut dyn FnMut(Bytes) -> io::Result<()>,
}

impl Chunks<'_> {
    fn add(&mut self, mut piece: &[u8]) -> io::Result<()> {
        while !piece.is_empty() {
            if self.open.capacity() == 0 {
                self.open.reserve(CHUNK_BYTES);
            }
            let some = piece.len().min(CHUNK_BYTES - self.open.len());
            self.open.extend_from_slice(&piece[..some]);
            piece = &piece[some..];
            if self.open.len() == CHUNK_BYTES {
                (self.sink)(std::mem::take(&mut self.open).freeze())?;
            }
        }
        Ok(())
    }

    fn end(self) -> io::Result<()> {
        if self.open.is_empty() { Ok(()) } else { (self.sink)(self.open.freeze()) }
    }
}

/// Replaces the backend's contents with those of a bbolt file. See [`Backend::replace`].
pub fn restore<S: Source>(backend: &dyn Backend, db: &crate::bbolt::Db<S>) -> Result<(), Error> {
    backend.replace(&mut import(db))
}

/// Reads the small buckets that describe the cluster from a bbolt file: `meta`, `cluster`,
/// `members` and `members_removed`.
pub fn cluster_buckets<S: Source>(db: &crate::bbolt::Db<S>) -> Result<MemBackend, Error> {
    let mut ops = Vec::new();
    for bucket in [Bucket::Meta, Bucket::Cluster, Bucket::Members, Bucket::MembersRemoved] {
        let Some(found) = db.bucket(bucket.name().as_bytes())? else { continue };
        let mut cursor = found.cursor();
        while let Some(entry) = cursor.next()? {
            let key = entry.key.to_vec().into();
            let value = entry.value.to_vec().into();
            ops.push(Op::Put { bucket, key, value });
        }
    }
    let backend = MemBackend::new();
    backend.commit(&ops)?;
    Ok(backend)
}
