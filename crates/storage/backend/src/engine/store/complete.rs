//! Finds pointers to outdated copies of pages, whose structure and checksums are all valid.
//!
//! Such a copy is in the free list, which is compared with the smaller trees. The two buckets of
//! revisions can be too large for that. But their rows never change, and every commit leaves them
//! with the same keys, so they are compared with each other.

use std::sync::{Arc, atomic::Ordering};

use super::{DataFile, LmdbRead};
use crate::{
    Bucket, Error,
    engine::{error::engine, pages::Outline},
};

impl DataFile {
    /// Implements `Backend::check_structure`.
    pub(super) fn check_outline(self: &Arc<Self>) -> Result<(), Error> {
        // No commit may write a meta page while it is read. The transaction then keeps later
        // commits from reusing the pages that it leads to.
        let one_writer = self.writer.lock();
        let view = self.view()?;
        let path = self.place.file();
        let outline = Outline::read(&self.data, &path);
        drop(one_writer);

        match outline.and_then(Outline::check) {
            Err(Error::CorruptPages { bucket, .. }) => {
                self.is_unwritable.fetch_or(bucket.is_none(), Ordering::Relaxed);
                Err(view.incomplete(bucket.unwrap_or(Bucket::Meta)))
            }
            checked => checked,
        }
    }
}

impl LmdbRead {
    /// Implements `ReadTx::compare_revisions`.
    pub(super) fn compare_keys(&self, from: &[u8], last: Option<&[u8]>) -> Result<(), Error> {
        let mut values = self.cursor(Bucket::Key as usize, Bucket::Key, from)?;
        let mut records = self.cursor(Bucket::Revision as usize, Bucket::Revision, from)?;
        let mut ahead = self.ahead(Bucket::Revision as usize);
        let (value, record) = loop {
            let rows = (values.next_row()?, records.next_row()?);
            match rows {
                (None, None) if self.has_equal_counts()? => return Ok(()),
                (Some((key, _)), Some((other, _))) if key == other => {
                    self.note_scanned(other);
                    if Some(key) == last {
                        return Ok(());
                    }
                    ahead.reach(key);
                }
                different => break different,
            }
        };

        // A corrupt key explains the difference. It is recorded, and fails only its own readers.
        for (bucket, row) in [(Bucket::Key, value), (Bucket::Revision, record)] {
            if row.is_some_and(|(key, row)| self.open(bucket, key, row).is_err()) {
                return Ok(());
            }
        }
        let lacks_value = value.is_none() || record.is_some() && record < value;
        Err(self.incomplete(if lacks_value { Bucket::Key } else { Bucket::Revision }))
    }

    /// Compares the buckets of revisions, but reads them only if their counts differ.
    pub(super) fn compare_counts(&self) -> Result<(), Error> {
        if self.has_equal_counts()? { Ok(()) } else { self.compare_keys(&[], None) }
    }

    fn has_equal_counts(&self) -> Result<bool, Error> {
        let count = |bucket| self.bucket(bucket).len(&self.txn).map_err(engine);
        Ok(count(Bucket::Key)? == count(Bucket::Revision)?)
    }
}
