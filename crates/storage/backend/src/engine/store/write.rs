//! Write transactions, and how each operation changes the stored rows.

use std::sync::{Arc, atomic::Ordering};

use heed::{MdbError, RwTxn};

use super::{
    DataFile, format,
    logical::{self, Totals},
    long,
    pieces::{self, Head, append},
    space::write_error,
    sum,
};
use crate::{
    Bucket, Error, Op, Provenance,
    backend::check_key,
    engine::{
        lz4,
        seal::{Encoding, UnsealedUpTo},
    },
};

/// Sorts changes by their rows. Those of one row keep their order.
pub(super) fn in_order(ops: &[Op]) -> Vec<&Op> {
    // LMDB allocates pages in the order in which they are filled, so this also keeps each bucket's
    // pages adjacent.
    let mut ordered = Vec::from_iter(ops);
    ordered.sort_by_key(|op| op.bucket() as usize);

    // Revisions are written and compacted in their order anyway.
    for of_bucket in ordered.chunk_by_mut(|one, next| one.bucket() == next.bucket()) {
        if !of_bucket[0].bucket().is_append_only() {
            of_bucket.sort_by_cached_key(|op| long::position(op.bucket(), op.key()));
        }
    }
    ordered
}

/// What a transaction has changed in one generation, and the buffers that its rows share.
#[derive(Default)]
struct Writing {
    generation: usize,
    plain: UnsealedUpTo,
    /// The totals of the new rows.
    added: Totals,
    /// The totals of the rows that were overwritten or deleted.
    removed: Totals,
    /// The bytes that compression has saved.
    shortened: usize,
    row: Vec<u8>,
    compressed: Vec<u8>,
}

impl DataFile {
    /// Runs `work` in a write transaction. If the map is full, grows it and retries. The caller
    /// holds `writer`.
    pub(in crate::engine) fn write(
        &self,
        mut work: impl FnMut(&mut RwTxn<'_>) -> Result<(), heed::Error>,
    ) -> Result<(), Error> {
        if self.is_unwritable.load(Ordering::Relaxed) {
            return Err(self.corruption.add(Bucket::Meta, &[]));
        }

        loop {
            let map = self.map()?;
            self.check_own(|found, own| found == own)?;
            let committed = self.env.write_txn().and_then(|mut txn| {
                work(&mut txn)?;
                txn.commit()
            });
            if let Err(heed::Error::Mdb(MdbError::MapFull)) = committed {
                drop(map);
                self.grow()?;
                continue;
            }

            committed.map_err(|error| write_error(&self.place.file(), error))?;
            self.last_commit.store(self.env.info().last_txn_id, Ordering::Release);
            self.count_freed(&map);
            self.note_length(&map);
            return self.extend_lock(&map);
        }
    }

    /// Commits changes. Returns the bytes by which compression has shortened their values.
    pub(in crate::engine) fn store(
        self: &Arc<Self>,
        ops: &[Op],
        provenance: Option<Provenance>,
    ) -> Result<usize, Error> {
        ops.iter().try_for_each(check_key)?;
        let ordered = in_order(ops);

        let _one_writer = self.writer.lock();
        // The values might have to be read from the disk twice, and a compaction has checked its
        // own already.
        self.check_changes(ordered.iter().copied(), !self.cache.is_exceeded())?;

        let mut shortened = 0;
        self.write(|txn| {
            let active = self.active(txn)?;
            shortened = self.apply(txn, active, self.loading(&ordered))?;
            provenance.map_or(Ok(()), |provenance| self.set_provenance(txn, &provenance))
        })?;
        Ok(shortened)
    }

    /// Yields sorted changes, and loads the rows that they delete shortly before.
    pub(super) fn loading<'o>(
        self: &Arc<Self>,
        ordered: &[&'o Op],
    ) -> impl Iterator<Item = &'o Op> {
        let mut loaded = 0;
        (0..ordered.len()).map(move |at| {
            if at >= loaded {
                loaded = at + self.load_deleted(&ordered[at..]).unwrap_or(0);
            }
            ordered[at]
        })
    }

