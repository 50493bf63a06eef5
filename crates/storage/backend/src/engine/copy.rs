//! A copy of a store that changes meanwhile, made in steps with a short view each.
//!
//! Invariant: each database has a mark, the last key that was copied. Above it the copy has nothing. Up
//! to it the copy equals the store, but for rows that the next step is told of as changed. New revisions
//! lie above the mark, so they are appended like all others and fill their pages.
//!
//! Rows are copied as they lie in the file, with their checksums: a damaged one stays recognizable.

use std::{ops::Bound, sync::Arc};

use heed::{Database, PutFlags, RoTxn, RwTxn, WithoutTls, types::Bytes};

use super::{
    error::engine,
    store::{
        DataFile, long,
        pieces::{self, between},
    },
};
use crate::{Bucket, Error};

/// The places of two databases in [`DataFile::databases`], behind the buckets.
const LONG: usize = Bucket::ALL.len();
const PIECES: usize = LONG + 1;

/// Bytes that are counted for a row beside its own, so that a step of tiny rows takes no longer than others.
pub(super) const ROW_BYTES: usize = 64;

/// The bucket and key of a row.
pub(super) type Row = (Bucket, Vec<u8>);

/// A copy under way.
pub(super) struct Copy {
    target: Arc<DataFile>,
    tables: Vec<Table>,
}

/// A database in both files.
#[derive(Clone)]
struct Table {
    from: Database<Bytes, Bytes>,
    to: Database<Bytes, Bytes>,
    /// Empty before the first row.
    mark: Vec<u8>,
}

impl Copy {
    /// Begins to copy the generation that is the store into an empty file.
    pub(super) fn new(source: &DataFile, target: DataFile) -> Result<Copy, Error> {
        let generation = source.active(&source.view()?.txn).map_err(engine)?;
        let both = source.databases(generation).zip(target.databases(generation));
        let tables = both.map(|(&from, &to)| Table { from, to, mark: Vec::new() }).collect();
        Ok(Copy { target: Arc::new(target), tables })
    }

    /// The file that is written.
    pub(super) fn target(&self) -> Arc<DataFile> {
        self.target.clone()
    }

    /// Copies the `changed` rows again and about `budget` bytes of further ones, in one synced
    /// transaction. Returns the bytes of the latter: fewer than `budget` when there are no more.
    pub(super) fn advance(
        &mut self,
        source: &DataFile,
        changed: &[Row],
        budget: usize,
    ) -> Result<usize, Error> {
        let view = source.view()?;
        let (mut tables, mut copied) = (Vec::new(), 0);
        self.target.write(|txn| {
            // A transaction is made again when the map was full.
            (tables, copied) = (self.tables.clone(), 0);
            for (bucket, key) in changed {
                if long::is_long(key) {
                    let place = long::place(*bucket, key);
                    tables[LONG].mend(&view.txn, txn, &place, &place)?;
                    continue;
                }
                tables[*bucket as usize].mend(&view.txn, txn, key, key)?;
                let [first, last] = [0, u32::MAX].map(|number| pieces::place(*bucket, key, number));
                if !long::is_long(&first) {
                    tables[PIECES].mend(&view.txn, txn, &first, &last)?;
                }
            }
            for table in &mut tables {
                copied += table.extend(&view.txn, txn, budget.saturating_sub(copied))?;
            }
            Ok(())
        })?;
        self.tables = tables;
        Ok(copied)
    }

    /// Copies all that is left and the engine's own records, and compares the counts of rows. The
    /// source must not change meanwhile.
    pub(super) fn finish(&mut self, source: &DataFile, changed: &[Row]) -> Result<(), Error> {
        self.advance(source, changed, usize::MAX)?;
        let view = source.view()?;
        self.target.write(|txn| {
            let mut state =
                Table { from: source.state(), to: self.target.state(), mark: Vec::new() };
            state.extend(&view.txn, txn, usize::MAX).map(drop)
        })?;
        let copy = self.target.view()?;
        for Table { from, to, .. } in &self.tables {
            let expected = from.len(&view.txn).map_err(engine)?;
            let found = to.len(&copy.txn).map_err(engine)?;
            if found != expected {
                return Err(Error::Engine(format!(
                    "defragmentation copied {found} of {expected} rows; stop the member and run \
                     `etcdutl check` to find out whether the backend is corrupt"
                )));
            }
        }
        Ok(())
    }
}

impl Table {
    /// Makes the rows from `first` to `last` those of the source, as far as the mark.
    fn mend(
        &self,
        source: &RoTxn<'_, WithoutTls>,
        txn: &mut RwTxn<'_>,
        first: &[u8],
        last: &[u8],
    ) -> Result<(), heed::Error> {
        if first > &self.mark[..] {
            return Ok(());
        }
        let range = between(first, last.min(&self.mark[..]));
        self.to.delete_range(txn, &range)?;
        for entry in self.from.range(source, &range)? {
            let (key, row) = entry?;
            self.to.put(txn, key, row)?;
        }
        Ok(())
    }

    /// Appends rows from above the mark until `budget` is spent; returns their bytes.
    fn extend(
        &mut self,
        source: &RoTxn<'_, WithoutTls>,
        txn: &mut RwTxn<'_>,
        budget: usize,
    ) -> Result<usize, heed::Error> {
        let mark = &self.mark[..];
        let start = if mark.is_empty() { Bound::Unbounded } else { Bound::Excluded(mark) };
        let mut rows = self.from.range(source, &(start, Bound::Unbounded))?;
        let mut copied = 0;
        while copied < budget {
            let Some((key, row)) = rows.next().transpose()? else { break };
            self.to.put_with_flags(txn, PutFlags::APPEND, key, row)?;
            copied += key.len() + row.len() + ROW_BYTES;
            key.clone_into(&mut self.mark);
        }
        Ok(copied)
    }
}
