//! The backend of a restored member while the backup is replayed into it.
//!
//! A restore verifies a hash of all values after the full backup, and each one that the segments
//! record. The digests of the imported values are kept, so that no value is read again.

use std::{borrow::Cow, ops::ControlFlow, sync::mpsc};

use backend::{
    Backend, Bucket, Error, Op, ReadTx, Size, ValueOrDigest, Visit, VisitWithDigests,
    engine::LmdbBackend, schema::key,
};
use backup::buffers::ROW_BYTES;

use crate::digests::Digests;

const MISSING: Error = Error::Corrupt { bucket: "key", what: "a revision has no value" };

/// Replaces the contents of `store`, which is left partly filled after an error. Another thread
/// writes, while this one produces `ops` and passes each batch of them to `observe`.
///
/// [`Backend::replace`] would sync after each megabyte, because a running member shares its disk
/// with the WAL.
pub(crate) fn fill(
    store: &LmdbBackend,
    mut ops: impl Iterator<Item = Result<Op, Error>>,
    batch_bytes: usize,
    mut observe: impl FnMut(&[Op]) -> Result<(), Error>,
) -> Result<(), Error> {
    store.replace(&mut std::iter::empty())?;
    std::thread::scope(|scope| {
        let (sender, batches) = mpsc::sync_channel::<Vec<Op>>(0);
        let writer = scope.spawn(move || batches.iter().try_for_each(|batch| store.commit(&batch)));
        loop {
            let batch = next_batch(&mut ops, batch_bytes)?;
            observe(&batch)?;
            // If the writer has stopped, it reports why.
            if batch.is_empty() || sender.send(batch).is_err() {
                break;
            }
        }
        drop(sender);
        writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Returns the operations of the next transaction, which are none at the end.
fn next_batch(
    ops: &mut impl Iterator<Item = Result<Op, Error>>,
    batch_bytes: usize,
) -> Result<Vec<Op>, Error> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while bytes < batch_bytes
        && let Some(op) = ops.next().transpose()?
    {
        bytes += op.bytes() + ROW_BYTES;
        batch.push(op);
    }
    Ok(batch)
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

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        self.view.scan(bucket, from, visit)
    }

    /// The `revision` bucket has the same keys as the `key` bucket, and no values of clients.
    fn scan_with_digests(
        &self,
        from: &[u8],
        visit: &mut VisitWithDigests<'_>,
    ) -> Result<(), Error> {
        let mut digests = self.digests.cursor();
        let mut visit_row = |key: &[u8]| {
            // Compactions have deleted the rows that this skips, and replayed rows follow all
            // others.
            if let Some((revision, _)) = key::decode(key)
                && let Some(digest) = digests.find(revision)?
            {
                return Ok(visit(key, ValueOrDigest::Digest(digest)));
            }
            let value = self.view.get(Bucket::Key, key)?.ok_or(MISSING)?;
            Ok(visit(key, ValueOrDigest::Value(&value)))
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

#[cfg(test)]
mod tests {
    use api::ids::Revision;
    use backend::engine::LmdbOptions;

    use super::*;

    const BATCH_BYTES: usize = 1 << 20;

    fn rows(revisions: std::ops::Range<i64>) -> impl Iterator<Item = Result<Op, Error>> {
        revisions.map(|main| {
            let key = key::RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
            Ok(Op::Put { bucket: Bucket::Key, key, value: vec![7; BATCH_BYTES / 16].into() })
        })
    }

    fn count(store: &LmdbBackend) -> usize {
        let mut count = 0;
        let mut visit = |_: &[u8], _: &[u8]| {
            count += 1;
            ControlFlow::Continue(())
        };
        store.read().unwrap().scan(Bucket::Key, b"", &mut visit).unwrap();
        count
    }

    #[test]
    fn a_second_attempt_keeps_nothing_of_one_that_failed_after_a_commit() {
        let directory = tempfile::tempdir().unwrap();
        let store = LmdbBackend::open(directory.path(), LmdbOptions::default()).unwrap();
        assert!(
            fill(&store, rows(100..120).chain([Err(MISSING)]), BATCH_BYTES, |_| Ok(())).is_err()
        );
        assert_eq!(count(&store), 16);
        fill(&store, rows(1..19), BATCH_BYTES, |_| Ok(())).unwrap();
        assert_eq!(count(&store), 18);
    }
}
