//! Verifies incrementally that all rows are present and intact, and scans past corrupt rows.

use std::ops::ControlFlow;

use crate::{Backend, Bucket, CorruptRow, Error, ReadTx};

/// The progress of a scrub, which starts at [`Position::default`]. It can be saved, and stays valid
/// when the backend changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    bucket: usize,
    key: Vec<u8>,
}

impl Position {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![self.bucket as u8];
        bytes.extend_from_slice(&self.key);
        bytes
    }

    /// Decodes a saved position. Invalid bytes yield the start position.
    pub fn from_bytes(bytes: &[u8]) -> Position {
        match bytes.split_first() {
            Some((bucket, key)) if usize::from(*bucket) < Bucket::ALL.len() => {
                Position { bucket: usize::from(*bucket), key: key.to_vec() }
            }
            _ => Position::default(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Where to continue, or `None` at the end.
    pub next: Option<Position>,
    /// The number of intact rows that were read.
    pub rows: u64,
    /// The size of those rows.
    pub bytes: u64,
    pub corrupt: u64,
}

/// Reads about `bytes_max` bytes of rows, starting at `from`. The backend records each corrupt row,
/// and the scrub continues after it.
pub fn step(backend: &dyn Backend, from: &Position, bytes_max: u64) -> Result<Step, Error> {
    let mut step = Step { next: None, rows: 0, bytes: 0, corrupt: 0 };
    if *from == Position::default() {
        step.corrupt += count_corruption(backend.check_structure())?;
    }

    let mut tx = backend.read()?;
    let mut at = from.clone();
    while let Some(&bucket) = Bucket::ALL.get(at.bucket) {
        let mut last = Vec::new();
        let mut is_full = false;
        let scanned = tx.scan(bucket, &at.key, &mut |key, value| {
            step.rows += 1;
            step.bytes += (key.len() + value.len()) as u64;
            key.clone_into(&mut last);
            is_full = step.bytes >= bytes_max;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });

        // The rows next to a corrupt one may have been skipped.
        if bucket == Bucket::Key && scanned.is_ok() && step.corrupt == 0 {
            let compared = tx.compare_revisions(&at.key, is_full.then_some(&last));
            step.corrupt += count_corruption(compared)?;
        }

        let resume_after = match scanned {
            Err(Error::CorruptRow(corruption)) => {
                step.corrupt += 1;
                tx.forget();
                // After an unreadable page, LMDB fails every further read of the transaction.
                tx = backend.read()?;
                skip(&corruption, &at.key, &last).map(<[u8]>::to_vec)
            }
            Err(error) => return Err(error),
            Ok(()) => is_full.then_some(last),
        };

        let Some(key) = resume_after else {
            at = Position { bucket: at.bucket + 1, key: Vec::new() };
            continue;
        };
        at.key = successor(&key);
        if step.bytes >= bytes_max {
            step.next = Some(at);
            break;
        }
    }

    tx.forget();
    Ok(step)
}

fn count_corruption(checked: Result<(), Error>) -> Result<u64, Error> {
    match checked {
        Err(Error::CorruptRow(_)) => Ok(1),
        checked => checked.map(|()| 0),
    }
}

/// A row that [`scan`] has read.
pub enum Row<'a> {
    Intact { key: &'a [u8], value: &'a [u8] },
    Corrupt(CorruptRow),
}

/// Visits the rows of a bucket, and continues after corrupt ones. It fails with
/// [`Error::CorruptRow`] at corruption that cannot be skipped.
pub fn scan(tx: &dyn ReadTx, bucket: Bucket, visit: &mut dyn FnMut(Row<'_>)) -> Result<(), Error> {
    let mut from = Vec::new();
    let mut last = Vec::new();
    loop {
        let scanned = tx.scan(bucket, &from, &mut |key, value| {
            key.clone_into(&mut last);
            visit(Row::Intact { key, value });
            ControlFlow::Continue(())
        });

        let row = match scanned {
            Err(Error::CorruptRow(row)) => row,
            ended => return ended,
        };
        match skip(&row, &from, &last).map(successor) {
            Some(next) => from = next,
            None => return Err(Error::CorruptRow(row)),
        }
        visit(Row::Corrupt(row));
    }
}

/// Returns the key after which to resume a scan that began at `from`, visited `last` and then
/// failed at `row`. Returns `None` if the rest of the bucket cannot be reached.
fn skip<'k>(row: &'k CorruptRow, from: &[u8], last: &'k [u8]) -> Option<&'k [u8]> {
    let is_row = !row.key.is_empty();
    // A corrupt key can sort before the rows that precede it.
    let key = std::cmp::max(row.key.as_slice(), last);
    (is_row && key >= from).then_some(key)
}

/// Returns the smallest key after `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
