//! Copies a file in steps while it is being written. Each step uses a short read transaction.
//!
//! Invariant: each database has a mark, which is the last key copied. The copy has no rows above
//! the mark. Up to the mark it equals the source, except for the rows that the next step receives
//! as changed. New revisions sort above the mark, so they are appended and fill their pages.
//!
//! Rows are copied verbatim with their checksums, so a corrupt row stays detectable.

use std::sync::Arc;

use heed::{Database, MdbError, RoTxn, RwTxn, WithoutTls, types::Bytes};

use super::{
    error::engine,
    store::{
        DataFile, LONG, LmdbRead, PIECES, STATE,
        format::FORMAT_KEY,
        long,
        pieces::{self, append, between},
    },
};
use crate::{Bucket, Error};

/// The overhead that is charged per row, so that a step of tiny rows takes no longer than others.
pub(super) const ROW_BYTES: usize = 64;

pub(super) type Row = (Bucket, Vec<u8>);

pub(super) struct Copy {
    target: Arc<DataFile>,
    tables: Vec<Table>,
}

/// A database of the source and its counterpart in the copy.
#[derive(Clone)]
struct Table {
    from: Database<'static, Bytes, Bytes>,
    to: Database<'static, Bytes, Bytes>,
    /// The last key copied, or empty.
    mark: Vec<u8>,
}

impl Copy {
    /// Starts copying the active generation into an empty file.
    pub(super) fn new(source: &Arc<DataFile>, target: DataFile) -> Result<Copy, Error> {
        let generation = source.view()?.generation;
        let both = source.databases(generation).zip(target.databases(generation));
        let tables = both.map(|(&from, &to)| Table { from, to, mark: Vec::new() }).collect();
        Ok(Copy { target: Arc::new(target), tables })
    }

    pub(super) fn target(&self) -> Arc<DataFile> {
        self.target.clone()
    }

    /// Copies the `changed` rows again, and about `budget` bytes of new rows, in one synced
    /// transaction. Returns the size of the new rows, which is less than `budget` if none are left.
    pub(super) fn advance(
        &mut self,
        source: &Arc<DataFile>,
        changed: &[Row],
        budget: usize,
    ) -> Result<usize, Error> {
        self.step(source, changed, Some(budget))
    }

    /// A step without a budget copies all that is left, including the engine's own records.
    fn step(
        &mut self,
        source: &Arc<DataFile>,
        changed: &[Row],
        budget: Option<usize>,
    ) -> Result<usize, Error> {
        let mut changed = Vec::from_iter(changed);
        changed.sort_by_cached_key(|(bucket, key)| long::position(*bucket, key));

        let view = source.view()?;
        let mut tables = Vec::new();
        let mut copied = 0;
        let step = |txn: &mut RwTxn<'_>| {
            // This closure runs again if the map was full, so it starts from the saved marks.
            tables = self.tables.clone();
            copied = 0;
            for (bucket, key) in &changed {
                if long::is_long(key) {
                    let lmdb_key = long::lmdb_key(*bucket, key);
                    tables[LONG].recopy(&view.txn, txn, &lmdb_key, &lmdb_key)?;
                    continue;
                }
                tables[*bucket as usize].recopy(&view.txn, txn, key, key)?;
                let [first, last] =
                    [0, u32::MAX].map(|number| pieces::lmdb_key(*bucket, key, number));
                if !long::is_long(&first) {
                    tables[PIECES].recopy(&view.txn, txn, &first, &last)?;
                }
            }
            for (position, table) in tables.iter_mut().enumerate() {
                let left = budget.map_or(usize::MAX, |budget| budget.saturating_sub(copied));
                copied += table.extend(&view, position, txn, left)?;
            }
            if budget.is_none() {
                let mut state =
                    Table { from: source.state, to: self.target.state, mark: Vec::new() };
                state.extend(&view, STATE, txn, usize::MAX)?;
            }
            Ok(())
        };
        self.target.copying(source, || self.write(step))?;
        self.tables = tables;
        Ok(copied)
    }

    /// Copies the remaining rows and the engine's own records, and compares the row counts. The
    /// source must not change meanwhile.
    pub(super) fn finish(&mut self, source: &Arc<DataFile>, changed: &[Row]) -> Result<(), Error> {
        self.step(source, changed, None)?;

        // After one more commit, both meta pages lead to the whole copy, so either can be salvaged.
        let state = self.target.state;
        self.target.write(|txn| {
            let format = state.get(txn, FORMAT_KEY)?.ok_or(MdbError::NotFound)?.to_vec();
            state.put(txn, FORMAT_KEY, &format)
        })?;

        let view = source.view()?;
        let copy = self.target.view()?;
        for (position, Table { from, to, .. }) in self.tables.iter().enumerate() {
            let expected = from.len(&view.txn).map_err(engine)?;
            let found = to.len(&copy.txn).map_err(engine)?;
            if found != expected {
                // Only a whole scan proves that the source is at fault, and not the copy.
                let mut cursor = view.cursor(position, bucket_at(position), &[])?;
                while cursor.next_row()?.is_some() {}
                return Err(Error::Engine(format!(
                    "defragmentation copied {found} of {expected} rows; stop the member and run \
                     `etcdutl check` to find out whether the backend is corrupt"
                )));
            }
        }
        Ok(())
    }

    /// Runs `work` in a write transaction of the copy, which a failure of the source aborts too.
    fn write(
        &self,
        mut work: impl FnMut(&mut RwTxn<'_>) -> Result<(), CopyError>,
    ) -> Result<(), Error> {
        let mut of_source = None;
        let written = self.target.write(|txn| {
            work(txn).map_err(|failure| match failure {
                CopyError::Engine(error) => error,
                CopyError::Source(error) => {
                    of_source = Some(error);
                    MdbError::Corrupted.into()
                }
            })
        });
        of_source.map_or(written, Err)
    }
}

#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error(transparent)]
    Source(#[from] Error),
    #[error(transparent)]
    Engine(#[from] heed::Error),
}

/// Returns the bucket under which the corruption of a database is reported.
pub(super) fn bucket_at(position: usize) -> Bucket {
    match position {
        LONG => Bucket::AuthUsers,
        PIECES => Bucket::Key,
        STATE => Bucket::Meta,
        bucket => Bucket::ALL[bucket],
    }
}

impl Table {
    /// Copies the rows from `first` to `last` again, but none above the mark.
    fn recopy(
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

    /// Appends about `budget` bytes of rows from above the mark, and returns their size.
    fn extend(
        &mut self,
        source: &LmdbRead,
        position: usize,
        txn: &mut RwTxn<'_>,
        budget: usize,
    ) -> Result<usize, CopyError> {
        let bucket = bucket_at(position);
        let above = if self.mark.is_empty() { Vec::new() } else { [&self.mark[..], &[0]].concat() };
        let mut cursor = source.cursor(position, bucket, &above)?;
        let mut ahead = source.ahead(position);

        let mut copied = 0;
        while copied < budget {
            let Some((key, row)) = cursor.next_row()? else { break };
            ahead.reach(key);
            if !append(self.to, txn, key, row)? {
                return Err(source.corrupt_row(bucket, key).into());
            }
            copied += key.len() + row.len() + ROW_BYTES;
            key.clone_into(&mut self.mark);
        }
        Ok(copied)
    }
}
