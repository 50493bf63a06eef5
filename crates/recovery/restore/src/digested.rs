//! The backend of a restored member while the backup is replayed into it.
//!
//! A restore verifies a hash of all values after the full backup, and each one that the segments
//! record. The digests of the imported values are kept in memory, so that none is read from the
//! disk.

use std::{borrow::Cow, ops::ControlFlow, sync::mpsc};

use backend::{
    Backend, Bucket, Digest, Error, Op, Outline, ReadTx, Size, Visit, VisitOutline,
    engine::LmdbBackend,
    schema::key::{self, RevisionKey},
};

/// Operations are passed to the writing thread in batches of this many bytes.
const BATCH_BYTES: usize = 1 << 20;
/// The number of batches that may wait while it syncs.
const BATCHES_AHEAD: usize = 32;

const MISSING: Error = Error::Corrupt { bucket: "key", what: "a revision has no value" };

/// The digests of rows of the `key` bucket, in their order.
pub(crate) type Digests = Vec<(RevisionKey, Digest)>;

/// Replaces the contents of `store`. Another thread writes, while this one produces `ops`.
pub(crate) fn fill(
    store: &LmdbBackend,
    ops: impl Iterator<Item = Result<Op, Error>>,
) -> Result<Digests, Error> {
    std::thread::scope(|scope| {
        let (sender, batches) = mpsc::sync_channel::<Vec<_>>(BATCHES_AHEAD);
        let writer = scope.spawn(move || store.replace(&mut batches.into_iter().flatten()));
        let (mut digests, mut batch, mut bytes) = (Digests::new(), Vec::new(), 0);
        for op in ops {
            if let Ok(Op::Put { bucket: Bucket::Key, key, value }) = &op
                && let Some((revision, is_tombstone)) = key::decode(key)
            {
                digests.push((RevisionKey::new(revision, is_tombstone), Digest::of(value)));
            }
            bytes += op.as_ref().map_or(0, Op::bytes);
            batch.push(op);
            if bytes >= BATCH_BYTES {
                bytes = 0;
                if sender.send(std::mem::take(&mut batch)).is_err() {
                    break;
                }
            }
        }
        // The writer reports why it has stopped.
        let _ = sender.send(batch);
        drop(sender);
        let written = writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        written.map(|()| digests)
    })
}

pub(crate) struct Digested {
    pub(crate) store: LmdbBackend,
    pub(crate) digests: Digests,
}

impl Backend for Digested {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        Ok(Box::new(DigestedRead { view: self.store.read()?, digests: &self.digests }))
    }

    fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.store.commit(ops)
    }

    fn replace(&self, _: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        unreachable!("a replay never replaces its backend")
    }

    fn size(&self) -> Result<Size, Error> {
        self.store.size()
    }

    fn close(&self) {
        self.store.close();
    }
}

struct DigestedRead<'a> {
    view: Box<dyn ReadTx + 'a>,
    digests: &'a Digests,
}

impl ReadTx for DigestedRead<'_> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        self.view.get(bucket, key)
    }

    fn length(&self, bucket: Bucket, key: &[u8]) -> Result<Option<usize>, Error> {
        self.view.length(bucket, key)
    }

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        self.view.scan(bucket, from, visit)
    }

    /// The `revision` bucket has the same keys as the `key` bucket, and no values of clients.
    fn scan_outlines(&self, from: &[u8], visit: &mut VisitOutline<'_>) -> Result<(), Error> {
        let first = self.digests.partition_point(|(key, _)| &key[..] < from);
        let mut digests = self.digests[first..].iter();
        let mut visit_row = |key: &[u8]| {
            // Compactions have deleted the rows that this skips, and replayed rows follow all
            // others.
            if let Some((_, digest)) = digests.find(|(known, _)| &known[..] == key) {
                return Ok(visit(key, Outline::Digest(*digest)));
            }
            let value = self.view.get(Bucket::Key, key)?.ok_or(MISSING)?;
            Ok(visit(key, Outline::Value(&value)))
        };
        let mut result = Ok(());
        self.view.scan(Bucket::Revision, from, &mut |key, _| {
            visit_row(key).unwrap_or_else(|error| {
                result = Err(error);
                ControlFlow::Break(())
            })
        })?;
        result
    }

    fn scan_revisions(
        &self,
        bucket: Bucket,
        from: i64,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.view.scan_revisions(bucket, from, visit)
    }

    fn count_revisions(&self) -> Result<u64, Error> {
        self.view.count_revisions()
    }

    fn forget(&self) {
        self.view.forget();
    }
}
