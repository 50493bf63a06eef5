//! Replaces the backend's contents by filling the inactive generation.
//!
//! It is filled in transactions of bounded size, and a final transaction activates it and empties
//! the other. A single transaction would keep every dirty page in memory, and with large values
//! even exceed LMDB's own limit. After a crash, the next start empties a partly filled generation.
//!
//! A generation with a corrupt page cannot be emptied. It stays in the file until a defragmentation
//! leaves it out, and another replacement fails until then.

use std::sync::{Arc, atomic::Ordering};

use heed::{RoTxn, RwTxn, WithoutTls};

use crate::{
    Error, Op,
    backend::check_key,
    engine::{error::engine, seal::UnsealedUpTo},
};

use super::{ACTIVE, DataFile, logical::Totals};

/// A transaction is committed once it has this many bytes of keys and values.
const BATCH_BYTES: usize = thresholds::REPLACE_BATCH_BYTES;
/// A transaction is also committed once it has this many operations.
const BATCH_OPS: usize = thresholds::REPLACE_BATCH_OPS;

pub(in crate::engine) fn replace(
    backend: &Arc<DataFile>,
    ops: &mut dyn Iterator<Item = Result<Op, Error>>,
) -> Result<(), Error> {
    let _one_writer = backend.writer.lock();
    let spare = backend.spare()?;
    if !backend.can_empty(spare)? {
        let what = "its former contents have a corrupt page, which etcdutl defrag removes";
        return Err(Error::CorruptPages { bucket: None, what: what.to_owned() });
    }
    backend.clear(spare)?;
    let filled = backend.fill(spare, ops);
    if filled.is_err() {
        // Frees the space of the unfinished generation. The original error is the more useful one.
        let _ = backend.clear(spare);
        return filled;
    }

    let can_empty = backend.can_empty(1 - spare)?;
    let activate = |txn: &mut RwTxn<'_>| backend.state.put(txn, ACTIVE, &[spare as u8]);
    backend.write(|txn| {
        activate(txn)?;
        if can_empty { backend.empty(txn, 1 - spare) } else { Ok(()) }
    })?;
    backend.has_corrupt_spare.store(!can_empty, Ordering::Relaxed);
    backend.corruption.forget();

    // After one more commit, both meta pages lead to the new contents, which no WAL could repeat.
    backend.write(activate)
}

impl DataFile {
    /// Empties a generation that an earlier process left partly filled.
    pub(super) fn clear_unfinished(self: &Arc<Self>) -> Result<(), Error> {
        let spare = self.spare()?;
        let is_left = {
            let map = self.map()?;
            let txn = self.read_txn(&map)?;
            self.check_active(&txn)?;
            self.has_rows(&txn, spare)?
        };
        let is_corrupt = is_left && !self.can_empty(spare)?;
        self.has_corrupt_spare.store(is_corrupt, Ordering::Relaxed);
        if is_left && !is_corrupt { self.clear(spare) } else { Ok(()) }
    }

    pub(super) fn has_corrupt_spare(&self) -> bool {
        self.has_corrupt_spare.load(Ordering::Relaxed)
    }

    pub(super) fn has_rows(
        &self,
        txn: &RoTxn<'_, WithoutTls>,
        generation: usize,
    ) -> Result<bool, Error> {
        for bucket in self.databases(generation) {
            if !bucket.is_empty(txn).map_err(engine)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the inactive generation.
    fn spare(&self) -> Result<usize, Error> {
        let map = self.map()?;
        let txn = self.read_txn(&map)?;
        Ok(1 - self.active(&txn).map_err(engine)?)
    }

    fn clear(&self, generation: usize) -> Result<(), Error> {
        self.write(|txn| self.empty(txn, generation))
    }

    fn empty(&self, txn: &mut RwTxn<'_>, generation: usize) -> Result<(), heed::Error> {
        UnsealedUpTo::forget(self.state, txn, generation)?;
        self.with_readahead(|| {
            self.databases(generation).try_for_each(|bucket| bucket.clear(txn))
        })?;
        self.set_totals(txn, generation, Totals::default())
    }

    fn fill(
        &self,
        generation: usize,
        ops: &mut dyn Iterator<Item = Result<Op, Error>>,
    ) -> Result<(), Error> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut ended = false;
        while !ended {
            match ops.next().transpose()? {
                Some(op) => {
                    check_key(&op)?;
                    bytes += op.bytes();
                    batch.push(op);
                }
                None => ended = true,
            }
            if ended || bytes >= BATCH_BYTES || batch.len() >= BATCH_OPS {
                self.write(|txn| self.apply(txn, generation, &batch).map(drop))?;
                batch.clear();
                bytes = 0;
            }
        }
        Ok(())
    }
}