    /// Applies changes to a generation. Returns the bytes by which compression has shortened their
    /// values.
    pub(super) fn apply<'o>(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        ops: impl IntoIterator<Item = &'o Op>,
    ) -> Result<usize, heed::Error> {
        let plain = UnsealedUpTo::read(self.state, txn, to)?;
        let before = self.totals(txn, to)?;
        let mut writing = Writing { generation: to, plain, ..Writing::default() };
        for op in ops.into_iter().flat_map(Op::rows) {
            self.apply_row(txn, &mut writing, &op)?;
        }

        let Writing { added, removed, shortened, .. } = writing;
        if shortened > 0 {
            format::raise(self.state, txn, format::FORMAT_COMPRESSED)?;
        }

        // Invalid totals stay invalid until the next start: a commit must not wait for a recount.
        match before.and_then(|before| before.changed(added, removed)) {
            Some(totals) => self.set_totals(txn, to, totals)?,
            None => self.forget_totals(txn, to)?,
        }
        Ok(shortened)
    }

    fn apply_row(
        &self,
        txn: &mut RwTxn<'_>,
        writing: &mut Writing,
        op: &Op,
    ) -> Result<(), heed::Error> {
        let to = writing.generation;
        let bucket = op.bucket();
        let key = &op.key()[..];
        if long::is_long(key) {
            let [added, removed] = self.apply_long(txn, to, op)?;
            writing.added += added;
            writing.removed += removed;
            return Ok(());
        }

        let sealed = !writing.plain.has(bucket, key);
        if sealed && let Some(value) = op.value() {
            return self.put_sealed(txn, writing, (bucket, key, value));
        }

        // This is a deletion, or a row of format 1, which is stored as it is.
        writing.removed += self.retire(txn, to, (bucket, key), sealed, writing.added.size)?;
        let database = self.generations[to][bucket as usize];
        match op.value() {
            Some(value) => {
                writing.added += self.totals_of_new((bucket, key, value), value);
                database.put(txn, key, value)
            }
            None => database.delete(txn, key).map(drop),
        }
    }

    /// Stores a value with its checksum. It may be compressed, and then split into pieces.
    fn put_sealed(
        &self,
        txn: &mut RwTxn<'_>,
        writing: &mut Writing,
        (bucket, key, value): (Bucket, &[u8], &[u8]),
    ) -> Result<(), heed::Error> {
        let mut stored = (value, Encoding::Plain);
        if self.compress(bucket, value, &mut writing.compressed) {
            stored = (&writing.compressed, Encoding::Compressed);
            debug_assert_eq!(lz4::length(stored.0), Some(value.len()), "readers find the length");
            writing.shortened += value.len() - writing.compressed.len();
        }

        let row = &mut writing.row;
        let in_pieces = pieces::is_large(key, stored.0);
        if in_pieces {
            row.clear();
            row.extend(Head::of(&self.seals, bucket, key, stored).seal(&self.seals, bucket, key));
        } else {
            self.seals.seal_encoded(bucket, key, stored, row);
        }

        writing.added += self.totals_of_new((bucket, key, value), row);

        // A row that can be appended replaces none, which saves looking for that.
        let to = writing.generation;
        let database = self.generations[to][bucket as usize];
        if !bucket.is_append_only() || !append(database, txn, key, row)? {
            writing.removed += self.retire(txn, to, (bucket, key), true, writing.added.size)?;
            database.put(txn, key, row)?;
        }

        if in_pieces {
            self.put_pieces(txn, to, (bucket, key, stored.0))?;
        }
        Ok(())
    }

    /// Returns the totals of a value that is stored as `row`.
    fn totals_of_new(&self, (bucket, key, value): (Bucket, &[u8], &[u8]), row: &[u8]) -> Totals {
        let size = logical::of_row(bucket, key.len(), value.len());
        Totals { size, sum: Some(sum::term(&self.seals, bucket, key, row)) }
    }

    /// Deletes the pieces of a row that is about to be overwritten or deleted. Returns the row's
    /// totals, which are 0 if there is no such row.
    fn retire(
        &self,
        txn: &mut RwTxn<'_>,
        to: usize,
        (bucket, key): (Bucket, &[u8]),
        sealed: bool,
        unwritten: u64,
    ) -> Result<Totals, heed::Error> {
        if !logical::is_counted(bucket) && self.pieces[to].is_empty(txn)? {
            return Ok(Totals::default());
        }
        let Some(row) = self.generations[to][bucket as usize].get(txn, key)? else {
            return Ok(Totals::default());
        };
        let totals = self.totals_of(bucket, key, row, sealed, unwritten);
        if sealed && Head::open(&self.seals, bucket, key, row).is_some() {
            self.delete_pieces(txn, to, (bucket, key))?;
        }
        Ok(totals)
    }
}
