//! All content exchanged for other, through the generation that is not in use.
//!
//! It is filled in transactions of bounded size; one more makes it the store and empties the other.
//! A single transaction would hold every changed page in memory, large values even past the
//! engine's own limit. A crash before the last one leaves a generation that the next start
//! empties.

use heed::RwTxn;

use crate::{
    Error, Op,
    backend::check_key,
    engine::{error::engine, seal::UnsealedUpTo},
};

use super::{ACTIVE, DataFile};

/// A transaction is committed when it holds so many bytes of keys and values.
const BATCH_BYTES: usize = thresholds::REPLACE_BATCH_BYTES;
/// Or so many operations.
const BATCH_OPS: usize = thresholds::REPLACE_BATCH_OPS;

/// See [`crate::Backend::replace`].
pub(in crate::engine) fn replace(
    backend: &DataFile,
    ops: &mut dyn Iterator<Item = Result<Op, Error>>,
) -> Result<(), Error> {
    let _one_writer = backend.writer.lock();
    let spare = backend.spare()?;
    backend.clear(spare)?;
    let filled = backend.fill(spare, ops);
    if filled.is_err() {
        // The unfinished generation takes room; the error of the content says more than one of this.
        let _ = backend.clear(spare);
        return filled;
    }
    backend.write(|txn| {
        backend.state.put(txn, ACTIVE, &[spare as u8])?;
        backend.empty(txn, 1 - spare)
    })?;
    backend.damage.forget();
    Ok(())
}

impl DataFile {
    /// Empties what an unfinished [`replace`] of an earlier process left.
    pub(super) fn clear_unfinished(&self) -> Result<(), Error> {
        let spare = self.spare()?;
        let is_left = {
            let _shared = self.gate.read();
            let txn = self.env.read_txn().map_err(engine)?;
            let mut left = false;
            for bucket in self.databases(spare) {
                left |= !bucket.is_empty(&txn).map_err(engine)?;
            }
            left
        };
        if is_left { self.clear(spare) } else { Ok(()) }
    }

    /// The generation that is not the store.
    fn spare(&self) -> Result<usize, Error> {
        let _shared = self.gate.read();
        self.check_mapped()?;
        let txn = self.env.read_txn().map_err(engine)?;
        Ok(1 - self.active(&txn).map_err(engine)?)
    }

    fn clear(&self, generation: usize) -> Result<(), Error> {
        self.write(|txn| self.empty(txn, generation))
    }

    fn empty(&self, txn: &mut RwTxn<'_>, generation: usize) -> Result<(), heed::Error> {
        UnsealedUpTo::forget(self.state, txn, generation)?;
        self.databases(generation).try_for_each(|bucket| bucket.clear(txn))?;
        self.set_logical_size(txn, generation, 0)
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
