//! Verifies the checksums of all rows incrementally.

use std::ops::ControlFlow;

use crate::{Backend, Bucket, Error};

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
    let mut tx = backend.read()?;
    let mut at = from.clone();
    let mut step = Step { next: None, rows: 0, bytes: 0, corrupt: 0 };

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

        let resume_after = match scanned {
            Err(Error::CorruptRow(corruption)) => {
                step.corrupt += 1;
                tx.forget();
                // After an unreadable page, LMDB fails every further read of the transaction.
                tx = backend.read()?;
                // An unreadable page is reported with the key at which the scan started. It cannot
                // be skipped, so the scrub continues with the next bucket.
                let is_row = corruption.key != at.key;
                // A corrupt key can sort before the rows that precede it.
                Some(corruption.key.max(last)).filter(|key| is_row && *key >= at.key)
            }
            Err(error) => return Err(error),
            Ok(()) => is_full.then_some(last),
        };

        let Some(key) = resume_after else {
            at = Position { bucket: at.bucket + 1, key: Vec::new() };
            continue;
        };
        // This is the smallest key after the last one read.
        at.key = [&key[..], &[0]].concat();
        if step.bytes >= bytes_max {
            step.next = Some(at);
            break;
        }
    }

    tx.forget();
    Ok(step)
}
