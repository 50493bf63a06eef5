//! Implements [`ReadTx`] on an LMDB read transaction.

use std::{borrow::Cow, ops::ControlFlow, sync::atomic::Ordering};

use api::ids::Revision;

use super::{
    LmdbRead, PIECES,
    ahead::{Ahead, prefetch_next_leaf},
    long,
    pieces::{HEAD_BYTES, Head, lmdb_key},
    provenance,
};
use crate::{
    Bucket, Compressed, Error, KEY_BYTES_MAX, Provenance, ReadTx, Stored, StoredValues, Visit,
    VisitLengths,
    backend::start_of,
    engine::{lz4, seal::Encoding},
    schema::key::RevisionKey,
    stored::Place,
};

/// A row that a scan has reached.
enum Scanned<'r> {
    /// The verified value of a row with a long key.
    Value(&'r [u8]),
    /// A row as it is stored, which has not been verified.
    Sealed(&'r [u8]),
}

impl ReadTx for LmdbRead {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Ok(None);
        }
        if long::is_long(key) {
            return Ok(self.get_long(bucket, key)?.map(Cow::Borrowed));
        }
        self.find(bucket as usize, bucket, key)?.map(|row| self.open(bucket, key, row)).transpose()
    }

    fn values<'t>(&'t self, revisions: &'t [Revision]) -> StoredValues<'t> {
        let rows = self.search(revisions).into_iter().zip(revisions);
        Box::new(rows.map(|(row, revision)| self.stored(RevisionKey::new(*revision, false), row)))
    }

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        self.scan_with(self.ahead(bucket as usize), bucket, from, visit)
    }

    fn scan_few(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        self.scan_with(Ahead::new(None), bucket, from, visit)
    }

    fn scan_lengths(&self, bucket: Bucket, visit: &mut VisitLengths<'_>) -> Result<(), Error> {
        self.scan_rows(self.ahead(bucket as usize), bucket, b"", |key, row| match row {
            Scanned::Value(value) => Ok(visit(key, value.len())),
            Scanned::Sealed(row) => Ok(visit(key, self.length_of(bucket, key, row)?)),
        })
    }

    fn scan_revisions(
        &self,
        bucket: Bucket,
        from: i64,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.compare_counts()?;
        // With large values, the kernel's readahead would load the whole file for the 1% that is
        // needed.
        self.scan_with(Ahead::new(self.tree(bucket as usize)), bucket, &start_of(from), visit)
    }

    fn compare_revisions(&self, from: &[u8], last: Option<&[u8]>) -> Result<(), Error> {
        self.compare_keys(from, last)
    }

    fn count_revisions(&self) -> Result<u64, Error> {
        self.bucket(Bucket::Revision).len(&self.txn).map_err(crate::engine::error::engine)
    }

    fn stored_provenance(&self) -> Option<Provenance> {
        let row = self.file.state.get(&self.txn, provenance::KEY).ok()??;
        provenance::open(&self.file.seals, row)
    }

    fn forget(&self) {
        self.forget_pages();
    }

    fn pinned_bytes(&self) -> u64 {
        if self.file.growing.load(Ordering::Relaxed) {
            return u64::MAX;
        }
        // If the file was replaced, the commits to its successor count too.
        let successor = self.file.successor.get();
        let is_short = |free| free < crate::engine::limits::REPLACED_FREE_BYTES_MIN;
        if successor.is_some()
            && crate::engine::free_disk_space(&self.file.place.file()).is_some_and(is_short)
        {
            return u64::MAX;
        }
        let since = successor.map_or(0, |(file, then)| file.freed.load(Ordering::Acquire) - then);
        self.file.freed.load(Ordering::Acquire) - self.freed_before + since
    }
}

impl LmdbRead {
    /// Looks up a stored row at a position of `DataFile::databases`.
    pub(super) fn find(
        &self,
        database: usize,
        bucket: Bucket,
        key: &[u8],
    ) -> Result<Option<&[u8]>, Error> {
        let rows = self.file.databases(self.generation).nth(database).expect("a valid position");
        let row = rows.get(&self.txn, key);
        let row = row.map_err(|error| self.file.read_error(bucket, key, error))?;
        // An absent row has no checksum, and an outdated one has a valid checksum, so the pages
        // that lead to their place are verified. Revisions never change, and cannot be outdated.
        if row.is_none() || !bucket.is_append_only() {
            self.cursor(database, bucket, key)?;
            self.check_generation(bucket)?;
        }
        Ok(row)
    }

