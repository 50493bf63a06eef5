//! Write transactions, and what a change of a row does.

use heed::{MdbError, RwTxn};

use super::{
    DataFile, long,
    pieces::{self, Head, append},
};
use crate::{Error, Op, engine::seal::UnsealedUpTo};

impl DataFile {
    /// One write transaction, again in a larger map as long as that is full. The caller holds
    /// `writer`.
    pub(in crate::engine) fn write(
        &self,
        mut work: impl FnMut(&mut RwTxn<'_>) -> Result<(), heed::Error>,
    ) -> Result<(), Error> {
        let mut attempt = || {
            let _shared = self.gate.read();
            let mut txn = self.env.write_txn()?;
            work(&mut txn)?;
            txn.commit()
        };
        loop {
            match attempt() {
                Err(heed::Error::Mdb(MdbError::MapFull)) => self.grow()?,
                result => {
                    result.map_err(|error| self.write_error(error))?;
                    self.count_freed();
                    return self.extend_lock();
                }
            }
        }
    }

    /// Applies changes to a generation.
    pub(super) fn apply<'o>(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        ops: impl IntoIterator<Item = &'o Op>,
    ) -> Result<(), heed::Error> {
        let plain = UnsealedUpTo::read(self.state, txn, to)?;
        let mut row = Vec::new();
        for op in ops {
            if long::is_long(op.key()) {
                self.apply_long(txn, to, op)?;
                continue;
            }
            let database = self.generations[to][op.bucket() as usize];
            let (bucket, key, value) = match op {
                Op::Put { bucket, key, value } => (*bucket, key, value),
                Op::Delete { bucket, key } => {
                    self.delete_pieces(txn, to, &plain, (*bucket, key))?;
                    database.delete(txn, key)?;
                    continue;
                }
            };
            let is_plain = plain.has(bucket, key);
            let in_pieces = !is_plain && pieces::is_large(key, value);
            let head;
            let row = if is_plain {
                &value[..]
            } else if in_pieces {
                head = Head::of(&self.seals, bucket, key, value).seal(&self.seals, bucket, key);
                &head[..]
            } else {
                self.seals.seal(bucket, key, value, &mut row);
                &row[..]
            };
            if !bucket.is_append_only() || !append(database, txn, key, row)? {
                self.delete_pieces(txn, to, &plain, (bucket, key))?;
                database.put(txn, key, row)?;
            }
            if in_pieces {
                self.put_pieces(txn, to, (bucket, key, value))?;
            }
        }
        Ok(())
    }
}
