//! Copies what can be read from a file with corrupt pages.
//!
//! Each revision has a row in two buckets. If one of them is lost with its page, the copy gets a
//! row without a valid checksum in its place, which is then dropped or rebuilt like any other.

use std::{path::Path, sync::Arc};

use heed::{Database, types::Bytes};

use super::{
    DataFile, LmdbRead, PIECES, STATE,
    cursor::StoredRow,
    logical,
    pieces::{self, Head, append},
};
use crate::{
    Bucket, Error,
    engine::{
        LmdbBackend, LmdbOptions,
        copy::{ROW_BYTES, bucket_at},
        error::engine,
    },
};

/// Copies the backend in `from` to a new one in `to`, without its corrupt pages. Fails if it cannot
/// be opened, or if it is unknown which revisions are lost.
pub fn copy_readable(from: &Path, to: &Path) -> Result<(), Error> {
    let source = LmdbBackend::open(from, LmdbOptions::default())?;
    let copy = LmdbBackend::open(to, LmdbOptions::default())?;
    let view = source.current.file()?.view()?;
    let target = copy.current.file()?;

    for (position, &database) in target.databases(view.generation).enumerate() {
        match bucket_at(position) {
            _ if position == PIECES => copy_pieces(&view, &target, database)?,
            // The index is rebuilt without these rows.
            Bucket::Checkpoint => {}
            bucket if bucket.is_append_only() => {
                copy_revisions(&view, bucket, &target, database)?;
            }
            bucket => {
                let mut cursor = view.lenient_cursor(position, bucket)?;
                write_all(&target, database, || cursor.next_row())?;
            }
        }
    }

    // The logical size is left out, so that the copy counts its own.
    let mut records = view.cursor(STATE, Bucket::Meta, &[])?;
    write_all(&target, target.state, || {
        loop {
            match records.next_row()? {
                Some((key, _)) if logical::KEYS.contains(&key) => {}
                row => return Ok(row),
            }
        }
    })
    .map(drop)
}

/// Copies a bucket of revisions, with an invalid row for each one that only the other bucket has.
fn copy_revisions(
    view: &LmdbRead,
    bucket: Bucket,
    target: &Arc<DataFile>,
    database: Database<'_, Bytes, Bytes>,
) -> Result<(), Error> {
    let other = if bucket == Bucket::Key { Bucket::Revision } else { Bucket::Key };
    let mut rows = view.lenient_cursor(bucket as usize, bucket)?;
    let mut partners = view.lenient_cursor(other as usize, other)?;
    let mut row = rows.next_row()?;
    let mut partner = partners.next_row()?;

    let copied = write_all(target, database, || {
        let Some(key) = row.into_iter().chain(partner).map(|(key, _)| key).min() else {
            return Ok(None);
        };
        if partner.is_some_and(|(at, _)| at == key) {
            partner = partners.next_row()?;
        }
        match row {
            Some((at, _)) if at == key => Ok(std::mem::replace(&mut row, rows.next_row()?)),
            // A row without a checksum cannot be made invalid.
            _ if view.plain.has(bucket, key) => Err(view.incomplete(bucket)),
            _ => Ok(Some((key, &[][..]))),
        }
    })?;

    match view.recorded_tree(bucket as usize) {
        Some(tree) if tree.rows == copied => Ok(()),
        _ => Err(view.incomplete(bucket)),
    }
}

/// Copies the pieces whose head is in the copy. Nothing would ever delete the others.
fn copy_pieces(
    view: &LmdbRead,
    target: &DataFile,
    database: Database<'_, Bytes, Bytes>,
) -> Result<(), Error> {
    let has_head = |lmdb_key: &[u8]| -> Result<bool, Error> {
        let Some((bucket, key)) = pieces::owner(lmdb_key) else { return Ok(false) };
        let map = target.map()?;
        let txn = target.read_txn(&map)?;
        let rows = target.generations[view.generation][bucket as usize];
        let row = rows.get(&txn, key).map_err(engine)?;
        Ok(row.is_some_and(|row| Head::open(&target.seals, bucket, key, row).is_some()))
    };

    let mut cursor = view.lenient_cursor(PIECES, bucket_at(PIECES))?;
    write_all(target, database, || {
        loop {
            match cursor.next_row()? {
                Some((key, _)) if !has_head(key)? => {}
                piece => return Ok(piece),
            }
        }
    })
    .map(drop)
}

/// Stores the rows that `next` returns as they are, and returns their number.
fn write_all<'t>(
    target: &DataFile,
    database: Database<'_, Bytes, Bytes>,
    mut next: impl FnMut() -> Result<Option<StoredRow<'t>>, Error>,
) -> Result<u64, Error> {
    let mut rows = 0;
    loop {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < thresholds::REPLACE_BATCH_BYTES
            && let Some((key, row)) = next()?
        {
            bytes += key.len() + row.len() + ROW_BYTES;
            batch.push((key, row));
        }

        target.write(|txn| {
            batch.iter().try_for_each(|(key, row)| match append(database, txn, key, row)? {
                true => Ok(()),
                false => database.put(txn, key, row),
            })
        })?;
        rows += batch.len() as u64;
        if bytes < thresholds::REPLACE_BATCH_BYTES {
            return Ok(rows);
        }
    }
}