    /// Verifies the row of a revision, which a search may have found already.
    #[inline]
    fn stored<'t>(
        &'t self,
        key: RevisionKey,
        row: Option<&'t [u8]>,
    ) -> Result<Option<Stored<'t>>, Error> {
        let bucket = Bucket::Key;
        let find = || self.find(bucket as usize, bucket, &key);
        let Some(row) = row.map_or_else(find, |row| Ok(Some(row)))? else { return Ok(None) };
        if self.plain.has(bucket, &key) {
            return Ok(Some(Stored::Plain(Cow::Borrowed(row))));
        }

        let seals = &self.file.seals;
        let place = Place { tx: self, key };
        let stored = match seals.open_encoded(bucket, &key, row) {
            Some((value, Encoding::Plain)) => Some(Stored::Plain(Cow::Borrowed(value))),
            Some((value, Encoding::Compressed)) => {
                Compressed::new(value).map(|value| Stored::Compressed(value, place))
            }
            None => Head::open(seals, bucket, &key, row)
                .map(|head| Stored::InPieces(head.value_bytes(), place)),
        };
        stored.map(Some).ok_or_else(|| self.corrupt_row(bucket, &key))
    }

    /// Works like [`LmdbRead::open`], but only lends the value, which saves allocating it.
    #[inline]
    fn lend<T>(
        &self,
        (bucket, key, row): (Bucket, &[u8], &[u8]),
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, Error> {
        if self.plain.has(bucket, key) {
            return Ok(read(row));
        }
        match self.file.seals.open_encoded(bucket, key, row) {
            Some((value, Encoding::Plain)) => Ok(read(value)),
            Some((value, Encoding::Compressed)) => {
                lz4::with_decompressed(value, read).ok_or_else(|| self.corrupt_row(bucket, key))
            }
            None => Ok(read(&self.open(bucket, key, row)?)),
        }
    }

    /// Verifies a row, and returns the length of its value. Only pieces are decompressed for that.
    fn length_of(&self, bucket: Bucket, key: &[u8], row: &[u8]) -> Result<usize, Error> {
        if !self.plain.has(bucket, key)
            && let Some((value, encoding)) = self.file.seals.open_encoded(bucket, key, row)
        {
            let length = match encoding {
                Encoding::Plain => Some(value.len()),
                Encoding::Compressed => lz4::length(value),
            };
            return length.ok_or_else(|| self.corrupt_row(bucket, key));
        }
        Ok(self.open(bucket, key, row)?.len())
    }

    fn scan_with(
        &self,
        ahead: Ahead<'_>,
        bucket: Bucket,
        from: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.scan_rows(ahead, bucket, from, |key, row| match row {
            Scanned::Value(value) => Ok(visit(key, value)),
            Scanned::Sealed(row) => self.lend((bucket, key, row), |value| visit(key, value)),
        })
    }

    fn scan_rows(
        &self,
        mut ahead: Ahead<'_>,
        bucket: Bucket,
        from: &[u8],
        mut visit: impl FnMut(&[u8], Scanned<'_>) -> Result<ControlFlow<()>, Error>,
    ) -> Result<(), Error> {
        let mut pieces = self.ahead(PIECES);
        let mut long = self.scan_long(bucket, from)?.into_iter().peekable();
        let mut cursor = self.cursor(bucket as usize, bucket, from)?;
        self.check_generation(bucket)?;

        let mut previous = None;
        while let Some((key, row)) = cursor.next_row()? {
            self.note_scanned(key);
            self.note_scanned(row);
            match previous {
                None if key < from => continue,
                Some(previous) if key <= previous => {
                    return Err(self.file.corruption.add(bucket, key));
                }
                _ => previous = Some(key),
            }

            ahead.reach(key);
            prefetch_next_leaf(key, row, self.file.page_bytes);
            self.reach_pieces(&mut pieces, bucket, key, row);

            while let Some((key, value)) = long.peek().copied().filter(|(long, _)| *long < key) {
                long.next();
                if visit(key, Scanned::Value(value))?.is_break() {
                    return Ok(());
                }
            }
            if visit(key, Scanned::Sealed(row))?.is_break() {
                return Ok(());
            }
        }

        for (key, value) in long {
            if visit(key, Scanned::Value(value))?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Tells the readahead of the pieces that a scan has reached a row, if that has any.
    #[inline]
    fn reach_pieces(&self, pieces: &mut Ahead<'_>, bucket: Bucket, key: &[u8], row: &[u8]) {
        if row.len() == HEAD_BYTES
            && bucket == Bucket::Key
            && Head::open(&self.file.seals, bucket, key, row).is_some()
        {
            for number in [0, u32::MAX] {
                pieces.reach(&lmdb_key(bucket, key, number));
            }
        }
    }
}
